//! The slowest traces of several periods: counting, merging and storing them.

use std::collections::BTreeMap;

use arrow::datatypes::TimestampNanosecondType;
use bytes::Bytes;
use prost::Message;
use vivace_model::Partition;
use vivace_model::schema::START_TIME;
use vivace_model::time_units::SECOND;
use vivace_spans::numbers;
use vivace_traceql_evaluation::{EvalError, Spans};
use vivace_traceql_results::SpanTimes;
use vivace_traceql_syntax::ast::Attribute;

use super::page::{SlowTrace, StoredPage, StoredPeriod, StoredRanking};
use super::ranking::Ranking;
use super::tuples::{TuplePart, dimensions};
use crate::table::Table;
use crate::times::period_at;

/// The slowest traces of each tuple, by period.
#[derive(Clone, Debug, Default)]
pub struct Slowest {
    /// The key of a period is the start of one of its spans, in Unix nanoseconds.
    periods: BTreeMap<u64, Period>,
}

/// Most periods pass through a merge unchanged. The others are added up one at a time, when they are encoded.
#[derive(Clone, Debug, Default)]
struct Period {
    counted: Ranking,
    /// A valid [`StoredRanking`] from each table that was merged.
    merged: Vec<Bytes>,
}

impl Slowest {
    /// The attributes that [`Self::add`] reads, besides those of the resource.
    #[must_use]
    pub fn attributes() -> Vec<Attribute> {
        dimensions(&[]).concat()
    }

    /// Adds whole traces to each of the shortest periods in which one of these rows started. The rows must ascend.
    ///
    /// # Errors
    /// [`EvalError::Batch`] for a batch of another form.
    pub fn add(
        &mut self,
        partition: Partition,
        spans: &Spans<'_>,
        rows: &[u32],
        resource: &[Attribute],
    ) -> Result<(), EvalError> {
        let runs = spans.runs();
        let times = SpanTimes::new(spans.batch())?;
        let starts = numbers::<TimestampNanosecondType>(spans.batch(), START_TIME)
            .map_err(|error| EvalError::Batch(error.to_string()))?;
        let length = Table::Slowest.shortest_period();
        let parts = TuplePart::all_of(spans, resource)?;

        let mut by_period = BTreeMap::<u64, (u64, Vec<usize>)>::new();
        let mut last_period = 0..0;
        let mut last_trace_end = 0;
        for row in rows.iter().map(|row| *row as usize) {
            let start = starts[row].cast_unsigned();
            if row < last_trace_end && last_period.contains(&start) {
                continue;
            }

            let trace = runs.trace_of(row);
            let (_, traces) = by_period.entry(start / length).or_insert((start, Vec::new()));
            if traces.last() != Some(&trace) {
                traces.push(trace);
            }
            last_period = period_at(start, length);
            last_trace_end = runs.rows_of(trace).end;
        }

        for (time, traces) in by_period.into_values() {
            let ranking = &mut self.period(time, length).counted;
            for trace in traces {
                let rows = runs.rows_of(trace);
                let trace =
                    slow_trace(partition, runs.ids()[trace], times.of(rows.clone()), &starts[rows.clone()]);
                ranking.add(&parts, rows, &trace);
            }
            ranking.limit();
        }
        Ok(())
    }

    /// Adds the periods of another table whose time `keeps` accepts, as periods of this length.
    pub fn merge(&mut self, other: &Self, length: u64, keeps: &dyn Fn(u64) -> bool) {
        for (time, period) in other.periods.iter().filter(|(time, _)| keeps(**time)) {
            self.period(*time, length).merged.push(period.encode());
        }
    }

    /// The period of this length that contains a time.
    fn period(&mut self, time: u64, length: u64) -> &mut Period {
        let key = self.periods.range(period_at(time, length)).next().map_or(time, |(key, _)| *key);
        self.periods.entry(key).or_default()
    }

    /// Whether it has no trace.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.periods.is_empty()
    }

    /// Estimated bytes of memory.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.periods.values().map(Period::bytes).sum()
    }

    /// The table as a protobuf message.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let periods =
            self.periods.iter().map(|(time, period)| StoredPeriod { time: *time, ranking: period.encode() });
        StoredPage { periods: periods.collect() }.encode_to_vec()
    }

    /// The inverse of [`Self::encode`]; none if the bytes are invalid.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut periods = BTreeMap::new();
        for StoredPeriod { time, ranking } in StoredPage::decode(bytes).ok()?.periods {
            StoredRanking::parse(ranking.clone())?;
            periods.insert(time, Period { counted: Ranking::default(), merged: vec![ranking] });
        }
        Some(Self { periods })
    }
}

impl Period {
    fn encode(&self) -> Bytes {
        match self.merged.as_slice() {
            [] => self.counted.encode(),
            [only] if self.counted.is_empty() => only.clone(),
            parts => {
                let mut sum = self.counted.clone();
                for part in parts {
                    sum.merge(
                        &StoredRanking::parse(part.clone()).expect("it was checked when it was decoded"),
                    );
                }
                sum.encode()
            }
        }
    }

    fn bytes(&self) -> usize {
        self.counted.bytes() + self.merged.iter().map(Bytes::len).sum::<usize>()
    }
}

/// A span that does not say when it ran adds no duration, but its block has to be found, too.
fn slow_trace(
    partition: Partition,
    id: [u8; 16],
    (start, end): (u64, u64),
    span_starts: &[i64],
) -> SlowTrace {
    let span_starts = span_starts.iter().map(|start| start.cast_unsigned());
    SlowTrace {
        id,
        duration: end.saturating_sub(start),
        first_second: second_of(span_starts.clone().fold(start, u64::min)),
        last_second: second_of(span_starts.fold(end, u64::max)),
        partition: Some(partition),
    }
}

/// The second since 1970 that a time is in.
fn second_of(time: u64) -> u32 {
    u32::try_from(time / SECOND).unwrap_or(u32::MAX)
}

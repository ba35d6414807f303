//! Bounds of the durations of an hour's traces, so that a search for the slowest knows where to look.
//!
//! For each tuple of service, environment, name, kind, status and root, the page has the few times in which its spans
//! of the slowest traces started, each with the duration of that trace, and one bound for the rest of the hour.
//!
//! Guarantee: if a span of a trace started in the hour, then each tuple of the trace has a bound of at least the
//! trace's duration, for a time in which the trace ran. Tuples of spans in other hours count, too, because those hours
//! may have been counted before the trace went on.

mod collector;
mod page;

use std::io;
use std::ops::Range;
use std::sync::Arc;

use ahash::RandomState;
use arrow::array::RecordBatch;
use arrow::datatypes::{Int32Type, TimestampNanosecondType};
use hashbrown::HashMap;
use vivace_model::nanos;
use vivace_model::scan::TraceRuns;
use vivace_model::schema::{KIND, NESTED_SET_PARENT, START_TIME, STATUS_CODE};
use vivace_model::time_units::{HOUR, SECOND};
use vivace_spans::numbers;
use vivace_traceql::ast::{Attribute, Intrinsic};
use vivace_traceql::{ColumnVector, Lists, SpanTimes, Spans, Value, Values};

pub use self::collector::{DurationCollector, tests_only_dimensions};
use self::page::{
    MICROSECOND, NAME_POSITION, NO_TEXT, NamedTime, RESOURCE_KEYS, StoredPage, StoredTuple, TEXTS,
    UNKNOWN_TEXT,
};
use super::error::CountError;
use super::hour::SLACK;
use super::message_page;

/// A tuple names this many times.
const TIMES_MAX: usize = 6;
/// A named time goes on after a pause of up to this many seconds.
const PAUSE_MAX: u32 = 60;
/// An hour with more tuples forgets the names of spans.
const TUPLES_MAX: usize = 2000;
/// A longer string is unknown.
const TEXT_BYTES_MAX: usize = 256;
/// About the memory of a tuple, and of a string without its bytes.
const ENTRY_BYTES: usize = 192;

/// The durations of one hour.
#[derive(Debug, Default)]
pub(super) struct Durations {
    /// The number of each string, counted from the first after [`UNKNOWN_TEXT`].
    texts: HashMap<Arc<str>, u32, RandomState>,
    tuples: HashMap<Tuple, Slowest, RandomState>,
    /// Whether it has had more than [`TUPLES_MAX`].
    forgets_names: bool,
}

/// Full traces that have a span in one hour.
pub(super) struct BatchDurations<'a> {
    pub(super) batch: &'a RecordBatch,
    pub(super) runs: &'a TraceRuns,
    pub(super) traces: &'a [usize],
    /// The part of the hour that is being counted, in Unix nanoseconds.
    pub(super) time: Range<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct Tuple {
    /// The numbers of the values of [`RESOURCE_KEYS`], and of the name.
    texts: [u32; TEXTS],
    kind: i32,
    status: i32,
    is_root: bool,
}

/// The slowest traces of a tuple. Durations are microseconds, rounded up.
#[derive(Debug, Default)]
struct Slowest {
    times: Vec<NamedTime>,
    /// The bound for all other seconds; none if they have no span.
    rest: Option<u64>,
}

impl Durations {
    pub(super) fn add(&mut self, traces: &BatchDurations<'_>) -> Result<(), CountError> {
        let BatchDurations { batch, runs, traces, time } = traces;
        let times = SpanTimes::new(batch)?;
        let starts = numbers::<TimestampNanosecondType>(batch, START_TIME)?;
        let kinds = numbers::<Int32Type>(batch, KIND)?;
        let statuses = numbers::<Int32Type>(batch, STATUS_CODE)?;
        let parents = numbers::<Int32Type>(batch, NESTED_SET_PARENT)?;
        let texts = self.text_columns(batch)?;

        for &trace in *traces {
            let rows = runs.rows_of(trace);
            let (start, end) = times.of(rows.clone());
            let duration = end.saturating_sub(start).div_ceil(MICROSECOND);

            let own_start =
                |row: usize| Some(starts[row].cast_unsigned()).filter(|start| time.contains(start));
            let Some(first_start) = rows.clone().filter_map(own_start).min() else { continue };
            let last_start = rows.clone().filter_map(own_start).fold(first_start, u64::max);
            let outlasts_slack = end.saturating_sub(start) > nanos(SLACK);

            for row in rows {
                let tuple = Tuple {
                    texts: texts.each_ref().map(|column| column[row]),
                    kind: kinds[row],
                    status: statuses[row],
                    is_root: parents[row] < 0,
                };
                let slowest = self.tuples.entry(tuple).or_default();
                slowest.add(duration, second_of(own_start(row).unwrap_or(first_start)));

                // The scan of a second does not follow a fragment that looks finished. One at an end lacks the root.
                if outlasts_slack {
                    slowest.add(duration, second_of(first_start));
                    slowest.add(duration, second_of(last_start));
                }
            }
        }

        if self.tuples.len() > TUPLES_MAX && !self.forgets_names {
            self.forget_names();
        }
        Ok(())
    }

    /// For each string of a tuple, its number in each row.
    fn text_columns(&mut self, batch: &RecordBatch) -> Result<[Vec<u32>; TEXTS], CountError> {
        let spans = Spans::without_traces(batch).with_lists(Lists::Whole);
        let mut columns: [Vec<u32>; TEXTS] = Default::default();

        for (column, key) in columns.iter_mut().zip(RESOURCE_KEYS) {
            *column = self.numbers_of(&spans.values(&Attribute::resource(key))?, batch.num_rows());
        }
        columns[NAME_POSITION] = if self.forgets_names {
            vec![UNKNOWN_TEXT; batch.num_rows()]
        } else {
            self.numbers_of(&spans.values(&Intrinsic::Name.into())?, batch.num_rows())
        };
        Ok(columns)
    }

    fn numbers_of(&mut self, values: &Values<'_>, rows: usize) -> Vec<u32> {
        let [ColumnVector::Text(column)] = values.vectors.as_slice() else {
            return (0..rows).map(|row| self.number_of(values.first(row))).collect();
        };

        // Each entry of the dictionary is looked up once.
        let mut by_key = vec![None; column.values().len()];
        let number_of_row = |row: usize| match column.key(row) {
            Some(key) => *by_key[key].get_or_insert_with(|| self.number_of(values.first(row))),
            None => self.number_of(values.default_value),
        };
        (0..rows).map(number_of_row).collect()
    }

    fn number_of(&mut self, value: Option<Value<'_>>) -> u32 {
        match value {
            None => NO_TEXT,
            Some(Value::Text(text)) if text.len() <= TEXT_BYTES_MAX => {
                let next = UNKNOWN_TEXT + 1 + self.texts.len() as u32;
                match self.texts.get(text) {
                    Some(number) => *number,
                    None => *self.texts.entry(text.into()).or_insert(next),
                }
            }
            Some(_) => UNKNOWN_TEXT,
        }
    }

    fn forget_names(&mut self) {
        self.forgets_names = true;

        for (mut tuple, slowest) in std::mem::take(&mut self.tuples) {
            tuple.texts[NAME_POSITION] = UNKNOWN_TEXT;
            let merged = self.tuples.entry(tuple).or_default();
            merged.rest = merged.rest.max(slowest.rest);
            for time in slowest.times {
                merged.add_time(time);
            }
        }
    }

    /// Estimated bytes of memory.
    pub(super) fn bytes(&self) -> usize {
        (self.tuples.len() + self.texts.len()) * ENTRY_BYTES
    }

    pub(super) fn encode(self) -> io::Result<Vec<u8>> {
        let mut tuples = Vec::from_iter(self.tuples);
        tuples.sort_unstable_by_key(|(tuple, _)| *tuple);

        // Forgotten names are left empty.
        let mut is_used = vec![false; UNKNOWN_TEXT as usize + 1 + self.texts.len()];
        for number in tuples.iter().flat_map(|(tuple, _)| tuple.texts) {
            is_used[number as usize] = true;
        }
        let mut texts = vec![String::new(); is_used.len()];
        for (text, number) in self.texts.iter().filter(|(_, number)| is_used[**number as usize]) {
            texts[*number as usize] = text.to_string();
        }

        let stored = |(tuple, slowest): (Tuple, Slowest)| {
            let Slowest { times, rest } = slowest;
            let Tuple { texts, kind, status, is_root } = tuple;
            StoredTuple {
                texts: texts.into(),
                kind,
                status,
                is_root,
                durations: times.iter().map(|time| time.duration).collect(),
                seconds: times.iter().map(|time| time.first).collect(),
                rest,
                following: times.iter().map(|time| time.last - time.first).collect(),
            }
        };
        let tuples = tuples.into_iter().map(stored).collect();
        message_page::encode(&StoredPage { texts, tuples, forgets_names: self.forgets_names })
    }

    /// None if the page is invalid or missing.
    pub(super) fn decode(page: &[u8]) -> Option<Self> {
        let page: StoredPage = message_page::decode(page)?;
        let mut durations = Self { forgets_names: page.forgets_names, ..Self::default() };

        for stored in &page.tuples {
            let mut texts: [u32; TEXTS] = stored.texts.as_slice().try_into().ok()?;
            for number in texts.iter_mut().filter(|number| **number > UNKNOWN_TEXT) {
                *number = durations.number_of(Some(Value::Text(page.texts.get(*number as usize)?)));
            }

            let tuple = Tuple { texts, kind: stored.kind, status: stored.status, is_root: stored.is_root };
            durations.tuples.insert(tuple, Slowest { times: stored.times().collect(), rest: stored.rest });
        }
        Some(durations)
    }
}

impl Slowest {
    fn add(&mut self, duration: u64, second: u32) {
        if self.rest.is_some_and(|rest| duration <= rest) {
            return;
        }
        if self.times.iter().any(|time| time.duration >= duration && time.includes(second, 0)) {
            return;
        }

        // The spans of one trace share a time. Otherwise a loop of calls would push its own trace into the rest.
        let of_same_trace =
            |time: &&mut NamedTime| time.duration == duration && time.includes(second, PAUSE_MAX);
        if let Some(time) = self.times.iter_mut().find(of_same_trace) {
            time.first = time.first.min(second);
            time.last = time.last.max(second);
        } else {
            self.add_time(NamedTime { duration, first: second, last: second });
        }
    }

    fn add_time(&mut self, new: NamedTime) {
        let is_superseded = |time: &NamedTime| {
            time.duration <= new.duration && new.first <= time.first && time.last <= new.last
        };
        self.times.retain(|time| !is_superseded(time));
        self.times.push(new);

        if self.times.len() > TIMES_MAX {
            self.times.sort_unstable_by(|left, right| right.cmp(left));
            self.rest = self.rest.max(self.times.pop().map(|shortest| shortest.duration));
        }
    }
}

impl NamedTime {
    /// Whether a second lies in it, give or take so many.
    const fn includes(&self, second: u32, slack: u32) -> bool {
        self.first.saturating_sub(slack) <= second && second <= self.last.saturating_add(slack)
    }
}

/// The second of its hour that a time is in.
const fn second_of(time: u64) -> u32 {
    (time % HOUR / SECOND) as u32
}

#[cfg(test)]
mod tests {
    use vivace_model::scan::Condition;

    use super::*;

    #[test]
    fn each_duration_is_bounded_by_its_second_or_by_the_rest() {
        let spans: Vec<(u64, u32)> =
            (0..200).map(|number| (number * 37 % 101, (number % 23) as u32)).collect();
        let mut slowest = Slowest::default();
        for (duration, second) in &spans {
            slowest.add(*duration, *second);
        }

        assert!(slowest.times.len() <= TIMES_MAX);
        for (duration, second) in spans {
            let of_second =
                slowest.times.iter().filter(|time| time.includes(second, 0)).map(|time| time.duration).max();
            assert!(Some(duration) <= of_second.max(slowest.rest));
        }
        assert!(slowest.rest < Some(100), "the slowest seconds are named");
    }

    #[test]
    fn a_loop_of_calls_makes_only_its_own_seconds_a_scan() {
        let mut slowest = Slowest::default();
        for second in (0..3600).step_by(100) {
            slowest.add(u64::from(second), second);
        }
        for second in (1005..1015).rev() {
            slowest.add(11_000_000, second);
        }

        let tuple = Tuple { texts: [NO_TEXT; TEXTS], kind: 0, status: 0, is_root: false };
        let mut durations = Durations::default();
        durations.tuples.insert(tuple, slowest);
        let resumed = Durations::decode(&durations.encode().unwrap()).unwrap();

        let mut collector = DurationCollector::new(Condition::Always, 0..HOUR, 1);
        assert!(collector.add(&(0..HOUR), &resumed.encode().unwrap()));
        let times = collector.finish().times;
        assert_eq!((times[0].start, times[0].end), (1005 * SECOND, 1015 * SECOND));
        assert!(times[1].duration_max < Some(SECOND));
    }
}

//! The slowest traces of an hour, so that a search for the slowest knows where to look.
//!
//! For each tuple of service, environment, name, kind, status and root, the page names the few slowest traces with
//! such a span, and has one bound for the durations of the rest.
//!
//! Guarantee: if a span of a trace started in the hour, then each tuple of the trace names it, or has a bound of at
//! least its duration. Tuples of spans in other hours count, too, because those hours may have been counted before the
//! trace went on.

mod collector;
mod page;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use ahash::RandomState;
use arrow::array::RecordBatch;
use arrow::datatypes::{Int32Type, TimestampNanosecondType};
use hashbrown::HashMap;
use vivace_model::IndirectSort;
use vivace_model::scan::TraceRuns;
use vivace_model::schema::{KIND, NESTED_SET_PARENT, START_TIME, STATUS_CODE};
use vivace_model::time_units::SECOND;
use vivace_spans::numbers;
use vivace_traceql::ast::{Attribute, Intrinsic};
use vivace_traceql::{ColumnVector, Lists, SpanTimes, Spans, Value, Values};

pub use self::collector::{DurationCollector, tests_only_dimensions};
use self::page::{
    MICROSECOND, NAME_POSITION, NO_TEXT, RESOURCE_KEYS, SERVICE_POSITION, SlowTrace, StoredPage, StoredTuple,
    TEXTS, UNKNOWN_TEXT,
};
use super::error::CountError;
use super::message_page;

/// A tuple names this many traces.
const TRACES_MAX: usize = 8;
/// An hour with more tuples forgets the names of spans in the services that have most.
const TUPLES_MAX: usize = 2000;
/// A longer string is unknown.
const TEXT_BYTES_MAX: usize = 256;
/// About the memory of a tuple with its traces, and of a string without its bytes.
const TUPLE_BYTES: usize = 384;
const TEXT_BYTES: usize = 192;

/// The durations of one hour.
#[derive(Debug, Default)]
pub(super) struct Durations {
    /// The number of each string, counted from the first after [`UNKNOWN_TEXT`].
    texts: HashMap<Arc<str>, u32, RandomState>,
    tuples: HashMap<Tuple, Slowest, RandomState>,
    /// The numbers of the services whose names of spans are unknown.
    nameless_services: BTreeSet<u32>,
}

/// Full traces that have a span in one hour.
pub(super) struct BatchDurations<'a> {
    pub(super) batch: &'a RecordBatch,
    pub(super) runs: &'a TraceRuns,
    pub(super) traces: &'a [usize],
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
    traces: Vec<SlowTrace>,
    /// The bound for all other traces; none if there are no others.
    rest: Option<u64>,
}

impl Durations {
    pub(super) fn add(&mut self, traces: &BatchDurations<'_>) -> Result<(), CountError> {
        let BatchDurations { batch, runs, traces } = traces;
        let times = SpanTimes::new(batch)?;
        let starts = numbers::<TimestampNanosecondType>(batch, START_TIME)?;
        let kinds = numbers::<Int32Type>(batch, KIND)?;
        let statuses = numbers::<Int32Type>(batch, STATUS_CODE)?;
        let parents = numbers::<Int32Type>(batch, NESTED_SET_PARENT)?;
        let texts = self.text_columns(batch)?;

        for &trace in *traces {
            let rows = runs.rows_of(trace);
            let (start, end) = times.of(rows.clone());

            // A span that does not say when it ran adds no duration, but its block has to be found, too.
            let span_starts = starts[rows.clone()].iter().map(|start| start.cast_unsigned());
            let slow_trace = SlowTrace {
                id: runs.ids()[trace],
                duration: end.saturating_sub(start).div_ceil(MICROSECOND),
                first_second: second_of(span_starts.clone().fold(start, u64::min)),
                last_second: second_of(span_starts.fold(end, u64::max)),
            };

            for row in rows {
                let tuple = Tuple {
                    texts: texts.each_ref().map(|column| column[row]),
                    kind: kinds[row],
                    status: statuses[row],
                    is_root: parents[row] < 0,
                };
                self.tuples.entry(tuple).or_default().add(&slow_trace);
            }
        }

        if self.tuples.len() > TUPLES_MAX {
            self.forget_names();
        }
        Ok(())
    }

    /// For each string of a tuple, its number in each row.
    fn text_columns(&mut self, batch: &RecordBatch) -> Result<[Vec<u32>; TEXTS], CountError> {
        let spans = Spans::without_traces(batch).with_lists(Lists::Whole);
        let mut columns: [Vec<u32>; TEXTS] = Default::default();

        for (column, key) in columns.iter_mut().zip(RESOURCE_KEYS) {
            *column = self.numbers_of(&spans.values(&Attribute::resource(key))?, 0..batch.num_rows());
        }

        // A name that is forgotten must not take a number.
        let services = &columns[SERVICE_POSITION];
        let named_rows: Vec<usize> =
            (0..services.len()).filter(|row| !self.nameless_services.contains(&services[*row])).collect();
        let names = self.numbers_of(&spans.values(&Intrinsic::Name.into())?, named_rows.iter().copied());

        columns[NAME_POSITION] = vec![UNKNOWN_TEXT; batch.num_rows()];
        for (row, name) in named_rows.into_iter().zip(names) {
            columns[NAME_POSITION][row] = name;
        }
        Ok(columns)
    }

    fn numbers_of(&mut self, values: &Values<'_>, rows: impl Iterator<Item = usize>) -> Vec<u32> {
        let [ColumnVector::Text(column)] = values.vectors.as_slice() else {
            return rows.map(|row| self.number_of(values.first(row))).collect();
        };

        // Each entry of the dictionary is looked up once.
        let mut by_key = vec![None; column.values().len()];
        let number_of_row = |row: usize| match column.key(row) {
            Some(key) => *by_key[key].get_or_insert_with(|| self.number_of(values.first(row))),
            None => self.number_of(values.default_value),
        };
        rows.map(number_of_row).collect()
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

    /// Forgets the names in the services with most tuples, until half of [`TUPLES_MAX`] have a name. So the ids in the
    /// names of one service cost the others nothing.
    fn forget_names(&mut self) {
        let mut tuples_by_service = BTreeMap::<u32, usize>::new();
        for service in self.tuples.keys().map(|tuple| tuple.texts[SERVICE_POSITION]) {
            if !self.nameless_services.contains(&service) {
                *tuples_by_service.entry(service).or_default() += 1;
            }
        }
        let mut named_tuples: usize = tuples_by_service.values().sum();
        if named_tuples <= TUPLES_MAX {
            return;
        }

        let mut services = Vec::from_iter(tuples_by_service);
        services.indirect_sort_by_key(|(_, tuples)| Reverse(*tuples));
        for (service, tuples) in services {
            if named_tuples > TUPLES_MAX / 2 {
                self.nameless_services.insert(service);
                named_tuples -= tuples;
            }
        }

        for (mut tuple, slowest) in std::mem::take(&mut self.tuples) {
            if self.nameless_services.contains(&tuple.texts[SERVICE_POSITION]) {
                tuple.texts[NAME_POSITION] = UNKNOWN_TEXT;
            }
            let merged = self.tuples.entry(tuple).or_default();
            merged.rest = merged.rest.max(slowest.rest);
            for trace in &slowest.traces {
                merged.add(trace);
            }
        }
    }

    /// Estimated bytes of memory.
    pub(super) fn bytes(&self) -> usize {
        self.tuples.len() * TUPLE_BYTES + self.texts.len() * TEXT_BYTES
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

        let mut traces = BTreeMap::new();
        for trace in tuples.iter().flat_map(|(_, slowest)| &slowest.traces) {
            traces.entry(trace.id).or_insert(*trace).merge(trace);
        }

        let mut page = StoredPage {
            texts,
            nameless_services: Vec::from_iter(self.nameless_services),
            ..StoredPage::default()
        };
        for trace in traces.values() {
            page.push_trace(trace);
        }

        let ids = Vec::from_iter(traces.into_keys());
        let position_of = |trace: &SlowTrace| ids.partition_point(|id| *id < trace.id) as u32;
        for (Tuple { texts, kind, status, is_root }, slowest) in tuples {
            let traces = slowest.traces.iter().map(position_of).collect();
            page.tuples.push(StoredTuple {
                texts: texts.into(),
                kind,
                status,
                is_root,
                traces,
                rest: slowest.rest,
            });
        }
        message_page::encode(&page)
    }

    /// None if the page is invalid or missing.
    pub(super) fn decode(page: &[u8]) -> Option<Self> {
        let page: StoredPage = message_page::decode(page)?;
        let mut durations = Self::default();

        for stored in &page.tuples {
            let mut texts: [u32; TEXTS] = stored.texts.as_slice().try_into().ok()?;
            for number in texts.iter_mut().filter(|number| **number > UNKNOWN_TEXT) {
                *number = durations.number_of(Some(Value::Text(page.texts.get(*number as usize)?)));
            }

            if page.nameless_services.contains(&stored.texts[SERVICE_POSITION]) {
                durations.nameless_services.insert(texts[SERVICE_POSITION]);
            }

            let tuple = Tuple { texts, kind: stored.kind, status: stored.status, is_root: stored.is_root };
            let traces = stored.traces.iter().map(|position| page.trace(*position)).collect::<Option<_>>()?;
            durations.tuples.insert(tuple, Slowest { traces, rest: stored.rest });
        }
        Some(durations)
    }
}

impl Slowest {
    fn add(&mut self, trace: &SlowTrace) {
        if self.rest.is_some_and(|rest| trace.duration <= rest) {
            return;
        }
        if let Some(known) = self.traces.iter_mut().find(|known| known.id == trace.id) {
            known.merge(trace);
            return;
        }
        if self.traces.len() < TRACES_MAX {
            self.traces.push(*trace);
            return;
        }

        let fastest = self.traces.iter_mut().min_by_key(|known| known.duration);
        let left_out = match fastest {
            Some(fastest) if fastest.duration < trace.duration => std::mem::replace(fastest, *trace),
            _ => *trace,
        };
        self.rest = self.rest.max(Some(left_out.duration));
    }
}

/// The second since 1970 that a time is in.
fn second_of(time: u64) -> u32 {
    u32::try_from(time / SECOND).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests;

//! The values of one batch that a job has not kept so far, and their counts.
//! Owns: counting them without a copy. Most values of an attribute such as a request id are dropped with their batch.
//! Does not own: limits, and which values are kept (`counts`).

use std::borrow::Cow;

use ahash::RandomState;
use hashbrown::{HashMap, HashTable};
use vivace_otlp::value::Nested;
use vivace_traceql_evaluation::{LabelKey, Value};

use super::groups::Cell;
use super::variances::{RunningCounts, TraceTally};

/// The new values of one attribute.
#[derive(Debug, Default)]
pub(super) struct NewValues<'a> {
    pub(super) values: Vec<CountedValue<'a>>,
    /// Index of a value, a cell, spans, and what they add to the variance.
    pub(super) counts: Vec<(u32, Cell, u64, f64)>,
    /// Bytes of their text.
    pub(super) text_bytes: usize,
    /// Lists and maps, so that each is written as text once.
    pub(super) nested: HashMap<Nested<'a>, Place, RandomState>,
    indexes: HashTable<u32>,
    /// For a sample: those of all values together, of kept values by code, and of new ones by index.
    pub(super) running_total: RunningCounts,
    running_kept: Vec<RunningCounts>,
    running_new: Vec<RunningCounts>,
}

/// Where a value is counted until its batch ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// Among the values of the job, with this code.
    Kept(u32),
    /// Among the new values, with this index.
    New(u32),
    /// With all values that exceed a limit.
    Dropped,
}

/// A value and the number of its spans.
#[derive(Debug)]
pub(super) struct CountedValue<'a> {
    pub(super) key: Key<'a>,
    pub(super) hash: u64,
    pub(super) spans: u64,
}

/// A [`LabelKey`] that may borrow its text. Both sort alike.
#[derive(Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum Key<'a> {
    Other(LabelKey),
    Text(Cow<'a, str>),
}

impl<'a> NewValues<'a> {
    /// With room for this many values.
    pub(super) fn with_capacity(values: usize) -> Self {
        Self {
            values: Vec::with_capacity(values),
            indexes: HashTable::with_capacity(values),
            ..Self::default()
        }
    }

    /// The index of a value.
    pub(super) fn find(&self, hash: u64, key: &Key<'_>) -> Option<u32> {
        self.indexes.find(hash, |index| self.values[*index as usize].key == *key).copied()
    }

    /// Adds a value that is not here; returns its index.
    pub(super) fn insert(&mut self, hash: u64, key: Key<'a>) -> u32 {
        let index = self.values.len() as u32;
        self.indexes.insert_unique(hash, index, |other| self.values[*other as usize].hash);
        self.text_bytes += key.text_bytes();
        self.values.push(CountedValue { key, hash, spans: 0 });
        index
    }

    /// Counts spans that have a value.
    pub(super) fn count(&mut self, index: u32, cell: Cell, spans: u64, variance: f64) {
        let value = &mut self.values[index as usize];
        value.spans = value.spans.saturating_add(spans);
        self.counts.push((index, cell, spans, variance));
    }

    /// What spans of a sample add to the variance of a value.
    pub(super) fn variance(&mut self, place: Place, cell: Cell, tally: TraceTally) -> f64 {
        let (running, index) = match place {
            Place::Kept(code) => (&mut self.running_kept, code as usize),
            Place::New(index) => (&mut self.running_new, index as usize),
            Place::Dropped => return 0.0,
        };

        if running.len() <= index {
            running.resize(index + 1, RunningCounts::default());
        }
        running[index].add(cell, tally)
    }
}

impl<'a> Key<'a> {
    pub(super) fn of(value: Value<'a>) -> Self {
        match value {
            Value::Text(text) => Self::Text(text.into()),
            Value::Id(id) => Self::Text(hex::encode(id).into()),
            Value::Nested(nested) => Self::Text(nested.text().into()),
            other => Self::Other(LabelKey::of(other)),
        }
    }

    pub(super) fn into_owned(self) -> Key<'static> {
        match self {
            Self::Other(key) => Key::Other(key),
            Self::Text(text) => Key::Text(text.into_owned().into()),
        }
    }

    pub(super) fn text_bytes(&self) -> usize {
        match self {
            Self::Other(_) => 0,
            Self::Text(text) => text.len(),
        }
    }
}

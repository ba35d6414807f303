//! Counts errors, merges and stores their tables, and bounds their size.

use std::collections::BTreeSet;

use ahash::RandomState;
use arrow::datatypes::{Int64Type, TimestampNanosecondType};
use indexmap::IndexMap;
use prost::Message;
use vivace_model::schema::{DURATION_NANOS, START_TIME};
use vivace_model::time_units::MINUTE;
use vivace_model::{SpanId, TraceId, Weight};
use vivace_spans::numbers;
use vivace_traceql_evaluation::{EvalError, LabelKey, Lists, Spans, Value};
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Kind};

use super::cell::Cell;
use super::reasons::{LABELS, stored_templates};
use super::selection::{GroupSummary, choose_groups};
use crate::dictionary::{Dictionary, Renumbering, UNKNOWN, known_value};

/// Maximum number of keys. Messages with names in them make new ones all the time.
pub(super) const KEYS_MAX: usize = 20_000;
/// Maximum memory of the strings of all keys. Types and codes of errors may be of any length.
const DICTIONARY_BYTES_MAX: usize = 8 << 20;
/// Estimated memory of a key in its hash table.
const KEY_BYTES: usize = 96;

/// The origins of failures, by key and period.
#[derive(Clone, Debug, Default)]
pub struct Errors {
    pub(super) dictionary: Dictionary,
    /// One cell for each period with errors, ascending.
    pub(super) cells: IndexMap<Key, Vec<Cell>, RandomState>,
    cell_bytes: usize,
}

/// What some errors have in common, as numbers of entries of the dictionary.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Message)]
pub(super) struct Key {
    /// The resource attributes that filters may test.
    #[prost(uint32, tag = "1")]
    pub(super) resource: u32,
    /// It is unknown for the *rest*: the errors whose groups were too many. So are all that follow.
    #[prost(uint32, tag = "2")]
    pub(super) service: u32,
    #[prost(uint32, tag = "3")]
    pub(super) operation: u32,
    #[prost(uint32, tag = "4")]
    pub(super) templates: u32,
    /// The host that a client has called.
    #[prost(uint32, tag = "5")]
    pub(super) host: u32,
}

#[derive(Message)]
pub(super) struct StoredErrors {
    #[prost(bytes = "vec", repeated, tag = "1")]
    entries: Vec<Vec<u8>>,
    #[prost(message, repeated, tag = "2")]
    pub(super) rows: Vec<StoredRow>,
}

#[derive(Message)]
pub(super) struct StoredRow {
    #[prost(message, required, tag = "1")]
    pub(super) key: Key,
    #[prost(message, repeated, tag = "2")]
    pub(super) cells: Vec<Cell>,
}

impl Errors {
    /// The attributes that [`Self::add`] reads, besides those of the resource.
    #[must_use]
    pub fn attributes() -> Vec<Attribute> {
        LABELS.iter().cloned().chain([Intrinsic::Origin.into(), Intrinsic::SpanId.into()]).collect()
    }

    /// Counts the origins among some rows of whole traces, by the minute.
    ///
    /// # Errors
    /// [`EvalError::Batch`] for a batch of another form.
    pub fn add(&mut self, spans: &Spans<'_>, rows: &[u32], resource: &[Attribute]) -> Result<(), EvalError> {
        let spans = spans.with_lists(Lists::Whole);
        let is_origin = spans.values(&Intrinsic::Origin.into())?;
        let rows = rows.iter().map(|row| *row as usize);
        let origins =
            Vec::from_iter(rows.filter(|row| matches!(is_origin.first(*row), Some(Value::Bool(true)))));
        if origins.is_empty() {
            return Ok(());
        }

        let starts = numbers::<TimestampNanosecondType>(spans.batch(), START_TIME)
            .map_err(|error| EvalError::Batch(error.to_string()))?;
        let durations = numbers::<Int64Type>(spans.batch(), DURATION_NANOS)
            .map_err(|error| EvalError::Batch(error.to_string()))?;
        let span_ids = spans.values(&Intrinsic::SpanId.into())?;
        let trace_states = spans.trace_states()?;
        let labels = LABELS.iter().map(|label| spans.values(label)).collect::<Result<Vec<_>, _>>()?;
        let resource = resource.iter().map(|key| spans.values(key)).collect::<Result<Vec<_>, _>>()?;

        for row in origins {
            let trace_id = TraceId::from_bytes(spans.runs().ids()[spans.runs().trace_of(row)]);
            let example = match span_ids.first(row) {
                Some(Value::Id(id)) => SpanId::new(id).ok().map(|span_id| (trace_id, span_id)),
                _ => None,
            };
            let weight = match trace_states.first(row) {
                Some(Value::Text(state)) => Weight::of_span(state, || None),
                _ => Weight::ONE,
            };

            let mut cell = Cell::new(1, weight, example);
            cell.first_start = starts[row].cast_unsigned();
            cell.last_end = starts[row].saturating_add(durations[row]).cast_unsigned();

            let resource = self.dictionary.add(resource.iter().map(|values| known_value(values, row)));
            let labels = labels.iter().map(|values| values.first(row).map_or(LabelKey::Nil, LabelKey::of));
            self.add_labeled(resource, &Vec::from_iter(labels), vec![cell], MINUTE);
        }
        Ok(())
    }

    /// Adds errors that a scan has grouped by their values of the [`LABELS`].
    pub fn add_scanned(&mut self, labels: &[LabelKey], cells: Vec<Cell>, period: u64) {
        self.add_labeled(UNKNOWN, labels, cells, period);
    }

    pub(super) fn add_labeled(&mut self, resource: u32, labels: &[LabelKey], cells: Vec<Cell>, period: u64) {
        let [distinctions @ .., service, operation, kind, peer, is_healed] = labels else {
            unreachable!("there is a value for each label");
        };
        let host = if *kind == LabelKey::Kind(Kind::Client) { peer.clone() } else { LabelKey::Nil };
        let (templates, variables) = stored_templates(distinctions);

        let key = Key {
            resource,
            service: self.dictionary.add([Some(service.clone())]),
            operation: self.dictionary.add([Some(operation.clone())]),
            templates: self.dictionary.add(templates.into_iter().map(Some)),
            host: self.dictionary.add([Some(host)]),
        };
        for mut cell in cells {
            cell.variables.clone_from(&variables);
            if *is_healed == LabelKey::Bool(true) {
                cell.mark_healed();
            }
            self.add_cell(key, &cell, period);
        }
        self.limit(period);
    }

    /// Adds the cells of another table whose time `keeps` accepts, as periods of this length.
    pub fn merge(&mut self, other: &Self, period: u64, keeps: &dyn Fn(u64) -> bool) {
        let mut numbers = Renumbering::new(other.dictionary.entries());
        for (key, cells) in &other.cells {
            for cell in cells.iter().filter(|cell| keeps(cell.first_start)) {
                self.add_foreign(&mut numbers, *key, cell, period);
            }
        }
        self.limit(period);
    }

    /// Adds a cell whose key has the numbers of another dictionary.
    pub(super) fn add_foreign(&mut self, numbers: &mut Renumbering<'_>, key: Key, cell: &Cell, period: u64) {
        let [resource, service, operation, templates, host] =
            key.numbers().map(|number| numbers.number_in(&mut self.dictionary, number));
        self.add_cell(Key { resource, service, operation, templates, host }, cell, period);
    }

    fn add_cell(&mut self, key: Key, cell: &Cell, period: u64) {
        let cells = self.cells.entry(key).or_insert_with(|| Vec::with_capacity(1));
        match cells.binary_search_by_key(&(cell.first_start / period), |known| known.first_start / period) {
            Ok(position) => cells[position].add(cell),
            Err(position) => {
                self.cell_bytes += cell.bytes();
                cells.insert(position, cell.clone());
            }
        }
    }

    /// Moves groups to the rest until the table is within its bounds.
    pub(super) fn limit(&mut self, period: u64) {
        let mut kept_max = self.cells.len().min(KEYS_MAX);
        while self.cells.len() > KEYS_MAX || self.dictionary.bytes() > DICTIONARY_BYTES_MAX {
            kept_max /= 2;
            *self = self.with_fewer_keys(kept_max, period);
        }
    }

    fn with_fewer_keys(&self, kept_max: usize, period: u64) -> Self {
        let summaries = self.cells.iter().map(|(key, cells)| GroupSummary {
            service: key.service,
            operation: key.operation,
            count: cells.iter().map(Cell::errors).sum(),
        });
        let chosen = choose_groups(&Vec::from_iter(summaries), kept_max);

        // The rest stays apart by resource, for the totals of filters, unless the resources themselves are too many.
        let resources: BTreeSet<u32> = self.cells.keys().map(|key| key.resource).collect();
        let keeps_resources = resources.len() <= kept_max / 2;

        let mut smaller = Self::default();
        let mut numbers = Renumbering::new(self.dictionary.entries());
        for ((key, cells), is_chosen) in self.cells.iter().zip(chosen) {
            let rest =
                Key { resource: if keeps_resources { key.resource } else { UNKNOWN }, ..Key::default() };
            for cell in cells {
                smaller.add_foreign(&mut numbers, if is_chosen { *key } else { rest }, cell, period);
            }
        }
        smaller
    }

    /// Whether it has no error.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.cells.is_empty()
    }

    /// Estimated bytes of memory.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.dictionary.bytes() + self.cells.len() * KEY_BYTES + self.cell_bytes
    }

    /// The table as a protobuf message.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let rows = self.cells.iter().map(|(key, cells)| StoredRow { key: *key, cells: cells.clone() });
        let entries = self.dictionary.entries().map(<[u8]>::to_vec);
        StoredErrors { entries: entries.collect(), rows: rows.collect() }.encode_to_vec()
    }

    /// The inverse of [`Self::encode`]; none if the bytes are invalid.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut errors = Self::default();
        errors.add_encoded(bytes, 1)?;
        Some(errors)
    }

    /// Adds an encoded table, as periods of this length; none if the bytes are invalid.
    pub fn add_encoded(&mut self, bytes: &[u8], period: u64) -> Option<()> {
        let stored = StoredErrors::parse(bytes)?;

        let mut numbers = Renumbering::new(stored.entries());
        for StoredRow { key, cells } in &stored.rows {
            for cell in cells {
                self.add_foreign(&mut numbers, *key, cell, period);
            }
        }
        self.limit(period);
        Some(())
    }
}

impl Key {
    const fn numbers(self) -> [u32; 5] {
        [self.resource, self.service, self.operation, self.templates, self.host]
    }
}

impl StoredErrors {
    /// None if the bytes are invalid.
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let stored = Self::decode(bytes).ok()?;
        let is_valid = stored
            .rows
            .iter()
            .flat_map(|row| row.key.numbers())
            .all(|number| (number as usize) < stored.entries.len());
        is_valid.then_some(stored)
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &[u8]> {
        self.entries.iter().map(Vec::as_slice)
    }
}

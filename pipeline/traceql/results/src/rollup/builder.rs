//! Builds rollups from any number of batches.
//! Owns: finding the cell of a span, which takes one lookup of a fingerprint in each table. Values are made only for
//! the first span of a tuple.

use std::collections::BTreeMap;
use std::sync::Arc;

use ahash::RandomState;
use hashbrown::HashMap;
use vivace_model::schema::{DURATION_NANOS, SPAN_ID};
use vivace_model::time_units::{HOUR, SECOND};
use vivace_traceql_evaluation::{EvalError, Spans, Value};
use vivace_traceql_syntax::ast::{Attribute, Intrinsic};

use super::bins::{Bins, bin_of_duration};
use super::encoding::{encode_all, weights};
use super::fingerprints::{add, fingerprints, hash_of, hash_of_number};
use super::tuples::{Column, Tuples};
use super::{Cell, Durations, Rollup, Shape, TupleExemplar};
use crate::collect::series::exemplars::rank_of;

/// Each period is a multiple of this. Counted in it, times have 32 bits, which divide several times as fast.
const TICK: u64 = 15 * SECOND;
/// About the memory of an entry in a map of fingerprints.
const ENTRY_BYTES: usize = 24;
/// The bin of a negative duration, which no sketch has.
const NO_BIN: u16 = u16::MAX;
/// They keep the hashes of weights and of periods apart.
const WEIGHT_SEED: u64 = 1 << 62;
const PERIOD_SEED: u64 = 1 << 63;

/// The spans so far, as cells of several tables.
#[derive(Debug)]
pub struct RollupBuilder {
    /// The dimensions of all tables, each once.
    dimensions: Vec<Attribute>,
    /// The same, by the indexes of the tables that have them.
    dimensions_by_tables: BTreeMap<Vec<usize>, Vec<Attribute>>,
    tables: Vec<OpenTable>,
    /// The bin of each span's duration. Sketches are made at the end, as they would be too large to add to.
    bins: Vec<u16>,
}

/// The tuples that the rows of a batch have in each table. All builders of the same tables can use them.
#[derive(Debug)]
pub struct RowTuples {
    parents: Vec<Option<u32>>,
    /// For each table and each row: the fingerprint of its tuple.
    by_table: Vec<Vec<u64>>,
}

#[derive(Debug, Default)]
struct OpenTable {
    period: u64,
    /// The positions of its columns among those of all tables.
    columns: Vec<usize>,
    /// The new tuples of each batch. Equal ones are joined at the end, and so are their cells.
    tuples: Vec<Tuples>,
    tuple_bytes: usize,
    /// The numbers of tuples and cells, by their fingerprints.
    tuple_numbers: HashMap<u64, u32, RandomState>,
    cell_numbers: HashMap<u64, u32, RandomState>,
    cells: Vec<OpenCell>,
    cell_of_span: Vec<u32>,
}

#[derive(Debug)]
struct OpenCell {
    count: u32,
    durations: Durations,
    /// It also tells the tuple and the period.
    exemplar: TupleExemplar,
}

/// What is counted of a span.
struct CountedSpan {
    row: u32,
    tick: u32,
    self_time: i64,
    /// Its tuple is not set.
    exemplar: TupleExemplar,
}

/// Where an open cell belongs in the rollups. The fields are in the order of their cells.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    hour: u32,
    sort_key: u64,
    tuple: u32,
    period: u32,
}

/// The bins of all spans, sorted by their cells.
struct BinsByCell {
    bins: Vec<u16>,
    /// Where those of each cell end.
    ends: Vec<u32>,
}

impl RollupBuilder {
    /// A builder for tables with these dimensions and periods. The first dimension of each is the service. Of
    /// `nestedSetParent` only the sign is kept. A period must be a multiple of 15 seconds, and divide an hour.
    #[must_use]
    pub fn new(tables: &[(Vec<Attribute>, u64)]) -> Self {
        let mut dimensions: Vec<Attribute> = Vec::new();
        let mut dimensions_by_tables: BTreeMap<Vec<usize>, Vec<Attribute>> = BTreeMap::new();
        for dimension in tables.iter().flat_map(|(own, _)| own) {
            if dimension.position_in(&dimensions).is_none() {
                let indexes =
                    (0..tables.len()).filter(|index| dimension.position_in(&tables[*index].0).is_some());
                dimensions_by_tables.entry(indexes.collect()).or_default().push(dimension.clone());
                dimensions.push(dimension.clone());
            }
        }

        let weights = dimensions.len();
        let tables = tables.iter().map(|(own, period)| {
            let positions = own.iter().filter_map(|dimension| dimension.position_in(&dimensions));
            OpenTable {
                period: *period,
                columns: positions.chain([weights]).collect(),
                ..OpenTable::default()
            }
        });
        Self { tables: tables.collect(), dimensions, dimensions_by_tables, bins: Vec::new() }
    }

    /// Adds some rows of full traces. The rows must ascend, and be among those of the [tuples](Self::tuples).
    ///
    /// # Errors
    /// [`EvalError::Batch`] for a batch of another form. The builder must not be used afterwards.
    pub fn add(&mut self, spans: &Spans<'_>, rows: &[u32], tuples: &RowTuples) -> Result<(), EvalError> {
        let counted = counted_spans(spans, rows)?;
        let bins = counted.iter().map(|span| bin_of_duration(span.exemplar.duration));
        self.bins.extend(bins.map(|bin| bin.map_or(NO_BIN, |bin| bin as u16)));

        let mut first_rows: Vec<Vec<u32>> = Vec::new();
        for (fingerprints, table) in tuples.by_table.iter().zip(&mut self.tables) {
            first_rows.push(table.find_cells(&counted, fingerprints));
            table.add_durations(&counted);
        }

        let mut encoded_rows = first_rows.concat();
        if encoded_rows.is_empty() {
            return Ok(());
        }
        encoded_rows.sort_unstable();
        encoded_rows.dedup();

        let columns = encode_all(spans, &encoded_rows, &tuples.parents, &self.dimensions)?;
        for (table, own_rows) in self.tables.iter_mut().zip(&first_rows) {
            table.add_tuples(&columns, &encoded_rows, own_rows);
        }
        Ok(())
    }

    /// Tells apart the tuples of some rows of full traces, which must ascend.
    ///
    /// # Errors
    /// [`EvalError::Batch`] for a batch of another form.
    pub fn tuples(&self, spans: &Spans<'_>, rows: &[u32]) -> Result<RowTuples, EvalError> {
        let parents = spans.parent_rows()?;
        let weights = weights(spans, rows)?;
        let values = weights.values().iter().map(|weight| weight.as_ref()?.plain()?.value());
        let hashes = Vec::from_iter(values.map(|value| value.map_or(0, |value| hash_of(value, WEIGHT_SEED))));

        let mut of_weights = vec![0; spans.rows()];
        for (position, row) in (0..).zip(rows) {
            of_weights[*row as usize] = hashes[weights.code(position) as usize];
        }

        let mut by_table = vec![of_weights; self.tables.len()];
        for (tables, dimensions) in &self.dimensions_by_tables {
            let shared = fingerprints(spans, &parents, dimensions)?;
            for table in tables {
                for (sum, fingerprint) in by_table[*table].iter_mut().zip(&shared) {
                    add(sum, *fingerprint);
                }
            }
        }
        Ok(RowTuples { parents, by_table })
    }

    /// Estimated bytes of memory.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.tables.iter().map(OpenTable::bytes).sum::<usize>() + size_of_val(self.bins.as_slice())
    }

    /// The rollups of the table with this index: one for each hour that has spans, ascending.
    pub fn rollups(&self, table: usize, tuples_max: usize) -> impl Iterator<Item = Rollup> {
        let table = &self.tables[table];
        let (tuples, numbers) = Tuples::concat(&Vec::from_iter(&table.tuples)).distinct();
        let places = table.places(&tuples, &numbers);
        let bins = BinsByCell::new(table, &self.bins);

        let mut first = 0;
        std::iter::from_fn(move || {
            let of_hour = places[first..].chunk_by(|one, next| one.0.hour == next.0.hour).next()?;
            first += of_hour.len();
            Some(
                table
                    .roll_up_hour(of_hour, &tuples, &bins)
                    .limited(Shape { period: table.period, tuples_max }),
            )
        })
    }
}

fn counted_spans(spans: &Spans<'_>, rows: &[u32]) -> Result<Vec<CountedSpan>, EvalError> {
    let (Some(starts), Some(durations), Some(span_ids), Some(runs)) =
        (spans.starts()?, spans.ints(DURATION_NANOS)?, spans.ids(SPAN_ID)?, spans.known_runs())
    else {
        return Err(EvalError::Batch("the times or ids of spans are missing".into()));
    };
    let self_times = spans.values(&Intrinsic::SelfTime.into())?;

    let mut counted = Vec::with_capacity(rows.len());
    let mut trace = 0;
    for row in rows.iter().map(|row| *row as usize) {
        while runs.rows_of(trace).end <= row {
            trace += 1;
        }

        let exemplar = TupleExemplar {
            tuple: 0,
            trace_id: runs.ids()[trace],
            span_id: span_ids.value(row).try_into().unwrap_or_default(),
            start: starts.value(row).cast_unsigned(),
            duration: durations.value(row),
        };
        let self_time = if let Some(Value::Duration(nanos)) = self_times.first(row) { nanos } else { 0 };
        counted.push(CountedSpan {
            row: row as u32,
            tick: (exemplar.start / TICK) as u32,
            self_time,
            exemplar,
        });
    }
    Ok(counted)
}

impl OpenTable {
    /// Notes the cell of each span. Returns the first row of each new tuple.
    fn find_cells(&mut self, spans: &[CountedSpan], fingerprints: &[u64]) -> Vec<u32> {
        let ticks_per_period = (self.period / TICK) as u32;

        let mut first_rows = Vec::new();
        for span in spans {
            let of_tuple = fingerprints[span.row as usize];
            let of_cell =
                of_tuple.wrapping_add(hash_of_number((span.tick / ticks_per_period).into(), PERIOD_SEED));

            self.cell_of_span.push(*self.cell_numbers.entry(of_cell).or_insert_with(|| {
                let new_tuple = self.tuple_numbers.len() as u32;
                let tuple = *self.tuple_numbers.entry(of_tuple).or_insert(new_tuple);
                if tuple == new_tuple {
                    first_rows.push(span.row);
                }

                let exemplar = TupleExemplar { tuple, ..span.exemplar };
                self.cells.push(OpenCell { count: 0, durations: Durations::NONE, exemplar });
                self.cells.len() as u32 - 1
            }));
        }
        first_rows
    }

    /// Adds the spans whose cells were found last. In a loop of their own, the cache misses of cells overlap.
    fn add_durations(&mut self, spans: &[CountedSpan]) {
        let numbers = &self.cell_of_span[self.cell_of_span.len() - spans.len()..];
        for (span, number) in spans.iter().zip(numbers) {
            let cell = &mut self.cells[*number as usize];
            cell.count += 1;
            cell.durations.include(&Durations::of_span(span.exemplar.duration, span.self_time));

            if exemplar_rank(&span.exemplar) < exemplar_rank(&cell.exemplar) {
                cell.exemplar = TupleExemplar { tuple: cell.exemplar.tuple, ..span.exemplar };
            }
        }
    }

    /// Adds the tuples of some of the `encoded_rows`, which the columns of all tables have.
    fn add_tuples(&mut self, columns: &[Arc<Column>], encoded_rows: &[u32], rows: &[u32]) {
        if rows.is_empty() {
            return;
        }

        let own_columns = self.columns.iter().map(|position| Arc::clone(&columns[*position]));
        let positions = rows.iter().map(|row| encoded_rows.partition_point(|other| other < row) as u32);
        let tuples =
            Tuples::of_columns(encoded_rows.len(), own_columns.collect()).select(&Vec::from_iter(positions));

        self.tuple_bytes += tuples.bytes();
        self.tuples.push(tuples);
    }

    /// The place and the number of each cell, sorted. `numbers` has the index of each of its tuples in `distinct`.
    fn places(&self, distinct: &Tuples, numbers: &[u32]) -> Vec<(Place, usize)> {
        let sort_keys = distinct.sort_keys();

        let mut places = Vec::with_capacity(self.cells.len());
        for (number, OpenCell { exemplar, .. }) in self.cells.iter().enumerate() {
            let tuple = numbers[exemplar.tuple as usize];
            let place = Place {
                hour: (exemplar.start / HOUR) as u32,
                sort_key: sort_keys[tuple as usize],
                tuple,
                period: (exemplar.start / self.period) as u32,
            };
            places.push((place, number));
        }
        places.sort_unstable_by_key(|(place, _)| *place);
        places
    }

    fn roll_up_hour(&self, places: &[(Place, usize)], tuples: &Tuples, by_cell: &BinsByCell) -> Rollup {
        let mut rollup = Rollup { period: self.period, ..Rollup::default() };
        let mut own_tuples = Vec::new();
        let mut bins = Bins::new();

        for equal in places.chunk_by(|one, next| one.0 == next.0) {
            let (place, _) = equal[0];
            if own_tuples.last() != Some(&place.tuple) {
                own_tuples.push(place.tuple);
            }

            let mut cell = Cell { tuple: own_tuples.len() as u32 - 1, period: place.period, count: 0 };
            let mut durations = Durations::NONE;
            for open in equal.iter().map(|(_, number)| &self.cells[*number]) {
                cell.count += u64::from(open.count);
                durations.include(&open.durations);
                rollup.exemplars.push(TupleExemplar { tuple: cell.tuple, ..open.exemplar });
            }

            for (_, number) in equal.iter().filter(|_| cell.has_sketch()) {
                by_cell.add_to(&mut bins, *number);
            }
            durations.sketch = bins.drain_cell_into(&durations, &mut rollup.sketches);

            rollup.cells.push(cell);
            rollup.durations.push(durations);
        }

        rollup.tuples = tuples.select(&own_tuples);
        rollup
    }

    fn bytes(&self) -> usize {
        self.tuple_bytes
            + (self.tuple_numbers.len() + self.cell_numbers.len()) * ENTRY_BYTES
            + size_of_val(self.cells.as_slice())
            + size_of_val(self.cell_of_span.as_slice())
    }
}

/// A scan prefers the span with the lowest rank, too. The id decides ties, so that the order of batches does not.
const fn exemplar_rank(exemplar: &TupleExemplar) -> (u64, u64) {
    (rank_of(exemplar.start), u64::from_be_bytes(exemplar.span_id))
}

impl BinsByCell {
    /// A counting sort.
    fn new(table: &OpenTable, bin_of_span: &[u16]) -> Self {
        let mut ends = Vec::with_capacity(table.cells.len());
        let mut start = 0;
        for cell in &table.cells {
            ends.push(start);
            start += cell.count;
        }

        let mut bins = vec![0; bin_of_span.len()];
        for (cell, bin) in table.cell_of_span.iter().zip(bin_of_span) {
            let end = &mut ends[*cell as usize];
            bins[*end as usize] = *bin;
            *end += 1;
        }
        Self { bins, ends }
    }

    fn add_to(&self, sum: &mut Bins, cell: usize) {
        let start = cell.checked_sub(1).map_or(0, |previous| self.ends[previous]);
        for bin in &self.bins[start as usize..self.ends[cell] as usize] {
            sum.add(usize::from(*bin), 1);
        }
    }
}

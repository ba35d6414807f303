//! Aggregates spans into all rollup tables: for adds and for recounts. Provisional spans get tables of their own.
//! Owns: the memory of counting. When its share is full, the spans so far become a far smaller file in memory.
//! Does not own: finding full traces (`blocks`).

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use arrow::array::RecordBatch;
use arrow::datatypes::TimestampNanosecondType;
use bytes::Bytes;
use vivace_digest::DigestError;
use vivace_model::scan::{Projection, TraceRuns};
use vivace_model::schema::{START_TIME, TRACE_STATE};
use vivace_model::time_units::HOUR;
use vivace_model::{Partition, UnixNanos};
use vivace_spans::{ASSEMBLE_COLUMNS, numbers};
use vivace_traceql_evaluation::{EvalError, RollupNeeds, Spans, role_columns, with_roles};
use vivace_traceql_results::rollup::{RollupBuilder, RowTuples, with_split_keys};
use vivace_traceql_syntax::ast::{Attribute, Target};

use crate::errors::Errors;
use crate::file::page::EncodedPage;
use crate::file::writer::FileWriter;
use crate::file::{IN_MEMORY, Input, RollupFile};
use crate::merge::Listing;
use crate::partial_roles::PartialRoles;
use crate::provisional::{ProvisionalSpan, ProvisionalSpans};
use crate::slowest::Slowest;
use crate::table::{QUARTER_MINUTE, Table, instance_dimensions, resource_dimensions, tuples_max};
use crate::times::Times;
use crate::windows::Windows;

/// Adds up the spans of any number of batches and partitions.
#[derive(Debug)]
pub(crate) struct RollupCounter {
    projection: Projection,
    resource: Vec<Attribute>,
    lasting: Tables,
    provisional: Tables,
}

/// The rows of a batch that are counted, each list ascending.
#[derive(Debug, Default)]
pub(crate) struct CountedRows {
    pub(crate) lasting: Vec<u32>,
    pub(crate) provisional: Vec<u32>,
    /// One for each provisional row.
    pub(crate) listed: Vec<ProvisionalSpan>,
}

/// What a [`RollupCounter`] has counted.
#[derive(Debug)]
pub(crate) struct Counted {
    pub(crate) lasting: MemoryRollups,
    pub(crate) provisional: MemoryRollups,
}

#[derive(Debug)]
struct Tables {
    open: Box<OpenTables>,
    /// The spans that are no longer in the open tables.
    closed: MemoryRollups,
}

#[derive(Debug)]
struct OpenTables {
    rollups: RollupBuilder,
    errors: Errors,
    slowest: Slowest,
    listed: ProvisionalSpans,
    /// For each quarter minute with spans, by its number: the shortest range that contains their starts.
    starts: BTreeMap<u64, Range<u64>>,
    partial_roles: PartialRoles,
}

/// Files in memory, with only the shortest periods.
#[derive(Clone, Debug)]
pub(crate) struct MemoryRollups {
    pub(crate) files: Vec<Bytes>,
    /// When the spans started. Each of these quarter minutes has a span.
    pub(crate) times: Times,
    attributes: Vec<String>,
    memory_bytes: usize,
}

impl RollupCounter {
    /// Counts also by these attributes of the resource. All budgets follow from the memory, which the caller reserves.
    pub(crate) fn new(attributes: &[String], memory_bytes: usize) -> Self {
        let mut projection = role_columns();
        projection.fixed.extend(ASSEMBLE_COLUMNS);
        projection.fixed.insert(TRACE_STATE);
        for attribute in Self::attributes(attributes) {
            vivace_traceql_evaluation::add_columns(&attribute, &mut projection);
        }

        Self {
            projection,
            resource: resource_dimensions(attributes),
            lasting: Tables::new(attributes, memory_bytes),
            provisional: Tables::new(attributes, memory_bytes),
        }
    }

    /// What it reads of a span, beside its role, ids, times and trace state.
    fn attributes(configured: &[String]) -> Vec<Attribute> {
        let dimensions = Table::all().flat_map(|table| table.dimensions(configured));

        let mut attributes = Vec::new();
        for attribute in dimensions.chain(Errors::attributes()).chain(Slowest::attributes()) {
            let is_role =
                matches!(attribute.target, Target::Intrinsic(field) if field.role_reach().is_some());
            let is_derived = is_role || attribute == RollupNeeds::split_keys();
            if !is_derived && attribute.position_in(&attributes).is_none() {
                attributes.push(attribute);
            }
        }
        attributes
    }

    /// The columns that it reads.
    pub(crate) const fn projection(&self) -> &Projection {
        &self.projection
    }

    pub(crate) const fn memory_bytes(&self) -> usize {
        self.lasting.closed.memory_bytes
    }

    /// Notes times of the rows that are added next, so that both end up in one file.
    pub(crate) fn add_partial_roles(&mut self, partial_roles: &PartialRoles) {
        for tables in [&mut self.lasting, &mut self.provisional] {
            tables.open.partial_roles.add(partial_roles, &Times::all());
        }
    }

    /// A batch of full traces with all the derived columns that it counts by. CPU-bound.
    pub(crate) fn with_roles(&self, batch: &RecordBatch, runs: &TraceRuns) -> Result<RecordBatch, EvalError> {
        let keys = [self.resource.as_slice(), instance_dimensions().as_slice()].concat();
        with_split_keys(&with_roles(batch, runs)?, runs, &keys)
    }

    /// Counts some rows of a batch [with roles](Self::with_roles). CPU-bound. After an error, it must not be used.
    pub(crate) fn add(
        &mut self,
        partition: Partition,
        spans: &Spans<'_>,
        rows: CountedRows,
    ) -> Result<(), DigestError> {
        let CountedRows { lasting, provisional, listed } = rows;
        let mut all = [lasting.as_slice(), provisional.as_slice()].concat();
        all.sort();
        let tuples = self.lasting.open.rollups.tuples(spans, &all).map_err(DigestError::build)?;
        let starts =
            numbers::<TimestampNanosecondType>(spans.batch(), START_TIME).map_err(DigestError::build)?;

        self.provisional.open.listed.spans.extend(listed);
        for (tables, rows) in [(&mut self.lasting, lasting), (&mut self.provisional, provisional)] {
            if !rows.is_empty() {
                tables.open.add_starts(starts, &rows);
                tables
                    .open
                    .add(partition, spans, &rows, &tuples, &self.resource)
                    .map_err(DigestError::build)?;
            }
        }

        // The other half is for the rows that are read, and for encoding one table at a time.
        if self.lasting.open.bytes() + self.provisional.open.bytes() > self.memory_bytes() / 2 {
            self.close()?;
        }
        Ok(())
    }

    /// All that was added.
    pub(crate) async fn finish(mut self) -> Result<Counted, DigestError> {
        vivace_compute::run(move || {
            self.close()?;
            Ok(Counted { lasting: self.lasting.closed, provisional: self.provisional.closed })
        })
        .await
    }

    fn close(&mut self) -> Result<(), DigestError> {
        self.lasting.close().and_then(|()| self.provisional.close()).map_err(DigestError::build)
    }
}

impl Tables {
    fn new(attributes: &[String], memory_bytes: usize) -> Self {
        let closed = MemoryRollups {
            files: Vec::new(),
            times: Times::default(),
            attributes: attributes.to_vec(),
            memory_bytes,
        };
        Self { open: OpenTables::new(attributes), closed }
    }

    fn close(&mut self) -> io::Result<()> {
        let Self { open, closed } = self;
        if !open.starts.is_empty() {
            closed.files.push(open.encode(&closed.attributes, closed.memory_bytes)?);
            closed.times = closed.times.union(&open.times());
            *open = OpenTables::new(&closed.attributes);
        }
        Ok(())
    }
}

impl OpenTables {
    fn new(attributes: &[String]) -> Box<Self> {
        Box::new(Self {
            rollups: RollupBuilder::new(
                &Table::OF_METRICS.map(|table| (table.dimensions(attributes), table.shortest_period())),
            ),
            errors: Errors::default(),
            slowest: Slowest::default(),
            listed: ProvisionalSpans::default(),
            starts: BTreeMap::new(),
            partial_roles: PartialRoles::default(),
        })
    }

    fn add_starts(&mut self, starts: &[i64], rows: &[u32]) {
        let starts = Vec::from_iter(rows.iter().map(|row| starts[*row as usize].cast_unsigned()));

        for starts in starts.chunk_by(|one, next| one / QUARTER_MINUTE == next / QUARTER_MINUTE) {
            let extent = self.starts.entry(starts[0] / QUARTER_MINUTE).or_insert(starts[0]..starts[0]);
            for &start in starts {
                extent.start = extent.start.min(start);
                extent.end = extent.end.max(start.saturating_add(1));
            }
        }
    }

    fn add(
        &mut self,
        partition: Partition,
        spans: &Spans<'_>,
        rows: &[u32],
        tuples: &RowTuples,
        resource: &[Attribute],
    ) -> Result<(), EvalError> {
        self.rollups.add(spans, rows, tuples)?;
        self.errors.add(spans, rows, resource)?;
        self.slowest.add(partition, spans, rows, resource)
    }

    fn bytes(&self) -> usize {
        self.rollups.bytes()
            + self.errors.bytes()
            + self.slowest.bytes()
            + size_of_val(self.listed.spans.as_slice())
    }

    fn times(&self) -> Times {
        self.starts.values().cloned().collect()
    }

    fn encode(&self, attributes: &[String], memory_bytes: usize) -> io::Result<Bytes> {
        let times = self.times();
        let mut writer = FileWriter::new(IN_MEMORY.into(), &times, self.partial_roles.clone(), attributes);

        for (index, table) in Table::OF_METRICS.into_iter().enumerate() {
            let period = table.shortest_period();
            let dimensions = table.dimensions(attributes);

            for rollup in self.rollups.rollups(index, tuples_max(memory_bytes)) {
                let start = rollup.time_of(rollup.cells[0].period).start;
                for page in EncodedPage::all_of(&rollup, &dimensions)? {
                    writer.add_page(table, period, start, &page);
                }
            }
            writer.end_layer(table, period);
        }

        write_listing(&self.errors, Table::Errors, &times, &mut writer)?;
        write_listing(&self.slowest, Table::Slowest, &times, &mut writer)?;
        write_listing(&self.listed, Table::Provisional, &times, &mut writer)?;
        Ok(writer.finish()?.0)
    }
}

fn write_listing<L: Listing>(
    listing: &L,
    table: Table,
    times: &Times,
    writer: &mut FileWriter,
) -> io::Result<()> {
    let period = table.shortest_period();
    for hour in times.periods(HOUR) {
        let mut of_hour = L::default();
        of_hour.add_cells(listing, period, &|start| hour.contains(&start));
        if let Some(page) = of_hour.to_page()? {
            writer.add_page(table, period, hour.start, &page);
        }
    }
    writer.end_layer(table, period);
    Ok(())
}

impl MemoryRollups {
    /// The spans that started in these times, for a merge.
    pub(crate) fn inputs(&self, times: &Times) -> Vec<Input> {
        let files = self.files.iter().cloned().map(RollupFile::in_memory);
        files.map(|file| Input { file, times: times.clone() }).collect()
    }

    /// The windows with spans.
    pub(crate) fn windows(&self) -> Windows {
        let times = self.times.ranges().iter();
        times.map(|time| Windows::covering(&(UnixNanos(time.start)..UnixNanos(time.end)))).collect()
    }
}

//! Aggregates spans into all rollup tables: for adds, for recounts and for the tail.
//! Owns: the memory of counting. When its share is full, the spans so far become a far smaller file in memory.
//! Does not own: finding full traces (`blocks`).

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use arrow::array::RecordBatch;
use arrow::datatypes::TimestampNanosecondType;
use bytes::Bytes;
use vivace_digest::DigestError;
use vivace_model::Partition;
use vivace_model::scan::{Projection, TraceRuns};
use vivace_model::schema::{START_TIME, TRACE_STATE};
use vivace_model::time_units::HOUR;
use vivace_spans::{ASSEMBLE_COLUMNS, numbers};
use vivace_traceql_evaluation::{EvalError, RollupNeeds, Spans, role_columns, with_roles};
use vivace_traceql_results::rollup::{RollupBuilder, with_split_keys};
use vivace_traceql_syntax::ast::{Attribute, Target};

use crate::errors::Errors;
use crate::file::page::EncodedPage;
use crate::file::writer::FileWriter;
use crate::file::{IN_MEMORY, Input, RollupFile};
use crate::merge::{Listing, RollupMerge};
use crate::partial_roles::PartialRoles;
use crate::slowest::Slowest;
use crate::table::{QUARTER_MINUTE, Table, instance_dimensions, resource_dimensions, tuples_max};
use crate::times::Times;

/// Adds up the spans of any number of batches and partitions.
#[derive(Debug)]
pub struct RollupCounter {
    projection: Projection,
    resource: Vec<Attribute>,
    tables: Box<OpenTables>,
    /// The spans that are no longer in `tables`.
    counts: MemoryRollups,
}

#[derive(Debug)]
struct OpenTables {
    rollups: RollupBuilder,
    errors: Errors,
    slowest: Slowest,
    /// For each quarter minute with spans, by its number: the shortest range that contains their starts.
    starts: BTreeMap<u64, Range<u64>>,
    partial_roles: PartialRoles,
}

/// What a [`RollupCounter`] has counted: files in memory, with only the shortest periods.
#[derive(Clone, Debug)]
pub struct MemoryRollups {
    files: Vec<Bytes>,
    times: Times,
    attributes: Vec<String>,
    memory_bytes: usize,
}

impl RollupCounter {
    /// Counts also by these attributes of the resource. All budgets follow from the memory, which the caller reserves.
    #[must_use]
    pub fn new(attributes: &[String], memory_bytes: usize) -> Self {
        let mut projection = role_columns();
        projection.fixed.extend(ASSEMBLE_COLUMNS);
        projection.fixed.insert(TRACE_STATE);
        for attribute in Self::attributes(attributes) {
            vivace_traceql_evaluation::add_columns(&attribute, &mut projection);
        }

        Self {
            projection,
            resource: resource_dimensions(attributes),
            tables: OpenTables::new(attributes),
            counts: MemoryRollups {
                files: Vec::new(),
                times: Times::default(),
                attributes: attributes.to_vec(),
                memory_bytes,
            },
        }
    }

    /// What it reads of a span, beside its role, ids, times and trace state.
    #[must_use]
    pub fn attributes(configured: &[String]) -> Vec<Attribute> {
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
    #[must_use]
    pub const fn projection(&self) -> &Projection {
        &self.projection
    }

    pub(crate) const fn memory_bytes(&self) -> usize {
        self.counts.memory_bytes
    }

    /// Notes times of the rows that are added next, so that both end up in one file.
    pub(crate) fn add_partial_roles(&mut self, partial_roles: &PartialRoles) {
        self.tables.partial_roles.add(partial_roles, &Times::all());
    }

    /// Counts some rows of full traces. The rows must ascend. CPU-bound.
    ///
    /// # Errors
    /// For a batch of another form. The counter must not be used afterwards.
    pub fn add(
        &mut self,
        partition: Partition,
        batch: &RecordBatch,
        runs: &TraceRuns,
        rows: &[u32],
    ) -> Result<(), DigestError> {
        if rows.is_empty() {
            return Ok(());
        }

        let starts = numbers::<TimestampNanosecondType>(batch, START_TIME).map_err(DigestError::build)?;
        self.tables.add_starts(starts, rows);
        self.tables.add(partition, batch, runs, rows, &self.resource).map_err(DigestError::build)?;

        // The other half is for the rows that are read, and for encoding one table at a time.
        if self.tables.bytes() > self.memory_bytes() / 2 {
            self.close_tables()?;
        }
        Ok(())
    }

    /// All that was added.
    ///
    /// # Errors
    /// If compression fails.
    pub async fn finish(self) -> Result<MemoryRollups, DigestError> {
        vivace_compute::run(move || self.counts()).await
    }

    /// All that was added so far. The counter can go on. CPU-bound.
    ///
    /// # Errors
    /// If compression fails.
    pub fn counts(&self) -> Result<MemoryRollups, DigestError> {
        let mut counts = self.counts.clone();
        if !self.tables.starts.is_empty() {
            let file = self.tables.encode(&counts.attributes, counts.memory_bytes);
            counts.files.push(file.map_err(DigestError::build)?);
            counts.times = counts.times.union(&self.tables.times());
        }
        Ok(counts)
    }

    /// About the memory that it takes now.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.tables.bytes() + self.counts.files.iter().map(Bytes::len).sum::<usize>()
    }

    fn close_tables(&mut self) -> Result<(), DigestError> {
        self.counts = self.counts()?;
        self.tables = OpenTables::new(&self.counts.attributes);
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
        batch: &RecordBatch,
        runs: &TraceRuns,
        rows: &[u32],
        resource: &[Attribute],
    ) -> Result<(), EvalError> {
        let batch = with_roles(batch, runs)?;
        let batch = with_split_keys(&batch, runs, &[resource, instance_dimensions().as_slice()].concat())?;
        let spans = Spans::new(&batch, runs).with_limited_joins(true);

        self.rollups.add(&spans, rows)?;
        self.errors.add(&spans, rows, resource)?;
        self.slowest.add(partition, &spans, rows, resource)
    }

    fn bytes(&self) -> usize {
        self.rollups.bytes() + self.errors.bytes() + self.slowest.bytes()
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
    /// When the spans started. Each of these quarter minutes has a span.
    #[must_use]
    pub fn times(&self) -> Times {
        self.times.clone()
    }

    /// The spans that started in these times, for a [`RollupMerge`] or a query.
    #[must_use]
    pub fn inputs(&self, times: &Times) -> Vec<Input> {
        let files = self.files.iter().cloned().map(RollupFile::in_memory);
        files.map(|file| Input { file, times: times.clone() }).collect()
    }

    /// One file with all spans, for [`RollupFile::in_memory`].
    ///
    /// # Errors
    /// If compression fails.
    pub async fn encode(self) -> Result<Bytes, DigestError> {
        match self.files.as_slice() {
            [only] => Ok(only.clone()),
            _ => {
                RollupMerge::new(self.inputs(&Times::all()), &self.attributes, self.memory_bytes)
                    .into_bytes()
                    .await
            }
        }
    }
}

//! Adds full traces to the hours in which their spans started.
//! Owns: which traces are open, and what is given up when the counts outgrow their memory.
//! Does not own: the contents of pages (`table`, `errors`, `durations`).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use arrow::array::RecordBatch;
use arrow::datatypes::{Int32Type, Int64Type, TimestampNanosecondType};
use bytes::Bytes;
use vivace_model::nanos;
use vivace_model::scan::{TimeRange, TraceRuns};
use vivace_model::schema::{DURATION_NANOS, NESTED_SET_PARENT, START_TIME, STATUS_CODE};
use vivace_model::time_units::{HOUR, MINUTE};
use vivace_spans::numbers;
use vivace_traceql::ast::Status;
use vivace_traceql::joins::CLOSE_SLACK;

use super::day::HourWithPages;
use super::durations::{BatchDurations, Durations};
use super::error::CountError;
use super::errors::{self, Errors};
use super::far_traces::{MISSING_PARENT, is_long_trace};
use super::hour::{Hour, PAGES_PER_HOUR, Page};
use super::open::{OpenTracesBuilder, Reach};
use super::period::Period;
use super::table::{self, Table};

/// The counts of a time, by hour.
#[derive(Debug)]
pub(super) struct Tally {
    /// Unix nanoseconds.
    time: Range<u64>,
    /// By the number of the hour since 1970.
    hours: BTreeMap<u64, HourTally>,
    /// These come in fragments.
    oversized_traces: BTreeSet<[u8; 16]>,
    bytes_max: usize,
}

/// The spans that started in one hour.
#[derive(Debug)]
struct HourTally {
    /// What is known of it from an earlier count of its first minutes.
    hour: Hour,
    table: Table,
    /// None once there are too many.
    errors: Option<Errors>,
    durations: Option<Durations>,
    open_traces: OpenTracesBuilder,
}

/// The columns of a batch that show which traces are open.
struct TraceColumns<'a> {
    starts: &'a [i64],
    durations: &'a [i64],
    parents: &'a [i32],
    statuses: &'a [i32],
}

impl Tally {
    /// If the time begins within an hour, `earlier` has the counts of that hour so far.
    pub(super) fn new(
        time: TimeRange,
        earlier: Option<HourWithPages>,
        oversized_traces: BTreeSet<[u8; 16]>,
        bytes_max: usize,
    ) -> Self {
        let time = time.start.0..time.end.0;
        let numbers = time.start / HOUR..time.end.div_ceil(HOUR);

        let mut hours: BTreeMap<_, _> =
            numbers.map(|number| (number, HourTally::new(number, time.end))).collect();
        if let Some(earlier) = earlier {
            hours.insert(earlier.hour.number, HourTally::resume(earlier, time.end));
        }
        Self { time, hours, oversized_traces, bytes_max }
    }

    /// Counts these full traces, except for their errors. Returns those that have a failed span.
    pub(super) fn add(
        &mut self,
        batch: &RecordBatch,
        runs: &TraceRuns,
        traces: &[usize],
    ) -> Result<Vec<usize>, CountError> {
        let columns = TraceColumns::of(batch)?;
        let mut failed_traces = Vec::new();
        let mut rows = Vec::new();

        for (number, hour) in &mut self.hours {
            let whole_hour = number * HOUR..(number + 1) * HOUR;
            let time = whole_hour.start.max(self.time.start)..whole_hour.end.min(self.time.end);
            let mut of_hour = Vec::new();

            for &trace in traces {
                let counted_rows = rows.len();
                let own_rows = runs.rows_of(trace).filter(|row| time.contains(&columns.start(*row)));
                rows.extend(own_rows.map(|row| row as u32));
                if rows.len() == counted_rows {
                    continue;
                }

                if columns.has_failed(runs.rows_of(trace)) {
                    failed_traces.push(trace);
                }

                // Such a trace goes on all the time. It would keep each hour stale, and make each one the slowest.
                if self.oversized_traces.contains(&runs.ids()[trace]) {
                    hour.hour.has_oversized_trace = true;
                    continue;
                }

                of_hour.push(trace);
                let is_open = |time: &Range<u64>| columns.is_open(runs.rows_of(trace), time);
                let periods = columns.periods_of(&rows[counted_rows..]);
                let open_periods: Vec<_> = periods.filter(|period| is_open(&period.time())).collect();
                if !open_periods.is_empty() {
                    let reach = if is_open(&whole_hour) {
                        Reach::Hour
                    } else if is_open(&(whole_hour.start..time.end)) {
                        Reach::Count
                    } else {
                        Reach::Period
                    };
                    hour.open_traces.add(&runs.ids()[trace], &open_periods, reach);
                }
            }

            if let Some(durations) = hour.durations.as_mut().filter(|_| !of_hour.is_empty()) {
                durations.add(&BatchDurations { batch, runs, traces: &of_hour })?;
            }
        }

        rows.sort_unstable();
        let with_operations = self.hours.values().any(|hour| hour.table.has_operations());
        for rollup in table::roll_up(batch, runs, &rows, with_operations)? {
            if let Some(hour) = self.hours.get_mut(&(rollup.time().start / HOUR)) {
                hour.table.add(rollup);
            }
        }
        self.keep_within_memory()?;

        failed_traces.sort_unstable();
        failed_traces.dedup();
        Ok(failed_traces)
    }

    /// Counts the origins of errors in full traces that have the [`errors::COLUMNS`].
    pub(super) fn add_errors(&mut self, batch: &RecordBatch, runs: &TraceRuns) -> Result<(), CountError> {
        errors::for_each_origin(batch, runs, |origin| {
            let hour =
                self.hours.get_mut(&(origin.start / HOUR)).filter(|_| self.time.contains(&origin.start));
            if let Some(errors) = hour.and_then(|hour| hour.errors.as_mut()) {
                errors.add(origin);
            }
        })?;
        self.keep_within_memory()
    }

    /// Several hours that do not fit fail, so that fewer are tried. A single one gives up pages.
    fn keep_within_memory(&mut self) -> Result<(), CountError> {
        // Merging takes as much again.
        let bytes_max = self.bytes_max / 2;
        if self.bytes() <= bytes_max {
            return Ok(());
        }

        for hour in self.hours.values_mut() {
            hour.table.merge();
        }
        if self.hours.len() > 1 && self.bytes() > bytes_max {
            return Err(CountError::TooLarge(self.bytes_max));
        }

        for hour in self.hours.values_mut() {
            while hour.bytes() > bytes_max && hour.give_up_a_page() {}
        }
        Ok(())
    }

    fn bytes(&self) -> usize {
        self.hours.values().map(HourTally::bytes).sum()
    }

    /// The hours with their pages.
    pub(super) fn finish(self) -> Result<Vec<HourWithPages>, CountError> {
        let mut hours = Vec::new();
        for (number, tally) in self.hours {
            let HourTally { mut hour, table, errors, durations, open_traces } = tally;
            let counted_nanos = (self.time.end - number * HOUR).min(HOUR);
            hour.minutes = (counted_nanos / MINUTE) as u32;

            let mut pages: [Bytes; PAGES_PER_HOUR] = Default::default();
            for (page, bytes) in table.encode(counted_nanos == HOUR)? {
                pages[page as usize] = bytes.into();
            }
            if let Some(errors) = errors {
                pages[Page::Errors as usize] = errors.encode()?.into();
            }
            if let Some(durations) = durations {
                pages[Page::Durations as usize] = durations.encode()?.into();
            }
            pages[Page::Open as usize] = open_traces.encode();
            hour.is_stale_as_whole = open_traces.is_reduced();

            // Until the digest is written, only the lengths of the pages are known.
            hour.pages = pages.each_ref().map(|page| 0..page.len() as u64);
            hours.push(HourWithPages { hour, pages });
        }
        Ok(hours)
    }
}

impl HourTally {
    fn new(number: u64, counted_end: u64) -> Self {
        let hour = Hour { number, ..Hour::default() };
        Self {
            table: Table::new(),
            errors: Some(Errors::default()),
            durations: Some(Durations::default()),
            open_traces: OpenTracesBuilder::new(&hour, &[], counted_end),
            hour,
        }
    }

    fn resume(earlier: HourWithPages, counted_end: u64) -> Self {
        Self {
            table: Table::resume(|page| earlier.page(page).clone()),
            errors: Errors::decode(earlier.page(Page::Errors)),
            durations: Durations::decode(earlier.page(Page::Durations)),
            open_traces: OpenTracesBuilder::new(&earlier.hour, earlier.page(Page::Open), counted_end),
            hour: earlier.hour,
        }
    }

    fn bytes(&self) -> usize {
        let error_bytes = self.errors.as_ref().map_or(0, Errors::bytes);
        let duration_bytes = self.durations.as_ref().map_or(0, Durations::bytes);
        self.table.bytes() + error_bytes + duration_bytes
    }

    /// Gives up the errors if they take most memory, and else the most detailed page. False if no page is left.
    fn give_up_a_page(&mut self) -> bool {
        let table_bytes = self.table.bytes();
        self.errors.take_if(|errors| errors.bytes() > table_bytes).is_some()
            || self.table.give_up_a_page()
            || self.durations.take().is_some()
    }
}

impl<'a> TraceColumns<'a> {
    fn of(batch: &'a RecordBatch) -> Result<Self, CountError> {
        Ok(Self {
            starts: numbers::<TimestampNanosecondType>(batch, START_TIME)?,
            durations: numbers::<Int64Type>(batch, DURATION_NANOS)?,
            parents: numbers::<Int32Type>(batch, NESTED_SET_PARENT)?,
            statuses: numbers::<Int32Type>(batch, STATUS_CODE)?,
        })
    }

    const fn start(&self, row: usize) -> u64 {
        self.starts[row].cast_unsigned()
    }

    fn end(&self, row: usize) -> u64 {
        self.start(row).saturating_add(self.durations[row].max(0).cast_unsigned())
    }

    /// The periods in which these spans of a trace started. Their starts ascend, so each period comes once.
    fn periods_of(&self, rows: &[u32]) -> impl Iterator<Item = Period> {
        let period_of = |row: &u32| Period::at(self.start(*row as usize));
        rows.chunk_by(move |row, next| period_of(row) == period_of(next)).map(move |rows| period_of(&rows[0]))
    }

    fn is_long(&self, rows: Range<usize>) -> bool {
        let start = rows.clone().map(|row| self.start(row)).min().unwrap_or_default();
        let end = rows.map(|row| self.end(row)).max().unwrap_or_default();
        is_long_trace((start, end))
    }

    fn has_failed(&self, rows: Range<usize>) -> bool {
        self.statuses[rows].contains(&(Status::Error as i32))
    }

    /// Whether a span that starts beyond the margin of a time can change what the time has counted of this trace:
    /// - it may be a missing parent;
    /// - it may lengthen a long trace, which searches follow in all blocks;
    /// - it may be the child of a span that outlasts the time;
    /// - it may lie below a failed span, by way of spans outside the time.
    fn is_open(&self, mut rows: Range<usize>, time: &Range<u64>) -> bool {
        if self.parents[rows.clone()].contains(&MISSING_PARENT) || self.is_long(rows.clone()) {
            return true;
        }

        let slack = nanos(CLOSE_SLACK);
        let has_failed = self.has_failed(rows.clone());
        rows.any(|row| {
            let start = self.start(row);
            let end = self.end(row);
            let reaches_out = start.saturating_add(slack) < time.start || end >= time.end + slack;
            reaches_out && (has_failed || time.contains(&start))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_trace_is_open_although_it_ends_within_its_hour() {
        let is_open = |minutes: u64| {
            let columns = TraceColumns {
                starts: &[(HOUR + 10 * MINUTE).cast_signed()],
                durations: &[(minutes * MINUTE).cast_signed()],
                parents: &[-1],
                statuses: &[0],
            };
            columns.is_open(0..1, &(HOUR..2 * HOUR))
        };

        assert!(!is_open(15));
        assert!(is_open(16));
    }
}

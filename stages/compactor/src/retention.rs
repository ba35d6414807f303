//! The retention policy: how long traces are kept.
//! Owns: classes of traces, and whether a block or a trace is expired.
//! Does not own: the source of a tenant's values, when a block is rewritten.
//! Guarantee: a span is dropped only after the longest retention of its trace's classes.

use std::collections::HashMap;
use std::error::Error;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::{Int32Type, Int64Type, TimestampNanosecondType};
use tracing::error;
use vivace_compaction::KeepTraces;
use vivace_ledger::{BlockMeta, Hint};
use vivace_model::scan::{Projection, TraceRuns};
use vivace_model::schema::{DURATION_NANOS, START_TIME, STATUS_CODE};
use vivace_model::span_time::timed_range;
use vivace_model::{
    MatchingTraces, RetentionLimits, SettingError, SlowTraces, TOO_YOUNG_TO_EXPIRE, TenantId, UnixNanos,
};
use vivace_proto::internal::{Search, TracesKind, search};
use vivace_spans::{ASSEMBLE_COLUMNS, unfolded};
use vivace_traceql_evaluation::{ScanPlan, Spans};

/// OTLP's number of an error.
const ERROR: i32 = 2;

/// How long a tenant's traces are kept. A class can only extend that.
#[derive(Clone, Debug, Default)]
pub struct Retention {
    /// Retention of all traces; `None`: for ever.
    pub keep: Option<Duration>,
    /// Traces with a span whose status is error.
    pub errors: Option<Duration>,
    /// Traces that take at least the first time are kept for the second.
    pub slow: Option<(Duration, Duration)>,
    /// Traces that the filter selects.
    pub matching: Option<(TraceFilter, Duration)>,
}

/// When a trace ended, and how long it is kept from then on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lifetime {
    end: UnixNanos,
    pub(crate) keep: Duration,
}

/// A TraceQL query that selects traces.
#[derive(Clone, Debug)]
pub struct TraceFilter(Arc<ScanPlan>);

impl TraceFilter {
    /// Parses a query.
    ///
    /// # Errors
    /// The error, in one line.
    pub(crate) fn new(query: &str) -> Result<Self, String> {
        let kind = Some(search::Kind::Traces(TracesKind { limit: 1, spans_max: 1 }));
        let search = Search { query: query.to_owned(), kind, ..Search::default() };
        ScanPlan::new(&search).map(|plan| Self(Arc::new(plan))).map_err(|error| crate::error::causes(&error))
    }

    /// Selects the traces with a failure that no status reports, such as an HTTP 503.
    fn of_unreported_failures() -> Self {
        Self::new(r#"{ status != error && span:outcome = "failed" }"#).expect("it is a valid query")
    }

    /// The traces that it selects.
    fn select(
        &self,
        batch: &RecordBatch,
        traces: &TraceRuns,
    ) -> Result<Vec<bool>, Box<dyn Error + Send + Sync>> {
        let batch = unfolded(batch, self.0.filter_columns())?;
        let mut selected = vec![false; traces.len()];
        for found in self.0.select(&Spans::new(&batch, traces))? {
            found.spansets.iter().for_each(|spanset| selected[spanset.trace as usize] = true);
        }
        Ok(selected)
    }
}

impl Retention {
    /// The retention that these limits of a tenant mean. `RetentionGuard` says which are in force.
    pub(crate) fn of(limits: &RetentionLimits, tenant: &TenantId) -> Self {
        Self::new(limits).unwrap_or_else(|problem| {
            // The query was validated with the limits. If it fails here after all, nothing is deleted.
            error!(%tenant, %problem, "retention cannot be followed; nothing is deleted");
            Self::default()
        })
    }

    /// The retention that these limits mean.
    ///
    /// # Errors
    /// The error in the query.
    pub fn new(limits: &RetentionLimits) -> Result<Self, SettingError> {
        let set = |time: Duration| (!time.is_zero()).then_some(time);
        let mut matching = None;
        if let Some(MatchingTraces { query, keep }) = &limits.matching {
            let filter = TraceFilter::new(query).map_err(|error| format!("query `{query}`: {error}"))?;
            matching = set(*keep).map(|keep| (filter, keep));
        }
        let SlowTraces { min, keep: slow } = limits.slow;
        Ok(Self {
            keep: set(limits.keep),
            errors: set(limits.errors),
            slow: set(slow).map(|keep| (min, keep)),
            matching,
        })
    }

    /// All retention times, ascending; none if nothing expires.
    fn times(&self) -> Vec<Duration> {
        let Some(keep) = self.keep else {
            return Vec::new();
        };
        let classes =
            [self.errors, self.slow.map(|(_, keep)| keep), self.matching.as_ref().map(|(_, keep)| *keep)];
        let longer = classes.into_iter().flatten().filter(|time| *time > keep);
        let mut times: Vec<Duration> = std::iter::once(keep).chain(longer).collect();
        times.sort_unstable();
        times.dedup();
        times
    }

    /// Whether some traces are kept longer than others.
    pub(crate) fn has_classes(&self) -> bool {
        self.times().len() > 1
    }

    /// The columns that are needed to join fragments, and for [`Self::lifetimes`].
    pub(crate) fn columns(&self) -> Projection {
        let mut columns = self.matching.as_ref().map(|(filter, _)| filter.0.columns()).unwrap_or_default();
        if self.errors.is_some() {
            columns.merge(&TraceFilter::of_unreported_failures().0.columns());
        }
        columns.fixed.extend(ASSEMBLE_COLUMNS.into_iter().chain([STATUS_CODE]));
        columns
    }

    /// The lifetime of each trace of a batch.
    pub(crate) fn lifetimes(
        &self,
        batch: &RecordBatch,
        traces: &TraceRuns,
    ) -> Result<Vec<Lifetime>, Box<dyn Error + Send + Sync>> {
        let column =
            |name: &'static str| batch.column_by_name(name).ok_or(format!("column {name} is missing"));
        let starts = column(START_TIME)?.as_primitive::<TimestampNanosecondType>().values();
        let durations = column(DURATION_NANOS)?.as_primitive::<Int64Type>().values();
        let codes = column(STATUS_CODE)?.as_primitive::<Int32Type>().values();
        let matching = match &self.matching {
            Some((filter, time)) => Some((filter.select(batch, traces)?, *time)),
            None => None,
        };
        let fails_unreported = match self.errors {
            Some(_) => TraceFilter::of_unreported_failures().select(batch, traces)?,
            None => vec![false; traces.len()],
        };

        let lifetimes = (0..traces.len()).map(|trace| {
            let rows = traces.rows_of(trace);
            let spans = rows.clone().map(|row| (starts[row].cast_unsigned(), durations[row].cast_unsigned()));
            let end = spans.clone().map(|(start, nanos)| start.wrapping_add(nanos).max(start)).max();
            let (first, last) = timed_range(spans);
            let mut longest = self.keep.unwrap_or(Duration::MAX);
            if let Some(time) =
                self.errors.filter(|_| codes[rows].contains(&ERROR) || fails_unreported[trace])
            {
                longest = longest.max(time);
            }
            if let Some((bound, time)) = self.slow
                && UnixNanos(last).since(UnixNanos(first)) >= bound
            {
                longest = longest.max(time);
            }
            if let Some((_, time)) = matching.as_ref().filter(|(selected, _)| selected[trace]) {
                longest = longest.max(*time);
            }
            Lifetime { end: UnixNanos(end.unwrap_or(0)), keep: longest }
        });
        Ok(lifetimes.collect())
    }

    /// For how long every trace is kept.
    pub(crate) fn kept_minutes(&self) -> Hint {
        Hint(self.keep.and_then(|keep| u32::try_from(keep.as_secs() / 60).ok()).unwrap_or(u32::MAX))
    }

    /// Whether the whole block is expired.
    pub(crate) fn is_over(&self, block: &BlockMeta, now: UnixNanos) -> bool {
        self.times().last().is_some_and(|longest| now.since(end_of(block)) > *longest)
    }

    /// Whether a retention time has passed for every trace since the block was written, so that rewriting it may remove
    /// some.
    pub(crate) fn is_due(&self, block: &BlockMeta, now: UnixNanos) -> bool {
        // Ingesters do not apply retention; compactors apply it to whatever they write.
        let age_when_written =
            if block.level == 0 { Duration::ZERO } else { block.created.since(end_of(block)) };
        let age = now.since(end_of(block));
        let mut times = self.times().into_iter().map(|time| time.max(TOO_YOUNG_TO_EXPIRE));
        times.any(|time| age > time && (block.level == 0 || age_when_written <= time))
    }

    /// Whether some trace of the block may be expired.
    pub(crate) fn touches(&self, block: &BlockMeta, now: UnixNanos) -> bool {
        self.keep.is_some_and(|keep| now.since(block.start_min.min(end_of(block))) > keep)
    }
}

/// End of the last trace of a block; at most the day of its ingest, in case a sender's clock was wrong.
pub(crate) fn end_of(block: &BlockMeta) -> UnixNanos {
    block.end_max.min(day_end(&block.date).unwrap_or(block.end_max))
}

/// The end of a day `yyyy-mm-dd`.
pub(crate) fn day_end(date: &str) -> Option<UnixNanos> {
    let tomorrow = date.parse::<jiff::civil::Date>().ok()?.tomorrow().ok()?;
    let timestamp = tomorrow.to_zoned_datetime(jiff::tz::TimeZone::UTC).ok()?.timestamp();
    Some(UnixNanos::from_secs(u64::try_from(timestamp.as_second()).ok()?))
}

/// Drops expired traces while blocks are rewritten.
#[derive(Clone)]
pub(crate) struct RetentionFilter {
    pub(crate) retention: Retention,
    pub(crate) now: UnixNanos,
    /// No trace counts as ending later.
    pub(crate) end_max: UnixNanos,
    /// How long the traces are kept that have spans elsewhere, too.
    pub(crate) split: HashMap<[u8; 16], Duration>,
}

impl RetentionFilter {
    /// The filter for these blocks of one tenant and day; `None` if nothing in them can be expired.
    pub(crate) fn of(retention: Retention, inputs: &[Arc<BlockMeta>], now: UnixNanos) -> Option<Self> {
        if !inputs.iter().any(|block| retention.touches(block, now)) {
            return None;
        }
        let end_max = inputs.iter().map(|block| end_of(block)).max()?;
        Some(Self { retention, now, end_max, split: HashMap::new() })
    }
}

impl fmt::Debug for RetentionFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RetentionFilter")
            .field("retention", &self.retention)
            .field("now", &self.now)
            .finish_non_exhaustive()
    }
}

impl KeepTraces for RetentionFilter {
    fn keeps_all_since(&self, start: UnixNanos) -> bool {
        self.retention.keep.is_none_or(|keep| self.now.since(start.min(self.end_max)) <= keep)
    }

    fn keep(
        &self,
        batch: &RecordBatch,
        traces: &TraceRuns,
    ) -> Result<Vec<bool>, Box<dyn Error + Send + Sync>> {
        let lifetimes = self.retention.lifetimes(batch, traces)?;
        let kept = traces.ids().iter().zip(lifetimes).map(|(id, Lifetime { end, keep })| {
            let keep = self.split.get(id).copied().unwrap_or(keep);
            self.now.since(end.min(self.end_max)) <= keep.max(TOO_YOUNG_TO_EXPIRE)
        });
        Ok(kept.collect())
    }
}

#[cfg(test)]
mod tests;

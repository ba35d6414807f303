//! Estimates how much a search scans, and refuses one that cannot finish before its timeout.

use std::ops::Range;
use std::time::Duration;

use humantime::format_duration;
use vivace_ledger::BlockMeta;
use vivace_model::UnixNanos;
use vivace_proto::internal::search::Kind;

use super::planner::{PlannedJob, SearchQuery, Traces};
use super::scope::{Portion, ROW_GROUP_ROWS, Window};
use crate::{Engine, QueryError};

/// Spans that a querier scans in a second: twice what the cheapest query reaches on two processors.
const SPANS_PER_SECOND: f64 = 50e6;
/// Assembling full traces takes this many times as long.
const FULL_TRACES_FACTOR: f64 = 10.0;
/// The suggested range is for this share of the limit, as most queries cost more than the cheapest.
const SUGGESTED_SHARE: f64 = 0.2;

impl PlannedJob {
    /// About the size of what it searches of its blocks.
    pub(super) fn scan_bytes(&self) -> u64 {
        self.blocks.iter().map(|block| (block.bytes as f64 * self.share(block, &Window::Any)) as u64).sum()
    }

    /// About the spans that it searches, if those of a block are spread evenly over its time.
    pub(super) fn scan_spans(&self, window: &Window) -> f64 {
        self.blocks.iter().map(|block| block.rows as f64 * self.share(block, window)).sum()
    }

    fn share(&self, block: &BlockMeta, window: &Window) -> f64 {
        let in_range = match (&self.traces, window) {
            (Traces::During(time), _) | (_, Window::Of(time)) => share_during(block, time),
            (_, Window::Any | Window::Since(_)) => 1.0,
        };
        match &self.traces {
            Traces::Narrowed(remaining) => in_range.min(remaining.bytes(block) as f64 / block.bytes as f64),
            Traces::Picked(picks) => {
                in_range.min(picks.step.recip().ceil() * ROW_GROUP_ROWS as f64 / block.rows as f64)
            }
            // As a lookup by id, it scans nothing.
            Traces::Given(..) => 0.0,
            _ => in_range,
        }
    }
}

fn share_during(block: &BlockMeta, time: &Range<UnixNanos>) -> f64 {
    let end = block.end_max.after(Duration::from_nanos(1));
    time.end.min(end).since(time.start.max(block.start_min)).div_duration_f64(end.since(block.start_min))
}

impl Engine {
    /// About the spans that blocks have of a search's tenants and time.
    pub(crate) fn spans_in_blocks(&self, query: &SearchQuery) -> Result<f64, QueryError> {
        let (time, mut spans) = (UnixNanos(query.search.start)..UnixNanos(query.search.end), 0.0);
        for state in self.views.current()?.partitions() {
            let blocks =
                query.caller.tenants().iter().flat_map(|tenant| state.blocks(tenant, Some(time.clone())));
            spans += blocks.map(|block| block.rows as f64 * share_during(&block, &time)).sum::<f64>();
        }
        Ok(spans)
    }

    /// Refuses a scan of so many spans if the queriers are too few for it. Callers with a mask do not learn the number.
    pub(super) fn check_scan(
        &self,
        query: &SearchQuery,
        spans: f64,
        queriers: usize,
    ) -> Result<(), QueryError> {
        if matches!(query.portion, Portion::AtMost(most) if spans > most) {
            return Err(QueryError::RangeTooLong("the range has too many spans to read them all".into()));
        }
        let skips = query.search.sample_rate().filter(|_| !query.full_traces);
        let spans = spans / skips.map_or(1.0, |rate| rate.row_groups_one_in.into());
        let per_second = match query.search.kind {
            // It stops when it has enough traces.
            Some(Kind::Traces(_)) => return Ok(()),
            _ if query.full_traces && !query.is_for_slowest() => SPANS_PER_SECOND / FULL_TRACES_FACTOR,
            _ => SPANS_PER_SECOND,
        };
        let timeout = self.query_timeout(&query.caller);
        let limit = per_second * timeout.as_secs_f64() * queriers.max(1) as f64;
        if spans <= limit || spans.is_nan() {
            return Ok(());
        }
        let (mut estimate, mut range) = ("more spans".to_owned(), "a shorter time range".to_owned());
        if !query.caller.is_masked() {
            estimate = format!("about {} spans, more", rounded(spans));
            if let Window::Of(time) = &query.blocks {
                let length = time.end.since(time.start).mul_f64(SUGGESTED_SHARE * limit / spans);
                range = format!("{range} such as {}", format_duration(in_one_unit(length)));
            }
        }
        Err(QueryError::RangeTooLong(format!(
            "the query would scan {estimate} than the queriers can within {} (VIVACE_QUERY_FRONTEND_QUERY_TIMEOUT). \
             Use {range}, filter by an id, or ask for metrics only by service, span name, kind, status, version and \
             environment, which rollups answer",
            format_duration(timeout)
        )))
    }
}

fn rounded(number: f64) -> String {
    if number < 1e9 { format!("{:.0} million", number / 1e6) } else { format!("{:.1} billion", number / 1e9) }
}

/// Rounds down to whole days, hours or minutes.
fn in_one_unit(length: Duration) -> Duration {
    let seconds = length.as_secs().max(1);
    let unit = [86_400, 3600, 60].into_iter().find(|unit| *unit <= seconds).unwrap_or(1);
    Duration::from_secs(seconds / unit * unit)
}

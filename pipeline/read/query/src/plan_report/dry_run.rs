//! Collects the plans of a query that is not really run.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use vivace_model::UnixNanos;
use vivace_traceql_evaluation::TraceOrder;

use super::reason::Rejection;
use super::usage::Usage;
use crate::QueryError;

/// A caller with one gets empty answers: only jobs that read digests are run.
#[derive(Debug, Default)]
pub(crate) struct DryRun {
    findings: Mutex<Findings>,
}

/// What the searches and lookups of a query would do.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub(crate) usage: Usage,
    /// How many of its searches scan blocks.
    pub(crate) scan_passes: u32,
    /// The paths that do not suit the query, whatever is stored.
    pub(crate) unsuitable: BTreeSet<Rejection>,
    /// Whether one of its searches suits no path but the scan.
    pub(crate) must_scan: bool,
    /// The order in which it finds traces, if it ends as soon as it has the first ones.
    pub(crate) stops_early: Option<TraceOrder>,
    /// Whether its scans may skip row groups, so that they read fewer spans than planned.
    pub(crate) may_skip: bool,
    pub(crate) asks_for_sample: bool,
    /// Whether it has too many jobs, or too large blocks.
    pub(crate) exceeds_size_limit: bool,
    /// The earliest start of its time ranges; none if it is a lookup by id.
    pub(crate) start: Option<UnixNanos>,
    pub(crate) refusal: Option<String>,
    /// The spans that a search for the slowest scans beyond `usage`, if few of the slowest traces match.
    pub(crate) tentative_spans: f64,
    /// Whether it is refused then.
    pub(crate) may_be_refused: bool,
}

impl DryRun {
    /// Adds the findings of one search. The searches of a query are passes over the same spans.
    pub(crate) fn note_search(&self, search: Findings) {
        let mut findings = self.findings.lock();
        findings.usage.add_pass(search.usage);
        findings.scan_passes += search.scan_passes;
        findings.unsuitable.extend(search.unsuitable);
        findings.must_scan |= search.must_scan;
        findings.stops_early = findings.stops_early.or(search.stops_early);
        findings.may_skip |= search.may_skip;
        findings.asks_for_sample |= search.asks_for_sample;
        findings.exceeds_size_limit |= search.exceeds_size_limit;
        findings.tentative_spans = findings.tentative_spans.max(search.tentative_spans);
        findings.may_be_refused |= search.may_be_refused;
        findings.start = findings.start.into_iter().chain(search.start).min();
    }

    pub(crate) fn note_lookup(&self, usage: &Usage) {
        self.findings.lock().usage.merge(usage);
    }

    pub(crate) fn note_refusal(&self, refusal: &QueryError) {
        // The query itself ends at its first refusal.
        self.findings.lock().refusal.get_or_insert_with(|| refusal.to_string());
    }

    pub(crate) fn take_findings(&self) -> Findings {
        std::mem::take(&mut self.findings.lock())
    }
}

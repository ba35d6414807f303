//! The sentences that explain a plan.

use vivace_api::plan::AccessPath;
use vivace_model::counted;
use vivace_model::quantity::estimated_count;
use vivace_traceql_evaluation::TraceOrder;

use crate::plan_report::{Findings, Reason, Rejection};

/// What the query reads, and the main reason for its scans.
pub(super) fn summary(findings: &Findings, main_rejection: Option<&Rejection>) -> String {
    let mut clauses = Vec::new();
    for (path, amount) in &findings.usage.reads {
        let spans = counted(estimated_count(amount.spans), "span");
        clauses.extend(match path {
            AccessPath::Recent | AccessPath::Other => None,
            AccessPath::BloomFilters => {
                Some(format!("asks the Bloom filters of {}", counted(amount.blocks, "block")))
            }
            AccessPath::TraceIdIndex if amount.spans < 1.0 => Some("asks the index of trace ids".to_owned()),
            _ if amount.spans < 1.0 => None,
            AccessPath::Rollups | AccessPath::Calls | AccessPath::Names => {
                Some(format!("reads {} in place of about {spans}", title(*path)))
            }
            AccessPath::TraceIdIndex | AccessPath::ValueIndex => {
                Some(format!("skips about {spans} by the {}", title(*path)))
            }
            AccessPath::StoredSamples => Some(format!("estimates from about {spans} of stored samples")),
            AccessPath::Sample => Some(format!("scans a sample of about {spans}")),
            AccessPath::Scan => Some(scan(findings, &spans)),
        });
    }

    if findings.usage.reads.is_empty() {
        return "Reads nothing: the answer does not depend on what is stored.".to_owned();
    }
    if clauses.is_empty() {
        return "Reads only recent data: no block has spans of this time.".to_owned();
    }

    let cause = main_rejection.filter(|_| findings.usage.scanned_spans() >= 1.0);
    let cause = cause.map(|rejection| format!(", because {}", reason(rejection))).unwrap_or_default();
    sentence(&format!("{}{cause}{}", clauses.join(", and "), worst_case(findings)))
}

/// How it scans these spans, as a clause of a summary.
fn scan(findings: &Findings, spans: &str) -> String {
    let clause = match findings.stops_early {
        Some(TraceOrder::Newest) => format!("scans up to {spans}, newest first"),
        Some(TraceOrder::Slowest) if findings.tentative_spans >= 1.0 => format!("scans about {spans}"),
        Some(TraceOrder::Slowest) => format!("scans up to {spans}, slowest first"),
        None if findings.may_skip => format!("scans up to {spans}"),
        None => format!("scans about {spans}"),
    };

    match findings.scan_passes {
        0 | 1 => clause,
        passes => format!("{clause} in {passes} passes"),
    }
}

/// What a search for the slowest may scan in addition, as the end of a summary.
fn worst_case(findings: &Findings) -> String {
    if findings.tentative_spans < 1.0 {
        return String::new();
    }

    let spans = counted(estimated_count(findings.tentative_spans), "span");
    let refusal = if findings.may_be_refused { ", and may be refused" } else { "" };
    format!("; if few of the slowest traces match, it also scans up to {spans}{refusal}")
}

/// The summary of a lookup by id for a caller with a mask.
pub(super) const LOOKUP_WITHOUT_DATA: &str = "Needs no scan. Sizes are not shown to a caller with a mask.";

/// The summary of a search for a caller who may not learn what is stored.
pub(super) fn summary_without_data(main_rejection: Option<&Rejection>) -> String {
    match main_rejection {
        Some(rejection) => format!("Has to scan, because {}.", reason(rejection)),
        None => {
            "May scan because of the conditions of your mask. Sizes are not shown to a caller with a mask."
                .into()
        }
    }
}

pub(super) const fn title(path: AccessPath) -> &'static str {
    match path {
        AccessPath::Recent => "recent data",
        AccessPath::Rollups => "rollups",
        AccessPath::Calls => "calls",
        AccessPath::Names => "names",
        AccessPath::TraceIdIndex => "index of trace ids",
        AccessPath::ValueIndex => "index of values",
        AccessPath::BloomFilters => "Bloom filters",
        AccessPath::StoredSamples => "stored samples",
        AccessPath::Sample => "sample",
        AccessPath::Scan => "scan",
        AccessPath::Other => "other",
    }
}

pub(super) fn reason_sentence(rejection: &Rejection) -> String {
    sentence(&reason(rejection))
}

/// A clause that can follow "because".
fn reason(Rejection { path, reason }: &Rejection) -> String {
    let source = match path {
        AccessPath::Rollups => "rollups",
        AccessPath::Calls => "counted calls",
        AccessPath::Names => "lists of names",
        AccessPath::StoredSamples => "stored samples",
        _ => "indexes",
    };

    match reason {
        Reason::Attribute { name, .. } if *path == AccessPath::Rollups => format!("`{name}` is in no rollup"),
        Reason::Attribute { name, .. } => format!("{source} do not have `{name}`"),
        Reason::Combination { first, second } => format!("no rollup has both `{first}` and `{second}`"),
        Reason::Duration => format!("{source} cannot filter or group by `duration`"),
        Reason::FullTraces => "the query needs whole traces, and rollups count single spans".into(),
        Reason::Comparison => "`compare()` reads all attributes".into(),
        Reason::Exemplars => "the query needs an example of each group".into(),
        Reason::SamplingRatios => {
            "the weights of sampled spans come from attributes that rollups lack".into()
        }
        Reason::Step if *path == AccessPath::Calls => {
            "the intervals of the series cut the periods in which calls are counted".into()
        }
        Reason::Step => {
            "rollups are by the minute, and the intervals of the series cut too many minutes".into()
        }
        Reason::ShortRange => format!("{source} would save little in so short a time range"),
        Reason::Filter => "lists of names cannot be filtered".into(),
        Reason::NoCondition => "the query has no condition that an index can test".into(),
        Reason::Mask => "a mask adds conditions, which can make a query scan".into(),
        Reason::Tenants => "calls are counted for one tenant at a time".into(),
        Reason::TraceSlack => "calls are counted with the default slack of traces".into(),
        Reason::Disabled => "digests are turned off".into(),
        Reason::NoDigest => format!("the compactor has yet to make {source} of some blocks"),
        Reason::Gaps if *path == AccessPath::Calls => "the calls of some times are not counted".into(),
        Reason::Gaps => {
            "the rollups of some times are too coarse for the range or the step, or lack values".into()
        }
        Reason::FewSlowMatches => "too few of the slowest traces match".into(),
        Reason::CommonValue => "the index finds possible matches in many row groups".into(),
        Reason::Declined if source == "indexes" => {
            "some indexes found too many row groups, or were unreadable".into()
        }
        Reason::Declined if *path == AccessPath::Names => {
            "some lists of names lack values, or cannot tell what occurs in just this time range".into()
        }
        Reason::Declined => format!("a querier could not use some {source}"),
        Reason::TooLarge => format!("{source} give more groups than one job may return"),
        Reason::OtherKind => format!("{source} serve other queries"),
    }
}

/// What would make the query cheaper, beside a shorter time range.
pub(super) fn advice(Rejection { path, reason }: &Rejection, sample_helps: bool) -> Option<String> {
    let advice = match (path, reason) {
        (_, Reason::Attribute { scoped: Some(scoped), .. }) => return Some(format!("Write `{scoped}`.")),
        (AccessPath::Rollups, Reason::Attribute { .. }) => {
            "Rollups answer by service, version, namespace, span name, route, status code, dependency, pod and host."
        }
        (_, Reason::Combination { .. }) => "Ask by operation and by instance in separate queries.",
        (AccessPath::Rollups, Reason::Duration) => {
            "Rollups answer `histogram_over_time(duration)` and `quantile_over_time(duration, …)`."
        }
        (_, Reason::FullTraces | Reason::Comparison) if !sample_helps => return None,
        (_, Reason::FullTraces | Reason::Comparison) => "Add `with(sample=true)` for an estimate.",
        (AccessPath::Calls, Reason::Step) => {
            "Use a step of whole minutes, or of five minutes with span names."
        }
        (_, Reason::Step) => "Use a step of whole minutes.",
        (AccessPath::Rollups, Reason::Gaps) => {
            "Rollups fit best if the range and the step are whole minutes."
        }
        (_, Reason::TooLarge) => {
            "Narrow the query, or raise `VIVACE_QUERIER_SEARCH_GROUP_BYTES_MAX`. A job also returns at most twice \
             `VIVACE_QUERY_FRONTEND_SERIES_MAX` series."
        }
        (_, Reason::Filter) => "Look the values up without a filter.",
        (_, Reason::NoCondition) => "Add a condition on an id, or on another rare value.",
        (_, Reason::Tenants) => "Ask one tenant at a time.",
        (_, Reason::Disabled) => "Set `VIVACE_QUERY_FRONTEND_DIGESTS_ENABLED=true`.",
        (AccessPath::Rollups | AccessPath::Calls | AccessPath::StoredSamples, Reason::Declined) => {
            "The log of the queriers says why."
        }
        _ => return None,
    };
    Some(advice.to_owned())
}

/// Makes a sentence of a clause.
fn sentence(clause: &str) -> String {
    let mut letters = clause.chars();
    let first = letters.next().unwrap_or_default().to_ascii_uppercase();
    format!("{first}{}.", letters.as_str())
}

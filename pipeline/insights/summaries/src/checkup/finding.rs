//! What all checks share: when a fault is a standing one, and how a finding names its spans.

use vivace_api::checkup::CheckupFinding;
use vivace_traceql_syntax::ast::Pipeline;

use crate::namesakes::ServiceKey;

/// Minimum number of affected requests or calls. Fewer may be a migration, or a cache that warms up.
pub(super) const AFFECTED_MIN: f64 = 3.0;
/// Minimum share of broken traces. Some always look so, because their other spans are still on the way.
const BROKEN_SHARE_MIN: f64 = 0.2;

/// Whether enough of some requests or calls are broken for a finding.
pub(super) fn is_standing(broken: f64, all: f64) -> bool {
    broken >= AFFECTED_MIN.max(all * BROKEN_SHARE_MIN)
}

/// The service as the subject of a sentence.
pub(super) fn subject(service: &ServiceKey) -> &str {
    if service.text.is_empty() { "(no name)" } else { &service.text }
}

/// A finding about those of `spans` that belong to a service. It has no example yet.
pub(super) fn counted_finding(
    service: &ServiceKey,
    summary: String,
    count: u64,
    spans: Pipeline,
) -> CheckupFinding {
    CheckupFinding {
        service: service.text.clone(),
        summary,
        spans: count,
        query: Some(spans.and(service.condition()).to_string()),
        ..CheckupFinding::default()
    }
}

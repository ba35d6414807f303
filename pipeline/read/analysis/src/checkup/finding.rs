//! What all checks share: when a fault is a standing one, and how a finding names its spans.

use vivace_api::checkup::CheckupFinding;
use vivace_traceql::ast::Pipeline;

use crate::namesakes::ServiceKey;

/// Minimum number of affected requests or calls. Fewer may be a migration, or a cache that warms up.
pub(super) const AFFECTED_MIN: f64 = 3.0;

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

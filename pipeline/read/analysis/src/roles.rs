//! The conditions on roles that several views share.
//! Does not own: which span has which role ([`vivace_trace::roles`]).

use std::sync::LazyLock;

use vivace_query::Group;
use vivace_traceql::LabelKey;
use vivace_traceql::ast::{Attribute, Field, FieldExpr, Intrinsic, Pipeline};

/// The first of these keys that a resource has names its pod.
pub(crate) const POD_KEYS: [&str; 3] = ["k8s.pod.name", "service.instance.id", "host.name"];

/// The condition that work enters a service with a span.
pub(crate) fn is_request() -> FieldExpr {
    Intrinsic::Request.expr()
}

/// The requests of a service.
#[must_use]
pub fn requests_of(service: &str) -> Pipeline {
    Pipeline::filter([Attribute::service().equals(service), is_request()])
}

/// The flags of spans whose duration is not the time that a user waits.
pub(crate) fn latency_flags() -> [Attribute; 2] {
    [Intrinsic::HealthCheck.into(), Intrinsic::Connection.into()]
}

/// Whether spans that were grouped by the [`latency_flags`] have none of them.
pub(crate) fn is_timed(group: Group<'_>) -> bool {
    static FLAGS: LazyLock<[Attribute; 2]> = LazyLock::new(latency_flags);
    FLAGS.iter().all(|flag| *group.label(flag) != LabelKey::Bool(true))
}

//! The conditions on roles that several views share, and the span that stands for a part.
//! Does not own: which span has which role ([`vivace_trace::roles`]).

use std::sync::LazyLock;

use vivace_query::Group;
use vivace_trace::roles::Role;
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_syntax::ast::{Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Kind, Pipeline};

/// The first of these keys that a resource has names its pod.
pub const POD_KEYS: [&str; 3] = ["k8s.pod.name", "service.instance.id", "host.name"];

/// Maximum number of wrappers that are followed. The limit keeps deep traces linear.
const WRAPPERS_MAX: usize = 8;

/// The position of the request or the call of which a span is a part. A wrapper may be a part of another wrapper.
pub(crate) fn whole_of(roles: &[Role], part: usize) -> Option<usize> {
    let wholes = std::iter::successors(roles[part].part_of, |whole| roles[*whole as usize].part_of);
    wholes.take(WRAPPERS_MAX).map(|whole| whole as usize).find(|whole| roles[*whole].part_of.is_none())
}

/// The condition that work enters a service with a span.
pub fn is_request() -> FieldExpr {
    Intrinsic::Request.expr()
}

/// The condition that a span begins a trace, but no work: a heartbeat, a reconnect, or the call of a script.
pub(crate) fn is_outside_requests() -> FieldExpr {
    // A server or a consumer may also be no request because it is part of one.
    let kinds = [Kind::Server, Kind::Consumer].map(|kind| Intrinsic::Kind.op(BinaryOp::NotEqual, kind));
    FieldExpr::all([FieldExpr::is_root(), FieldExpr::Not(Box::new(is_request()))].into_iter().chain(kinds))
}

/// The requests of a service.
#[must_use]
pub fn requests_of(service: &str) -> Pipeline {
    Pipeline::filter([Attribute::service().equals(service), is_request()])
}

/// The flags of spans whose duration is not the time that a user waits.
pub fn latency_flags() -> [Attribute; 2] {
    [Intrinsic::HealthCheck.into(), Intrinsic::Connection.into()]
}

/// Whether spans that were grouped by the [`latency_flags`] have none of them.
pub fn is_timed(group: Group<'_>) -> bool {
    static FLAGS: LazyLock<[Attribute; 2]> = LazyLock::new(latency_flags);
    FLAGS.iter().all(|flag| *group.label(flag) != LabelKey::Bool(true))
}

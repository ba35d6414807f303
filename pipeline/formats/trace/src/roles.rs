//! Gives each span its role in its trace. `docs/design/roles.md` explains the rules.
//!
//! ```text
//! a `SpanTable` (columns or messages) ─► `Facts` of each span ─ `assign` ─► `Role` of each span
//! ```
//!
//! Owns: what a request, a call, a failure and its origin are. Does not own: which service an address belongs to.
//! Counts store the results, so a changed rule needs a new version of their files.

mod calls;
mod facts;
mod failures;
pub mod keys;
mod messages;
mod names;
mod outcome;
mod requests;
mod role;
mod table;

pub use vivace_model::conventions::is_health_check;

pub(crate) use self::facts::Failure;
pub use self::facts::{
    CLOSE_SLACK, Facts, PARENT_REACH, instances, is_close, read_facts, tells_of_cancellation,
};
pub use self::messages::{operation_of, peer_of, peer_system_of, reason_of};
pub use self::names::{operations, peer_name, peer_systems, peers, system_name, without_ids};
pub use self::outcome::{EXCEPTION_EVENT, GRPC_REFUSALS, has_failed, is_failure_code, outcomes};
pub use self::role::{Call, Outcome, Role};
pub use self::table::{Field, Scalar, SpanTable, TextColumn, fingerprints};

use vivace_proto::otlp::trace::ResourceSpans;

use self::messages::Messages;

/// The role of each span. Each trace lists the positions of its spans, parents first and siblings by start.
pub fn assign<'a>(mut spans: Vec<Facts>, traces: impl IntoIterator<Item = &'a [u32]>) -> Vec<Role> {
    facts::forget_distant_parents(&mut spans);

    let mut roles: Vec<Role> =
        spans.iter().map(|span| Role { outcome: span.outcome, call: span.call, ..Role::default() }).collect();
    let mut requests = requests::Requests::new(&spans);
    let mut calls = calls::Calls::new(&spans);
    let mut failures = failures::Failures::new(&spans);

    for trace in traces {
        requests.assign(trace, &mut roles);
        calls.assign(trace, &mut roles);
        failures.assign(trace, &mut roles);
    }
    roles
}

/// The roles of the spans of one trace, in the order of the spans.
#[must_use]
pub fn of_spans(resources: &[ResourceSpans]) -> Vec<Role> {
    let messages = Messages::of(resources);
    let Ok(operations) = operations(&messages);
    let Ok(peers) = peers(&messages);
    let Ok(outcomes) = outcomes(&messages);
    let Ok(mut facts) = read_facts(&messages, &operations, &peers, &outcomes);

    let order = messages.place(&mut facts);
    assign(facts, [order.as_slice()])
}

//! The conditions on the outcome of a span, and the status code of refusals.
//! Does not own: which outcome a span has ([`vivace_trace::roles`]).

use vivace_query::Group;
use vivace_trace::roles::keys::{HTTP_STATUS, RPC_STATUS};
use vivace_trace::roles::{GRPC_REFUSALS, Outcome};
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr, Intrinsic};

use crate::name::Name;

/// The condition that a span has ended in this way.
pub fn has_outcome(outcome: Outcome) -> FieldExpr {
    Intrinsic::Outcome.equals(outcome.name())
}

/// The attributes that have the code of a refusal. An RPC may also have the 200 of its transport, so its code is first.
pub fn code_attributes() -> impl Iterator<Item = Attribute> {
    RPC_STATUS.into_iter().chain(HTTP_STATUS).map(Attribute::span)
}

/// The code of refusals that were grouped by [`code_attributes`], such as `429` or `RESOURCE_EXHAUSTED`.
pub fn code_of(group: Group<'_>) -> String {
    let grpc_name = |label: &LabelKey| {
        let is_code =
            |(number, name): &(i64, &str)| *label == LabelKey::Int(*number) || Name::of(label).text == *name;
        GRPC_REFUSALS.into_iter().find(is_code).map(|(_, name)| name.to_owned())
    };
    let http_code = |label: &LabelKey| Some(Name::of(label).text).filter(|code| code.starts_with('4'));

    let label = |key: &str| group.label(&Attribute::span(key));
    let of_rpc = RPC_STATUS.into_iter().map(label).find_map(grpc_name);
    of_rpc.or_else(|| HTTP_STATUS.into_iter().map(label).find_map(http_code)).unwrap_or_default()
}

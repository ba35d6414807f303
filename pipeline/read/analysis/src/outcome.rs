//! How a request ends: it succeeds, it is refused, or it fails.
//! Owns: what a refusal is. The server has worked as it should, so its span has no error, but its caller got nothing.

use vivace_query::Group;
use vivace_traceql::LabelKey;
use vivace_traceql::ast::{Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Status};

use crate::name::Name;

/// The keys of today's semantic conventions come first. Some senders write HTTP's codes as strings.
pub(crate) const HTTP_KEYS: [&str; 2] = ["http.response.status_code", "http.status_code"];
pub(crate) const RPC_NAME_KEYS: [&str; 2] = ["rpc.status_code", "rpc.response.status_code"];
pub(crate) const GRPC_NUMBER_KEY: &str = "rpc.grpc.status_code";

/// The codes of gRPC that put the blame on the caller.
pub(crate) const GRPC_REFUSALS: [(i64, &str); 8] = [
    (3, "INVALID_ARGUMENT"),
    (5, "NOT_FOUND"),
    (6, "ALREADY_EXISTS"),
    (7, "PERMISSION_DENIED"),
    (8, "RESOURCE_EXHAUSTED"),
    (9, "FAILED_PRECONDITION"),
    (11, "OUT_OF_RANGE"),
    (16, "UNAUTHENTICATED"),
];

/// The condition that a request was refused.
pub(crate) fn is_refusal() -> FieldExpr {
    let mut codes = Vec::new();
    for code in HTTP_KEYS.map(Attribute::span) {
        codes.push(FieldExpr::all([code.op(BinaryOp::Greater, 399), code.op(BinaryOp::Less, 500)]));
        codes.push(code.op(BinaryOp::Matches, "4\\d\\d"));
    }
    for (number, name) in GRPC_REFUSALS {
        codes.push(Attribute::span(GRPC_NUMBER_KEY).equals(number));
        codes.extend(RPC_NAME_KEYS.map(|key| Attribute::span(key).equals(name)));
    }

    FieldExpr::all([FieldExpr::any(codes), Intrinsic::Status.op(BinaryOp::NotEqual, Status::Error)])
}

/// The attributes that have the code of a refusal. An RPC may also have the 200 of its transport, so its code is first.
pub(crate) fn code_attributes() -> impl Iterator<Item = Attribute> {
    RPC_NAME_KEYS.into_iter().chain([GRPC_NUMBER_KEY]).chain(HTTP_KEYS).map(Attribute::span)
}

/// The code of refusals that were grouped by [`code_attributes`], such as `429` or `RESOURCE_EXHAUSTED`.
pub(crate) fn code_of(group: Group<'_>) -> String {
    let grpc_name = |label: &LabelKey| {
        let is_code =
            |(number, name): &(i64, &str)| *label == LabelKey::Int(*number) || Name::of(label).text == *name;
        GRPC_REFUSALS.into_iter().find(is_code).map(|(_, name)| name.to_owned())
    };
    let http_code = |label: &LabelKey| Some(Name::of(label).text).filter(|code| code.starts_with('4'));

    let label = |key: &str| group.label(&Attribute::span(key));
    let of_rpc = RPC_NAME_KEYS.into_iter().chain([GRPC_NUMBER_KEY]).map(label).find_map(grpc_name);
    of_rpc.or_else(|| HTTP_KEYS.into_iter().map(label).find_map(http_code)).unwrap_or_default()
}

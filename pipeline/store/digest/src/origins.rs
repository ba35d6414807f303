//! The origins of errors, and what they are grouped by. Scans and the hourly count both use this definition.
//! Owns: which spans are origins, and which attributes say why they failed. An origin is a failed span without a failed
//! span below it, so callers that pass an error on do not count. Nor does a span that only writes the response.
//! Does not own: which messages and names are the same (`template`, `variables`), which spans are below which
//! ([`vivace_traceql::joins`]).
//!
//! Digests store the result, so a change here or in `template` needs a new version of the section of calls.

mod selection;
mod template;
mod variables;

use std::sync::LazyLock;

use vivace_traceql::LabelKey;
use vivace_traceql::ast::{
    Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Kind, Pipeline, Relation, Status, Target,
};

pub use self::selection::{GroupSummary, choose_groups};
pub use self::template::{Template, Variables, generalize};

/// The attributes that say why a span failed. The first are free text, the others types and codes.
pub static REASONS: LazyLock<Vec<Attribute>> = LazyLock::new(|| {
    let event = |key: &str| Attribute::new(Target::Event(key.into()));
    vec![
        Intrinsic::StatusMessage.into(),
        event("exception.message"),
        event("error.object"),
        Attribute::span("error.message"),
        Attribute::span("error"),
        // The types and codes begin here.
        Attribute::span("error.type"),
        event("exception.type"),
        event("error.kind"),
        Attribute::span("http.response.status_code"),
        Attribute::span("http.status_code"),
        Attribute::span("rpc.status_code"),
        Attribute::span("rpc.response.status_code"),
        Attribute::span("rpc.grpc.status_code"),
        Attribute::span("response_flags"),
    ]
});
/// How many of the [`REASONS`] are messages.
const MESSAGES: usize = 5;

/// It tells services of one name apart.
pub static NAMESPACE: LazyLock<Attribute> = LazyLock::new(|| Attribute::resource("service.namespace"));

/// What tells the errors of one operation apart: the [`REASONS`], and then the [`NAMESPACE`].
pub static DISTINCTIONS: LazyLock<Vec<Attribute>> =
    LazyLock::new(|| REASONS.iter().chain([&*NAMESPACE]).cloned().collect());

/// Matches the names of the spans in which servers like FastAPI write a response. They fail with its status, but
/// without a message.
const RESPONSE_WRITERS: &str = ".* http send";

/// The attributes that name what a client has called.
pub static HOSTS: LazyLock<[Attribute; 2]> =
    LazyLock::new(|| [Attribute::span("server.address"), Attribute::span("net.peer.name")]);

/// All that origins are grouped by. The [`DISTINCTIONS`] come first.
pub static LABELS: LazyLock<Vec<Attribute>> = LazyLock::new(|| {
    let mut labels = DISTINCTIONS.clone();
    labels.extend([Attribute::service(), Intrinsic::Name.into(), Intrinsic::Kind.into()]);
    labels.extend_from_slice(&*HOSTS);
    labels
});

/// The status message of the one group that stands for all which a job has left out. Unicode reserves this code point
/// for the internal use of programs.
pub(crate) const REST: &str = "\u{10ffff}";

/// Whether the origins with this status message are those of the groups that a job has left out.
#[must_use]
pub fn is_rest(status_message: &LabelKey) -> bool {
    matches!(status_message, LabelKey::Text(text) if &**text == REST)
}

/// What the value of one of the [`LABELS`] has in common with its group, and what it has in its variables.
#[must_use]
pub fn template_of(label: &Attribute, value: &LabelKey) -> (Template, Variables) {
    if label.target == Target::Intrinsic(Intrinsic::Name) {
        Template::of_name(value)
    } else if label.position_in(&REASONS[..MESSAGES]).is_some() {
        Template::of_message(value)
    } else {
        Template::exact(value)
    }
}

/// The failed spans that meet these conditions.
#[must_use]
pub fn failed(mut conditions: Vec<FieldExpr>) -> Pipeline {
    conditions.insert(0, Intrinsic::Status.equals(Status::Error));
    Pipeline::filter(conditions)
}

/// Those of them that have no failed span below them. Spans that only write a response count on neither side.
#[must_use]
pub fn origins(conditions: Vec<FieldExpr>) -> Pipeline {
    let has_own_error = Intrinsic::StatusMessage.op(BinaryOp::Matches, "(?s).*\\S.*");
    let does_work =
        FieldExpr::any([Intrinsic::Name.op(BinaryOp::NotMatches, RESPONSE_WRITERS), has_own_error]);
    failed(conditions).and(does_work.clone()).that_are_not(Relation::Ancestor, &failed(vec![does_work]))
}

/// The origins below a request that succeeded, and below no failed root or consumer. Nobody waits for a consumer, so
/// the success of its producer says nothing.
#[must_use]
pub fn healed_origins(mut conditions: Vec<FieldExpr>) -> Pipeline {
    let succeeded = Intrinsic::Status.op(BinaryOp::NotEqual, Status::Error);
    let successful_requests = Pipeline::filter([succeeded, FieldExpr::is_request()]);

    let is_consumer_or_root = FieldExpr::any([Intrinsic::Kind.equals(Kind::Consumer), FieldExpr::is_root()]);
    let failed_consumers_and_roots = failed(vec![is_consumer_or_root]);

    conditions.push(Intrinsic::Kind.op(BinaryOp::NotEqual, Kind::Consumer));
    origins(conditions)
        .that_are(Relation::Descendant, &successful_requests)
        .that_are_not(Relation::Descendant, &failed_consumers_and_roots)
}

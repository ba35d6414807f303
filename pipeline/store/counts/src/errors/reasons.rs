//! What the origins of errors are grouped by.
//! Count files store the result, so a change here or in `template` needs a new version of their format.

use std::sync::LazyLock;

use vivace_traceql::LabelKey;
use vivace_traceql::ast::{Attribute, Intrinsic, Target};

use super::template::{SEPARATOR, Template};

/// The attributes that say why a span failed. The first are free text, the others types and codes.
pub static REASONS: LazyLock<Vec<Attribute>> = LazyLock::new(|| {
    let event = |key: &str| Attribute::new(Target::Event(key.into()));
    vec![
        Intrinsic::StatusMessage.into(),
        event("exception.message"),
        event("error.object"),
        Attribute::span("error.message"),
        Attribute::span("error"),
        event("message"),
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
const MESSAGES: usize = 6;
/// The position of the message of OpenTracing's logs.
const LOG: usize = MESSAGES - 1;

/// It tells services of one name apart.
pub static NAMESPACE: LazyLock<Attribute> = LazyLock::new(|| Attribute::resource("service.namespace"));

/// What tells the errors of one operation apart: the [`REASONS`], and then the [`NAMESPACE`].
pub static DISTINCTIONS: LazyLock<Vec<Attribute>> =
    LazyLock::new(|| REASONS.iter().chain([&*NAMESPACE]).cloned().collect());

/// All that a scan groups origins by. The [`DISTINCTIONS`] come first.
pub static LABELS: LazyLock<Vec<Attribute>> = LazyLock::new(|| {
    let mut labels = DISTINCTIONS.clone();
    labels.push(Attribute::service());
    labels.extend(
        [Intrinsic::Operation, Intrinsic::Kind, Intrinsic::Peer, Intrinsic::Healed].map(Attribute::from),
    );
    labels
});

/// The templates of the values of the [`DISTINCTIONS`] as they are stored, and the values of all their variables.
pub(super) fn stored_templates(values: &[LabelKey]) -> (Vec<LabelKey>, String) {
    let mut templates = values.to_vec();

    // A log may be about anything, so it must not divide errors that have another message.
    if values[..LOG].iter().any(is_message) {
        templates[LOG] = LabelKey::Nil;
    }

    let mut variables = String::new();
    for value in templates[..MESSAGES].iter_mut().filter(|value| **value != LabelKey::Nil) {
        let (template, own) = Template::of_message(value);
        for variable in own {
            variables.push_str(variable.unwrap_or_default());
            variables.push(SEPARATOR);
        }
        *value = template.into_stored();
    }
    (templates, variables)
}

/// The inverse of [`stored_templates`], for the value at one position.
pub(super) fn template_at(position: usize, stored: LabelKey) -> Template {
    let message = Template::of_stored_message(&stored).filter(|_| position < MESSAGES);
    message.unwrap_or(Template::Exact(stored))
}

/// The tag `error` is often only a flag.
fn is_message(value: &LabelKey) -> bool {
    matches!(value, LabelKey::Text(text) if !matches!(text.trim(), "" | "true"))
}

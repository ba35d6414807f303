//! What the origins of errors are grouped by.
//! Rollup files store the result, so a change here or in `template` needs a new version of their format.

use std::sync::LazyLock;

use vivace_model::conventions::ERROR_LEVEL;
use vivace_model::conventions::spellings::{
    ERROR, EXCEPTION_MESSAGE, EXCEPTION_TYPE, HTTP_STATUS, LOG_LEVEL, LOG_MESSAGE, PROXY_FLAGS, RPC_STATUS,
    is_ambiguous,
};
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_syntax::ast::{Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Target};

use super::template::{SEPARATOR, Template};

/// The attributes that say why a span failed. The first are free text, the others types and codes.
pub static REASONS: LazyLock<Vec<Attribute>> = LazyLock::new(|| {
    let [error_messages @ .., error_type] = ERROR;

    let mut reasons = vec![Intrinsic::StatusMessage.into()];
    reasons.extend(EXCEPTION_MESSAGE.map(event));
    reasons.extend(error_messages.map(Attribute::span));
    reasons.push(event(Attribute::LOGGED_ERROR));
    reasons.extend(LOG_MESSAGE.map(event));

    reasons.push(Attribute::span(error_type));
    reasons.extend(EXCEPTION_TYPE.map(event));
    reasons.extend(HTTP_STATUS.into_iter().chain(RPC_STATUS).chain(PROXY_FLAGS).map(Attribute::span));
    reasons
});
/// The position of the logged error. The status and all of [`ERROR`] but the type precede it. Other logs follow it.
pub const LOGGED_ERROR: usize = EXCEPTION_MESSAGE.len() + ERROR.len();
/// How many of the [`REASONS`] are messages.
const MESSAGES: usize = LOGGED_ERROR + 1 + LOG_MESSAGE.len();
/// A status code of HTTP, as a string.
const HTTP_CODE: &str = "[1-5][0-9][0-9]";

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
    for log in LOGGED_ERROR..MESSAGES {
        if values[..log].iter().any(is_message) {
            templates[log] = LabelKey::Nil;
        }
    }

    for (value, reason) in templates.iter_mut().zip(&*REASONS) {
        if may_be_own_status(reason) && is_other_text(value) {
            *value = LabelKey::Nil;
        }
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

/// The condition that spans have a template at one position of the [`DISTINCTIONS`].
#[must_use]
pub fn condition_at(position: usize, template: &Template, variables: &[Option<&str>]) -> FieldExpr {
    let reason = &DISTINCTIONS[position];
    let is_absent = *template == Template::Exact(LabelKey::Nil);
    let [level] = LOG_LEVEL.map(event);

    match position {
        LOGGED_ERROR if is_absent => {
            FieldExpr::any([level.is_absent(), level.op(BinaryOp::NotEqual, ERROR_LEVEL)])
        }
        LOGGED_ERROR => {
            let has_name = template.condition(&Intrinsic::EventName.into(), variables);
            FieldExpr::all([level.equals(ERROR_LEVEL), has_name])
        }
        _ if is_absent && may_be_own_status(reason) => {
            FieldExpr::any([reason.is_absent(), reason.op(BinaryOp::NotMatches, HTTP_CODE)])
        }
        _ => template.condition(reason, variables),
    }
}

fn event(key: &str) -> Attribute {
    Attribute::new(Target::Event(key.into()))
}

/// An application may use such a key for the state of an order, which must not divide errors.
fn may_be_own_status(reason: &Attribute) -> bool {
    matches!(&reason.target, Target::Scoped(_, key) if is_ambiguous(key) && HTTP_STATUS.contains(&&**key))
}

/// Whether it is a string that does not match [`HTTP_CODE`].
fn is_other_text(value: &LabelKey) -> bool {
    matches!(value, LabelKey::Text(text) if text.len() != 3 || !matches!(text.parse(), Ok(100..600_u16)))
}

/// The tag `error` is often only a flag.
fn is_message(value: &LabelKey) -> bool {
    matches!(value, LabelKey::Text(text) if !matches!(text.trim(), "" | "true"))
}

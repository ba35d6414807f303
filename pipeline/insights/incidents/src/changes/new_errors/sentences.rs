//! The sentences about a new kind of error.

use vivace_api::changes::{Change, NewError};
use vivace_api::sentence::PartKind;
use vivace_model::counted;

use super::kind::ErrorKind;
use crate::phrase::{Phrase, listed, phrase};

pub(super) const FIGURE: &str = "a new error";
/// Maximum length of a message in a sentence, so that it stays a headline.
const MESSAGE_CHARS_MAX: usize = 60;

/// `orders POST /pay has a new error “no such coupon”`.
pub(super) fn summary(kind: &ErrorKind) -> Phrase {
    let service = &kind.service.text;
    let subject = kind.only_operation().map_or_else(|| service.clone(), |name| format!("{service} {name}"));
    phrase![
        Phrase::of(PartKind::Subject, subject),
        " has ",
        Phrase::of(PartKind::Figure, FIGURE),
        " ",
        quoted(&kind.message)
    ]
}

/// `It occurred 37 times, first at 2026-03-01 14:05 UTC in trace 4bf9…, with version 1.5.0.`
pub(super) fn detail(kind: &ErrorKind, error: &NewError) -> Phrase {
    let operations = (kind.operations.len() > 1).then(|| format!(" in {}", listed(&kind.operations)));
    let healed = (kind.healed == kind.count).then_some(" Its requests still succeeded.");
    let first = first(error, error.version.as_ref());
    phrase!["It occurred ", counted(kind.count, "time"), operations, ", ", first, healed]
}

/// The same facts, to follow the detail of an incident, less those that it has. Its impact is its only count.
pub(super) fn addition_to(incident: &Change, kind: &ErrorKind, error: &NewError) -> Phrase {
    let is_elsewhere = incident.service != kind.service.name.text;
    let service = is_elsewhere.then(|| format!(" in {}", kind.service.text));
    let version = error.version.as_ref().filter(|_| is_elsewhere || error.version != incident.version);
    phrase![" The error ", quoted(&kind.message), " is new", service, ". It occurred ", first(error, version)]
}

fn first(error: &NewError, version: Option<&String>) -> Phrase {
    let time = jiff::Timestamp::from_millisecond(error.first_ms.cast_signed())
        .expect("64 bits of nanoseconds end in the year 2554");
    let clock = Phrase::time(time.strftime("%Y-%m-%d %H:%M UTC").to_string(), error.first_ms);

    let trace = error.trace_id.as_ref().map(|id| phrase![" in trace ", Phrase::of(PartKind::Trace, id)]);
    let version = version.map(|name| format!(", with version {name}"));
    phrase!["first at ", clock, trace, version, "."]
}

fn quoted(message: &str) -> String {
    if message.is_empty() {
        return "without a message".to_owned();
    }
    let Some((end, _)) = message.char_indices().nth(MESSAGE_CHARS_MAX) else {
        return format!("“{message}”");
    };

    let last_space = message[..end].rfind(' ').filter(|space| *space > end / 2);
    format!("“{}…”", &message[..last_space.unwrap_or(end)])
}

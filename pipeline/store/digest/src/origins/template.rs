//! What the messages and the span names of one error have in common.
//! Owns: which messages are the same. They are if they differ only in words that contain a digit. Names are if they
//! differ only in ids: `/v1/orders` and `/v2/orders` are two operations.

use std::sync::LazyLock;

use regex::Regex;
use vivace_traceql::LabelKey;
use vivace_traceql::ast::{Attribute, BinaryOp, Field, FieldExpr};

/// Messages are compared up to this many bytes of their first line, ids and numbers aside.
const MESSAGE_BYTES_MAX: usize = 200;
/// Matches an id or a number.
const VARIABLE: &str = r"[\w-]*\d(?:[\w-]|\.\d)*";
static VARIABLES: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(&format!("(?-u){VARIABLE}")).expect("tests use the pattern"));

/// In a message, a status code follows one of these words.
const STATUS_CODE_PREFIXES: [&str; 5] = ["HTTP", "status", "Status", "code", "Code"];
const STATUS_CODE_DIGITS_MAX: usize = 3;

/// The ids in a name: a UUID, a long hexadecimal number, or a word with four digits. In a path, any number is one, too.
const UUID: &str = "[[:xdigit:]]{8}(?:-[[:xdigit:]]{4}){4}[[:xdigit:]]{8}";
const ID: &str = r"[[:xdigit:]]{8,}|(?:[a-zA-Z]*\d){4}[[:alnum:]]*";
/// A name with more is taken as it is, since the pattern of each id lengthens the query of its group.
const IDS_MAX: usize = 32;
static WORDS: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(&format!("(?:{UUID}|[[:alnum:]])[[:alnum:]]*")).expect("tests use the pattern")
});
static WHOLE_ID: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(&format!("(?-u)^(?:{UUID}|{ID})$")).expect("tests use the pattern"));

/// What the values of an attribute have in common within a group.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Template {
    /// All have this value.
    Exact(LabelKey),
    /// All are messages that differ only in their variables.
    Message {
        /// The strings before, between and after the variables.
        fixed: Vec<String>,
        /// Whether the messages go on after the last of these strings.
        is_cut: bool,
    },
    /// All are names of spans that differ only in their ids.
    Name {
        /// The strings before, between and after the ids.
        fixed: Vec<String>,
    },
}

/// The ids and numbers of a template; none where the messages of a group differ.
pub type Variables = Vec<Option<String>>;

/// How a template is written.
struct Notation {
    escape: fn(&str) -> String,
    /// What stands for a variable in which the values differ, given the template and the string before the variable.
    wildcard: fn(&Template, &str) -> String,
    /// It stands for the rest of a message that is cut.
    ellipsis: &'static str,
}

const PLAIN_TEXT: Notation =
    Notation { escape: str::to_owned, wildcard: |_, _| "*".to_owned(), ellipsis: "…" };
const PATTERN: Notation = Notation { escape: regex::escape, wildcard: pattern_of_variable, ellipsis: ".+" };
/// A variable of this length is read as an unknown one. The last character fits into no message that was cut.
const STAND_IN: Notation = Notation {
    escape: str::to_owned,
    wildcard: |_, _| format!("x{}", "0".repeat(MESSAGE_BYTES_MAX)),
    ellipsis: "\u{10ffff}",
};

/// Forgets those of the `known` variables in which another message with the same template differs.
pub fn generalize(known: &mut [Option<String>], other: &[Option<String>]) {
    for (known, other) in known.iter_mut().zip(other) {
        if known != other {
            *known = None;
        }
    }
}

impl Template {
    pub(super) fn exact(value: &LabelKey) -> (Self, Variables) {
        (Self::Exact(value.clone()), Vec::new())
    }

    pub(super) fn of_name(value: &LabelKey) -> (Self, Variables) {
        let LabelKey::Text(name) = value else { return Self::exact(value) };

        if ids_of(name).nth(IDS_MAX).is_some() {
            return Self::exact(value);
        }

        let mut fixed = Vec::new();
        let mut variables = Vec::new();
        let mut end = 0;
        for id in ids_of(name) {
            fixed.push(name[end..id.start()].to_owned());
            variables.push(known_value(id));
            end = id.end();
        }
        fixed.push(name[end..].to_owned());

        (Self::Name { fixed }, variables)
    }

    pub(super) fn of_message(value: &LabelKey) -> (Self, Variables) {
        let message = match value {
            LabelKey::Text(text) if !is_bare_status_code(text) => text,
            _ => return Self::exact(value),
        };

        let later_lines = message.trim_start().split_once('\n').map_or("", |(_, later)| later);
        let mut rest = &message[..message.len() - later_lines.len()];

        let mut fixed = Vec::new();
        let mut variables = Vec::new();
        let mut bytes_left = MESSAGE_BYTES_MAX;
        while let Some(variable) = next_variable(rest).filter(|variable| variable.start() < bytes_left) {
            fixed.push(rest[..variable.start()].to_owned());
            variables.push(known_value(variable));

            bytes_left -= variable.start();
            rest = &rest[variable.end()..];
        }
        fixed.push(rest[..rest.floor_char_boundary(bytes_left)].to_owned());

        let is_cut = !later_lines.is_empty() || rest.len() > bytes_left;
        (Self::Message { fixed, is_cut }, variables)
    }

    /// The value, with `*` where the messages differ.
    #[must_use]
    pub fn text(&self, variables: &Variables) -> String {
        self.write(variables, &PLAIN_TEXT)
    }

    /// How many variables it has.
    pub(crate) const fn variable_count(&self) -> usize {
        match self {
            Self::Exact(_) => 0,
            Self::Message { fixed, .. } | Self::Name { fixed } => fixed.len() - 1,
        }
    }

    /// The inverse of [`super::template_of`]: one value that stands for all of a group. So a digest answers with
    /// labels, as a scan does.
    pub(crate) fn stand_in(&self, variables: &[Option<String>]) -> LabelKey {
        if let Self::Exact(value) = self {
            return value.clone();
        }
        LabelKey::Text(self.write(variables, &STAND_IN).into())
    }

    /// The condition that an attribute has one of the values.
    #[must_use]
    pub fn condition(&self, attribute: &Attribute, variables: &Variables) -> FieldExpr {
        match self {
            Self::Exact(value) => attribute.equals(value.literal()),
            Self::Message { is_cut: false, .. } | Self::Name { .. } if !variables.contains(&None) => {
                attribute.equals(&*self.text(variables))
            }
            Self::Message { .. } | Self::Name { .. } => {
                attribute.op(BinaryOp::Matches, &*self.write(variables, &PATTERN))
            }
        }
    }

    fn write(&self, variables: &[Option<String>], notation: &Notation) -> String {
        let Notation { escape, wildcard, ellipsis } = notation;
        match self {
            Self::Exact(LabelKey::Nil) => String::new(),
            Self::Exact(value) => escape(&value.literal().plain()),
            Self::Message { fixed, .. } | Self::Name { fixed } => {
                let mut text = String::new();
                for (index, part) in fixed.iter().enumerate() {
                    text.push_str(&escape(part));
                    match variables.get(index) {
                        Some(Some(variable)) => text.push_str(&escape(variable)),
                        Some(None) => text.push_str(&wildcard(self, part)),
                        // No variable follows the last part.
                        None => {}
                    }
                }

                if matches!(self, Self::Message { is_cut: true, .. }) {
                    text.push_str(ellipsis);
                }
                text
            }
        }
    }
}

/// None if the variable is too long to keep.
fn known_value(variable: regex::Match<'_>) -> Option<String> {
    (variable.len() <= MESSAGE_BYTES_MAX).then(|| variable.as_str().to_owned())
}

/// The words of a name that are ids.
fn ids_of(name: &str) -> impl Iterator<Item = regex::Match<'_>> {
    WORDS.find_iter(name).filter(|word| {
        let is_number = word.as_str().bytes().all(|byte| byte.is_ascii_digit());
        WHOLE_ID.is_match(word.as_str()) || (is_number && is_in_path(&name[..word.start()]))
    })
}

fn is_in_path(before: &str) -> bool {
    before.ends_with('/')
}

/// Matches the words that would be a variable in this place, so that a group's query finds no other group.
fn pattern_of_variable(template: &Template, before: &str) -> String {
    match template {
        Template::Name { .. } if is_in_path(before) => format!(r"(?:\d+|{UUID}|{ID})"),
        Template::Name { .. } => format!("(?:{UUID}|{ID})"),
        Template::Message { .. } | Template::Exact(_) => VARIABLE.to_owned(),
    }
}

/// A number below 1000 that is the whole message is a status code.
fn is_bare_status_code(message: &str) -> bool {
    matches!(message.parse(), Ok(0..1000_u16))
}

/// The first id or number that is no status code: `HTTP 404` and `HTTP 503` are different errors.
fn next_variable(text: &str) -> Option<regex::Match<'_>> {
    VARIABLES.find_iter(text).find(|variable| {
        let before = text[..variable.start()].trim_end_matches([' ', ':', '=']);
        let is_status_code = variable.len() <= STATUS_CODE_DIGITS_MAX
            && STATUS_CODE_PREFIXES.iter().any(|prefix| before.ends_with(prefix));
        !is_status_code
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stand_in_has_the_template_and_the_variables_that_it_was_made_of() {
        let wide = format!("a{} 7", "😀".repeat(60));
        let long = format!("order 7 {} 8\nat 9", "x".repeat(300));

        let texts = [
            "",
            "503",
            "1234",
            "v1.a2222 got HTTP 404 after 1.5s",
            "\npanic 7\nat 8",
            "/1/2.x",
            &wide,
            &long,
        ];

        for template_of in [Template::of_message, Template::of_name] {
            for text in texts {
                let (template, known) = template_of(&LabelKey::Text(text.into()));
                let unknown = vec![None; template.variable_count()];

                for variables in [known, unknown] {
                    let stand_in = template.stand_in(&variables);
                    assert_eq!(template_of(&stand_in), (template.clone(), variables), "{text}");
                }
            }
        }
    }

    #[test]
    fn only_the_ids_of_a_name_are_variables() {
        let generalized = |name: &str| {
            let (template, variables) = Template::of_name(&LabelKey::Text(name.into()));
            template.text(&vec![None; variables.len()])
        };

        assert_eq!(generalized("GET /v2/users/7/orders/ord-58213"), "GET /v2/users/*/orders/ord-*");
        assert_eq!(generalized("GET /c/7fb1babe"), "GET /c/*");
        assert_eq!(generalized("chat gpt-4o-2024-08-06"), "chat gpt-4o-*-08-06");
        assert_eq!(generalized("job 0b6f3c1e-9d2a-4c55-8f10-7a3e5d9c2b41 done"), "job * done");
        let many_ids = "/1".repeat(400);
        for name in
            [&many_ids, "S3.GetObject", "step 2", "sha256", "HTTP 503", "POST /oauth2/token", "task-07"]
        {
            assert_eq!(generalized(name), name);
        }
    }
}

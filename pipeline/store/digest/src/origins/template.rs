//! What the messages and the span names of one error have in common.
//! Owns: which messages are the same. They are if their telling parts differ only in their variables. Names are if they
//! differ only in ids: `/v1/orders` and `/v2/orders` are two operations.
//! Does not own: what the telling part is ([`telling_part`]), and what a variable is (`variables`).

use std::sync::LazyLock;

use regex::Regex;
use vivace_model::conventions::telling_part;
use vivace_traceql::LabelKey;
use vivace_traceql::ast::{Attribute, BinaryOp, Field, FieldExpr};

use super::variables::{pattern_between, variables_of};

/// Messages are compared up to this many bytes of their telling part, variables aside.
const MESSAGE_BYTES_MAX: usize = 200;
/// It begins the stand-in of a message, and separates its parts. Unicode reserves it for the internal use of programs.
const SEPARATOR: char = '\u{10fffe}';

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
        /// What the messages have besides.
        omitted: Omitted,
    },
    /// All are names of spans that differ only in their ids.
    Name {
        /// The strings before, between and after the ids.
        fixed: Vec<String>,
    },
}

/// The parts of a message that its template leaves out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Omitted {
    /// Something precedes the telling part.
    before: bool,
    /// Something follows it.
    after: bool,
    /// The telling part itself is too long.
    is_cut: bool,
}

/// The values that a template's messages or names have in its variables; none where they differ.
pub type Variables = Vec<Option<String>>;

/// How a template is written.
struct Notation {
    escape: fn(&str) -> String,
    /// What stands for a variable in which the values differ, given the template and the strings around the variable.
    wildcard: fn(&Template, &str, &str) -> String,
}

const PLAIN_TEXT: Notation = Notation { escape: str::to_owned, wildcard: |_, _, _| "*".to_owned() };
const PATTERN: Notation = Notation { escape: regex::escape, wildcard: pattern_of_variable };
/// An id of this length is read as an unknown one.
const NAME_STAND_IN: Notation =
    Notation { escape: str::to_owned, wildcard: |_, _, _| format!("x{}", "0".repeat(MESSAGE_BYTES_MAX)) };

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
            variables.push(known_value(id.as_str()));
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

        if let Some(template) = Self::of_stand_in(message) {
            return template;
        }

        let part = telling_part(message);
        let text = message[part.clone()].split(SEPARATOR).next().unwrap_or_default();

        let mut fixed = Vec::new();
        let mut variables = Vec::new();
        let mut end = 0;
        let mut bytes_left = MESSAGE_BYTES_MAX;
        for variable in variables_of(text) {
            let before = &text[end..variable.start];
            if before.len() >= bytes_left {
                break;
            }

            fixed.push(before.to_owned());
            bytes_left -= before.len();
            end = variable.end;
            variables.push(known_value(&text[variable]));
        }
        let rest = &text[end..];
        fixed.push(rest[..rest.floor_char_boundary(bytes_left)].to_owned());

        let is_cut = rest.len() > bytes_left || text.len() < part.len();
        let omitted = Omitted { before: part.start > 0, after: is_cut || part.end < message.len(), is_cut };
        (Self::Message { fixed, omitted }, variables)
    }

    /// The inverse of [`Self::stand_in`] for a message; none for any other string.
    fn of_stand_in(message: &str) -> Option<(Self, Variables)> {
        let mut parts = message.strip_prefix(SEPARATOR)?.split(SEPARATOR);
        let [before, after, is_cut] =
            <[u8; 3]>::try_from(parts.next()?.as_bytes()).ok()?.map(|flag| flag == b'1');

        let mut fixed = vec![parts.next()?.to_owned()];
        let mut variables = Vec::new();
        while let Some(variable) = parts.next() {
            variables.push(Some(variable.to_owned()).filter(|variable| !variable.is_empty()));
            fixed.push(parts.next()?.to_owned());
        }
        Some((Self::Message { fixed, omitted: Omitted { before, after, is_cut } }, variables))
    }

    /// The value, with `*` where the messages differ.
    #[must_use]
    pub fn text(&self, variables: &Variables) -> String {
        let ellipsis = if self.omitted().is_cut { "…" } else { "" };
        self.write(variables, &PLAIN_TEXT) + ellipsis
    }

    fn omitted(&self) -> Omitted {
        if let Self::Message { omitted, .. } = self { *omitted } else { Omitted::default() }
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
        let text = match self {
            Self::Exact(value) => return value.clone(),
            Self::Name { .. } => self.write(variables, &NAME_STAND_IN),
            Self::Message { fixed, omitted: Omitted { before, after, is_cut } } => {
                let mut text = String::from(SEPARATOR);
                text.extend([before, after, is_cut].map(|flag| if *flag { '1' } else { '0' }));

                for (index, part) in fixed.iter().enumerate() {
                    text.push(SEPARATOR);
                    text.push_str(part);
                    if let Some(variable) = variables.get(index) {
                        text.push(SEPARATOR);
                        text.push_str(variable.as_deref().unwrap_or_default());
                    }
                }
                text
            }
        };
        LabelKey::Text(text.into())
    }

    /// The condition that an attribute has one of the values.
    #[must_use]
    pub fn condition(&self, attribute: &Attribute, variables: &Variables) -> FieldExpr {
        if let Self::Exact(value) = self {
            return attribute.equals(value.literal());
        }

        let Omitted { before, after, .. } = self.omitted();
        if !before && !after && !variables.contains(&None) {
            return attribute.equals(&*self.text(variables));
        }

        // The message is blank.
        if matches!(self, Self::Message { fixed, .. } if *fixed == [""]) {
            return attribute.op(BinaryOp::Matches, r"[\s\pZ]+");
        }

        let [before, after] = [before, after].map(|is_omitted| if is_omitted { ".+" } else { "" });
        attribute.op(BinaryOp::Matches, &*format!("{before}{}{after}", self.write(variables, &PATTERN)))
    }

    fn write(&self, variables: &[Option<String>], notation: &Notation) -> String {
        let Notation { escape, wildcard } = notation;
        match self {
            Self::Exact(LabelKey::Nil) => String::new(),
            Self::Exact(value) => escape(&value.literal().plain()),
            Self::Message { fixed, .. } | Self::Name { fixed } => {
                let mut text = escape(&fixed[0]);
                for (variable, around) in variables.iter().zip(fixed.windows(2)) {
                    match variable {
                        Some(variable) => text.push_str(&escape(variable)),
                        None => text.push_str(&wildcard(self, &around[0], &around[1])),
                    }
                    text.push_str(&escape(&around[1]));
                }
                text
            }
        }
    }
}

/// None if the variable is too long to keep.
fn known_value(variable: &str) -> Option<String> {
    (variable.len() <= MESSAGE_BYTES_MAX).then(|| variable.to_owned())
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
fn pattern_of_variable(template: &Template, before: &str, after: &str) -> String {
    match template {
        Template::Name { .. } if is_in_path(before) => format!(r"(?:\d+|{UUID}|{ID})"),
        Template::Name { .. } => format!("(?:{UUID}|{ID})"),
        Template::Message { .. } | Template::Exact(_) => pattern_between(before, after),
    }
}

/// A number below 1000 that is the whole message is a status code.
fn is_bare_status_code(message: &str) -> bool {
    matches!(message.parse(), Ok(0..1000_u16))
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
            "failed:\nno user 'ada' at a@b.example",
            "{\n \"code\": 7\n}",
            "a 7\u{10fffe} 8",
            "\u{10fffe}111",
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

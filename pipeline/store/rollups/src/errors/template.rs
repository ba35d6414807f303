//! The template of an error: what its messages have in common.
//! Owns: which messages are the same. They are if their telling parts differ only in their variables.
//! Does not own: what the telling part is ([`telling_part`]), and what a variable is (`variables`).

use vivace_model::conventions::telling_part;
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_syntax::ast::{Attribute, BinaryOp, Field, FieldExpr};

use super::variables::{pattern_between, variables_of};

/// Messages are compared up to this many bytes of their telling part, variables aside.
const MESSAGE_BYTES_MAX: usize = 200;
/// It separates stored strings. Unicode reserves it for the internal use of programs.
pub(super) const SEPARATOR: char = '\u{10fffe}';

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

/// How a template is written.
struct Notation {
    escape: fn(&str) -> String,
    /// What stands for a variable in which the values differ, given the strings around the variable.
    wildcard: fn(&str, &str) -> String,
}

const PLAIN_TEXT: Notation = Notation { escape: str::to_owned, wildcard: |_, _| "*".to_owned() };
const PATTERN: Notation = Notation { escape: regex::escape, wildcard: pattern_between };

impl Template {
    /// The template of a message, and the values of its variables.
    pub(super) fn of_message(value: &LabelKey) -> (Self, Vec<Option<&str>>) {
        let message = match value {
            LabelKey::Text(text) if !is_bare_status_code(text) => text,
            _ => return (Self::Exact(value.clone()), Vec::new()),
        };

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

    /// The template as one value. That of a message has its flags and then its strings, each after a [`SEPARATOR`].
    pub(super) fn into_stored(self) -> LabelKey {
        match self {
            Self::Exact(value) => value,
            Self::Message { fixed, omitted: Omitted { before, after, is_cut } } => {
                let mut text = String::from(SEPARATOR);
                text.extend([before, after, is_cut].map(|flag| if flag { '1' } else { '0' }));
                for part in fixed {
                    text.push(SEPARATOR);
                    text.push_str(&part);
                }
                LabelKey::Text(text.into())
            }
        }
    }

    /// The inverse of [`Self::into_stored`] for a message; none for any other value.
    pub(super) fn of_stored_message(stored: &LabelKey) -> Option<Self> {
        let LabelKey::Text(text) = stored else { return None };
        let (flags, fixed) = text.strip_prefix(SEPARATOR)?.split_once(SEPARATOR)?;
        let [before, after, is_cut] = <[u8; 3]>::try_from(flags.as_bytes()).ok()?.map(|flag| flag == b'1');

        let fixed = fixed.split(SEPARATOR).map(str::to_owned).collect();
        Some(Self::Message { fixed, omitted: Omitted { before, after, is_cut } })
    }

    /// The value, with `*` where the messages differ.
    #[must_use]
    pub fn text(&self, variables: &[Option<&str>]) -> String {
        let ellipsis = if self.omitted().is_cut { "…" } else { "" };
        self.write(variables, &PLAIN_TEXT) + ellipsis
    }

    fn omitted(&self) -> Omitted {
        if let Self::Message { omitted, .. } = self { *omitted } else { Omitted::default() }
    }

    /// How many variables it has.
    pub(super) const fn variable_count(&self) -> usize {
        match self {
            Self::Exact(_) => 0,
            Self::Message { fixed, .. } => fixed.len() - 1,
        }
    }

    /// The condition that an attribute has one of the values.
    #[must_use]
    pub fn condition(&self, attribute: &Attribute, variables: &[Option<&str>]) -> FieldExpr {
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

    fn write(&self, variables: &[Option<&str>], notation: &Notation) -> String {
        let Notation { escape, wildcard } = notation;
        match self {
            Self::Exact(LabelKey::Nil) => String::new(),
            Self::Exact(value) => escape(&value.literal().plain()),
            Self::Message { fixed, .. } => {
                let mut text = escape(&fixed[0]);
                for (variable, around) in variables.iter().zip(fixed.windows(2)) {
                    match variable {
                        Some(variable) => text.push_str(&escape(variable)),
                        None => text.push_str(&wildcard(&around[0], &around[1])),
                    }
                    text.push_str(&escape(&around[1]));
                }
                text
            }
        }
    }
}

/// None if the variable is too long to keep.
fn known_value(variable: &str) -> Option<&str> {
    (variable.len() <= MESSAGE_BYTES_MAX).then_some(variable)
}

/// A number below 1000 that is the whole message is a status code.
fn is_bare_status_code(message: &str) -> bool {
    matches!(message.parse(), Ok(0..1000_u16))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_template_is_read_as_it_was() {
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

        for text in texts {
            let (template, _) = Template::of_message(&LabelKey::Text(text.into()));
            let stored = template.clone().into_stored();
            assert_eq!(
                Template::of_stored_message(&stored).unwrap_or(Template::Exact(stored)),
                template,
                "{text}"
            );
        }
    }
}

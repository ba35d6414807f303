//! What the messages of one error have in common.
//! Owns: which messages are the same. They are if they differ only in words that contain a digit.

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

/// What the values of an attribute have in common within a group.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Template {
    /// All have this value.
    Exact(LabelKey),
    /// All are messages that differ only in their variables.
    Message {
        /// The strings before, between and after the variables.
        fixed: Vec<String>,
        /// Whether the messages go on after the last of these strings.
        is_cut: bool,
    },
}

/// The ids and numbers of a template; none where the messages of a group differ.
pub(super) type Variables = Vec<Option<String>>;

/// How a template is written.
struct Notation {
    escape: fn(&str) -> String,
    /// It stands for a variable in which the messages differ.
    wildcard: &'static str,
    /// It stands for the rest of a message that is cut.
    ellipsis: &'static str,
}

const PLAIN_TEXT: Notation = Notation { escape: str::to_owned, wildcard: "*", ellipsis: "…" };
const PATTERN: Notation = Notation { escape: regex::escape, wildcard: VARIABLE, ellipsis: ".+" };

impl Template {
    /// The template of a value, and what the value has in its variables. Only messages have variables.
    pub(super) fn of(value: &LabelKey, is_message: bool) -> (Self, Variables) {
        match value {
            LabelKey::Text(text) if is_message && !is_bare_status_code(text) => Self::of_message(text),
            _ => (Self::Exact(value.clone()), Vec::new()),
        }
    }

    fn of_message(message: &str) -> (Self, Variables) {
        let later_lines = message.trim_start().split_once('\n').map_or("", |(_, later)| later);
        let mut rest = &message[..message.len() - later_lines.len()];

        let mut fixed = Vec::new();
        let mut variables = Vec::new();
        let mut bytes_left = MESSAGE_BYTES_MAX;
        while let Some(variable) = next_variable(rest).filter(|variable| variable.start() < bytes_left) {
            fixed.push(rest[..variable.start()].to_owned());
            variables.push((variable.len() <= MESSAGE_BYTES_MAX).then(|| variable.as_str().to_owned()));

            bytes_left -= variable.start();
            rest = &rest[variable.end()..];
        }
        fixed.push(rest[..rest.floor_char_boundary(bytes_left)].to_owned());

        let is_cut = !later_lines.is_empty() || rest.len() > bytes_left;
        (Self::Message { fixed, is_cut }, variables)
    }

    /// The value, with `*` where the messages differ.
    pub(super) fn text(&self, variables: &Variables) -> String {
        self.write(variables, &PLAIN_TEXT)
    }

    /// The condition that an attribute has one of the values.
    pub(super) fn condition(&self, attribute: &Attribute, variables: &Variables) -> FieldExpr {
        match self {
            Self::Exact(value) => attribute.equals(value.literal()),
            Self::Message { is_cut: false, .. } if !variables.contains(&None) => {
                attribute.equals(&*self.text(variables))
            }
            Self::Message { .. } => attribute.op(BinaryOp::Matches, &*self.write(variables, &PATTERN)),
        }
    }

    fn write(&self, variables: &Variables, notation: &Notation) -> String {
        let Notation { escape, wildcard, ellipsis } = notation;
        match self {
            Self::Exact(LabelKey::Nil) => String::new(),
            Self::Exact(value) => escape(&value.literal().plain()),
            Self::Message { fixed, is_cut } => {
                let mut text = String::new();
                for (index, part) in fixed.iter().enumerate() {
                    text.push_str(&escape(part));
                    match variables.get(index) {
                        Some(Some(variable)) => text.push_str(&escape(variable)),
                        Some(None) => text.push_str(wildcard),
                        // No variable follows the last part.
                        None => {}
                    }
                }

                if *is_cut {
                    text.push_str(ellipsis);
                }
                text
            }
        }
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

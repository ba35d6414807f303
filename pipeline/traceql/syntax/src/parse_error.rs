//! The error of invalid queries.
//! Owns: the one error type of the parser, and its text. Servers answer HTTP 400.

use std::fmt;

/// Why a text is not a valid query, in a sentence for its author.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// The text does not follow the grammar.
    Syntax {
        /// Where.
        position: Position,
        /// What was found and what was expected.
        message: String,
    },
    /// A name is no intrinsic, and has no scope.
    UnknownName {
        /// Where.
        position: Position,
        /// The name with all its dots, such as `http.route`.
        name: String,
    },
    /// The text follows the grammar but is invalid, for example because it compares a duration with a text.
    Invalid {
        /// What is invalid.
        message: String,
    },
}

/// A place in the text of a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The line, from 1.
    pub line: usize,
    /// The column in characters, from 1.
    pub column: usize,
    /// The offset in bytes, from 0.
    pub offset: usize,
}

impl ParseError {
    pub(crate) fn syntax(text: &str, offset: usize, message: impl Into<String>) -> Self {
        Self::Syntax { position: Position::of(text, offset), message: message.into() }
    }

    /// The error for the name that begins at the offset.
    pub(crate) fn unknown_name(text: &str, offset: usize) -> Self {
        let rest = text.get(offset..).unwrap_or_default();
        let is_in_name = |character: &char| character.is_alphanumeric() || "._:".contains(*character);
        let name = rest.chars().take_while(is_in_name).collect();

        Self::UnknownName { position: Position::of(text, offset), name }
    }

    /// The error for a query that follows the grammar, but has no meaning.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::Invalid { message: message.into() }
    }

    /// The position of a syntax error.
    #[must_use]
    pub const fn position(&self) -> Option<Position> {
        match self {
            Self::Syntax { position, .. } | Self::UnknownName { position, .. } => Some(*position),
            Self::Invalid { .. } => None,
        }
    }

    /// What is wrong, without its position, and without a guess at the scope of an unknown name.
    #[must_use]
    pub fn problem(&self) -> String {
        match self {
            Self::Syntax { message, .. } | Self::Invalid { message } => message.clone(),
            Self::UnknownName { name, .. } => format!("unknown name \"{name}\""),
        }
    }

    /// The [`problem`](Self::problem) with its position, for those who have better advice than the parser.
    #[must_use]
    pub fn brief(&self) -> String {
        format!("{}: {}", self.heading(), self.problem())
    }

    fn heading(&self) -> String {
        match self.position() {
            Some(Position { line, column, .. }) => format!("parse error at line {line}, col {column}"),
            None => "invalid query".to_owned(),
        }
    }
}

impl fmt::Display for ParseError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::UnknownName { name, .. } = self else { return formatter.write_str(&self.brief()) };

        // The parser stops at the first word, as it would be the scope.
        let word = name.split('.').next().unwrap_or(name);
        let spellings = format!(".{word}, span.{word} or resource.{word}");
        write!(formatter, "{}: unknown name \"{word}\": attributes are written {spellings}", self.heading())
    }
}

impl Position {
    fn of(text: &str, offset: usize) -> Self {
        let before = text.get(..offset).unwrap_or(text);
        let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);
        Self {
            line: before.bytes().filter(|byte| *byte == b'\n').count() + 1,
            column: before[line_start..].chars().count() + 1,
            offset,
        }
    }
}

/// The start of a long text, for messages.
pub fn clip(text: &str) -> String {
    const CHARS_MAX: usize = 60;
    match text.char_indices().nth(CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

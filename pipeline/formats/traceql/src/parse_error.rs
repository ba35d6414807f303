//! The error of invalid queries.
//! Owns: the one error type of the parser, and its text. Servers answer HTTP 400.

/// Why a text is not a valid query, in a sentence for its author.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// The text does not follow the grammar.
    #[error("parse error at line {}, col {}: {message}", position.line, position.column)]
    Syntax {
        /// Where.
        position: Position,
        /// What was found and what was expected.
        message: String,
    },
    /// The text follows the grammar but is invalid, for example because it compares a duration with a text.
    #[error("invalid query: {message}")]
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

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::Invalid { message: message.into() }
    }

    /// The position of a syntax error.
    #[must_use]
    pub const fn position(&self) -> Option<Position> {
        match self {
            Self::Syntax { position, .. } => Some(*position),
            Self::Invalid { .. } => None,
        }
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
pub(crate) fn clip(text: &str) -> String {
    const CHARS_MAX: usize = 60;
    match text.char_indices().nth(CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

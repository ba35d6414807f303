//! The filter for spans that have a text in a prompt or an answer.
//! Owns: that case and line breaks do not matter, and that the text is found inside of JSON, too.

use std::fmt::Write;

use vivace_query::QueryError;
use vivace_traceql_syntax::ast::{Attribute, BinaryOp, Field, FieldExpr, Pipeline};

/// The pattern is in the query once for each attribute.
const CHARS_MAX: usize = 100;
/// White space, also as JSON writes it.
const BLANKS: &str = r"(?:\p{space}|\\+(?:[nrt]|u000[9ad]))+";

/// The spans in which any of the attributes has the text.
pub(super) fn filter(attributes: &[Attribute], text: &str) -> Result<Pipeline, QueryError> {
    if text.chars().count() > CHARS_MAX {
        return Err(QueryError::Invalid(format!("text must have at most {CHARS_MAX} characters")));
    }

    let words: Vec<String> =
        text.split_whitespace().map(|word| word.chars().map(spellings).collect()).collect();
    let pattern = format!("(?i).*{}.*", words.join(BLANKS));

    let conditions = attributes.iter().map(|attribute| attribute.op(BinaryOp::Matches, &*pattern));
    Ok(Pipeline::filter([FieldExpr::any(conditions)]))
}

/// The pattern of a character. Encoders of JSON may write all but letters and digits of ASCII after a backslash, or as
/// `\u00fc`, and JSON may be within JSON.
fn spellings(character: char) -> String {
    if character.is_ascii_alphanumeric() {
        return character.to_string();
    }

    let mut pattern = format!(r"(?:\\*\x{{{:x}}}", u32::from(character));
    // `(?i)` does not know the case of an escaped character, so each case needs an alternative.
    for case in cases(character) {
        pattern.push('|');
        for unit in case.encode_utf16(&mut [0; 2]) {
            write!(pattern, r"\\+u{unit:04x}").expect("a string takes all text");
        }
    }
    pattern + ")"
}

/// The character as it is, in lower case and in upper case, each once.
fn cases(character: char) -> Vec<char> {
    let mut cases = vec![character];
    cases.extend(character.to_lowercase().take(1));

    // The upper case of some letters has several, as `SS` for `ß`.
    let upper = character.to_uppercase();
    if upper.len() == 1 {
        cases.extend(upper);
    }

    cases.sort_unstable();
    cases.dedup();
    cases
}

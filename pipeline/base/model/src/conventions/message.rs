//! Finds the part of an error's message that tells what happened.
//! Mostly that is the first line. But a traceback begins with a heading, and JSON with a bracket.

use std::ops::Range;

/// The first of these fields that a JSON document has is its message.
const MESSAGE_FIELDS: [&str; 6] =
    ["\"message\"", "\"msg\"", "\"detail\"", "\"error_description\"", "\"error\"", "\"reason\""];
/// A first line that ends so only announces the lines after it.
const HEADING_ENDS: [&str; 2] = [":", " in"];

/// The bytes of a message that tell what happened: one line, or all of a JSON document that has no message.
#[must_use]
pub fn telling_part(message: &str) -> Range<usize> {
    let part = telling_text(message.trim());
    let start = part.as_ptr().addr() - message.as_ptr().addr();
    start..start + part.len()
}

/// The same as one line.
pub(super) fn telling_line(message: &str) -> String {
    let lines = message[telling_part(message)].lines().map(str::trim);
    lines.collect::<Vec<_>>().join(" ")
}

fn telling_text(message: &str) -> &str {
    let (first_line, later_lines) = message.split_once('\n').unwrap_or((message, ""));
    let first_line = first_line.trim_end();

    let opens_document = first_line.ends_with(['[', '{']);
    if opens_document || first_line.trim_start_matches('[').starts_with("{\"") {
        let mut texts = MESSAGE_FIELDS.iter().filter_map(|field| string_field(message, field));
        return texts.find(|text| !text.trim().is_empty()).unwrap_or(message);
    }

    let is_heading = HEADING_ENDS.iter().any(|end| first_line.ends_with(end));
    if is_heading { cause(later_lines).unwrap_or(first_line) } else { first_line }
}

/// The first string that a JSON document has under a key, with its escapes.
fn string_field<'a>(document: &'a str, quoted_key: &str) -> Option<&'a str> {
    document.match_indices(quoted_key).find_map(|(start, key)| {
        let value = document[start + key.len()..].trim_start().strip_prefix(':')?;
        let text = value.trim_start().strip_prefix('"')?;

        let mut is_escaped = false;
        let length = text.find(|character| {
            let closes = character == '"' && !is_escaped;
            is_escaped = character == '\\' && !is_escaped;
            closes
        })?;
        (length > 0).then(|| &text[..length])
    })
}

/// The line that a heading announces. Frames and quoted code are indented, and the cause follows them.
fn cause(lines: &str) -> Option<&str> {
    let mut after_last_indent = None;
    let mut follows_indent = true;
    for line in lines.lines() {
        if line.starts_with([' ', '\t']) {
            follows_indent = true;
        } else if follows_indent && line.starts_with(char::is_alphabetic) {
            after_last_indent = Some(line.trim_end());
            follows_indent = false;
        }
    }

    // A list of reasons is indented as a whole.
    let is_reason = |line: &&str| line.contains(char::is_alphabetic) && !is_frame(line);
    after_last_indent.or_else(|| lines.lines().map(str::trim).find(is_reason))
}

fn is_frame(line: &str) -> bool {
    ["at ", "File \"", "..."].iter().any(|start| line.starts_with(start))
}

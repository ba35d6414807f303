//! Splits the text of a credentials file at its unindented lines, so that each entry can be read and edited alone.
//! Guarantee: a mask is never separated from its entry. Without it, the entry would be valid and permit more.

use std::ops::Range;

const FIELDS: [&str; 5] = ["secrets", "certificates", "tenants", "verbs", "mask"];
const BYTE_ORDER_MARK: char = '\u{feff}';

/// An unindented line, with the indented lines and comments that follow it.
#[derive(Debug)]
pub(crate) struct Section<'a> {
    /// The number of its first line.
    pub(crate) line: usize,
    /// What the first line has before a colon.
    pub(crate) key: Option<&'a str>,
    /// Whether the first line looks like the start of an entry. Other lines may be pasted secrets.
    pub(crate) is_entry: bool,
    /// Its bytes in the file.
    pub(crate) range: Range<usize>,
}

/// The sections of a file. Together they cover all of it.
pub(crate) fn sections(text: &str) -> Vec<Section<'_>> {
    let mut sections: Vec<Section<'_>> = Vec::new();

    for section in split(text) {
        let is_stray_mask = !section.is_entry && has_only_mask(&text[section.range.clone()]);
        let owner = if is_stray_mask { sections.iter().rposition(|earlier| earlier.is_entry) } else { None };

        match owner {
            Some(owner) => {
                sections.truncate(owner + 1);
                sections[owner].range.end = section.range.end;
            }
            None => sections.push(section),
        }
    }
    sections
}

fn split(text: &str) -> Vec<Section<'_>> {
    let mut sections: Vec<Section<'_>> = Vec::new();
    let mut start = 0;

    for (line, number) in text.split_inclusive('\n').zip(1..) {
        let end = start + line.len();
        let continues = line.starts_with([' ', '\t']) || is_comment(line);

        match sections.last_mut() {
            Some(last) if continues => last.range.end = end,
            _ => sections.push(Section::new(line, number, start..end)),
        }
        start = end;
    }
    sections
}

impl<'a> Section<'a> {
    fn new(first_line: &'a str, line: usize, range: Range<usize>) -> Self {
        let pair = first_line.trim_start_matches(BYTE_ORDER_MARK).split_once(':');
        let Some((key, value)) = pair.filter(|_| !is_comment(first_line)) else {
            return Self { line, key: None, is_entry: false, range };
        };

        let key = key.trim().trim_matches(['"', '\'']);
        let begins_mapping = is_comment(value) || value.trim_start().starts_with(['{', '&', '*']);
        Self { line, key: Some(key), is_entry: begins_mapping && !FIELDS.contains(&key), range }
    }
}

/// Whether a line is a comment or blank.
pub(crate) fn is_comment(line: &str) -> bool {
    let line = line.trim_start_matches(BYTE_ORDER_MARK).trim();
    line.is_empty() || line.starts_with('#')
}

/// Whether lines have more than comments and YAML's document markers.
pub(crate) fn has_content(lines: &str) -> bool {
    lines.lines().any(|line| !is_comment(line) && !matches!(line.trim(), "---" | "..."))
}

/// Lines that have verbs, too, are an entry of their own whose name is mistyped.
fn has_only_mask(lines: &str) -> bool {
    let content = || lines.lines().filter(|line| !is_comment(line));
    let has_mask = content().any(|line| line.to_ascii_lowercase().contains("mask"));
    let has_verbs = content().any(|line| line.trim_start().starts_with("verbs"));
    has_mask && !has_verbs
}

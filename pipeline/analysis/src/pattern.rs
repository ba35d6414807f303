//! Regular expressions for literal strings.

/// The pattern for strings that contain this one, in upper or lower case.
pub fn containing(text: &str) -> String {
    format!("(?i).*{}.*", escaped(text))
}

/// The pattern for exactly this string. People read it, so it has fewer backslashes than `regex::escape` writes.
pub(crate) fn escaped(text: &str) -> String {
    let escape = |char| r"\.+*?()|[]{}^$".contains(char).then_some('\\').into_iter().chain([char]);
    text.chars().flat_map(escape).collect()
}

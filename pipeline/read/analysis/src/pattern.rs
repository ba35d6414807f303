//! Regular expressions for literal strings.

/// The characters that have a meaning in a pattern.
const METACHARACTERS: &str = r"\.+*?()|[]{}^$";

/// The pattern for strings that contain this one, in upper or lower case.
pub fn containing(text: &str) -> String {
    format!("(?i).*{}.*", escaped(text))
}

/// The pattern for exactly this string. People read it, so it has fewer backslashes than `regex::escape` writes.
pub(crate) fn escaped(text: &str) -> String {
    let mut pattern = String::with_capacity(text.len());
    for character in text.chars() {
        if METACHARACTERS.contains(character) {
            pattern.push('\\');
        }
        pattern.push(character);
    }
    pattern
}

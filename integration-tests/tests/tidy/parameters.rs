//! Tuples that stand in for parameters.

use crate::sources::File;

/// The lines of a file that have a parameter such as `(a, b): (A, B)`.
pub(crate) fn violations(file: &File) -> Vec<String> {
    let mut found = Vec::new();
    for (line, number) in file.text.lines().zip(1..) {
        if has_tuple_parameter(line.trim_start()) {
            found.push(format!("{}:{number}: make the tuple a type, or several parameters", file.path));
        }
    }
    found
}

/// The two ends of a range are one value, so they may be a tuple.
fn has_tuple_parameter(line: &str) -> bool {
    let Some((before, _)) = line.split_once("): (") else { return false };
    let is_signature = (before.starts_with('(') || before.contains("fn ")) && !before.contains('|');
    is_signature && !before.ends_with("(start, end") && !before.ends_with("(low, high")
}

#[test]
fn tuple_parameters_are_found() {
    let count = |text: &str| violations(&File { path: "a/src/b.rs".into(), text: text.into() }).len();
    assert_eq!(count("fn f((a, b): (A, B)) {}\n    (c, d): (C, D),"), 2);
    assert_eq!(count("fn f((start, end): (u64, u64)) {}\nlet (a, b): (A, B) = c;"), 0);
}

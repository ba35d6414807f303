//! Paraphrases of the field's terms, which hide a sentence from a search, and tuples that stand in for parameters.

use crate::sources::File;

/// Each retired phrase, and what to write instead.
const RETIRED: [(&str, &str); 10] = [
    ("anew", "again, rewritten, reset"),
    ("way back", "rollback"),
    ("every way in", "every ingress"),
    ("an authority", "a CA"),
    ("authorities", "CAs"),
    ("port of operators", "admin port"),
    ("port for operators", "admin port"),
    ("that others fill", "external topic"),
    ("time limit", "timeout"),
    ("metrics of spans", "span metrics"),
];

/// The lines of a file that have a retired phrase, also within a name, or a parameter such as `(a, b): (A, B)`.
pub(crate) fn violations(file: &File) -> Vec<String> {
    let mut found = Vec::new();
    let is_source = file.path.ends_with(".rs") && !file.is_test();
    for (line, number) in file.text.lines().zip(1..) {
        let words = format!(" {} ", line.to_ascii_lowercase().replace(|c: char| !c.is_alphabetic(), " "));
        for (phrase, term) in RETIRED {
            if words.contains(phrase) && words.contains(&format!(" {phrase} ")) {
                found.push(format!("{}:{number}: for \"{phrase}\", write: {term}", file.path));
            }
        }
        if is_source && has_tuple_parameter(line.trim_start()) {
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
fn retired_phrases_and_tuple_parameters_are_found() {
    let count = |text: &str| violations(&File { path: "a/src/b.rs".into(), text: text.into() }).len();
    assert_eq!(count("/// The Way back.\nfn begin_anew() {}\n// A gateway backend."), 2);
    assert_eq!(count("fn f((a, b): (A, B)) {}\n    (c, d): (C, D),"), 2);
    assert_eq!(count("fn f((start, end): (u64, u64)) {}\nlet (a, b): (A, B) = c;"), 0);
}

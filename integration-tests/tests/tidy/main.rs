//! Rules of the house that no other tool checks: length of files, width of comments, headers, layers of crates, circles
//! of imports, spawned tasks, links of pages, tuples as parameters. Each is a function from text to violations, with a
//! test of a text that breaks it.
//! Quick, without a network: `cargo test -p vivace-integration-tests --test tidy`.

#![allow(clippy::unwrap_used, reason = "a test ends by it")]

mod builds;
mod imports;
mod lanes;
mod layers;
mod pages;
mod parameters;
mod setup;
mod shape;
mod sources;
mod spawners;

use std::collections::BTreeMap;

use crate::imports::{Unit, circles};
use crate::sources::{File, files};

/// Fails with all violations, one a line.
fn assert_none(violations: &[String]) {
    assert!(violations.is_empty(), "{} violations:\n{}", violations.len(), violations.join("\n"));
}

#[test]
fn files_are_short_and_say_what_they_own() {
    let violations: Vec<_> = files("rs").iter().flat_map(shape::violations).collect();
    assert_none(&violations);
}

#[test]
fn crates_use_those_below_them() {
    assert_none(&layers::violations(&layers::packages()));
}

#[test]
fn tasks_are_spawned_by_the_supervisor_or_for_a_reason() {
    assert_none(&spawners::violations(&files("rs")));
}

#[test]
fn pages_are_in_the_index_and_their_links_lead_somewhere() {
    let mut others: Vec<_> = ["rs", "py", "sh", "ts", "yaml"].into_iter().flat_map(files).collect();
    others.push(File { path: "Makefile".into(), text: include_str!("../../../Makefile").into() });
    assert_none(&pages::violations(&files("md"), &others));
}

#[test]
fn parameters_are_not_tuples() {
    let sources = files("rs").into_iter().filter(|file| !file.is_test());
    assert_none(&sources.flat_map(|file| parameters::violations(&file)).collect::<Vec<_>>());
}

#[test]
fn files_do_not_import_each_other_in_circles() {
    assert_none(&all_circles(Unit::File));
}

/// Modules that still import from each other's folders. This list may only shrink.
const TANGLED_FOLDERS: &[&str] = &[
    "pipeline/admin/operate: admin_error audit backup installation log_purge quotes readmit redact replay tally",
];

#[test]
fn no_further_folders_import_each_other_in_circles() {
    assert_eq!(all_circles(Unit::Folder), TANGLED_FOLDERS);
}

/// Each circle as its crate and its modules.
fn all_circles(unit: Unit) -> Vec<String> {
    let files = files("rs");
    let mut crates = BTreeMap::<&str, Vec<&File>>::new();
    for file in files.iter().filter(|file| !file.is_test()) {
        if let Some((name, _)) = file.path.split_once("/src/") {
            crates.entry(name).or_default().push(file);
        }
    }
    let found = crates.iter().flat_map(|(name, files)| {
        circles(files, unit).into_iter().map(move |circle| format!("{name}: {}", circle.join(" ")))
    });
    found.collect()
}

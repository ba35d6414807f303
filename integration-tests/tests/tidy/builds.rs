//! One build serves `make run`, `make test` and the tests of each crate, and `cargo install` has the same levels.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use crate::layers::packages;
use crate::sources::ROOT;

const MANIFEST: &str = include_str!("../../../Cargo.toml");

/// The crates that Cargo builds for a selection of packages, each with its features.
fn crates_with_features(selection: &[&str]) -> BTreeSet<String> {
    let arguments = ["tree", "--frozen", "--color=never", "--prefix=none", "--format={p} [{f}]"];
    let output =
        Command::new(env!("CARGO")).args(arguments).args(selection).current_dir(ROOT).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let tree = String::from_utf8(output.stdout).unwrap();
    tree.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn every_command_gives_a_dependency_the_same_features() {
    let of_make_test = crates_with_features(&["--workspace"]);
    let built_again = &crates_with_features(&["--edges", "normal"]) - &of_make_test;
    assert!(
        built_again.is_empty(),
        "vivace-workspace-hack lacks features that tests turn on: {built_again:#?}"
    );

    // In one tree, a crate that tests and build scripts both use hides the dependencies that it has for the latter.
    let built = &of_make_test | &crates_with_features(&["--edges", "no-dev"]);
    for package in packages() {
        let selection = ["--package", &package.name];
        let built_again = &crates_with_features(&selection) - &built;
        assert!(
            built_again.is_empty(),
            "{selection:?} builds these crates again, with fewer features: {built_again:#?}\n\
             Each of our crates needs the dev-dependency vivace-workspace-hack, which must turn on the rest. \
             `cargo tree --workspace --edges features --invert CRATE` shows who asks for them."
        );
    }
}

/// The keys and values of a table of `Cargo.toml`.
fn table(name: &str) -> BTreeMap<&'static str, &'static str> {
    let (_, rest) = MANIFEST.split_once(&format!("\n[{name}]\n")).unwrap();
    let lines = rest.lines().take_while(|line| !line.starts_with('['));
    lines.filter_map(|line| line.split_once(" = ")).collect()
}

#[test]
fn cargo_install_optimises_the_binary_as_make_run_does() {
    for (key, value) in table("profile.release") {
        assert_eq!(table("profile.dev")[key], value, "{key}");
    }

    let of_binary = crates_with_features(&["--package", "vivace", "--edges", "no-dev"]);
    let names: BTreeSet<_> = of_binary.iter().filter_map(|line| line.split(' ').next()).collect();
    let mut levels = table("profile.dev.package");
    levels.retain(|key, _| key.strip_suffix(".opt-level").is_some_and(|name| names.contains(name)));
    assert_eq!(table("profile.release.package"), levels);
}

#[test]
fn packages_inherit_no_low_level() {
    let mut levels = table("profile.release.package");
    levels.extend(table("profile.dist.package"));
    levels.retain(|_, level| *level != "3");
    assert!(levels.is_empty(), "set these to 3 in [profile.dist.package]: {levels:?}");
}

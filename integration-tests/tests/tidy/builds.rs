//! One build serves `make run`, `make test` and the tests of each crate.

use std::collections::BTreeSet;
use std::process::Command;

use crate::layers::packages;
use crate::sources::ROOT;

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

//! The runner of `make test` reports each lane truly, and a failed lane hides no other.

use std::process::Command;

/// Whether a run of these lanes succeeds, and its last line.
fn run(lanes: &str) -> (bool, String) {
    let script = format!("set -euo pipefail; source ../scripts/lanes.sh; {lanes}; print_result");
    let output = Command::new("bash").args(["-c", &script]).output().unwrap();
    (output.status.success(), String::from_utf8(output.stdout).unwrap().lines().last().unwrap().to_owned())
}

#[test]
fn the_last_line_counts_the_tests_of_each_lane() {
    let lanes = "lane a echo '  Summary [ 1.0s] 5 tests run: 5 passed'; lane b echo '2 passed in 1s'";
    assert_eq!(run(lanes), (true, "Passed: 7 tests (a 5, b 2).".into()));
}

#[test]
fn lanes_run_after_one_that_failed_or_ran_no_test() {
    let lanes = "passes() { echo '2 passed in 1s'; }; fails_early() { false; passes; }
        lane a fails_early; lane b true; lane c passes";
    assert_eq!(run(lanes), (false, "FAILED: a, b (ran no test). Passed: 2 tests (c 2).".into()));
}

#[test]
fn the_reason_of_a_failure_is_repeated_at_the_end() {
    let lanes = r#"fails() { echo "  thread 'a' panicked at a.rs:1:1:"; echo no leader; seq 100; false; }
        lane a fails >/dev/null; trap 'echo "$failures" | grep -c "no leader"' EXIT"#;
    assert_eq!(run(lanes), (false, "1".into()));
}

#[test]
fn a_lane_that_started_early_ends_as_any_other() {
    let lanes = "passes() { echo '2 passed in 1s'; }; fails_early() { false; passes; }; folder=$(mktemp -d)
        start_early $folder/a fails_early; start_early $folder/b passes; wait
        lane a replay $folder/a; lane b replay $folder/b; rm -r $folder";
    assert_eq!(run(lanes), (false, "FAILED: a. Passed: 2 tests (b 2).".into()));
}

/// The words on the rest of the line that begins with `start`.
fn words_after<'a>(script: &'a str, start: &str) -> Vec<&'a str> {
    let rest = script.lines().find_map(|line| line.strip_prefix(start)).unwrap();
    rest.trim_matches(['"', '(', ')']).split(' ').collect()
}

#[test]
fn ci_runs_the_lanes_of_the_pipeline_and_each_other_lane_runs_there_or_at_night() {
    let in_ci = words_after(include_str!("../../../.ci/run"), "lanes=");
    let at_night = words_after(include_str!("../../../scripts/nightly.sh"), "scripts/test.sh ");

    for lane in ["failures", "simulation", "views"] {
        assert!(in_ci.contains(&lane), "CI must run the lane {lane}");
    }
    for lane in words_after(include_str!("../../../scripts/test.sh"), "extended=") {
        assert!(in_ci.contains(&lane) || at_night.contains(&lane), "nothing runs the lane {lane}");
    }
}

#[test]
fn the_hosted_ci_runs_each_lane() {
    let (_, jobs) = include_str!("../../../.github/workflows/ci.yml").split_once("lanes:\n").unwrap();
    let jobs = jobs.lines().map_while(|line| line.trim_start().strip_prefix("- "));
    let hosted: Vec<_> = jobs.flat_map(|job| job.split(' ')).collect();

    assert!(hosted.contains(&"basic"));
    for lane in words_after(include_str!("../../../scripts/test.sh"), "extended=") {
        assert!(hosted.contains(&lane), "the hosted CI lacks the lane {lane}");
    }
}

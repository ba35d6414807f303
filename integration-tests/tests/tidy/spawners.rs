//! Who runs tasks beside the supervisor. Clippy bans `tokio::spawn`, but not `JoinSet`, which tests need everywhere.
//! A `JoinSet` is for tasks that come and go while their owner runs, and that end with it. The owner itself is a task
//! of the supervisor.

use crate::sources::File;

/// Files with a `JoinSet`, and what its tasks are.
const SPAWNERS: &[(&str, &str)] = &[
    ("pipeline/store/ledger/src/races.rs", "a test: the racing writers"),
    ("pipeline/store/log/src/group_workers.rs", "one for each partition that a stage has"),
    ("pipeline/base/runtime/src/server.rs", "one for each connection"),
    ("pipeline/base/runtime/src/supervisor.rs", "all tasks of the process"),
    ("stages/distributor/src/lib.rs", "one for each port and each external topic"),
    ("stages/ingester/src/testing.rs", "a test: the ingester that is tested"),
    ("apps/probe/src/probe.rs", "one for each trace that it looks for"),
];

/// Files that spawn and are not listed, and those that are listed and do not.
pub(crate) fn violations(files: &[File]) -> Vec<String> {
    let spawns = |file: &&File| {
        let is_product = ["pipeline/", "stages/", "apps/"].iter().any(|part| file.path.starts_with(part));
        is_product
            && file.path.contains("/src/")
            && !file.is_test()
            && file.without_tests().contains("JoinSet")
    };
    let found: Vec<_> = files.iter().filter(spawns).map(|file| file.path.as_str()).collect();
    let listed = |path: &str| SPAWNERS.iter().any(|(known, _)| *known == path);
    let new = found.iter().filter(|path| !listed(path));
    let new = new.map(|path| format!("{path}: leave its tasks to the supervisor, or list it in {}", file!()));
    let gone = SPAWNERS.iter().filter(|(path, _)| !found.contains(path));
    let gone = gone.map(|(path, _)| format!("{path}: spawns no tasks any more, take it off {}", file!()));
    new.chain(gone).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_spawner_is_found_and_tests_may_spawn() {
        let spawns = "//! A.\nuse tokio::task::JoinSet;\n";
        let tested = format!("//! A.\n#[cfg(test)]\nmod tests {{\n{spawns}}}\n");
        let file = |path: &str, text: &str| File { path: path.into(), text: text.into() };
        let mut files: Vec<_> = SPAWNERS.iter().map(|(path, _)| file(path, spawns)).collect();
        files.extend([file("stages/a/src/b.rs", &tested), file("stages/a/src/tests/b.rs", spawns)]);
        assert_eq!(violations(&files), [""; 0]);
        files[0].text = tested;
        files.push(file("stages/a/src/c.rs", spawns));
        let found = violations(&files);
        assert!(found.len() == 2 && found[0].starts_with("stages/a/src/c.rs: leave its tasks"), "{found:?}");
    }
}

//! Finds where the control groups of a controller are made, and changes them, which needs root.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail, ensure};

/// Which files a group has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Version {
    V1,
    V2,
}

/// The part of a group that one controller counts and limits. In version 1 each has a folder of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Controlled {
    pub(super) folder: PathBuf,
    pub(super) version: Version,
}

impl Controlled {
    /// Runs a script of the shell with the folder as `$1` and a value as `$2`, as this user or by sudo.
    pub(super) fn change(&self, script: &str, value: &str) -> anyhow::Result<()> {
        privileged(script, &self.folder, value)
            .with_context(|| format!("cannot change the control group {}", self.folder.display()))
    }

    pub(super) fn read(&self, file: &str) -> anyhow::Result<String> {
        let path = self.folder.join(file);
        fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
    }

    /// A number in a file that has nothing else.
    pub(super) fn number(&self, file: &str) -> anyhow::Result<u64> {
        let text = self.read(file)?;
        text.trim().parse().with_context(|| format!("{file} says {text:?}"))
    }

    /// A number in a file that has one with its name in each line.
    pub(super) fn field(&self, file: &str, key: &str) -> anyhow::Result<u64> {
        field(&self.read(file)?, key)
    }
}

/// Where the groups of this controller are: version 1 where it has it, else version 2.
pub(super) fn root(
    mounts: &str,
    controller: &str,
    has: impl Fn(&Path, &str) -> bool,
) -> Option<(PathBuf, Version)> {
    let mounted = |kind: &'static str| {
        mounts.lines().filter_map(move |line| {
            let mut fields = line.split(' ').skip(1);
            let (folder, type_name, options) = (fields.next()?, fields.next()?, fields.next()?);
            (type_name == kind).then_some((Path::new(folder), options))
        })
    };
    let first = mounted("cgroup").find(|(_, options)| options.split(',').any(|option| option == controller));
    if let Some((folder, _)) = first {
        return Some((folder.to_owned(), Version::V1));
    }
    let (folder, _) = mounted("cgroup2").find(|(folder, _)| has(folder, controller))?;
    Some((folder.to_owned(), Version::V2))
}

/// Whether groups of version 2 there may have this controller.
pub(super) fn has_controller(root: &Path, controller: &str) -> bool {
    let controllers = fs::read_to_string(root.join("cgroup.controllers")).unwrap_or_default();
    controllers.split_whitespace().any(|name| name == controller)
}

fn field(text: &str, key: &str) -> anyhow::Result<u64> {
    for line in text.lines() {
        if let Some((name, value)) = line.split_once(' ')
            && name == key
        {
            return value.trim().parse().with_context(|| format!("{line:?} is not a number"));
        }
    }
    bail!("no {key} in {text:?}")
}

fn privileged(script: &str, folder: &Path, value: &str) -> anyhow::Result<()> {
    let attempt = |mut command: Command| {
        let output = command.args(["sh", "-c", script, "sh"]).arg(folder).arg(value).output();
        let output = output.context("cannot run it")?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(())
    };
    attempt(Command::new("env"))
        .or_else(|error| {
            let mut command = Command::new("sudo");
            command.arg("-n");
            attempt(command).map_err(|_| error)
        })
        .context("it needs root")
}

#[cfg(test)]
mod tests {
    use super::*;

    const V1: &str = "tmpfs /sys/fs/cgroup tmpfs rw 0 0\n\
        cgroup /sys/fs/cgroup/cpu,cpuacct cgroup rw,relatime,cpu,cpuacct 0 0\n\
        cgroup /sys/fs/cgroup/memory cgroup rw,relatime,memory 0 0\n\
        cgroup2 /sys/fs/cgroup/unified cgroup2 rw,relatime 0 0\n";
    const V2: &str = "cgroup2 /sys/fs/cgroup cgroup2 rw,nosuid,nsdelegate,memory_recursiveprot 0 0\n";

    #[test]
    fn groups_are_made_where_their_controller_is() {
        let of = |mounts, controller, known| root(mounts, controller, |_, _| known);
        assert_eq!(of(V1, "memory", false), Some(("/sys/fs/cgroup/memory".into(), Version::V1)));
        assert_eq!(of(V1, "cpuacct", false), Some(("/sys/fs/cgroup/cpu,cpuacct".into(), Version::V1)));
        assert_eq!(of(V2, "cpu", true), Some(("/sys/fs/cgroup".into(), Version::V2)));
        assert_eq!(of(V2, "memory", false), None, "version 2 without memory");
        assert_eq!(of("proc /proc proc rw 0 0\n", "memory", true), None);
    }

    #[test]
    fn fields_are_found_by_their_full_names() {
        let events = "low 0\nhigh 0\nmax 31\noom 2\noom_kill 1\noom_group_kill 7\n";
        assert_eq!(field(events, "oom_kill").unwrap(), 1);
        assert!(field("oom_kill_disable 0\nunder_oom 0\n", "oom_kill").is_err());
    }
}

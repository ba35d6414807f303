//! Control groups with limits of memory and CPU, like those of containers.
//! Owns: creating a group, starting programs inside it, reading its statistics, removing it on drop.
//! Does not own: where groups are mounted ([`controllers`]), the limits of stages, conclusions from them
//! (`tests/services/limits`).
//! Guarantee: a program started by [`ControlGroup::command`] never allocates outside of the group.

mod controllers;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Context;

use self::controllers::{Controlled, Version, has_controller, root};

/// Moves itself into the groups whose files come before `--`, and executes the program of the other arguments. The
/// first needs sudo for other users than root.
const ENTER: &str = r#"while [ "$1" != -- ]; do
    { echo $$ > "$1"; } 2>/dev/null || sudo -n sh -c 'echo "$1" > "$0"' "$1" $$ || exit 125
    shift
done
shift
exec "$@""#;

/// Makes a group without a limit.
const MAKE: &str = r#"mkdir -p "$1""#;

const MEMORY_V1: &str = r#"mkdir -p "$1" && echo "$2" > "$1/memory.limit_in_bytes" &&
    { [ ! -e "$1/memory.memsw.limit_in_bytes" ] || echo "$2" > "$1/memory.memsw.limit_in_bytes"; }"#;
const MEMORY_V2: &str = r#"{ grep -qw memory "$1/../cgroup.subtree_control" || echo +memory > "$1/../cgroup.subtree_control"; } &&
    mkdir -p "$1" && echo "$2" > "$1/memory.max" &&
    { [ ! -e "$1/memory.swap.max" ] || echo 0 > "$1/memory.swap.max"; }"#;

/// Processor time in periods of 100 ms, as Kubernetes limits it. The value is in microseconds.
const CPU_V1: &str =
    r#"mkdir -p "$1" && echo 100000 > "$1/cpu.cfs_period_us" && echo "$2" > "$1/cpu.cfs_quota_us""#;
const CPU_V2: &str = r#"{ grep -qw cpu "$1/../cgroup.subtree_control" || echo +cpu > "$1/../cgroup.subtree_control"; } &&
    mkdir -p "$1" && echo "$2 100000" > "$1/cpu.max""#;
/// Microseconds of a period for each thousandth of a processor.
const MICROSECONDS: u64 = 100;

/// Processor time of a group since it was made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CpuTime {
    /// What its processes used together.
    pub used: Duration,
    /// Periods in which they ran. 0 without a limit.
    pub periods: u64,
    /// The periods in which the processes were throttled.
    pub throttled: u64,
}

/// A control group with limits. Needs the right to make one: as root, or by sudo without a password.
#[derive(Debug)]
pub struct ControlGroup {
    memory: Controlled,
    memory_bytes: u64,
    /// Where the processor is limited.
    cpu: Option<Controlled>,
    /// Where its time is counted.
    cpu_time: Option<Controlled>,
}

impl ControlGroup {
    /// Makes a group with a limit of memory, below the root of the groups that this process sees.
    ///
    /// # Errors
    /// When none are mounted, or it may not.
    pub fn create(name: &str, memory_bytes: u64) -> anyhow::Result<Self> {
        let mounts = fs::read_to_string("/proc/self/mounts").context("cannot read what is mounted")?;
        let name = format!("vivace-test-{}-{name}", std::process::id());
        let controlled = |controller| {
            let (root, version) = root(&mounts, controller, has_controller)?;
            Some(Controlled { folder: root.join(&name), version })
        };
        let memory = controlled("memory")
            .context("no memory control groups (version 1 or 2) are mounted here; limits cannot be tested")?;
        let script = match memory.version {
            // Version 1 counts swap by another limit, which not every kernel has.
            Version::V1 => MEMORY_V1,
            Version::V2 => MEMORY_V2,
        };
        memory.change(script, &memory_bytes.to_string())?;
        let mut group = Self { memory, memory_bytes, cpu: None, cpu_time: None };
        group.peak_bytes()?;
        // Version 2 counts it in each group.
        group.cpu_time = match group.memory.version {
            Version::V1 => controlled("cpuacct"),
            Version::V2 => Some(group.memory.clone()),
        };
        if let Some(cpu_time) = &group.cpu_time {
            cpu_time.change(MAKE, "")?;
        }
        Ok(group)
    }

    /// Limits its processor time, too, in thousandths of a processor.
    ///
    /// # Errors
    /// When the machine has no control groups for that, or it may not.
    pub fn limit_cpu(&mut self, millicores: u64) -> anyhow::Result<()> {
        let mounts = fs::read_to_string("/proc/self/mounts").context("cannot read what is mounted")?;
        let (root, version) =
            root(&mounts, "cpu", has_controller).context("no control groups of CPU are mounted here")?;
        let name = self.memory.folder.file_name().context("a group has a name")?;
        let cpu = Controlled { folder: root.join(name), version };
        let script = match version {
            Version::V1 => CPU_V1,
            Version::V2 => CPU_V2,
        };
        cpu.change(script, &(millicores * MICROSECONDS).to_string())?;
        self.cpu = Some(cpu);
        Ok(())
    }

    /// What its processes may take together.
    #[must_use]
    pub const fn memory_bytes(&self) -> u64 {
        self.memory_bytes
    }

    /// Runs a program in the group: it is inside before the program begins, so that the program finds the limit where
    /// it looks for one.
    #[must_use]
    pub fn command(&self, program: &Path) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", ENTER, "sh"]);
        command.args(self.folders().iter().map(|folder| folder.join("cgroup.procs")));
        command.arg("--").arg(program);
        command
    }

    /// Its folders, each once.
    fn folders(&self) -> Vec<PathBuf> {
        let parts = [Some(&self.memory), self.cpu.as_ref(), self.cpu_time.as_ref()];
        let mut folders: Vec<_> = parts.into_iter().flatten().map(|part| part.folder.clone()).collect();
        folders.sort_unstable();
        folders.dedup();
        folders
    }

    /// Peak memory of its processes, with kernel memory.
    ///
    /// # Errors
    /// When the kernel does not say.
    pub fn peak_bytes(&self) -> anyhow::Result<u64> {
        let file = match self.memory.version {
            Version::V1 => "memory.max_usage_in_bytes",
            Version::V2 => "memory.peak",
        };
        self.memory.number(file).context("version 2 tells the peak since Linux 5.19")
    }

    /// Current memory of the group without the page cache, which cannot be reclaimed.
    ///
    /// # Errors
    /// When the kernel does not say.
    pub fn anonymous_bytes(&self) -> anyhow::Result<u64> {
        let key = match self.memory.version {
            Version::V1 => "total_rss",
            Version::V2 => "anon",
        };
        self.memory.field("memory.stat", key)
    }

    /// Number of processes that the kernel killed because the limit was reached.
    ///
    /// # Errors
    /// When the kernel does not say.
    pub fn kills(&self) -> anyhow::Result<u64> {
        let file = match self.memory.version {
            Version::V1 => "memory.oom_control",
            Version::V2 => "memory.events",
        };
        self.memory.field(file, "oom_kill")
    }

    /// Processor time so far.
    ///
    /// # Errors
    /// When the kernel does not say.
    pub fn cpu_time(&self) -> anyhow::Result<CpuTime> {
        let counted = self.cpu_time.as_ref().context("no control groups count processor time here")?;
        let used = match counted.version {
            Version::V1 => Duration::from_nanos(counted.number("cpuacct.usage")?),
            Version::V2 => Duration::from_micros(counted.field("cpu.stat", "usage_usec")?),
        };
        let Some(limited) = &self.cpu else { return Ok(CpuTime { used, ..CpuTime::default() }) };
        let [periods, throttled] = ["nr_periods", "nr_throttled"].map(|key| limited.field("cpu.stat", key));
        Ok(CpuTime { used, periods: periods?, throttled: throttled? })
    }
}

impl Drop for ControlGroup {
    fn drop(&mut self) {
        for folder in self.folders() {
            let part = Controlled { folder, version: self.memory.version };
            if let Err(error) = part.change(r#"rmdir "$1""#, "") {
                eprintln!("cannot remove a control group: {error:#}");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a script in the group; returns its exit code and output.
    fn run(group: &ControlGroup, script: &str) -> (Option<i32>, String) {
        let output = group.command(Path::new("sh")).args(["-c", script]).output().expect("it runs");
        (output.status.code(), String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    #[test]
    #[ignore = "needs root and control groups"]
    fn who_takes_more_than_its_group_has_is_killed_and_counted() {
        let group = ControlGroup::create("greedy", 24 << 20).expect("a group");
        // The shell prints its own cgroup, which shows that it started inside.
        let (code, own) = run(&group, "cat /proc/self/cgroup");
        assert_eq!(code, Some(0));
        assert!(own.contains("-greedy"), "{own}");
        assert_eq!(group.kills().unwrap(), 0);
        assert!(group.peak_bytes().unwrap() > 0);
        // 64 MiB in the memory of one process, which needs the end of what it cannot seek in.
        let (code, _) = run(&group, "head -c 67108864 /dev/zero | tail -c 67108864 > /dev/null");
        assert_ne!(code, Some(0), "it was killed");
        assert_eq!(group.kills().unwrap(), 1);
        assert!(group.peak_bytes().unwrap() > 20 << 20);
        assert!(group.anonymous_bytes().unwrap() < group.memory_bytes());
        let folders = group.folders();
        drop(group);
        assert!(folders.iter().all(|folder| !folder.exists()));
    }

    #[test]
    #[ignore = "needs root and control groups"]
    fn who_wants_more_processor_time_than_its_group_has_waits_and_is_counted() {
        let mut group = ControlGroup::create("busy", 24 << 20).expect("a group");
        group.limit_cpu(100).expect("a limit");
        // A tenth of a second, or more, at a tenth of a processor.
        let (code, _) = run(&group, "i=0; while [ $i -lt 100000 ]; do i=$((i + 1)); done");
        assert_eq!(code, Some(0));
        let time = group.cpu_time().unwrap();
        assert!(time.used > Duration::ZERO, "{time:?}");
        assert!(time.throttled > 0 && time.throttled <= time.periods, "{time:?}");
        let folders = group.folders();
        drop(group);
        assert!(folders.iter().all(|folder| !folder.exists()));
    }
}

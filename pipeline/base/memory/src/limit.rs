//! Finds the memory limit of the process: a setting, else the container's limit, else the machine's memory.
//! Owns: this order.

use sysinfo::{Pid, Process, ProcessRefreshKind, ProcessesToUpdate, System};
use vivace_model::{ByteSize, named_enum};

/// Used if the machine's memory is unknown.
const UNKNOWN: ByteSize = ByteSize::gib(2);

named_enum! {
    /// Origin of the limit.
    pub enum LimitSource {
        /// `VIVACE_MEMORY_LIMIT`.
        Setting = "setting",
        /// A control group: what a container runtime or systemd sets.
        Cgroup = "cgroup",
        /// The memory of the machine.
        Machine = "machine",
        /// A default, because the machine's memory is unknown.
        Assumed = "assumed",
    }
}

/// The memory limit of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    /// The limit.
    pub bytes: ByteSize,
    /// Its origin.
    pub source: LimitSource,
}

impl Limit {
    /// The limit: `setting`, or if that is 0, what the system allows this process.
    #[must_use]
    pub fn detect(setting: ByteSize) -> Self {
        if setting.0 > 0 {
            return Self { bytes: setting, source: LimitSource::Setting };
        }

        let (machine, group) = machine_and_group().unwrap_or_default();
        Self::of_system(machine, group)
    }

    fn of_system(machine: u64, group: Option<u64>) -> Self {
        match group {
            Some(group) if group < machine => Self { bytes: ByteSize(group), source: LimitSource::Cgroup },
            _ if machine > 0 => Self { bytes: ByteSize(machine), source: LimitSource::Machine },
            _ => Self { bytes: UNKNOWN, source: LimitSource::Assumed },
        }
    }
}

/// The memory of the machine, and the smallest limit of the process's control group and its parents, in bytes.
fn machine_and_group() -> Option<(u64, Option<u64>)> {
    let pid = Pid::from_u32(std::process::id());
    let mut system = System::new().ok()?;
    system.refresh_memory();
    let figures = ProcessRefreshKind::nothing().without_tasks();
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&[pid]), false, figures);

    // The library finds no limit for a group without a memory controller, as below the init process of a container.
    let group = system.process(pid).and_then(Process::cgroup_limits).or_else(|| system.cgroup_limits());
    Some((system.total_memory(), group.map(|limits| limits.total_memory)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_goes_before_all() {
        let limit = Limit::detect(ByteSize(700 << 20));
        assert_eq!(limit, Limit { bytes: ByteSize(700 << 20), source: LimitSource::Setting });
    }

    #[test]
    fn a_group_counts_only_below_the_memory_of_the_machine() {
        for (machine, group, bytes, source) in [
            (4 << 30, Some(600 << 20), 600 << 20, LimitSource::Cgroup),
            (4 << 30, Some(4 << 30), 4 << 30, LimitSource::Machine),
            (4 << 30, None, 4 << 30, LimitSource::Machine),
            (0, None, 2 << 30, LimitSource::Assumed),
        ] {
            assert_eq!(Limit::of_system(machine, group), Limit { bytes: ByteSize(bytes), source });
        }
    }

    #[test]
    fn this_system_tells_its_limit() {
        let limit = Limit::detect(ByteSize(0));
        assert!(matches!(limit.source, LimitSource::Cgroup | LimitSource::Machine), "{limit:?}");
    }
}

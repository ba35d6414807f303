//! Metrics of the process from the operating system, with the standard names of Prometheus clients. They are read at
//! each scrape. Also the number of busy query threads.

use std::{fmt, fs};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use sysinfo::{Pid, Process, ProcessRefreshKind, ProcessesToUpdate, System};
use vivace_compute::ComputeThreads;

/// Encodes the metrics of this process.
#[derive(Debug)]
pub(crate) struct ProcessCollector;

impl Collector for ProcessCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let busy = ConstGauge::new(ComputeThreads::of_process().busy() as f64);
        encode(&mut encoder, "vivace_query_threads_busy", "Threads that compute answers of queries", &busy)?;

        let figures = ProcessRefreshKind::nothing().with_memory().with_cpu();
        with_process(figures, |process| encode_process(&mut encoder, process)).unwrap_or(Ok(()))
    }
}

/// The memory of this process that the kernel counts; none if the system does not tell.
#[must_use]
pub fn resident_bytes() -> Option<u64> {
    with_process(ProcessRefreshKind::nothing().with_memory(), Process::memory)
}

/// Reads these figures of this process, and passes them to `read`.
fn with_process<T>(figures: ProcessRefreshKind, read: impl FnOnce(&Process) -> T) -> Option<T> {
    let pid = Pid::from_u32(std::process::id());
    let mut system = System::new().ok()?;
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&[pid]), false, figures.without_tasks());
    system.process(pid).map(read)
}

fn encode_process(encoder: &mut DescriptorEncoder<'_>, process: &Process) -> fmt::Result {
    // The library knows no peak, and counts threads only by reading each of them.
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak = field(&status, "VmHWM:").map(|kibibytes| kibibytes << 10);
    let open_files = process.open_files().map(|count| count as u64);
    let open_files_max = process.open_files_limit().map(|count| count as u64);

    for (name, help, value) in [
        ("process_resident_memory_bytes", "Memory in use", Some(process.memory())),
        ("process_resident_memory_peak_bytes", "Most memory ever in use", peak),
        ("process_virtual_memory_bytes", "Address space in use", Some(process.virtual_memory())),
        ("process_threads", "Threads", field(&status, "Threads:")),
        ("process_open_fds", "Open file descriptors", open_files),
        ("process_max_fds", "Most file descriptors that may be open", open_files_max),
        ("process_start_time_seconds", "Start, in seconds since 1970-01-01 UTC", Some(process.start_time())),
    ] {
        if let Some(value) = value {
            encode(encoder, name, help, &ConstGauge::new(value as f64))?;
        }
    }

    // OpenMetrics adds _total to counters itself.
    let cpu_seconds = ConstCounter::new(process.accumulated_cpu_time() as f64 / 1000.0);
    encode(encoder, "process_cpu_seconds", "CPU time used, user and system, in seconds", &cpu_seconds)
}

fn encode(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    metric: &impl EncodeMetric,
) -> Result<(), fmt::Error> {
    metric.encode(encoder.encode_descriptor(name, help, None, metric.metric_type())?)
}

/// The number behind a key of a file of `key: number unit` lines.
fn field(text: &str, key: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(key))?;
    rest.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text;
    use prometheus_client::registry::Registry;

    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn this_process_has_them_all() {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(ProcessCollector));
        let mut page = String::new();
        text::encode(&mut page, &registry).unwrap();
        for name in [
            "process_cpu_seconds_total",
            "process_resident_memory_bytes",
            "process_resident_memory_peak_bytes",
            "process_virtual_memory_bytes",
            "process_threads",
            "process_open_fds",
            "process_max_fds",
            "process_start_time_seconds",
            "vivace_query_threads_busy",
        ] {
            assert!(page.lines().any(|line| line.starts_with(&format!("{name} "))), "{name} in {page}");
        }
        let status = fs::read_to_string("/proc/self/status").unwrap();
        let ratio = resident_bytes().unwrap() as f64 / (field(&status, "VmRSS:").unwrap() << 10) as f64;
        assert!((0.1..10.0).contains(&ratio), "it is in bytes: {ratio}");
    }
}

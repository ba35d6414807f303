//! Runs systemd's programs.

use std::os::unix::process::CommandExt;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use vivace_model::UnixNanos;

/// A property of a unit.
pub(crate) fn property(unit: &str, name: &str) -> Result<String> {
    systemctl(&["show", "--value", "--property", name, unit])
}

pub(crate) fn systemctl(arguments: &[&str]) -> Result<String> {
    output("systemctl", arguments)
}

/// The last lines of a program's log since a time, except those of level INFO, or why they cannot be read.
pub(crate) fn log_since(identifier: &str, start: UnixNanos, lines_max: usize) -> String {
    let millis = start.as_millis();
    let since = format!("--since=@{}.{:03}", millis / 1000, millis % 1000);
    let identifier = format!("--identifier={identifier}");

    // The last lines may still be on their way to the journal.
    let read = output("journalctl", &["--sync"])
        .and_then(|_| output("journalctl", &[&identifier, &since, "--quiet", "--output=cat"]));
    let log = read.unwrap_or_else(|error| format!("The log cannot be read: {error:#}"));

    let lines: Vec<_> = log.lines().filter(|line| !line.contains("  INFO ")).collect();
    lines[lines.len().saturating_sub(lines_max)..].join("\n")
}

/// What a program prints. It must succeed.
pub(crate) fn output(program: &str, arguments: &[&str]) -> Result<String> {
    // In a group of its own, it gets no signal of the terminal, which would end a rollback halfway.
    let mut command = Command::new(program);
    command.args(arguments).process_group(0);

    let ended = command.output().with_context(|| format!("failed to run {program}"))?;
    ensure!(ended.status.success(), "{program} failed: {}", String::from_utf8_lossy(&ended.stderr).trim());
    Ok(String::from_utf8_lossy(&ended.stdout).trim().to_owned())
}

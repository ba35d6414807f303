//! `scripts/setup.sh` asks a person before it installs packages.

use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

const SETUP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/setup.sh");

/// Runs the script on a machine that seems to lack all libraries. `typed` is the input of a terminal, if there is one.
/// Returns whether it has succeeded, and whether it has called apt-get.
fn set_up(typed: Option<&str>) -> (bool, bool) {
    let folder = tempfile::tempdir().unwrap();
    let calls = folder.path().join("calls");
    let record_call = format!("echo \"$@\" >> '{}'", calls.display());
    for (name, body) in [("pkg-config", "exit 1"), ("sudo", "exec \"$@\""), ("apt-get", &record_call)] {
        let program = folder.path().join(name);
        fs::write(&program, format!("#!/bin/sh\n{body}\n")).unwrap();
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    }

    let mut command = Command::new(if typed.is_some() { "script" } else { SETUP });
    if typed.is_some() {
        let with_hidden_output = format!("'{SETUP}' >/dev/null 2>&1");
        command.args(["--quiet", "--return", "--command", &with_hidden_output, "/dev/null"]);
    }
    let path = format!("{}:{}", folder.path().display(), std::env::var("PATH").unwrap());
    command.env("PATH", path).env("WITHOUT_WEB_PAGE", "1");

    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(typed.unwrap_or_default().as_bytes()).unwrap();
    (child.wait().unwrap().success(), calls.exists())
}

#[test]
#[cfg(target_os = "linux")]
fn packages_are_installed_after_a_yes_or_without_a_terminal() {
    assert_eq!(set_up(Some("n\n")), (false, false));
    assert_eq!(set_up(Some("y\n")), (true, true));
    assert_eq!(set_up(None), (true, true));
}

//! What `vivace backup`, `restore` and `move` say and refuse.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use serde_json::json;
use vivace_model::{Clock, SystemClock};

use crate::running::{Running, vivace};

const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";

/// A process with one span of two hours ago.
async fn with_a_span(data: &Path) -> Running {
    let process = Running::start(&mut vivace(data)).await;
    let start = ((SystemClock.now().as_secs() - 7200) * 1_000_000_000).to_string();
    let span = json!({"traceId": TRACE, "spanId": "0000000000000001", "name": "work",
        "startTimeUnixNano": start, "endTimeUnixNano": start});
    process.send_spans(&json!({"resourceSpans": [{"scopeSpans": [{"spans": [span]}]}]})).await;
    process
}

#[track_caller]
fn ends(command: &mut Command, code: i32, text: &str) {
    for port in ["HTTP", "ADMIN", "GRPC", "DISTRIBUTOR_GRPC", "DISTRIBUTOR_HTTP"] {
        command.env(format!("VIVACE_{port}_LISTEN"), "127.0.0.1:0");
    }
    let output = command.output().unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.code() == Some(code) && printed.contains(text), "{}: {printed}", output.status);
}

async fn has_the_trace(command: &mut Command) {
    let process = Running::start(command).await;
    assert_eq!(process.get(&format!("/api/traces/{TRACE}")).await.unwrap().status(), 200);
}

#[tokio::test]
async fn a_restore_is_complete_or_keeps_the_process_from_starting() {
    let root = tempfile::tempdir().unwrap();
    let [old, new, backup, aside] = ["old", "new", "a backup", "aside"].map(|name| root.path().join(name));
    let _process = with_a_span(&old).await;
    ends(vivace(&old).arg("backup").arg(old.join("backup")), 1, "is in the data folder");
    ends(vivace(&old).arg("backup").arg(&backup), 0, "Copied");
    assert_eq!(backup.metadata().unwrap().permissions().mode() & 0o777, 0o700);
    fs::write(backup.join("runs/partial#1"), "").unwrap();
    ends(vivace(&old).arg("backup").arg(&backup), 0, "Copied");
    assert_eq!(fs::read_dir(backup.join("runs")).unwrap().count(), 1);
    ends(vivace(&old).arg("restore").arg(&backup), 1, "another");

    fs::rename(backup.join("runs"), &aside).unwrap();
    ends(vivace(&new).args(["restore", "--check"]).arg(&backup), 1, "is missing");
    ends(vivace(&new).arg("restore").arg(&backup), 1, "is missing");
    ends(vivace(&new).arg("audit"), 2, "has not finished");
    ends(&mut vivace(&new), 1, "has not finished");
    fs::rename(&aside, backup.join("runs")).unwrap();
    let mut restore = vivace(&new);
    restore.args(["restore", "--if-empty"]).arg(&backup).env("VIVACE_COMPACTOR_RETENTION", "1h");
    ends(&mut restore, 0, "up to 1 of them are older than their retention");
    ends(&mut restore, 0, "nothing is restored");
    has_the_trace(&mut vivace(&new)).await;
}

#[tokio::test]
async fn a_move_goes_on_after_an_interruption_and_ends_the_old_settings() {
    let (data, bucket) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let moved = || {
        let mut command = vivace(data.path());
        command.env("VIVACE_STORAGE_URL", format!("file://{}", bucket.path().display()));
        command
    };
    ends(moved().arg("move"), 0, "nothing to move");
    let mut process = with_a_span(data.path()).await;
    ends(moved().arg("move"), 1, "another");
    process.stop().await;

    // A file is where the ledger needs a folder.
    let obstacle = bucket.path().join("ledger/vivace.spans");
    fs::create_dir(bucket.path().join("ledger")).unwrap();
    fs::write(&obstacle, "").unwrap();
    ends(moved().args(["move", "--delete"]), 1, "ledger/vivace.spans");
    fs::remove_file(obstacle).unwrap();
    ends(&mut moved(), 1, "has not finished");
    ends(&mut vivace(data.path()), 1, "set VIVACE_STORAGE_URL=file://");
    ends(moved().args(["move", "--delete"]), 0, "The folder is deleted");
    ends(moved().args(["move", "--delete"]), 0, "nothing to move");
    has_the_trace(&mut moved()).await;
}

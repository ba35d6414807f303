//! What `vivace backup`, `restore` and `move` say and refuse.

mod installation;
mod remote;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;
use vivace_model::{Clock, SystemClock};

use crate::running::{Running, http, vivace};

const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";

/// A process with one span of two hours ago.
async fn with_a_span(data: &Path) -> Running {
    let process = Running::start(&mut vivace(data)).await;
    send_span(&process, TRACE).await;
    process
}

async fn send_span(process: &Running, trace: &str) {
    let start = ((SystemClock.now().as_secs() - 7200) * 1_000_000_000).to_string();
    let span = json!({"traceId": trace, "spanId": "0000000000000001", "name": "work",
        "startTimeUnixNano": start, "endTimeUnixNano": start});
    process.send_spans(&json!({"resourceSpans": [{"scopeSpans": [{"spans": [span]}]}]})).await;
}

/// The binary with a folder that stands for a bucket.
fn on_bucket(data: &Path, bucket: &Path) -> Command {
    fs::create_dir_all(bucket).unwrap();
    let mut command = vivace(data);
    command.env("VIVACE_STORAGE_URL", format!("file://{}", bucket.display()));
    command
}

fn files_in(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<_> =
        paths.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect();
    files.sort();
    files
}

pub(crate) fn only_block(folder: &Path) -> PathBuf {
    let mut blocks = files_in(folder);
    blocks.retain(|path| path.extension().is_some_and(|ending| ending == "parquet"));
    assert_eq!(blocks.len(), 1, "{blocks:?}");
    blocks.remove(0)
}

#[track_caller]
fn ends(command: &mut Command, code: i32, text: &str) {
    for port in ["HTTP", "ADMIN", "GRPC", "DISTRIBUTOR_GRPC", "DISTRIBUTOR_HTTP"] {
        let setting = format!("VIVACE_{port}_LISTEN");
        if command.get_envs().all(|(name, _)| name != setting.as_str()) {
            command.env(setting, "127.0.0.1:0");
        }
    }
    let output = command.output().unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.code() == Some(code) && printed.contains(text), "{}: {printed}", output.status);
}

async fn has_the_trace(command: &mut Command) {
    let process = Running::start(command).await;
    assert_eq!(process.get(&format!("/api/traces/{TRACE}")).await.unwrap().status(), 200);
}

/// Read as seconds, `--keep 7` would delete the restore points of the last seven days.
#[test]
fn the_time_to_keep_restore_points_needs_a_unit() {
    let root = tempfile::tempdir().unwrap();
    let mut command = vivace(root.path());
    ends(command.args(["backup", "--keep", "7"]).arg(root.path().join("backup")), 2, "with its unit");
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
    assert!(!backup.join("runs/partial#1").exists());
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
    let moved = || on_bucket(data.path(), bucket.path());
    ends(moved().arg("move"), 0, "nothing to move");
    let mut process = with_a_span(data.path()).await;
    ends(moved().arg("move"), 1, "another");
    process.stop().await;

    // A file is where the last step, the copy of the journal, needs a folder.
    ends(vivace(data.path()).args(["redact", "--trace-id", &"1".repeat(32), "--yes"]), 0, "");
    let obstacle = bucket.path().join("redactions");
    fs::write(&obstacle, "").unwrap();
    ends(moved().args(["move", "--delete"]), 1, "/redactions/");
    fs::remove_file(obstacle).unwrap();
    ends(&mut moved(), 1, "has not finished");
    ends(&mut vivace(data.path()), 1, "set VIVACE_STORAGE_URL=file://");
    ends(moved().args(["move", "--delete"]), 0, "The folder is deleted");
    ends(moved().args(["move", "--delete"]), 0, "nothing to move");
    has_the_trace(&mut moved()).await;
}

#[tokio::test]
async fn a_kept_trace_moves_along_and_a_redaction_removes_it() {
    let root = tempfile::tempdir().unwrap();
    let data = root.path().join("data");
    let moved = || on_bucket(&data, &root.path().join("bucket"));

    let mut process = with_a_span(&data).await;
    ends(vivace(&data).args(["keep", TRACE, "--endpoint", &process.ports()["http"].address]), 0, "1 span");
    process.stop().await;
    ends(moved().args(["move", "--delete"]), 0, "The folder is deleted");

    let process = Running::start(&mut moved()).await;
    ends(vivace(&data).args(["saved", "--endpoint", &process.ports()["http"].address]), 0, TRACE);
    let redaction = ["redact", "--query", "{ name = `work` }", "--yes", "--grace", "0s"];
    ends(moved().args(redaction), 0, "1 kept trace removed");
    assert_eq!(process.get(&format!("/api/traces/{TRACE}")).await.unwrap().status(), 404);
}

#[tokio::test]
async fn after_a_loss_the_operator_chooses_the_restore_point() {
    let root = tempfile::tempdir().unwrap();
    let [old, new, backup] = ["old", "new", "backup"].map(|name| root.path().join(name));
    with_a_span(&old).await.stop().await;
    ends(vivace(&old).arg("backup").arg(&backup), 0, "It is restore point 1.");

    ends(vivace(&old).env("VIVACE_COMPACTOR_RETENTION", "1m").args(["retention", "--confirm"]), 0, "");
    let mut process = Running::start(vivace(&old).env("VIVACE_COMPACTOR_RETENTION", "1m")).await;
    while !vivace(&old).args(["blocks", "--files"]).output().unwrap().stdout.is_empty() {
        process.wait_a_moment().await;
    }
    ends(vivace(&old).arg("backup").arg(&backup), 0, "restore with `--point 1`");

    ends(vivace(&new).args(["restore", "--list"]).arg(&backup), 0, "\n    2  ");
    ends(vivace(&new).arg("restore").arg(&backup), 1, "Choose with `--point 1` or `--point 2`");
    ends(vivace(&new).args(["restore", "--point", "1"]).arg(&backup), 0, "Restored 1 spans");
    has_the_trace(&mut vivace(&new)).await;
}

#[tokio::test]
async fn damaged_fingerprints_are_reported_and_cost_no_span() {
    let root = tempfile::tempdir().unwrap();
    let [data, backup, new] = ["data", "backup", "new"].map(|name| root.path().join(name));
    with_a_span(&data).await.stop().await;

    let block = only_block(&data);
    let mut content = fs::read(&block).unwrap();
    assert!(content.starts_with(b"PAR1VVCFPR01"));
    for position in [100, 6] {
        content[position] ^= 1;
        fs::write(&block, &content).unwrap();
        ends(vivace(&data).args(["audit", "--deep"]), 1, "its fingerprints are damaged");
    }

    // The second run does not read the block again.
    for _ in 0..2 {
        ends(vivace(&data).arg("backup").arg(&backup), 0, "damaged fingerprints");
        ends(vivace(&data).args(["restore", "--check"]).arg(&backup), 3, "damaged fingerprints");
    }
    ends(vivace(&new).arg("restore").arg(&backup), 0, "Restored 1 spans");
    has_the_trace(&mut vivace(&new)).await;

    let bucket = tempfile::tempdir().unwrap();
    ends(on_bucket(&data, bucket.path()).arg("move"), 0, "damaged fingerprints");
    has_the_trace(&mut on_bucket(&data, bucket.path())).await;
}

#[tokio::test]
async fn damaged_settings_stop_a_move_before_it_begins() {
    let root = tempfile::tempdir().unwrap();
    let [data, bucket] = ["data", "bucket"].map(|name| root.path().join(name));
    with_a_span(&data).await.stop().await;
    let overrides = data.join("store/overrides/00000000000000000001.json");
    fs::create_dir_all(data.join("store/overrides")).unwrap();
    fs::write(&overrides, "{").unwrap();

    ends(on_bucket(&data, &bucket).arg("move"), 1, "Replace the file with a sound copy");
    assert!(!data.join("store.moved").exists());

    fs::remove_file(overrides).unwrap();
    ends(on_bucket(&data, &bucket).arg("move"), 0, "1 span");
    has_the_trace(&mut on_bucket(&data, &bucket)).await;
}

#[tokio::test]
async fn only_a_complete_backup_exits_with_0_and_sets_the_metric() {
    const NEVER: &str = "vivace_backup_last_success_timestamp_seconds 0\n";
    let root = tempfile::tempdir().unwrap();
    let [data, backup, bucket] = ["data", "backup", "bucket"].map(|name| root.path().join(name));
    with_a_span(&data).await.stop().await;
    let block = only_block(&data);
    let sound = fs::read(&block).unwrap();

    fs::write(&block, &sound[..100]).unwrap();
    ends(vivace(&data).arg("backup").arg(&backup), 3, "left out: a sound copy of 1 span: blocks/");
    let new = root.path().join("new");
    ends(vivace(&new).arg("restore").arg(&backup), 3, "has brought back 1 damaged block");
    assert_eq!(fs::read(only_block(&new)).unwrap(), sound[..100]);
    ends(vivace(&data).args(["restore", "--check"]).arg(&backup), 3, "lacks data that was damaged");
    ends(on_bucket(&data, &bucket).arg("move"), 1, "--skip-damaged");

    fs::write(&block, sound).unwrap();
    let mut process = Running::start(&mut vivace(&data)).await;
    let metrics = async |process: &Running| {
        let url = format!("http://{}/metrics", process.ports()["admin"].address);
        http().get(url).send().await.unwrap().text().await.unwrap()
    };
    assert!(metrics(&process).await.contains(NEVER));

    ends(vivace(&data).arg("backup").arg(&backup), 0, "1 spans in blocks");
    while metrics(&process).await.contains(NEVER) {
        process.wait_a_moment().await;
    }
}

#[tokio::test]
async fn restoring_a_point_that_lacks_a_block_exits_with_3() {
    let root = tempfile::tempdir().unwrap();
    let [data, backup, new, pod] = ["data", "backup", "new", "pod"].map(|name| root.path().join(name));
    with_a_span(&data).await.stop().await;
    fs::remove_file(only_block(&data)).unwrap();
    ends(vivace(&data).arg("backup").arg(&backup), 3, "is missing");

    ends(vivace(&new).arg("restore").arg(&backup), 3, "the restored point lacks data");
    ends(vivace(&pod).args(["restore", "--if-empty"]).arg(&backup), 0, "it was made without");
}

#[tokio::test]
async fn a_schedule_begins_at_once_after_a_restore() {
    let root = tempfile::tempdir().unwrap();
    let [old, new, backup] = ["old", "new", "backup"].map(|name| root.path().join(name));
    with_a_span(&old).await.stop().await;
    ends(vivace(&old).arg("backup").arg(&backup), 0, "Copied");
    ends(vivace(&new).arg("restore").arg(&backup), 0, "Restored");

    let mut schedule =
        Running::launch(vivace(&new).args(["backup", "--every", "1d"]).arg(&backup), "127.0.0.1:0");
    while !new.join("store/ledger/backup.json").exists() {
        schedule.wait_a_moment().await;
    }
    schedule.stop().await;
    ends(vivace(&new).args(["restore", "--check", "--point", "2"]).arg(&backup), 0, "intact");
}

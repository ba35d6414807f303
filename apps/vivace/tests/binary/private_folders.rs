//! Other users of the machine cannot read what Vivace stores.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use serde_json::json;
use tempfile::TempDir;
use vivace_model::{Clock, SystemClock};

use crate::running::{Running, vivace};

/// The user `nobody`.
const NOBODY: u32 = 65534;
const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
const CACHE_ENTRY: &str = "0123456789abcdef0123456789abcdef";

fn mode(path: &Path) -> String {
    format!("{:o}", path.metadata().unwrap().mode() & 0o7777)
}

fn create(folder: &Path, mode: u32) {
    fs::create_dir_all(folder).unwrap();
    fs::set_permissions(folder, Permissions::from_mode(mode)).unwrap();
}

/// The binary with the usual umask.
fn with_usual_umask(data: &Path) -> Command {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", r#"umask 022 && exec "$0" "$@""#, env!("CARGO_BIN_EXE_vivace")]);
    command.env_clear().env("VIVACE_DATA_DIR", data);
    command
}

/// The binary as a user who is not root, and the id of that user. `folder` gets a copy that any user can run.
fn without_privileges(folder: &TempDir, data: &Path) -> (Command, u32) {
    let user = rustix::process::geteuid();
    if !user.is_root() {
        return (vivace(data), user.as_raw());
    }

    create(folder.path(), 0o755);
    let copy = folder.path().join("vivace");
    // A copy by this process could be open for writing in the child of another test, and then could not be run.
    assert!(Command::new("cp").arg(env!("CARGO_BIN_EXE_vivace")).arg(&copy).status().unwrap().success());

    let mut command = Command::new(copy);
    command.env_clear().env("VIVACE_DATA_DIR", data).uid(NOBODY).gid(NOBODY);
    (command, NOBODY)
}

#[tokio::test]
async fn a_new_data_folder_is_private_whichever_command_creates_it() {
    let root = tempfile::tempdir().unwrap();
    let [served, restored, backup] = ["served", "restored", "backup"].map(|name| root.path().join(name));

    Running::start(&mut with_usual_umask(&served)).await.stop().await;
    for (data, command) in [(&served, "backup"), (&restored, "restore")] {
        let output = with_usual_umask(data).arg(command).arg(&backup).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        assert_eq!([mode(data), mode(&data.join("store"))], ["700", "700"], "{command}");
    }
}

#[tokio::test]
async fn existing_folders_are_closed_but_a_shared_group_stays() {
    let root = tempfile::tempdir().unwrap();
    let [data, log, store, cache] = ["data", "log", "store", "cache"].map(|name| root.path().join(name));
    for folder in [&data, &data.join("lost+found"), &log, &cache] {
        create(folder, 0o755);
    }
    create(&store, 0o2775);
    symlink(&log, data.join("log")).unwrap();
    fs::write(cache.join(CACHE_ENTRY), "").unwrap();

    let mut command = with_usual_umask(&data);
    command.env("VIVACE_STORAGE_URL", format!("file://{}", store.display()));
    Running::start(command.env("VIVACE_CACHE_DISK_FOLDER", &cache)).await.stop().await;

    assert_eq!([&data, &log, &cache, &store].map(|folder| mode(folder)), ["700", "700", "700", "2770"]);
    assert_eq!(mode(&store.join("ledger")), "2750");
}

#[tokio::test]
async fn in_a_folder_with_other_files_only_those_of_vivace_are_closed() {
    let home = tempfile::tempdir().unwrap();
    let folders = ["", "public_html", "store"].map(|name| home.path().join(name));
    for folder in &folders {
        create(folder, 0o755);
    }

    Running::start(with_usual_umask(Path::new(".")).current_dir(home.path())).await.stop().await;

    assert_eq!(folders.map(|folder| mode(&folder)), ["755", "755", "700"]);
    assert_eq!(mode(&home.path().join("log")), "700");
}

/// Only root can make the volume another user's. For any other user, this shows a volume whose mode can be changed.
#[tokio::test]
async fn a_volume_whose_mode_cannot_be_changed_does_not_stop_the_start() {
    let root = tempfile::tempdir().unwrap();
    let volume = root.path().join("volume");
    let store = volume.join("store");
    let (mut command, user) = without_privileges(&root, &volume);
    create(&store, 0o755);
    chown(&store, Some(user), None).unwrap();
    create(&volume, 0o777);

    Running::start(&mut command).await.stop().await;

    assert_eq!([mode(&store), mode(&volume.join("log"))], ["700", "700"]);
}

/// For any user but root, this shows a command of the server's own user.
#[tokio::test]
async fn the_server_can_read_what_a_command_of_root_has_written() {
    let root = tempfile::tempdir().unwrap();
    let data = root.path().join("data");
    let (mut server, user) = without_privileges(&root, &data);
    create(&data, 0o755);
    chown(&data, Some(user), None).unwrap();
    let mut process = Running::start(&mut server).await;
    let start = SystemClock.now().0.to_string();
    let span = json!({"traceId": TRACE, "spanId": "0000000000000001", "name": "pay",
        "startTimeUnixNano": start, "endTimeUnixNano": start});
    process.send_spans(&json!({"resourceSpans": [{"scopeSpans": [{"spans": [span]}]}]})).await;
    process.stop().await;

    let redact = ["redact", "--trace-id", TRACE, "--yes", "--grace", "0s"];
    let output = with_usual_umask(&data).args(redact).output().unwrap();

    // Root may not change the log of another user, so its redaction is only partly done.
    assert!(String::from_utf8_lossy(&output.stdout).contains("1 spans in 1 blocks removed"), "{output:?}");
    let journal: Vec<_> = fs::read_dir(data.join("store/redactions")).unwrap().collect();
    assert!(!journal.is_empty());
    for entry in journal {
        let file = entry.unwrap().metadata().unwrap();
        assert!(file.uid() == user || file.mode() & 0o004 != 0, "{file:?}");
    }
    assert_eq!(mode(&data), "700");
}

#[test]
fn the_error_of_an_unwritable_data_folder_names_the_user_and_a_remedy() {
    let root = tempfile::tempdir().unwrap();
    let volume = root.path().join("volume");
    create(&volume, 0o555);

    for (data, arguments) in [(volume.clone(), &["all"][..]), (volume.join("data"), &["restore", "backup"])] {
        let (mut command, user) = without_privileges(&root, &data);
        let output = command.args(arguments).output().unwrap();

        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(1), "{error}");
        assert!(error.contains(&format!("user {user} cannot write to {}:", volume.display())), "{error}");
        assert!(error.contains(&format!("chown -R {user}:")) && error.contains("VIVACE_DATA_DIR"), "{error}");
    }
}

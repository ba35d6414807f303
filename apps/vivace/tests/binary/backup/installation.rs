//! No start or move mixes two installations, hides traces, or deletes their only copy.

use std::net::TcpListener;
use std::os::unix::fs::symlink;

use super::*;

const OTHER_TRACE: &str = "1af7651916cd43dd8448eb211c80319c";

async fn store_on_bucket(data: &Path, bucket: &Path, trace: &str) {
    let mut process = Running::start(&mut on_bucket(data, bucket)).await;
    send_span(&process, trace).await;
    process.stop().await;
}

#[tokio::test]
async fn a_start_refuses_a_store_that_lacks_the_traces_of_its_folder() {
    let root = tempfile::tempdir().unwrap();
    let [data, other_data, empty, used, backup] =
        ["data", "other", "empty", "used", "backup"].map(|name| root.path().join(name));
    with_a_span(&data).await.stop().await;
    store_on_bucket(&other_data, &used, OTHER_TRACE).await;
    ends(vivace(&data).arg("backup").arg(&backup), 0, "Copied");

    ends(&mut on_bucket(&data, &empty), 1, "run `vivace move`");
    ends(&mut on_bucket(&data, &used), 1, "has traces that");
    ends(&mut on_bucket(&data, &backup), 1, "is a backup");
    ends(vivace(&data).env("VIVACE_TOPICS_SPANS", "renamed"), 1, "set VIVACE_TOPICS_SPANS=vivace.spans");
    ends(&mut on_bucket(&other_data, &empty), 1, "this installation has stored its own in");
    ends(&mut vivace(&other_data), 1, "this installation has stored its own in");
    ends(&mut on_bucket(&other_data, &data.join("store")), 1, "belongs to another installation");

    assert_eq!(files_in(&empty), [] as [PathBuf; 0]);
    has_the_trace(&mut vivace(&data)).await;
}

#[tokio::test]
async fn a_new_volume_continues_the_bucket_unless_its_server_still_runs() {
    let root = tempfile::tempdir().unwrap();
    let [lost, new, bucket] = ["lost", "new", "bucket"].map(|name| root.path().join(name));
    store_on_bucket(&lost, &bucket, TRACE).await;

    let mut first = Running::start(&mut on_bucket(&lost, &bucket)).await;
    ends(&mut on_bucket(&new, &bucket), 1, "is in use by the server on");
    first.stop().await;

    store_on_bucket(&new, &bucket, OTHER_TRACE).await;
    ends(on_bucket(&new, &bucket).args(["audit", "--deep"]), 0, "clean");

    // The first volume was only away.
    for data in [&new, &lost] {
        let mut process = Running::start(&mut on_bucket(data, &bucket)).await;
        for trace in [TRACE, OTHER_TRACE] {
            assert_eq!(process.get(&format!("/api/traces/{trace}")).await.unwrap().status(), 200);
        }
        process.stop().await;
    }
}

#[tokio::test]
async fn a_move_deletes_only_what_the_bucket_is_proven_to_have() {
    let root = tempfile::tempdir().unwrap();
    let [data, bucket, aside] = ["data", "bucket", "aside"].map(|name| root.path().join(name));
    with_a_span(&data).await.stop().await;
    ends(on_bucket(&data, &bucket).arg("move"), 0, "has taken over");
    let mut delete = on_bucket(&data, &bucket);
    delete.args(["move", "--delete"]);

    let block = only_block(&bucket);
    let sound = fs::read(&block).unwrap();
    fs::write(&block, vec![0; sound.len()]).unwrap();
    ends(&mut delete, 1, "nothing is deleted");
    fs::remove_file(&block).unwrap();
    ends(&mut delete, 1, "is missing");
    fs::write(&block, &sound).unwrap();

    // The same URL now leads to an empty bucket, as with another endpoint.
    fs::rename(&bucket, &aside).unwrap();
    ends(on_bucket(&data, &bucket).arg("audit"), 2, "has no traces");
    ends(&mut delete, 1, "nothing is moved or deleted");
    assert_eq!(fs::read(only_block(&data)).unwrap(), sound);

    fs::remove_dir_all(&bucket).unwrap();
    fs::rename(&aside, &bucket).unwrap();
    ends(&mut delete, 0, "The folder is deleted");
}

#[tokio::test]
async fn a_start_that_fails_stores_and_deletes_nothing() {
    let data = tempfile::tempdir().unwrap();
    with_a_span(data.path()).await.stop().await;
    // The second span is only in the log.
    drop(with_a_span(data.path()).await);
    let before = files_in(&data.path().join("store"));

    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    for port in ["HTTP", "GRPC", "DISTRIBUTOR_HTTP", "DISTRIBUTOR_ZIPKIN"] {
        let mut start = vivace(data.path());
        start.env("VIVACE_COMPACTOR_RETENTION", "1m").env("VIVACE_INGESTER_BLOCK_AGE_MAX", "50ms");
        start.env(format!("VIVACE_{port}_LISTEN"), taken.local_addr().unwrap().to_string());

        ends(&mut start, 1, "failed to listen");
        assert_eq!(files_in(&data.path().join("store")), before, "{port}");
    }
}

#[tokio::test]
async fn a_start_refuses_the_other_copy_that_a_restore_has_left() {
    let root = tempfile::tempdir().unwrap();
    let [data, other_data, bucket, trial, backup] =
        ["data", "other", "bucket", "trial", "backup"].map(|name| root.path().join(name));
    with_a_span(&data).await.stop().await;
    ends(vivace(&data).arg("backup").arg(&backup), 0, "Copied");
    ends(on_bucket(&other_data, &trial).arg("restore").arg(&backup), 0, "Restored");
    ends(on_bucket(&data, &bucket).arg("restore").arg(&backup), 0, "Restored");
    store_on_bucket(&data, &bucket, OTHER_TRACE).await;

    ends(&mut vivace(&data), 1, "which has gone on in");
    ends(&mut on_bucket(&data, &trial), 1, "which has gone on in");
    has_the_trace(&mut on_bucket(&data, &bucket)).await;
}

#[tokio::test]
async fn a_folder_that_has_stored_nothing_refuses_the_other_copy_too() {
    let root = tempfile::tempdir().unwrap();
    let [data, new_data, other_data, bucket, trial, backup] =
        ["data", "new", "other", "bucket", "trial", "backup"].map(|name| root.path().join(name));
    store_on_bucket(&data, &bucket, TRACE).await;
    ends(on_bucket(&data, &bucket).arg("backup").arg(&backup), 0, "Copied");
    ends(on_bucket(&other_data, &trial).arg("restore").arg(&backup), 0, "Restored");
    store_on_bucket(&data, &bucket, OTHER_TRACE).await;

    // A new volume stands in for a lost one, and gets no spans.
    has_the_trace(&mut on_bucket(&new_data, &bucket)).await;

    ends(&mut on_bucket(&new_data, &trial), 1, "which has gone on in");
    store_on_bucket(&other_data, &trial, OTHER_TRACE).await;
    ends(&mut on_bucket(&new_data, &trial), 1, "which has gone on in");

    let renamed = root.path().join("renamed");
    fs::rename(&bucket, &renamed).unwrap();
    has_the_trace(&mut on_bucket(&new_data, &renamed)).await;
}

#[tokio::test]
async fn a_place_is_never_both_a_store_and_a_backup() {
    let root = tempfile::tempdir().unwrap();
    let [data, new, bucket, backup] = ["data", "new", "bucket", "backup"].map(|name| root.path().join(name));
    with_a_span(&data).await.stop().await;
    ends(vivace(&data).arg("backup").arg(&backup), 0, "Copied");

    // A backup that was killed at once leaves only its label.
    let label = bucket.join("vivace-backup.txt");
    fs::create_dir(&bucket).unwrap();
    fs::write(&label, "").unwrap();
    ends(on_bucket(&data, &bucket).arg("move"), 1, "the destination of a backup");
    ends(on_bucket(&new, &bucket).arg("restore").arg(&backup), 1, "the destination of a backup");

    // A store ends up beside the label all the same.
    fs::remove_file(&label).unwrap();
    ends(on_bucket(&data, &bucket).arg("move"), 0, "has taken over");
    fs::write(&label, "").unwrap();
    ends(vivace(&new).arg("restore").arg(&backup), 0, "Restored");
    ends(vivace(&new).arg("backup").arg(&bucket), 1, "also the store of an installation");
}

#[tokio::test]
async fn a_start_waits_for_the_disk_with_its_store() {
    let root = tempfile::tempdir().unwrap();
    let [data, unmounted] = ["data", "unmounted"].map(|name| root.path().join(name));
    with_a_span(&data).await.stop().await;

    fs::rename(data.join("store"), &unmounted).unwrap();
    ends(&mut vivace(&data), 1, "/store has no traces, but this installation has stored its own");

    fs::remove_dir_all(data.join("store")).unwrap();
    fs::rename(&unmounted, data.join("store")).unwrap();
    has_the_trace(&mut vivace(&data)).await;
}

#[tokio::test]
async fn a_move_completes_a_copy_by_hand_and_refuses_a_second_name_of_its_own_store() {
    let root = tempfile::tempdir().unwrap();
    let [data, alias, copy] = ["data", "alias", "copy"].map(|name| root.path().join(name));
    with_a_span(&data).await.stop().await;

    fs::create_dir(&alias).unwrap();
    for folder in ["ledger", "blocks"] {
        symlink(data.join("store").join(folder), alias.join(folder)).unwrap();
    }
    ends(on_bucket(&data, &alias).args(["move", "--delete"]), 1, "under another name");

    fs::create_dir(&copy).unwrap();
    ends(Command::new("cp").arg("-r").arg(data.join("store/ledger")).arg(&copy), 0, "");
    ends(&mut on_bucket(&data, &copy), 1, "but not all its blocks");
    ends(on_bucket(&data, &copy).args(["move", "--delete"]), 0, "The folder is deleted");
    has_the_trace(&mut on_bucket(&data, &copy)).await;
}

#[tokio::test]
async fn a_restore_refuses_the_bucket_of_a_running_server() {
    let root = tempfile::tempdir().unwrap();
    let [old, running, new, backup, bucket] =
        ["old", "running", "new", "backup", "bucket"].map(|name| root.path().join(name));
    with_a_span(&old).await.stop().await;
    ends(vivace(&old).arg("backup").arg(&backup), 0, "Copied");

    let _process = Running::start(&mut on_bucket(&running, &bucket)).await;
    ends(on_bucket(&new, &bucket).arg("restore").arg(&backup), 1, "is in use by the server on");
}

#[tokio::test]
async fn the_old_bucket_does_not_hide_what_was_restored_into_a_folder() {
    let root = tempfile::tempdir().unwrap();
    let [old, restored, backup, bucket] =
        ["old", "restored", "backup", "bucket"].map(|name| root.path().join(name));
    let one_partition = |mut command: Command| {
        command.env("VIVACE_TOPICS_PARTITIONS", "1");
        command
    };
    // The move leaves the entries behind that the restored ledger could be compared with.
    for round in 0..5 {
        let mut process = Running::start(&mut one_partition(vivace(&old))).await;
        send_span(&process, &format!("{:032x}", round + 1)).await;
        process.stop().await;
        if round == 0 {
            ends(one_partition(vivace(&old)).arg("backup").arg(&backup), 0, "Copied");
        }
    }
    ends(one_partition(on_bucket(&old, &bucket)).arg("move"), 0, "has taken over");
    ends(one_partition(vivace(&restored)).arg("restore").arg(&backup), 0, "Restored");

    ends(&mut one_partition(on_bucket(&restored, &bucket)), 1, "has traces that");
    ends(
        one_partition(on_bucket(&restored, &bucket)).args(["move", "--delete"]),
        1,
        "nothing is overwritten",
    );
}

#[tokio::test]
async fn neither_a_move_nor_a_start_takes_an_unmounted_store_for_an_empty_one() {
    let root = tempfile::tempdir().unwrap();
    let [data, unmounted, bucket] = ["data", "unmounted", "bucket"].map(|name| root.path().join(name));
    with_a_span(&data).await.stop().await;

    fs::rename(data.join("store"), &unmounted).unwrap();
    fs::create_dir(data.join("store")).unwrap();
    ends(on_bucket(&data, &bucket).arg("move"), 1, "this installation has stored its own");
    ends(&mut on_bucket(&data, &bucket), 1, "this installation has stored its own");

    // The folders of version 0.4 have no record.
    fs::remove_file(data.join("installation.json")).unwrap();
    ends(on_bucket(&data, &bucket).args(["move", "--delete"]), 1, "/store is mounted");

    fs::remove_dir(data.join("store")).unwrap();
    fs::rename(&unmounted, data.join("store")).unwrap();
    ends(on_bucket(&data, &bucket).arg("move"), 0, "Moved 1 span");
}

#[tokio::test]
async fn a_restored_store_that_is_not_mounted_is_not_taken_for_an_empty_one() {
    let root = tempfile::tempdir().unwrap();
    let [old, data, unmounted, bucket, backup] =
        ["old", "data", "unmounted", "bucket", "backup"].map(|name| root.path().join(name));
    with_a_span(&old).await.stop().await;
    ends(vivace(&old).arg("backup").arg(&backup), 0, "Copied");
    ends(vivace(&data).arg("restore").arg(&backup), 0, "Restored");

    fs::rename(data.join("store"), &unmounted).unwrap();
    fs::create_dir(data.join("store")).unwrap();
    ends(&mut vivace(&data), 1, "this installation has stored its own");
    ends(on_bucket(&data, &bucket).args(["move", "--delete"]), 1, "this installation has stored its own");

    fs::remove_dir(data.join("store")).unwrap();
    fs::rename(&unmounted, data.join("store")).unwrap();
    has_the_trace(&mut vivace(&data)).await;
}

#[tokio::test]
async fn a_move_takes_the_blocks_of_a_lost_ledger_along() {
    let root = tempfile::tempdir().unwrap();
    let [data, bucket] = ["data", "bucket"].map(|name| root.path().join(name));
    with_a_span(&data).await.stop().await;
    let block = fs::read(only_block(&data)).unwrap();

    fs::remove_dir_all(data.join("store/ledger/vivace.spans")).unwrap();
    ends(on_bucket(&data, &bucket).args(["move", "--delete"]), 0, "also copied 1 block file");
    assert_eq!(fs::read(only_block(&bucket)).unwrap(), block);
}

#[tokio::test]
async fn a_restore_takes_a_block_that_the_backup_lacks_from_the_old_folder_of_a_move() {
    let root = tempfile::tempdir().unwrap();
    let [data, lost, new, backup] = ["data", "lost", "new", "backup"].map(|name| root.path().join(name));
    with_a_span(&data).await.stop().await;
    ends(on_bucket(&data, &lost).arg("move"), 0, "has taken over");
    ends(on_bucket(&data, &lost).arg("backup").arg(&backup), 0, "Copied");

    fs::remove_file(only_block(&backup)).unwrap();
    ends(on_bucket(&data, &new).arg("restore").arg(&backup), 0, "Restored 1 spans");
    has_the_trace(&mut on_bucket(&data, &new)).await;
}

#[tokio::test]
async fn a_move_does_not_claim_to_have_deleted_a_store_behind_a_link() {
    let root = tempfile::tempdir().unwrap();
    let [data, disk, bucket] = ["data", "disk", "bucket"].map(|name| root.path().join(name));
    with_a_span(&data).await.stop().await;
    fs::rename(data.join("store"), &disk).unwrap();
    symlink(&disk, data.join("store")).unwrap();

    ends(on_bucket(&data, &bucket).args(["move", "--delete"]), 3, "behind a link is not deleted");
    assert!(data.join("store").is_symlink());
    has_the_trace(&mut on_bucket(&data, &bucket)).await;
}

#[tokio::test]
async fn a_restore_beside_the_old_log_warns_of_earlier_redactions() {
    let root = tempfile::tempdir().unwrap();
    let [data, backup] = ["data", "backup"].map(|name| root.path().join(name));
    with_a_span(&data).await.stop().await;
    ends(vivace(&data).args(["redact", "--trace-id", OTHER_TRACE, "--yes"]), 0, "");
    ends(vivace(&data).arg("backup").arg(&backup), 0, "Copied");

    fs::remove_dir_all(data.join("store")).unwrap();
    ends(vivace(&data).arg("restore").arg(&backup), 0, "`vivace redact --again --yes`");
}

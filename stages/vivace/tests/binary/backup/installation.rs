//! No start or move mixes two installations, hides traces, or deletes their only copy.

use std::net::TcpListener;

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

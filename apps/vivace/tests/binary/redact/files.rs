//! After a redaction, no file of the data folder has the text, or the command names the file.

use std::fs;
use std::io::Read;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use super::exact::{SECRET, of_service, patient, search, send, span};
use super::run;
use crate::running::{Running, http, vivace};

const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

/// The files below a path that have a text, plainly or in a frame of zstd.
pub(super) fn files_with(path: &Path, text: &str) -> Vec<PathBuf> {
    if let Ok(files) = fs::read_dir(path) {
        return files.flatten().flat_map(|file| files_with(&file.path(), text)).collect();
    }
    // The process may delete a file meanwhile.
    let content = fs::read(path).unwrap_or_default();
    let has_text = |bytes: &[u8]| bytes.windows(text.len()).any(|part| part == text.as_bytes());
    let has_compressed = (0..content.len()).filter(|at| content[*at..].starts_with(&ZSTD_MAGIC)).any(|at| {
        let mut plain = Vec::new();
        let read = zstd::Decoder::new(&content[at..]).unwrap().single_frame().read_to_end(&mut plain);
        read.is_ok() && has_text(&plain)
    });
    Vec::from_iter((has_text(&content) || has_compressed).then(|| path.to_owned()))
}

/// The exit code of a redaction of the secret service, and all that it has printed.
fn redact(command: &mut Command) -> (Option<i32>, String) {
    let output =
        command.args(["redact", "--query", &of_service(SECRET), "--yes", "--grace", "0s"]).output().unwrap();
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[track_caller]
fn assert_redacted(data: &Path) -> String {
    let (code, printed) = redact(&mut vivace(data));
    assert_eq!(code, Some(0), "{printed}");
    assert_eq!(files_with(data, SECRET), Vec::<PathBuf>::new(), "{printed}");
    printed
}

#[tokio::test]
async fn the_text_leaves_all_files_and_nothing_looks_lost() {
    for state in ["running", "stopped", "killed"] {
        let data = tempfile::tempdir().unwrap();
        let backup = tempfile::tempdir().unwrap();
        let mut first = Running::start(&mut patient(data.path())).await;
        send(&first, &[span(SECRET, 1, 1, 0), span("shop", 2, 1, 0)]).await;
        assert!(!files_with(&data.path().join("log"), SECRET).is_empty());
        if state == "stopped" {
            first.stop().await;
        }
        let running = (state == "running").then_some(first);

        assert_redacted(data.path());

        let process = match running {
            Some(process) => process,
            None => Running::start(&mut patient(data.path())).await,
        };
        send(&process, &[span("shop", 3, 1, 0)]).await;
        assert_eq!(search(&process, "{ }").await, ["02".repeat(16), "03".repeat(16)].into(), "{state}");
        let answer = process.get("/api/search?q=%7B%7D&since=24h").await.unwrap();
        assert_eq!(answer.headers().get("x-vivace-warning"), None, "{state}");

        let audit = run(data.path(), &["audit"]);
        assert!(!audit.contains("warning") && !audit.contains("lost"), "{state}: {audit}");
        run(data.path(), &["backup", backup.path().to_str().unwrap()]);
    }
}

#[tokio::test]
async fn a_rejected_record_loses_the_trace_and_keeps_the_others() {
    for is_running in [true, false] {
        let data = tempfile::tempdir().unwrap();
        let mut command = patient(data.path());
        command
            .env("VIVACE_FAIL_POINTS", "ingester.decoding=panic(poison)")
            .env("VIVACE_TOPICS_PARTITIONS", "1");
        let mut process = Running::start(&mut command).await;
        send(&process, &[span(SECRET, 1, 1, 0), span("poison", 2, 1, 0)]).await;
        send(&process, &[span("shop", 1, 2, 1)]).await;
        while run(data.path(), &["redact", "--trace-id", "ff"]).contains("not in blocks yet") {
            process.wait_a_moment().await;
        }
        if !is_running {
            process.stop().await;
        }

        let printed = assert_redacted(data.path());
        assert!(printed.contains("the rejected spans of 1 trace removed"), "{printed}");
        if is_running {
            process.stop().await;
        }

        run(data.path(), &["replay", "--rejected", "--partition", "all"]);
        let process = Running::start(&mut patient(data.path())).await;
        assert_eq!(search(&process, "{ }").await, ["02".repeat(16)].into());
    }
}

#[tokio::test]
async fn a_segment_that_a_consumer_needs_is_kept_and_named() {
    let data = tempfile::tempdir().unwrap();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let receiver = format!("http://{}", silent.local_addr().unwrap());
    let mut command = patient(data.path());
    let mut process =
        Running::start(command.env("VIVACE_METRICS_GENERATOR_REMOTE_WRITE_URL", receiver)).await;
    while files_with(&data.path().join("log"), "metrics-generator").is_empty() {
        process.wait_a_moment().await;
    }

    // Only the generator's consumer group remains, which never commits.
    drop(process);
    let checkpoints = data.path().join("store/metrics-generator");
    if checkpoints.exists() {
        fs::remove_dir_all(checkpoints).unwrap();
    }
    let process = Running::start(&mut patient(data.path())).await;
    send(&process, &[span(SECRET, 1, 1, 0)]).await;

    for _ in 0..2 {
        let (code, printed) = redact(&mut vivace(data.path()));
        let kept = files_with(data.path(), SECRET);
        assert_eq!((code, kept.len()), (Some(3), 1), "{printed}");
        assert!(printed.contains(&format!("{}: the consumer group", kept[0].display())), "{printed}");

        // Later segments are needed, too, but do not have the trace.
        send(&process, &[span("shop", 2, 1, 0)]).await;
        assert_eq!(printed.matches("still needs it").count(), 1, "{printed}");
    }
}

async fn post(process: &Running, path: &str, body: &Value) {
    let url = format!("http://{}{path}", process.ports()["http"].address);
    http().post(url).json(body).send().await.unwrap().error_for_status().unwrap();
}

#[tokio::test]
async fn views_and_mutes_that_quote_the_text_are_named_until_they_are_gone() {
    let data = tempfile::tempdir().unwrap();
    let mut process = Running::start(&mut patient(data.path())).await;
    send(&process, &[span(SECRET, 1, 1, 0), span("shop", 1, 2, 1), span("shop", 2, 1, 0)]).await;
    for (name, service) in [("Ticket", SECRET), ("All work", "shop")] {
        let url = format!("search?q=%7Bresource.service.name%3D%22{service}%22%7D");
        post(&process, "/api/save", &json!({"name": name, "url": url})).await;
    }
    let mute =
        json!({"action": "mute", "service": "shop", "duration": "4h", "comment": format!("for {SECRET}")});
    post(&process, "/api/answer", &mute).await;
    process.stop().await;

    let store = data.path().join("store");
    let view = files_with(&store.join("saved"), SECRET).remove(0);
    for _ in 0..2 {
        let (code, printed) = redact(&mut vivace(data.path()));
        assert_eq!((code, printed.matches("it quotes a value").count()), (Some(3), 2), "{printed}");
        assert!(printed.contains(view.file_name().unwrap().to_str().unwrap()), "{printed}");
        assert!(printed.contains("watch/single-tenant/answers in the store"), "{printed}");
    }

    fs::remove_file(view).unwrap();
    fs::remove_dir_all(store.join("watch/single-tenant/answers")).unwrap();
    assert_redacted(data.path());
    assert!(!data.path().join("redaction.json").exists());
}

#[tokio::test]
async fn a_finished_redaction_leaves_later_span_metrics_alone() {
    let data = tempfile::tempdir().unwrap();
    let checkpoints = data.path().join("store/metrics-generator/0");
    let store_snapshot = || {
        fs::create_dir_all(&checkpoints).unwrap();
        fs::write(checkpoints.join("snapshot-1.json.zst"), "labels").unwrap();
    };
    let mut process = Running::start(&mut patient(data.path())).await;
    send(&process, &[span(SECRET, 1, 1, 0)]).await;
    process.stop().await;

    store_snapshot();
    for _ in 0..2 {
        let (code, printed) = redact(&mut vivace(data.path()));
        assert_eq!((code, printed.contains("its snapshots have")), (Some(3), true), "{printed}");
    }
    fs::remove_dir_all(&checkpoints).unwrap();
    assert_redacted(data.path());

    store_snapshot();
    assert_redacted(data.path());
}

#[tokio::test]
async fn of_the_files_of_a_crash_a_partial_one_is_deleted_and_a_complete_one_is_named() {
    let data = tempfile::tempdir().unwrap();
    let mut process = Running::start(&mut patient(data.path())).await;
    send(&process, &[span(SECRET, 1, 1, 0)]).await;
    process.stop().await;

    let block = files_with(&data.path().join("store/blocks"), SECRET).remove(0);
    let orphan = block.with_file_name("00000000-0000-7000-8000-000000000000.parquet");
    fs::copy(&block, &orphan).unwrap();
    fs::copy(&block, block.with_extension("parquet#1")).unwrap();
    for folder in ["saved", "watch", "metrics-generator"].map(|name| data.path().join("store").join(name)) {
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("half#1"), SECRET).unwrap();
    }

    let (code, printed) = redact(&mut vivace(data.path()));
    assert_eq!((code, files_with(data.path(), SECRET)), (Some(3), vec![orphan.clone()]), "{printed}");
    assert!(printed.contains("000000000000.parquet in the store"), "{printed}");

    fs::remove_file(orphan).unwrap();
    assert_redacted(data.path());
}

//! The current code goes on with what earlier releases left in their data folders, and answers as they did.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use futures::future::join_all;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::{LIMIT, golden};
use crate::running::{self, Running};

/// A file of releases 0.3 to 0.7, which nothing reads or copies.
const LAYOUT_FILE: &str = "store/ledger/layout.json";
/// Its backup is only restored.
const RELEASE_0_4: &str = "945394f1.tar.gz";
/// The start of the path of the query that counts can answer.
const HOURLY_COUNTS: &str = "/api/metrics/query_range?step=3600&";

#[tokio::test]
async fn data_of_earlier_releases_is_read() {
    let receiver = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let port = receiver.local_addr().unwrap().port();
    let samples = Router::new().fallback(|| async { StatusCode::NO_CONTENT });
    // Side by side, since each waits for the next tick of the metrics-generator.
    let checks = join_all(golden().into_iter().map(async |archive| {
        let checked = timeout(LIMIT, Box::pin(check(&archive, port))).await;
        checked.unwrap_or_else(|_| panic!("{} takes too long", archive.display()));
    }));
    tokio::select! {
        served = async { axum::serve(receiver, samples).await } => panic!("no receiver: {served:?}"),
        _ = checks => {}
    }
}

#[tokio::test]
async fn data_of_earlier_releases_is_backed_up_and_restored() {
    for archive in golden() {
        let (old, [backup, new]) = (unpack(&archive), [(); 2].map(|()| tempfile::tempdir().unwrap()));
        fs::write(old.path().join(LAYOUT_FILE), "damaged").unwrap();
        for (data, command) in [(&old, "backup"), (&new, "restore")] {
            let output = vivace(data.path()).arg(command).arg(backup.path()).output().unwrap();
            assert!(output.status.success(), "{}: {output:?}", archive.display());
        }
        audit(&archive, new.path());
        assert!(!new.path().join(LAYOUT_FILE).exists());
        compare_answers(&archive, old.path(), &Running::start(&mut vivace(new.path())).await, "/api/").await;
    }
}

#[tokio::test]
async fn backups_of_earlier_releases_are_restored_and_continued() {
    let mut backups = 0;
    for archive in golden() {
        let old = unpack(&archive);
        if !old.path().join("backup").exists() {
            continue;
        }
        backups += 1;

        // A backup must not be in the data folder.
        let root = tempfile::tempdir().unwrap();
        let [backup, newest, first] = ["backup", "newest", "first"].map(|name| root.path().join(name));
        fs::rename(old.path().join("backup"), &backup).unwrap();
        let run = |data: &Path, arguments: &[&str]| {
            let output = vivace(data).args(arguments).arg(&backup).output().unwrap();
            assert!(output.status.success(), "{}, {arguments:?}: {output:?}", archive.display());
        };

        run(&newest, &["restore", "--check"]);
        run(&newest, &["restore"]);
        if archive.ends_with(RELEASE_0_4) {
            let refused = vivace(old.path()).arg("backup").arg(&backup).output().unwrap();
            assert_eq!(refused.status.code(), Some(1), "{refused:?}");
            assert!(
                String::from_utf8_lossy(&refused.stderr).contains("choose a new destination"),
                "{refused:?}"
            );
            run(&first, &["restore", "--point", "1"]);
        } else {
            run(old.path(), &["backup"]);
            run(&first, &["restore", "--point", "1"]);
            run(&first, &["backup"]);
        }

        for restored in [newest, first] {
            audit(&archive, &restored);
            assert!(!restored.join(LAYOUT_FILE).exists());
            compare_answers(&archive, old.path(), &Running::start(&mut vivace(&restored)).await, "/api/")
                .await;
        }
    }
    assert!(backups > 0);
}

#[tokio::test]
async fn counts_of_earlier_releases_are_rebuilt_and_a_start_or_a_redaction_deletes_their_folder() {
    const OLD_FOLDER: &str = "store/digests/vivace.spans/counts/tenant=single-tenant";

    for (archive, data) in releases_with(OLD_FOLDER) {
        let redacted = unpack(&archive);
        redact(&archive, redacted.path());
        assert_eq!(fs::read_dir(redacted.path().join(OLD_FOLDER)).map_or(0, Iterator::count), 0);

        let process = Running::start(&mut vivace(data.path())).await;
        let query = answers(data.path()).into_keys().find(|path| path.starts_with(HOURLY_COUNTS)).unwrap();
        compare_answers(&archive, data.path(), &process, HOURLY_COUNTS).await;

        let is_counted = async || {
            let plan = get(&process, &query.replacen("/api/", "/api/plan/", 1)).await;
            plan["reads"].as_array().unwrap().iter().any(|read| read["path"] == "rollups")
        };
        let rebuild = async {
            while !is_counted().await {
                sleep(Duration::from_millis(50)).await;
            }
        };
        timeout(LIMIT, rebuild).await.unwrap_or_else(|_| panic!("{} is not counted", archive.display()));
        assert_eq!(fs::read_dir(data.path().join(OLD_FOLDER)).map_or(0, Iterator::count), 0);
        compare_answers(&archive, data.path(), &process, HOURLY_COUNTS).await;
    }
}

/// The process has no spans, so it can neither detect the incident again nor find the kept trace in a block.
#[tokio::test]
async fn incidents_mutes_and_saved_items_of_earlier_releases_open() {
    for (archive, old) in releases_with("store/saved") {
        let data = tempfile::tempdir().unwrap();
        let mut command = vivace(data.path());
        command.env("VIVACE_INCIDENTS_WATCH", "false");
        Running::start(&mut command).await.stop().await;
        for folder in ["store/watch", "store/saved"] {
            fs::rename(old.path().join(folder), data.path().join(folder)).unwrap();
        }
        let process = Running::start(&mut command).await;

        let kept = get(&process, "/api/saved/traces").await;
        let kept_trace = format!("/api/v2/traces/{:0>32}", kept["traces"][0]["id"].as_str().unwrap());
        for route in ["/api/incidents/answers", "/api/saved/views", "/api/saved/traces", &kept_trace] {
            compare_answers(&archive, old.path(), &process, route).await;
        }

        let message: Value =
            serde_json::from_slice(&fs::read(old.path().join("incident.json")).unwrap()).unwrap();
        let found = get(&process, &format!("/api/incidents?id={}", message["id"].as_str().unwrap())).await;
        for field in ["id", "service", "summary"] {
            assert_eq!(found["incidents"][0][field], message[field], "{}: {found}", archive.display());
        }
    }
}

#[tokio::test]
async fn alert_rules_and_ignored_errors_of_earlier_releases_keep_their_effect() {
    for (archive, data) in releases_with("alert.json") {
        let process = Running::start(vivace(data.path()).env("VIVACE_INCIDENTS_WATCH", "false")).await;

        let errors = get(&process, &fs::read_to_string(data.path().join("errors.txt")).unwrap()).await;
        assert_eq!(errors["groups"][0]["ignored"]["author"], "Ada", "{}: {errors}", archive.display());

        let rules = process.get("/api/saved/alerts").await.unwrap().text().await.unwrap();
        assert!(rules.contains("'Payments fail'") && rules.contains("above: '5%'"), "{rules}");
    }
}

/// The archives and data folders of the releases that wrote this folder.
fn releases_with(folder: &str) -> Vec<(PathBuf, tempfile::TempDir)> {
    let mut releases: Vec<_> =
        golden().into_iter().map(|archive| (archive.clone(), unpack(&archive))).collect();
    releases.retain(|(_, data)| data.path().join(folder).exists());
    assert!(!releases.is_empty(), "no release has {folder}");
    releases
}

fn unpack(archive: &Path) -> tempfile::TempDir {
    let data = tempfile::tempdir().unwrap();
    let unpacked = Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(data.path()).status().unwrap();
    assert!(unpacked.success(), "{}", archive.display());
    data
}

async fn check(archive: &Path, receiver: u16) {
    let data = unpack(archive);
    let receivers = data.path().join("store/metrics-generator/vivace.spans");
    let checkpoints = receivers.join(format!("127.0.0.1-{receiver}"));
    // The first release has no metrics-generator.
    let last_tick = data.path().join("checkpoints").exists().then(|| {
        fs::rename(data.path().join("checkpoints"), &checkpoints).unwrap();
        ticks(&checkpoints).pop().unwrap()
    });
    let seed =
        |tick: &PathBuf| serde_json::from_slice::<Value>(&fs::read(tick).unwrap()).unwrap()["seed"].take();
    let last_tick = last_tick.map(|tick| (seed(&tick), tick));
    audit(archive, data.path());

    let url = format!("http://127.0.0.1:{receiver}");
    let mut process =
        Running::start(vivace(data.path()).env("VIVACE_METRICS_GENERATOR_REMOTE_WRITE_URL", url)).await;
    compare_answers(archive, data.path(), &process, "/api/").await;
    if let Some((last_seed, last_tick)) = last_tick {
        while ticks(&checkpoints).last() <= Some(&last_tick) {
            sleep(Duration::from_millis(50)).await;
        }
        let newest = ticks(&checkpoints).pop().unwrap();
        assert_eq!(seed(&newest), last_seed, "{}: metrics began again", archive.display());
    }

    // It stores what was only in the log, so the ledger has entries of both versions.
    process.stop().await;
    audit(archive, data.path());
    assert_eq!(versions(data.path()).last(), Some(&b'3'));
    let mut process = Running::start(&mut vivace(data.path())).await;
    compare_answers(archive, data.path(), &process, "/api/").await;
    process.stop().await;

    // A redaction merges the release's block into a new one. Only counts and lists of values have that trace.
    redact(archive, data.path());
    assert_eq!(versions(data.path()), BTreeSet::from(*b"3"));
    audit(archive, data.path());
    let process = Running::start(&mut vivace(data.path())).await;
    for route in ["/api/v2/traces/", "/api/search"] {
        compare_answers(archive, data.path(), &process, route).await;
    }
}

/// Removes a trace from the blocks. The release's metrics-generator does not run, so its files may be named.
fn redact(archive: &Path, data: &Path) {
    let arguments = ["redact", "--query", "{ span.number = 5 }", "--yes", "--grace", "0s"];
    let output = vivace(data).args(arguments).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    let mut remnants = errors.lines().filter(|line| line.starts_with("- ")).peekable();
    let is_of_generator =
        remnants.peek().is_some() && remnants.all(|line| line.contains("metrics-generator"));
    assert!(output.status.success() || is_of_generator, "{}: {output:?}", archive.display());
}

/// The digits of the format versions of the live blocks.
fn versions(data: &Path) -> BTreeSet<u8> {
    // Parquet encodes the value as type, length and text.
    const KEY: &[u8] = b"vivace.version\x18\x01";
    let files = String::from_utf8(vivace(data).args(["blocks", "--files"]).output().unwrap().stdout).unwrap();
    let version = |file: &str| {
        let bytes = fs::read(file).unwrap();
        bytes[bytes.windows(KEY.len()).rposition(|found| found == KEY).unwrap() + KEY.len()]
    };
    files.lines().map(version).collect()
}

fn audit(archive: &Path, data: &Path) {
    let audit = vivace(data).args(["audit", "--deep", "--log", "true", "--grace", "0s"]).output().unwrap();
    assert!(audit.status.success(), "{}: {audit:?}", archive.display());
}

/// Compares the answers of the paths that begin with `route`.
async fn compare_answers(archive: &Path, data: &Path, process: &Running, route: &str) {
    let mut answers = answers(data);
    answers.retain(|path, _| path.starts_with(route));
    assert!(!answers.is_empty(), "{} has no answer of {route}", archive.display());

    for (path, expected) in answers {
        let found = get(process, &path).await;
        assert!(
            includes(&found, &expected),
            "{}: {path}\n{found}\ninstead of\n{expected}",
            archive.display()
        );
    }
}

/// What the release answered, by path.
fn answers(data: &Path) -> BTreeMap<String, Value> {
    serde_json::from_slice(&fs::read(data.join("answers.json")).unwrap()).unwrap()
}

async fn get(process: &Running, path: &str) -> Value {
    process.get(path).await.unwrap().json().await.unwrap()
}

/// The binary with a folder of one partition, whose traces never expire.
fn vivace(data: &Path) -> Command {
    let mut command = running::vivace(data);
    command.env("VIVACE_TOPICS_PARTITIONS", "1").env("VIVACE_COMPACTOR_RETENTION", "0s");
    command
}

/// Recorded ticks of the metrics-generator, in order.
fn ticks(checkpoints: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(checkpoints.join("0")).unwrap().map(|file| file.unwrap().path());
    // A file that is being written has another ending.
    let is_tick = |path: &PathBuf| {
        path.extension().is_some_and(|ending| ending == "json")
            && path.file_name().unwrap().to_string_lossy().starts_with("tick-")
    };
    let mut ticks: Vec<_> = files.filter(is_tick).collect();
    ticks.sort();
    ticks
}

/// Whether an answer has all that is expected. Its objects may have new fields. Counts choose other exemplars than
/// a scan, so those only have to be there.
fn includes(found: &Value, expected: &Value) -> bool {
    match (found, expected) {
        (Value::Object(found), Value::Object(expected)) => expected.iter().all(|(key, expected)| {
            found.get(key).is_some_and(|found| key == "exemplars" || includes(found, expected))
        }),
        (Value::Array(found), Value::Array(expected)) => {
            found.len() == expected.len()
                && found.iter().zip(expected).all(|(found, expected)| includes(found, expected))
        }
        _ => found == expected,
    }
}

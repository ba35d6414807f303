//! Exit code 0 means that all was done: commands that meet damage, limits or an output that takes nothing.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use vivace_model::{Clock, SystemClock};

use crate::running::{Running, vivace};

const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
const MISSING: &str = "1af7651916cd43dd8448eb211c80319c";
/// It looks like a trace id, but is a part of a span's name.
const ORDER: &str = "2af7651916cd43dd8448eb211c80319c";

/// A trace with a span of each name, which began so many seconds ago.
fn trace(names: &[&str], age_seconds: u64) -> Value {
    let start = ((SystemClock.now().as_secs() - age_seconds) * 1_000_000_000).to_string();
    let span = |(index, name): (usize, &&str)| {
        json!({"traceId": TRACE, "spanId": format!("{:016x}", index + 1), "name": name, "kind": 2,
            "startTimeUnixNano": start, "endTimeUnixNano": start})
    };

    let spans: Vec<_> = names.iter().enumerate().map(span).collect();
    let resource = json!({"attributes": [{"key": "service.name", "value": {"stringValue": "shop"}}]});
    json!({"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": spans}]}]})
}

/// A command with these arguments, which are separated by spaces.
fn command(data: &Path, arguments: &str) -> Command {
    let mut command = vivace(data);
    command.args(arguments.split(' '));
    command
}

fn ask(server: &Running, arguments: &str) -> Command {
    let mut command = command(Path::new("unused"), arguments);
    command.env("VIVACE_ENDPOINT", &server.ports()["http"].address);
    command
}

#[track_caller]
fn ends(command: &mut Command, code: i32, text: &str) {
    let output = command.output().unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(
        output.status.code() == Some(code) && printed.contains(text),
        "{command:?}: {}: {printed}",
        output.status
    );
}

/// Stores a trace in a block. Returns the block's file and its partition.
async fn store_block(data: &Path) -> (PathBuf, u64) {
    let mut server = Running::start(&mut vivace(data)).await;
    server.send_spans(&trace(&["pay"], 120)).await;
    wait_until_ingested(&mut server).await;
    server.stop().await;

    let files = command(data, "blocks --files").output().unwrap().stdout;
    let blocks: Value =
        serde_json::from_slice(&command(data, "blocks --json").output().unwrap().stdout).unwrap();
    (String::from_utf8(files).unwrap().trim().into(), blocks[0]["partition"].as_u64().unwrap())
}

async fn wait_until_ingested(server: &mut Running) {
    while !server
        .get("/metrics")
        .await
        .unwrap()
        .text()
        .await
        .unwrap()
        .contains("vivace_ingester_spans_total 1")
    {
        server.wait_a_moment().await;
    }
}

#[tokio::test]
async fn an_answer_without_a_damaged_block_is_partial_in_every_form() {
    let data = tempfile::tempdir().unwrap();
    let (block, _) = store_block(data.path()).await;
    fs::write(block, "damaged").unwrap();

    let server = Running::start(&mut vivace(data.path())).await;
    server.send_spans(&trace(&["pay", "ship"], 100)).await;
    let lookup = format!("trace {TRACE}");
    for question in ["query {}", "query {}|rate()", "tags name", "services", "why", "why --errors", &lookup] {
        ends(&mut ask(&server, question), 3, "damaged");
        ends(ask(&server, question).arg("--json"), 3, "damaged");
    }
    ends(&mut ask(&server, "export"), 3, "the export is partial");
}

#[tokio::test]
async fn a_limit_of_the_server_makes_an_answer_partial_and_one_of_the_user_does_not() {
    let data = tempfile::tempdir().unwrap();
    let limits = [("VIVACE_QUERY_FRONTEND_TAGS_MAX", "2"), ("VIVACE_QUERY_FRONTEND_SERIES_MAX", "2")];
    let server = Running::start(vivace(data.path()).envs(limits)).await;
    server.send_spans(&trace(&["pay", "ship", "mail"], 120)).await;

    for question in ["tags name", "query {}|rate()by(name)"] {
        ends(&mut ask(&server, question), 3, "a limit of the server");
        ends(ask(&server, question).arg("--json"), 3, "a limit of the server");
    }

    ends(&mut ask(&server, "query {} --limit 1"), 0, "--limit lists more");
    ends(&mut ask(&server, "query {}|rate()with(sample=0.5)"), 0, "");
}

#[tokio::test]
async fn an_export_takes_a_trace_id_and_needs_all_of_its_output() {
    let data = tempfile::tempdir().unwrap();
    let server = Running::start(&mut vivace(data.path())).await;
    server.send_spans(&trace(&["pay"], 7200)).await;
    let export = format!("export {TRACE}");
    ends(&mut ask(&server, &export), 0, "exported 1 trace with 1 span\n");
    ends(&mut ask(&server, &format!("query {TRACE}")), 0, &format!("/trace/{TRACE}"));
    ends(&mut ask(&server, &format!("query {MISSING}")), 0, &format!("There is no trace {MISSING}"));

    let full = || File::options().write(true).open("/dev/full").unwrap();
    let closed = || io::pipe().unwrap().1;
    ends(ask(&server, &export).stdout(closed()), 0, "");
    ends(ask(&server, &export).stdout(full()), 1, "No space left");
    ends(ask(&server, &export).args(["-o", "/dev/full"]), 1, "No space left");
    ends(ask(&server, &export).args(["-o", "/dev/null"]), 0, "exported 1 trace");

    ends(ask(&server, "--help").stdout(full()), 1, "failed to write the output");
    ends(ask(&server, "query {}").stdout(full()), 1, "failed to write the output");
    ends(ask(&server, "query {}").stdout(closed()), 0, "");
    ends(ask(&server, "query {}").stderr(closed()), 0, TRACE);
}

#[tokio::test]
async fn an_export_has_shared_ids_as_they_were_stored_and_no_control_characters() {
    let data = tempfile::tempdir().unwrap();
    let server = Running::start(&mut vivace(data.path())).await;
    let mut request = trace(&["pay\u{9b}2J", "call"], 60);
    let client = &mut request["resourceSpans"][0]["scopeSpans"][0]["spans"][1];
    client["spanId"] = "0000000000000001".into();
    client["kind"] = 3.into();
    server.send_spans(&request).await;

    let export =
        || String::from_utf8(ask(&server, &format!("export {TRACE}")).output().unwrap().stdout).unwrap();
    let first = export();
    assert_eq!(first.matches(r#""spanId":"0000000000000001""#).count(), 2, "{first}");
    assert!(first.contains(r"pay\u009b2J"), "{first}");

    server.send_spans(&serde_json::from_str(&first).unwrap()).await;
    assert_eq!(export(), first);
}

#[tokio::test]
async fn the_hour_that_comes_twice_has_its_offsets() {
    let data = tempfile::tempdir().unwrap();
    let server = Running::start(&mut vivace(data.path())).await;
    let mut services = ask(&server, "services --start 2025-10-26T00:30:00Z --since 1h");
    ends(services.env("TZ", "Europe/Berlin"), 0, "02:30+02:00 to 2025-10-26 02:30+01:00");
}

#[tokio::test]
async fn a_trace_that_is_not_there_is_no_success() {
    let data = tempfile::tempdir().unwrap();
    let saved = tempfile::NamedTempFile::new().unwrap();
    let server = Running::start(&mut vivace(data.path())).await;
    server.send_spans(&trace(&["pay", &format!("order-{ORDER}")], 120)).await;

    ends(&mut ask(&server, &format!("trace {MISSING}")), 1, "there is no trace");
    ends(&mut ask(&server, &format!("trace {MISSING} --json")), 1, r#""message": "trace not found"#);

    fs::write(&saved, "an earlier export").unwrap();
    ends(ask(&server, &format!("export {MISSING} -o")).arg(saved.path()), 1, "there is no trace");
    assert_eq!(fs::read_to_string(&saved).unwrap(), "an earlier export");
    ends(&mut ask(&server, &format!("export {MISSING} {TRACE}")), 3, "exported 1 trace with 2 spans;");

    let url = format!("http://localhost/trace/{TRACE}");
    ends(&mut ask(&server, &format!("export {url} {TRACE}")), 0, "exported 1 trace with 2 spans\n");
    ends(&mut ask(&server, &format!("export {ORDER}")), 0, "exported 1 trace with 2 spans from");
    ends(
        &mut ask(&server, &format!("export {{trace:id=\"{TRACE}\"&&status=error}}")),
        0,
        "exported 0 traces",
    );
}

#[tokio::test]
async fn an_import_is_partial_if_a_skipped_file_may_have_traces() {
    let data = tempfile::tempdir().unwrap();
    let saved = tempfile::tempdir().unwrap();
    let server = Running::start(&mut vivace(data.path())).await;
    fs::write(saved.path().join("a.json"), trace(&["pay"], 120).to_string()).unwrap();
    fs::write(saved.path().join("README"), "Traces of the incident").unwrap();
    ends(ask(&server, "import").arg(saved.path()), 0, "README: it is not a trace file");

    let other = saved.path().join("b");
    for (content, reason) in
        [("PK\x03\x04", "unpack it first"), ("Span #0\n  Trace ID : 0af7", "no known format")]
    {
        fs::write(&other, content).unwrap();
        ends(ask(&server, "import").arg(saved.path()), 3, reason);
    }

    fs::remove_file(&other).unwrap();
    std::os::unix::fs::symlink("nowhere", &other).unwrap();
    ends(ask(&server, "import").arg(saved.path()), 3, "b: No such file");

    fs::remove_file(&other).unwrap();
    assert!(Command::new("mkfifo").arg(&other).status().unwrap().success());
    ends(ask(&server, "import").arg(saved.path()), 3, "b: a pipe is read only if it is named");
}

#[test]
fn the_log_of_a_container_is_partial_only_if_a_skipped_line_may_be_a_span() {
    let saved = tempfile::NamedTempFile::new().unwrap();
    let spans = trace(&["pay"], 120).to_string();

    for (line, code, message) in [
        ("INFO started", 0, "skipped 1 log line without spans"),
        (&spans[..80], 3, "line 1: the JSON is truncated"),
    ] {
        fs::write(&saved, format!("shop-1  | {line}\nshop-1  | {spans}\n")).unwrap();
        ends(command(Path::new("unused"), "trace").arg(saved.path()), code, message);
    }
}

#[tokio::test]
async fn a_replay_says_what_it_could_not_do() {
    let data = tempfile::tempdir().unwrap();
    let (block, partition) = store_block(data.path()).await;
    ends(&mut command(data.path(), "replay --partition all"), 3, "3 of 4 partitions were not changed");
    // Only the partition with the block is refused: its topic is not new.
    ends(&mut command(data.path(), "replay --new-topic --partition all"), 3, "1 of 4 partitions");

    // Not even root can delete a folder as a file.
    fs::remove_file(&block).unwrap();
    fs::create_dir(&block).unwrap();
    let discard = format!("replay --partition {partition} --discard-old");
    ends(&mut command(data.path(), &discard), 1, "failed to read block");
    ends(&mut command(data.path(), &format!("{discard} --force")), 3, "1 of 1 file could not be deleted");
    ends(&mut command(data.path(), &discard), 0, "0 blocks");
}

#[tokio::test]
async fn a_wrong_partition_or_bucket_does_not_pass_for_an_empty_one() {
    let data = tempfile::tempdir().unwrap();
    let other = tempfile::tempdir().unwrap();
    let (_, partition) = store_block(data.path()).await;
    let unused = (partition + 1) % 4;

    for task in ["blocks", "replay --discard-old", "replay --salvage", "replay --rejected"] {
        ends(&mut command(data.path(), &format!("{task} --partition 4")), 1, "there is no partition 4");
        ends(&mut command(data.path(), &format!("{task} --partition {unused}")), 0, "");
    }

    let url = format!("file://{}", other.path().display());
    for task in ["blocks", "replay --discard-old --partition all"] {
        ends(command(data.path(), task).env("VIVACE_STORAGE_URL", &url), 1, "vivace move");
    }
}

#[tokio::test]
async fn a_single_server_says_if_it_stops_with_unstored_spans() {
    let data = tempfile::tempdir().unwrap();
    let settings = [("VIVACE_FAIL_POINTS", "ingester.uploading=error"), ("VIVACE_INGESTER_DRAIN_MAX", "1s")];
    let mut server = Running::start(vivace(data.path()).envs(settings)).await;
    server.send_spans(&trace(&["pay"], 120)).await;
    wait_until_ingested(&mut server).await;

    assert_eq!(server.terminate().await.code(), Some(3));
    assert!(server.log().contains("stopped without storing the newest spans of 1 partition"));

    let server = Running::start(&mut vivace(data.path())).await;
    ends(&mut ask(&server, &format!("trace {TRACE}")), 0, "pay");
}

#[tokio::test]
async fn a_probe_that_is_stopped_early_is_partial() {
    let data = tempfile::tempdir().unwrap();
    let server = Running::start(&mut vivace(data.path())).await;
    let mut probe = ask(&server, "probe --for 1h --listen 127.0.0.1:0");
    let mut prober =
        Running::launch(probe.args(["--otlp", &server.ports()["otlp_grpc"].address]), "127.0.0.1:0");

    // The prober looks a trace up only after it is acknowledged.
    while !server.get("/metrics").await.unwrap().text().await.unwrap().contains("traces/{id}") {
        prober.wait_a_moment().await;
    }

    assert_eq!(prober.terminate().await.code(), Some(3));
    assert!(prober.log().contains("the last traces were not checked"));
}

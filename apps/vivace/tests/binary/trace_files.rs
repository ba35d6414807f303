//! `vivace trace FILE`, `vivace import` and `vivace export`. The formats are tested in vivace-trace-file.

use std::fs::{self, File};
use std::ops::Range;
use std::time::UNIX_EPOCH;

use serde_json::json;
use tempfile::TempDir;

use crate::running::{Running, vivace};

const COLLECTOR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../.tools/collector/otelcol");

/// A line for each trace, with a root and a failed child.
fn lines(traces: Range<u32>, days_ago: u64) -> String {
    let start = (UNIX_EPOCH.elapsed().unwrap().as_secs() - 60 - days_ago * 86_400) * 1_000_000_000;
    let line = |trace: u32| {
        let spans = [(1, "GET /cart", 0), (2, "SELECT", 2)].map(|(id, name, code)| {
            json!({"traceId": format!("{trace:a<32}"), "spanId": format!("{id:016}"), "name": name,
                "parentSpanId": (id > 1).then_some("0000000000000001"), "status": {"code": code},
                "startTimeUnixNano": start, "endTimeUnixNano": start + 5000})
        });
        format!("{}\n", json!({"resourceSpans": [{"scopeSpans": [{"spans": spans}]}]}))
    };
    traces.map(line).collect()
}

/// A shell in a folder whose file `input` is standard input.
struct Shell {
    server: Option<Running>,
    folder: TempDir,
}

impl Shell {
    fn with_files(files: &[(&str, &str)]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir_all(folder.path().join("saved/more")).unwrap();
        for (name, text) in [("input", "")].iter().chain(files) {
            fs::write(folder.path().join(name), text).unwrap();
        }
        Self { server: None, folder }
    }

    async fn with_server(self, settings: &[(&str, &str)]) -> Self {
        let server = Running::start(vivace(&self.folder.path().join("data")).envs(settings.to_vec())).await;
        Self { server: Some(server), ..self }
    }

    /// Checks the exit code and parts of the output, and returns standard output.
    #[track_caller]
    fn run(&self, arguments: &str, code: i32, parts: &[&str]) -> String {
        let mut command = vivace(self.folder.path());
        command.envs(
            self.server.iter().map(|server| ("VIVACE_ENDPOINT", server.ports()["http"].address.clone())),
        );
        command.current_dir(&self.folder).stdin(File::open(self.folder.path().join("input")).unwrap());
        let output = command.args(arguments.split_whitespace()).output().unwrap();
        let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        let has_parts = parts.iter().all(|part| stdout.contains(part) || stderr.contains(part));
        assert!(output.status.code() == Some(code) && has_parts, "{}\n{stdout}{stderr}", output.status);
        stdout
    }
}

#[test]
fn a_file_is_shown_without_a_server() {
    let shell =
        Shell::with_files(&[("input", &format!("oops\n{}", lines(1..4, 900))), ("notes.md", "# Notes")]);
    assert_eq!(shell.run("trace input", 3, &["input: line 1: ", "3 traces: --id"]).lines().count(), 3);
    shell.run("trace - --id 2a", 3, &["2aaaaaaaa", "SELECT"]);
    shell.run("trace input --id 7", 1, &["has no such trace"]);
    shell.run("trace notes.md", 1, &["notes.md has no spans"]);
    shell.run("trace missing.json", 1, &["cannot open missing.json"]);
}

#[tokio::test]
async fn a_folder_is_imported_within_the_limits_and_exported_again() {
    let damaged = format!("{}{{\"resourceSpans\":[\n{}", lines(1..20, 9), lines(20..40, 3));
    let files = [("saved/a", &*damaged), ("saved/more/b", &lines(40..51, 2)), ("saved/README", "Traces")];
    let limits =
        [("VIVACE_LIMITS_INGESTION_BYTES_RATE", "5KB"), ("VIVACE_LIMITS_INGESTION_BYTES_BURST", "5KB")];
    let shell = Shell::with_files(&files).with_server(&limits).await;
    let said = ["imported 100 spans from 2 files", "saved/a: line 20: ", "skipped saved/README"];
    let summary = shell.run("import saved saved/a", 3, &said);
    let query = summary.split_once("with: vivace ").unwrap().1;
    assert_eq!(shell.run(&format!("{query} --limit 99"), 0, &[]).matches("GET /cart").count(), 50);
    shell.run("import saved/more --json", 0, &["\"duplicateSpans\": 22", "\"spans\": 0"]);
    for file in ["out.jsonl", "out.gz", "out.zst"] {
        shell.run(
            &format!("export {{status=error}} --since 10d -o {file}"),
            0,
            &["50 traces with 100 spans"],
        );
        assert_eq!(shell.run(&format!("trace {file}"), 0, &[]).lines().count(), 50);
    }
    assert_eq!(shell.run("export --since 10d --limit 7", 0, &["more may match"]).lines().count(), 7);
    shell.run("export {}|rate()", 1, &["series, not traces"]);
}

#[tokio::test]
#[ignore = "needs the collector"]
async fn a_collector_reads_an_export_and_its_files_are_read() {
    let exporters = json!({
        "file/a": {"path": "a"},
        "file/b": {"path": "b", "format": "proto"},
        "file/c": {"path": "c", "compression": "zstd"},
        "file/d": {"path": "d", "format": "proto", "compression": "zstd"},
    });
    let pipeline =
        json!({"receivers": ["otlpjsonfile"], "exporters": ["file/a", "file/b", "file/c", "file/d"]});
    let config = json!({
        "receivers": {"otlpjsonfile": {"include": ["export"], "start_at": "beginning", "include_file_name": false}},
        "exporters": exporters,
        "service": {"telemetry": {"metrics": {"level": "none"}}, "pipelines": {"traces": pipeline}},
    });
    // The trace is too large for one line.
    let large = lines(1..2, 0).replace("\"name\":\"", &format!("\"name\":\"{}", "x".repeat(600_000)));
    let mut shell =
        Shell::with_files(&[("input", &large), ("config", &config.to_string())]).with_server(&[]).await;
    shell.run("import input", 0, &[]);
    shell.run("export -o export", 0, &["2 spans"]);
    let expected = shell.run("trace export --json", 0, &[]);
    let mut collector = tokio::process::Command::new(COLLECTOR);
    let _running =
        collector.arg("--config=config").current_dir(&shell.folder).kill_on_drop(true).spawn().unwrap();
    for file in ["a", "b", "c", "d"] {
        let mut read = vivace(shell.folder.path());
        read.args(["trace", file, "--json"]).current_dir(&shell.folder);
        while read.output().unwrap().stdout != expected.as_bytes() {
            shell.server.as_mut().unwrap().wait_a_moment().await;
        }
    }
}

#[tokio::test]
async fn expired_spans_stop_an_import_before_it_stores_any() {
    let shell = Shell::with_files(&[("input", &(lines(1..3, 0) + &lines(3..4, 3)))]);
    let shell = shell.with_server(&[("VIVACE_COMPACTOR_RETENTION", "2d")]).await;
    shell.run("import input", 1, &["nothing was imported: the retention of 2days may delete 2 of 6 spans"]);
    shell.run("import -", 1, &["stopped after 0 spans"]);
    shell.run("export", 0, &["exported 0 traces"]);
    shell.run("import - --allow-expired", 0, &["imported 6 spans", "may delete 2 of 6 spans"]);
}

#[tokio::test]
async fn rejected_spans_and_truncated_traces_give_exit_code_3() {
    let long = |trace, bytes| lines(trace..trace + 1, 0).replace("SELECT", &"x".repeat(bytes));
    let limits =
        [("VIVACE_LIMITS_TRACE_BYTES_MAX", "50KB"), ("VIVACE_QUERY_FRONTEND_TRACE_BYTES_MAX", "10KB")];
    let shell =
        Shell::with_files(&[("input", &(long(1, 60_000) + &long(2, 20_000)))]).with_server(&limits).await;
    shell.run("import input", 3, &["imported 3 spans", "left out 1 rejected span"]);
    shell.run("export", 3, &["trace 2aaa", "the export is partial"]);
}

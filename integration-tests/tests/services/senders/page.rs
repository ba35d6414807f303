//! The report on senders has the tables that the tests make, and the commands of the guide work.

use std::time::Duration;
use std::{env, fs};

use anyhow::ensure;
use tokio::process::Command;
use vivace_integration_tests::{Vivace, bounded, repository, vivace_binary};

use super::formats::{Port, Ports};
use super::outcome::Outcome;

const GUIDE: &str = "docs/guides/send-traces.md";
const REPORT: &str = "bench/reports/senders.md";
const HEAD: &str = "| sender | sent | spans | errors | attributes | events | links | differences |
| --- | --- | ---: | ---: | ---: | ---: | ---: | --- |\n";

fn read(page: &str) -> std::io::Result<String> {
    fs::read_to_string(repository().join(page))
}

/// Checks that no row has failed, and that the report has a table of just these rows.
pub(super) fn has_table(rows: Vec<(String, String, anyhow::Result<Outcome>)>) -> anyhow::Result<()> {
    let (mut table, mut failures, page) = (HEAD.to_owned(), Vec::new(), read(REPORT)?);
    for (sender, sent, outcome) in rows {
        match outcome {
            Ok(outcome) => table += &format!("| {sender} | {sent} | {outcome} |\n"),
            Err(error) => failures.push(format!("{sender}, {sent}: {error:#}")),
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n\n"));
    ensure!(page.contains(&format!("\n{table}\n")), "{REPORT} must have this table:\n\n{table}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary and curl"]
async fn requests_by_hand_make_their_traces() {
    bounded(Duration::from_secs(120), async {
        let (ports, page) = (Ports::free().unwrap(), read(GUIDE).unwrap());
        let vivace = Vivace::start(ports.options()).await.expect("vivace starts");
        let blocks = page.split("```sh\n").skip(1).filter_map(|rest| Some(rest.split_once("```")?.0));
        let scripts: Vec<_> = blocks.filter(|block| block.contains("curl ")).collect();
        assert_eq!(scripts.len(), 2, "one in OTLP, one in Zipkin's format");
        for script in scripts {
            let script = script
                .replace("http://localhost:4318", &vivace.otlp_http())
                .replace("localhost:9411", ports.of(Port::Zipkin));
            assert!(!script.contains("localhost"), "it would reach another server: {script}");
            let mut shell = Command::new("bash");
            shell.env_clear().env("PATH", env::var_os("PATH").unwrap());
            shell.env("BINARY", vivace_binary().unwrap()).env("VIVACE_ENDPOINT", vivace.api());
            shell.arg("-ec").arg(format!("vivace() {{ \"$BINARY\" \"$@\"; }}\n{script}"));
            let output = shell.kill_on_drop(true).output().await.unwrap();
            let printed = String::from_utf8_lossy(&output.stdout);
            assert!(output.status.success(), "{script}{printed}{}", String::from_utf8_lossy(&output.stderr));
            assert!(printed.contains("by-hand") && printed.contains("hello"), "{printed}");
        }
    })
    .await;
}

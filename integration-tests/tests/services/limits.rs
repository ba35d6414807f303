//! Limits of containers: every stage runs in a control group of the size of its container, on a real broker, S3 server
//! and Prometheus, while senders, queries, failures and operators use as much memory as possible. No stage may be
//! killed or end, no count may be wrong, errors may only report overload, and peaks must stay below the limits. Two
//! loads limit CPU as well, and measure it together with requests to the object store: `idle` and `steady`.
//!
//! `VIVACE_LIMITS=long` runs all loads; a list of parts of their names, such as `fat,backlog`, some of them. By default
//! a short form runs. A failed load does not stop the others. Results are kept in `target/tmp/limits.jsonl`;
//! `VIVACE_LIMITS_PAGES` names the folder of the pages `limits.md`, `throughput.md` and `store-requests.md`, for the
//! tables.

mod outcome;
mod queries;
mod query_kinds;
mod rows;
mod run;
mod sizing;
mod spans;
mod stages;
mod table;
mod usage;

use crate::limits::outcome::Outcome;
use crate::limits::rows::{LONG, Row, SHORT, SIZING};
use crate::limits::run::Run;
use crate::limits::table::Results;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary, Kafka, S3, Prometheus, root and control groups"]
async fn no_stage_takes_more_than_its_limits() {
    let results = Results::open();
    let requested = std::env::var("VIVACE_LIMITS").unwrap_or_default();
    let long = LONG.iter().chain(SIZING);
    let rows: Vec<&Row> = match requested.as_str() {
        "" => SHORT.iter().collect(),
        "long" => long.collect(),
        parts => long.filter(|row| parts.split(',').any(|part| row.name.contains(part))).collect(),
    };
    assert!(!rows.is_empty(), "no load is called {requested}");
    let is_chosen = std::env::var_os("VIVACE_TEST_BINARY").is_some();
    assert!(
        is_chosen || !rows.iter().any(|row| row.cpu_limited),
        "a development build takes several times the CPU: name one made with --release in VIVACE_TEST_BINARY"
    );
    let mut failed = Vec::new();
    for (number, row) in rows.iter().enumerate() {
        eprintln!("limits: {} ({} of {})", row.name, number + 1, rows.len());
        let outcome = take(row).await;
        results.note(row, &outcome).expect("results can be kept");
        if let Ok(pages) = std::env::var("VIVACE_LIMITS_PAGES") {
            results.publish(&pages).expect("the pages can be written");
        }
        eprintln!("{}", table::lines(row.name, &outcome.to_json()));
        for figures in &outcome.figures {
            if let Some(usage) = &figures.usage {
                eprintln!("limits: {}: {usage}", figures.name);
            }
        }
        let failures = outcome.failures();
        failed.extend(failures.into_iter().map(|failure| format!("{}: {failure}", row.name)));
    }
    assert!(failed.is_empty(), "{} failures:\n{}", failed.len(), failed.join("\n"));
}

async fn take(row: &Row) -> Outcome {
    let run = Run::start(row).await.unwrap_or_else(|error| panic!("{}: {error:#}", row.name));
    Box::pin(run.row(row)).await
}

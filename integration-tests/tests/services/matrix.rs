//! The fault matrix: each cell injects a fault into a process during a step, on a real broker and S3 server, while a
//! prober writes unique traces and reads them back by id, by search and by exact counts. Errors are allowed for a
//! while, wrong results never; after a fault, lag and errors must end in bounded time. Faults of metrics-generators are
//! checked by the counts in a real Prometheus.
//!
//! `VIVACE_MATRIX` selects cells: by default the most important ones; `all`; `missing` for those without a successful
//! result; or parts of names such as `ingester/zombie,broker`. Results are kept in `target/tmp/fault-matrix.jsonl`;
//! `VIVACE_MATRIX_PAGE` names the page for the table.

mod cell;
mod counting;
mod run;
mod table;

use std::time::Duration;

use vivace_integration_tests::bounded;

use crate::matrix::cell::Cell;
use crate::matrix::run::Run;
use crate::matrix::table::Results;

/// For one cell, and for the start and the end of a run.
const CELL_LIMIT: Duration = Duration::from_secs(120);
/// Until there are spans for a snapshot of a metrics-generator.
const SNAPSHOT_LIMIT: Duration = Duration::from_secs(300);
/// Number of cells between two audits of the running cluster. Each audit reads the whole ledger.
const AUDIT_EVERY: usize = 8;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary, Kafka, S3 and Prometheus"]
async fn every_acknowledged_span_is_found_once_whatever_fails() {
    let results = Results::open();
    let requested = std::env::var("VIVACE_MATRIX").unwrap_or_default();
    let chosen = |cell: &Cell| match requested.as_str() {
        "" => cell.telling(),
        "all" => true,
        "missing" => !results.good(*cell),
        parts => parts.split(',').any(|part| cell.to_string().contains(part)),
    };
    let cells: Vec<_> = Cell::all().filter(|cell| cell.possible().is_ok() && chosen(cell)).collect();
    assert!(!cells.is_empty(), "no cell is called {requested}");
    let limit = SNAPSHOT_LIMIT + CELL_LIMIT * u32::try_from(cells.len() + 2).expect("few cells");
    let body = async {
        let mut run = Run::start().await.expect("the cluster starts");
        for (number, cell) in cells.iter().enumerate() {
            eprintln!("matrix: {cell} ({} of {})", number + 1, cells.len());
            let outcome = run.cell(*cell).await;
            results.note(*cell, &outcome).expect("results can be kept");
            if let Ok(page) = std::env::var("VIVACE_MATRIX_PAGE") {
                results.publish(&page).expect("the page can be written");
            }
            match outcome {
                Ok(outcome) => eprintln!("matrix: {cell}: {outcome:.1?}"),
                Err(error) => panic!("{cell}: {error:#}"),
            }
            if (number + 1) % AUDIT_EVERY == 0 {
                run.audit(&[]).await.expect("the audit is clean while everything runs");
            }
        }
        let tally = run.finish().await.expect("what is stored is what was acknowledged");
        eprintln!("matrix: {tally:?}\n{}", results.table());
    };
    // In a box, as it is large.
    bounded(limit, Box::pin(body)).await;
}

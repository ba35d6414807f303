//! The fault matrix of three zones: links between them fail, while each zone takes spans and answers queries.
//! Errors are allowed for a while, but every answer must have all that was acknowledged before it was asked for.
//!
//! `VIVACE_ZONES` selects cells: by default the first; `all`; or names such as `lossy,flapping`. `VIVACE_ZONES_PAGE`
//! names the page for the table.

mod faults;
mod watch;

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use vivace_integration_tests::{
    Acknowledged, Load, LoadOptions, SHOP_SECONDS, Zones, bounded, eventually, leave_for_own_network,
    publish_table,
};

use self::faults::Fault;
use self::watch::{Seen, Watch};

const PARTITIONS: u32 = 6;
const BLOCK_AGE: Duration = Duration::from_secs(10);
/// For the start, and for each cell.
const STEP_LIMIT: Duration = Duration::from_secs(300);
const RECOVERY_LIMIT: Duration = Duration::from_secs(90);

#[test]
#[ignore = "needs the binary, Kafka, nft and network namespaces"]
fn every_answer_is_complete_whatever_fails_between_zones() {
    let name = "zones::every_answer_is_complete_whatever_fails_between_zones";
    if let Some(status) =
        leave_for_own_network([name, "--exact", "--ignored", "--nocapture"].map(Into::into)).unwrap()
    {
        return assert!(status.success(), "{status}");
    }

    let requested = std::env::var("VIVACE_ZONES").unwrap_or_else(|_| Fault::ALL[0].name().to_owned());
    let is_chosen = |fault: &Fault| requested.split(',').any(|name| name == "all" || name == fault.name());
    let faults: Vec<_> = Fault::ALL.into_iter().filter(is_chosen).collect();
    assert!(!faults.is_empty(), "no cell is called {requested}");

    let limit = STEP_LIMIT * u32::try_from(faults.len() + 1).unwrap();
    let table = tokio::runtime::Runtime::new().unwrap().block_on(bounded(limit, Box::pin(run(&faults))));
    let table = table.unwrap();
    eprintln!("{table}");
    if let Ok(page) = std::env::var("VIVACE_ZONES_PAGE") {
        publish_table(&page, &table).unwrap();
    }
}

/// Returns the table of results.
async fn run(faults: &[Fault]) -> anyhow::Result<String> {
    let mut zones = Zones::start(|options| options.partitions(PARTITIONS).blocks_every(BLOCK_AGE)).await?;
    let noted = Arc::new(Acknowledged::default());

    let mut table = "| fault | right answers | errors | of these, in the other zones | longest wait there, s | recovery, s | |\n\
                     | --- | ---: | ---: | ---: | ---: | ---: | --- |\n"
        .to_owned();
    for (number, fault) in faults.iter().enumerate() {
        eprintln!("zones: {}", fault.name());
        let row = Box::pin(cell(&mut zones, &noted, *fault, number as u64)).await.context(fault.name())?;
        eprintln!("zones: {row}");
        writeln!(table, "{row}")?;
    }

    let audit = zones.zones[0].compactor.operate(&["audit"]).await?;
    ensure!(audit.status.success(), "the audit has found: {}", String::from_utf8_lossy(&audit.stdout));
    Ok(table)
}

/// Runs one fault under load, and returns its row.
async fn cell(
    zones: &mut Zones,
    noted: &Arc<Acknowledged>,
    fault: Fault,
    number: u64,
) -> anyhow::Result<String> {
    let mut loads = Vec::new();
    for (seed, zone) in (100 * number..).step_by(10).zip(&zones.zones) {
        let options =
            LoadOptions { senders: 2, spans: usize::MAX, spans_per_second: fault.spans_per_second(), seed };
        loads.push(Load::start(&zone.distributor.otlp_grpc(), noted, options)?);
    }
    let before = noted.span_count();
    let has_begun = || async {
        ensure!(noted.span_count() > before + 3000, "too few spans are acknowledged");
        Ok(())
    };
    eventually(RECOVERY_LIMIT, has_begun).await?;

    let watch = Watch::start(zones, noted);
    let note = fault.inject(zones, noted).await?.unwrap_or_default();
    let recovery = tokio::time::Instant::now();
    for zone in &mut zones.zones {
        for stage in zone.stages() {
            stage.wait_ready().await?;
        }
        let client = zone.frontend.client();
        let count = || async { Ok(client.count(watch::COUNT, SHOP_SECONDS).await?) };
        eventually(RECOVERY_LIMIT, count).await.context("no answer after the fault")?;
    }
    let recovered = recovery.elapsed().as_secs_f64();

    for load in loads {
        load.stop().await?;
    }
    let Seen { answers, errors, other_errors, other_wait } = watch.finish().await?;

    // While requests are on their way, a few spans too many do not show.
    let count = zones.zones[0].frontend.client().count(watch::COUNT, SHOP_SECONDS).await?;
    ensure!(
        count <= noted.sent_count() as u64,
        "{count} spans counted where {} were sent",
        noted.sent_count()
    );

    let name = fault.name();
    let wait = other_wait.as_secs_f64();
    Ok(format!("| {name} | {answers} | {errors} | {other_errors} | {wait:.0} | {recovered:.0} | {note} |"))
}

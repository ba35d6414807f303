//! Measures the watcher during an incident: its share of a core, and whether it finds only the fault.

use anyhow::{Result, ensure};
use tokio::time::Instant;
use vivace_api::changes::{ChangeKind, Overview};

use super::services::{FAULTY_SERVICE, service_name};
use super::{MINUTE, PAGE_MINUTES, Run, now, views};
use crate::process::metric;
use crate::stack::table::Row;

/// The fault begins this many seconds before the benchmark does.
pub(super) const FAULT_AGE: u64 = 2 * MINUTE;

const FAILURES: &str = "vivace_incidents_look_failures_total";

impl Run<'_> {
    pub(super) async fn watch(&mut self) -> Result<()> {
        // While the compactor still counts the past, the watcher has to scan it.
        self.deployment.wait_idle().await?;
        self.send_until(now(), self.company.rate).await?;

        self.deployment.start_watcher().await?;
        self.measure_rounds("its first minute", 1).await?;
        self.measure_rounds("the later minutes", self.company.watched_minutes).await?;

        let end = now().next_multiple_of(MINUTE);
        let range = end - PAGE_MINUTES * MINUTE..end;
        for view in [vec![views::total()], views::start_page()] {
            let row = self.ask("First answers during an incident", &view, &range).await?;
            self.tables.add(self.binary, row);
        }

        let response = views::changes().send(&self.deployment.api, &range).await?;
        ensure!(response.status.is_success(), "failed to list the changes: {}", response.text());
        let Overview { mut changes, message, .. } = serde_json::from_str(&response.text())?;
        changes.retain(|change| !matches!(change.kind, ChangeKind::Version | ChangeKind::NewError));

        let is_found = changes.iter().any(|change| change.service == service_name(FAULTY_SERVICE));
        let cells = vec![
            ("faults found", f64::from(u8::from(is_found)), 0),
            ("other changes", (changes.len() - usize::from(is_found)) as f64, 0),
        ];
        let notes: Vec<_> = changes.into_iter().map(|change| change.summary).chain(message).collect();
        self.tables.add(
            self.binary,
            Row { table: "Changes", name: "on the start page".into(), cells, note: notes.join("; ") },
        );
        Ok(())
    }

    /// Nobody else asks, so the processor time of the query-frontend and the querier is that of the watcher,
    /// and what they take when idle. A steady state has no failed rounds.
    async fn measure_rounds(&mut self, name: &str, minutes: u64) -> Result<()> {
        let failures_before = metric(&self.deployment.api, FAILURES).await?;
        let cpu_before = self.deployment.reading_cpu_seconds()?;
        let began = Instant::now();
        self.follow_clock(minutes * MINUTE).await?;

        let cpu_seconds = self.deployment.reading_cpu_seconds()? - cpu_before;
        let cells = vec![
            ("% of a core", 100.0 * cpu_seconds / began.elapsed().as_secs_f64(), 1),
            ("failed rounds", (metric(&self.deployment.api, FAILURES).await? - failures_before) as f64, 0),
        ];
        self.tables
            .add(self.binary, Row { table: "The watcher", name: name.into(), cells, note: String::new() });
        Ok(())
    }
}

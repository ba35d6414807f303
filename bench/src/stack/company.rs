//! Measures what a company's spans cost to store and to look at: 300 services, 6,000 operations and 3,000 pods.
//!
//! The past is sent as fast as it is stored. From then on the traffic follows the clock, so every question meets open
//! blocks and late spans. Sending pauses during a question, so that its processor time can be told from that of ingest.

mod deployment;
mod exports;
pub(super) mod services;
pub(super) mod traces;
mod viewing;
mod views;
mod watching;

use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::{Parser, value_parser};
use futures::future::try_join_all;
use serde_json::Value;
use tokio::time::Instant;
use vivace_model::{Clock, SystemClock};

use self::deployment::Deployment;
use self::exports::Exports;
use self::viewing::Webhook;
use super::ingest::SEAL_SECONDS;
use super::options::{Binary, Stack, binary, setting};
use super::requests::Query;
use super::table::{FAILED, Row, Tables};

const MINUTE: u64 = 60;
const DAY: u64 = 86_400;
/// The default range of the web page.
const PAGE_MINUTES: u64 = 15;

/// The benchmark.
#[derive(Parser, Debug)]
pub struct Company {
    /// A binary to measure, as PATH or NAME=PATH. With several, the tables have ratios to the first.
    #[arg(long = "binary", value_name = "BINARY", default_value = "target/release/vivace", value_parser = binary)]
    binaries: Vec<Binary>,
    /// Folder for the data of each binary.
    #[arg(long, default_value = "target/bench-company")]
    data: PathBuf,
    /// Run a process for each stage with the chart's memory limits, on Kafka and a delayed bucket.
    #[arg(long)]
    kafka: bool,
    /// Spans per second.
    #[arg(long, default_value_t = 15_000, value_parser = value_parser!(u64).range(1..))]
    rate: u64,
    /// Partitions of the spans topic.
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u32).range(1..))]
    partitions: u32,
    /// Minutes of the past that have the full rate.
    #[arg(long, default_value_t = 15, value_parser = value_parser!(u64).range(1..=1440))]
    minutes: u64,
    /// Minutes of live traffic before the first question. Late spans are recounted after four.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u64).range(..=1440))]
    live_minutes: u64,
    /// Further live minutes in which the watcher follows a slow service. It is measured in place of the views.
    #[arg(long, requires = "kafka", default_value_t = 0, value_parser = value_parser!(u64).range(..=1440))]
    watched_minutes: u64,
    /// Further live minutes with the watcher, and as many with a viewer of the start page and a slow service. They are
    /// measured in place of the views.
    #[arg(long, conflicts_with = "watched_minutes", default_value_t = 0)]
    #[arg(value_parser = value_parser!(u64).range(..=1440))]
    viewed_minutes: u64,
    /// Days before the past minutes, with new pods each day. Their views are measured, too.
    #[arg(long, default_value_t = 0, value_parser = value_parser!(u64).range(..=30))]
    days: u64,
    /// Spans per second of those days. The default gives each day most series, but smaller sketches than the full rate.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u64).range(1..))]
    rate_of_days: u64,
    /// One in this many exports of a pod is up to five minutes late; 0: none.
    #[arg(long, default_value_t = 1000)]
    late_one_in: u64,
    /// A setting for all processes, as NAME=VALUE.
    #[arg(long = "set", value_name = "SETTING", value_parser = setting)]
    settings: Vec<(String, String)>,
}

/// The measurements of one binary.
struct Run<'a> {
    company: &'a Company,
    binary: &'a Binary,
    deployment: Deployment<'a>,
    exports: Exports,
    tables: &'a mut Tables,
}

impl Company {
    /// Measures each binary, and passes the tables to `print`, also after a failure.
    ///
    /// # Errors
    /// When a process does not start, or the spans that it counts are not those that were sent.
    pub async fn run(&self, print: impl Fn(&str)) -> Result<()> {
        let mut tables = Tables::default();
        let measured = Box::pin(self.measure(&mut tables)).await;
        print(&tables.to_string());
        measured
    }

    async fn measure(&self, tables: &mut Tables) -> Result<()> {
        for binary in &self.binaries {
            let webhook = Webhook::start().await?;
            let options = self.stack(binary, &webhook)?;
            let mut deployment = if self.kafka {
                Deployment::on_kafka(&options, binary).await?
            } else {
                Deployment::on_folder(&options, binary).await?
            };
            deployment.api.timeout = Duration::from_mins(11);

            let first = now() - self.minutes * MINUTE - self.days * DAY;
            let mut exports = Exports::starting(first, self.late_one_in);
            exports.faulty_since = (self.watched_minutes > 0).then(|| now() - watching::FAULT_AGE);

            let mut run = Run { company: self, binary, deployment, exports, tables };
            run.store().await?;
            if self.watched_minutes > 0 {
                run.watch().await?;
            } else if self.viewed_minutes > 0 {
                run.view(&webhook).await?;
            } else {
                run.look("First answers for 15 minutes", MINUTE, PAGE_MINUTES).await?;
                if self.days > 0 {
                    run.look("First answers for all days", DAY, self.days).await?;
                }
            }
            run.report_processes()?;
            run.check_total(first).await?;
        }
        Ok(())
    }

    fn stack(&self, binary: &Binary, webhook: &Webhook) -> Result<Stack> {
        // The past goes by faster than the clock, so blocks are sealed at the size that they would have by their age.
        let rows = (self.rate * SEAL_SECONDS).div_ceil(self.partitions.into()).to_string();
        let mut own = vec![
            ("VIVACE_INGESTER_ROWS_MAX", rows.as_str()),
            ("VIVACE_COMPACTOR_RETENTION", "0s"),
            ("VIVACE_QUERY_FRONTEND_QUERY_TIMEOUT", "10m"),
        ];
        if self.viewed_minutes > 0 {
            own.extend([("VIVACE_INCIDENTS_WATCH", "true"), ("VIVACE_INCIDENTS_WEBHOOK_URL", &webhook.url)]);
        }
        let defaults = Stack::with_settings(binary, &own, &self.settings)?;
        Ok(Stack { data: self.data.clone(), partitions: self.partitions, ..defaults })
    }
}

impl Run<'_> {
    async fn store(&mut self) -> Result<()> {
        let Company { days, rate, rate_of_days, live_minutes, .. } = *self.company;
        self.send_until(self.exports.second + days * DAY, rate_of_days).await?;
        self.send_until(now(), rate).await?;
        self.follow_clock(live_minutes * MINUTE).await?;

        let millions = self.exports.spans as f64 / 1e6;
        let cells = vec![("CPU-s per million spans", self.deployment.cpu_seconds()? / millions, 1)];
        let note = format!("{} spans", self.exports.spans);
        self.tables
            .add(self.binary, Row { table: "Storing", name: "with merges and counts".into(), cells, note });
        Ok(())
    }

    async fn follow_clock(&mut self, seconds: u64) -> Result<()> {
        let end = now() + seconds;
        while self.exports.second < end {
            tokio::time::sleep(Duration::from_secs(1)).await;
            self.send_until(now(), self.company.rate).await?;
        }
        Ok(())
    }

    /// Lets the processes catch up after each set of blocks, as they would in real time.
    async fn send_until(&mut self, end: u64, rate: u64) -> Result<()> {
        let seconds = (SEAL_SECONDS * self.company.rate).div_ceil(rate);
        while self.exports.second < end {
            let payload = self.exports.until(end.min(self.exports.second + seconds), rate);
            self.deployment.send(payload).await?;
            // Pauses would look like an outage to the watcher.
            if self.company.watched_minutes + self.company.viewed_minutes == 0 {
                self.deployment.wait_idle().await?;
            }
        }
        Ok(())
    }

    /// Asks for whole periods of `step` seconds, the last of which is still open.
    async fn look(&mut self, table: &'static str, step: u64, periods: u64) -> Result<()> {
        let queries = views::all(step);
        let mut first_viewers = Vec::new();
        for view in queries.chunk_by(|a, b| a.name == b.name) {
            self.send_until(now(), self.company.rate).await?;
            let end = now().next_multiple_of(step);
            let range = end - periods * step..end;

            // Whoever looks first pays for the newest minutes. The slowest such look has a row of its own.
            first_viewers.push(self.ask(table, &[views::total()], &range).await?);
            self.deployment.wait_idle().await?;

            let row = self.ask(table, view, &range).await?;
            self.tables.add(self.binary, row);
        }

        let seconds = |row: &Row| row.cells[0].1;
        if let Some(slowest) = first_viewers.into_iter().max_by(|a, b| seconds(a).total_cmp(&seconds(b))) {
            self.tables.add(self.binary, slowest);
        }
        Ok(())
    }

    /// Sends the requests of a view at once, and then again.
    async fn ask(&mut self, table: &'static str, view: &[Query], range: &Range<u64>) -> Result<Row> {
        let api = self.deployment.api.clone();
        let send_all = || try_join_all(view.iter().map(|query| query.send(&api, range)));

        let cpu_before = self.deployment.cpu_seconds()?;
        let began = Instant::now();
        let responses = send_all().await?;
        let seconds = began.elapsed().as_secs_f64();
        let cpu_between = self.deployment.cpu_seconds()?;
        let repeated = send_all().await?;

        let mut requests = 0;
        for response in responses.iter().filter(|response| response.status.is_success()) {
            requests += response.cost::<u64>("store_requests")?;
        }
        let cells = vec![
            ("seconds", seconds, 2),
            ("CPU-s", cpu_between - cpu_before, 2),
            ("requests", requests as f64, 0),
            ("second viewer, CPU-s", self.deployment.cpu_seconds()? - cpu_between, 2),
        ];
        let failure = responses.iter().chain(&repeated).find(|response| !response.status.is_success());
        let note =
            failure.map(|response| format!("{FAILED}: {}", response.text().trim())).unwrap_or_default();
        Ok(Row { table, name: view[0].name.into(), cells, note })
    }

    fn report_processes(&mut self) -> Result<()> {
        for (name, cpu_seconds, peak_bytes) in self.deployment.usage()? {
            let cells = vec![
                ("CPU-s per million spans", cpu_seconds * 1e6 / self.exports.spans as f64, 1),
                ("peak MiB", (peak_bytes >> 20) as f64, 0),
            ];
            self.tables.add(
                self.binary,
                Row { table: "The whole run", name: name.into(), cells, note: String::new() },
            );
        }
        Ok(())
    }

    /// Asks day by day, to stay within the limit on the range of a query.
    async fn check_total(&mut self, first: u64) -> Result<()> {
        let query = Query::new("all spans", "/api/metrics/query", Some("{ } | count_over_time()"));
        let mut counted = 0;
        for day in first / DAY..=now() / DAY {
            let response = query.send(&self.deployment.api, &(day * DAY..(day + 1) * DAY)).await?;
            ensure!(response.status.is_success(), "failed to count the spans: {}", response.text());
            let answer: Value = serde_json::from_str(&response.text())?;
            counted += answer["series"][0]["value"].as_f64().unwrap_or_default() as u64;
        }
        ensure!(counted == self.exports.spans, "{counted} of {} spans are counted", self.exports.spans);
        Ok(())
    }
}

fn now() -> u64 {
    SystemClock.now().as_secs()
}

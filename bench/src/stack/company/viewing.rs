//! Measures live operation with the watcher: alone, and then with a viewer of the start page while a service is slow.

use std::sync::{Arc, OnceLock};

use anyhow::{Result, ensure};
use axum::Router;
use futures::future::try_join_all;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::services::{FAULTY_SERVICE, service_name};
use super::{MINUTE, PAGE_MINUTES, Run, now, views};
use crate::stack::table::Row;

/// The start page loads again after this many seconds.
const RELOAD_SECONDS: u64 = 30;
const TABLE: &str = "Live, with the watcher";

/// Takes the messages of the watcher.
pub(super) struct Webhook {
    pub(super) url: String,
    /// The Unix second of the first message about the faulty service.
    told_at: Arc<OnceLock<u64>>,
    _task: JoinSet<std::io::Result<()>>,
}

impl Webhook {
    pub(super) async fn start() -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}/", listener.local_addr()?);

        let told_at = Arc::new(OnceLock::new());
        let first = Arc::clone(&told_at);
        let router = Router::new().fallback(async move |message: String| {
            if message.contains(&service_name(FAULTY_SERVICE)) {
                first.get_or_init(now);
            }
        });

        let mut task = JoinSet::new();
        task.spawn(async move { axum::serve(listener, router).await });
        Ok(Self { url, told_at, _task: task })
    }
}

impl Run<'_> {
    pub(super) async fn view(&mut self, webhook: &Webhook) -> Result<()> {
        if self.company.kafka {
            self.deployment.start_watcher().await?;
        }
        // The watcher's first rounds read the past.
        self.follow_clock(2 * MINUTE).await?;
        self.measure_live("alone", false).await?;

        let fault_at = self.exports.second;
        self.exports.faulty_since = Some(fault_at);
        self.measure_live("with a viewer", true).await?;

        let seconds = webhook.told_at.get().map(|told_at| told_at.saturating_sub(fault_at) as f64);
        let row = Row {
            table: "The slow service",
            name: "from the fault to its message".into(),
            cells: vec![("seconds", seconds.unwrap_or(f64::NAN), 0)],
            note: if seconds.is_some() { "" } else { "no message" }.into(),
        };
        self.tables.add(self.binary, row);
        Ok(())
    }

    async fn measure_live(&mut self, name: &str, has_viewer: bool) -> Result<()> {
        let cpu_before = self.deployment.cpu_seconds()?;
        let spans_before = self.exports.spans;
        let requests_before = self.deployment.store_requests().await?;

        let mut loads = Vec::new();
        for _ in 0..self.company.viewed_minutes * MINUTE / RELOAD_SECONDS {
            if has_viewer {
                loads.push(self.load_start_page().await?);
            }
            self.follow_clock(RELOAD_SECONDS).await?;
        }

        let millions = (self.exports.spans - spans_before) as f64 / 1e6;
        let requests = self.deployment.store_requests().await? - requests_before;
        let cells = vec![
            ("CPU-s per million spans", (self.deployment.cpu_seconds()? - cpu_before) / millions, 1),
            ("store requests a minute", requests as f64 / self.company.viewed_minutes as f64, 0),
            ("first load, CPU-s", loads.first().copied().unwrap_or_default(), 2),
            ("mean load, CPU-s", loads.iter().sum::<f64>() / loads.len().max(1) as f64, 2),
        ];
        self.tables.add(self.binary, Row { table: TABLE, name: name.into(), cells, note: String::new() });
        Ok(())
    }

    /// Returns its CPU-seconds.
    async fn load_start_page(&mut self) -> Result<f64> {
        let end = now();
        // The page starts its range at a whole minute.
        let range = (end / MINUTE - PAGE_MINUTES) * MINUTE..end;
        let page = views::start_page();

        let cpu_before = self.deployment.cpu_seconds()?;
        let responses =
            try_join_all(page.iter().map(|query| query.send(&self.deployment.api, &range))).await?;
        for response in responses {
            ensure!(response.status.is_success(), "failed to load the start page: {}", response.text());
        }
        Ok(self.deployment.cpu_seconds()? - cpu_before)
    }
}

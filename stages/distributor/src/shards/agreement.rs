//! Lets distributors agree on shards. Each reports its tenants' bytes and its whole schedule on the usage topic, and
//! merges the schedules of the others.
//! Owns: these records, the rates of tenants, and the schedule with which a distributor starts.
//! Guarantee: in doubt a tenant has all partitions, as it has with writers that know no automatic shards.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::convert::Infallible;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};
use vivace_log::{LogError, NewRecord, Record, SharedLog};
use vivace_model::{Clock, Offset, Partition, TenantId, causes};
use vivace_runtime::LogThrottle;

use super::Shards;
use super::schedule::Schedule;
use super::unreported::{Sample, Unreported};
use crate::metrics::Metrics;

/// Pause between reports, and after a failed read.
const INTERVAL: Duration = Duration::from_secs(1);
/// Pause after a failed report. Each refusal may cost a new client of Kafka.
const FAILED_INTERVAL: Duration = Duration::from_secs(5);
/// Timeout of a report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause between comparisons of the reports with the spans topic.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// The usage topic may be silent for this time, as during an election, before its missing reports count.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// Timeout for finding the schedule at the start.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Records at the end of the usage topic in which a starting distributor looks for the schedule.
const RECALLED_RECORDS: u64 = 64;
/// An older report does not tell who writes to the spans topic now.
const RECALLED_AGE_MAX: Duration = Duration::from_hours(1);
/// Time constant of the moving average of a tenant's rate.
const AVERAGE_SECONDS: f64 = 30.0;
/// Rates below this many bytes per second are forgotten.
const RATE_MIN: f64 = 100.0;
/// Most tenants whose bytes are in a report. Those that sent most come first.
const TENANTS_MAX: usize = 1000;
/// Concurrent requests for watermarks.
const WATERMARKS_AT_ONCE: usize = 4;
/// Bytes to read at once.
const READ_BYTES_MAX: usize = 1 << 20;
const PARTITION: Partition = Partition(0);

/// A record of the usage topic, as JSON. Its counts are those since the previous report.
#[derive(Debug, Serialize, Deserialize)]
struct Report {
    records: u64,
    bytes: BTreeMap<TenantId, u64>,
    shards: Schedule,
}

/// Keeps the shards of this distributor equal to those of the others.
#[derive(Debug)]
pub(crate) struct Agreement {
    pub(crate) shards: Arc<Shards>,
    pub(crate) log: SharedLog,
    pub(crate) spans_topic: String,
    pub(crate) usage_topic: String,
    pub(crate) partitions: watch::Receiver<u32>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) metrics: Metrics,
    pub(crate) warnings: LogThrottle,
}

/// The sum of all reports, including our own.
#[derive(Debug)]
struct Totals {
    records: u64,
    /// Bytes per second, as a moving average.
    rates: HashMap<TenantId, f64>,
    /// When the last report was read.
    read_at: Instant,
}

impl Agreement {
    /// Finds the schedule. Call it before the first request.
    pub(crate) async fn join(&self) {
        let find = async {
            loop {
                match self.find_schedule().await {
                    Ok(schedule) => return schedule,
                    Err(error) => self.failed(&error),
                }
                sleep(INTERVAL).await;
            }
        };
        let found = timeout(JOIN_TIMEOUT, find).await.inspect_err(|elapsed| self.failed(elapsed));
        *self.shards.schedule.write() =
            found.ok().flatten().unwrap_or_else(|| Schedule::of_used_topic(self.clock.now()));
        // A distributor that finds our spans must find our schedule, too.
        self.report(&mut 0).await;
    }

    /// None if the spans topic was written without a schedule.
    async fn find_schedule(&self) -> Result<Option<Schedule>, LogError> {
        match self.recall().await? {
            Some(schedule) => Ok(Some(schedule)),
            None if self.written().await? == 0 => Ok(Some(Schedule::default())),
            // The first distributor may have started meanwhile.
            None => self.recall().await,
        }
    }

    /// The schedule of the newest reports.
    async fn recall(&self) -> Result<Option<Schedule>, LogError> {
        let kept = self.log.watermarks(&self.usage_topic, PARTITION).await?;
        let from = kept.start.max(Offset(kept.end.0.saturating_sub(RECALLED_RECORDS)));
        let mut reader = self.log.read(&self.usage_topic, PARTITION, from).await?;
        let mut schedule: Option<Schedule> = None;
        while reader.position() < kept.end {
            let mut records = reader.next(READ_BYTES_MAX).await?;
            records.retain(|record| self.clock.now().since(record.timestamp) < RECALLED_AGE_MAX);
            reports(&records).for_each(|report| schedule.get_or_insert_default().merge(report.shards));
        }
        Ok(schedule)
    }

    /// Runs beside `serving`, and reports the last records when that has ended.
    pub(crate) async fn run_during<T>(&self, serving: impl Future<Output = T>) -> T {
        let totals = Mutex::new(Totals { records: 0, rates: HashMap::new(), read_at: Instant::now() });
        let mut reported = 0;
        let served = tokio::select! {
            biased;
            served = serving => served,
            never = self.keep_reading(&totals) => match never {},
            never = self.keep_reporting(&totals, &mut reported) => match never {},
            never = self.watch_writers(&totals) => match never {},
        };
        if reported < self.metrics.records_appended.get() {
            self.report(&mut reported).await;
        }
        served
    }

    async fn keep_reporting(&self, totals: &Mutex<Totals>, reported: &mut u64) -> Infallible {
        let (mut adjusted, mut pause) = (Instant::now(), INTERVAL);
        loop {
            sleep(pause).await;
            self.adjust(&mut totals.lock(), adjusted.elapsed());
            adjusted = Instant::now();
            pause = if self.report(reported).await { INTERVAL } else { FAILED_INTERVAL };
        }
    }

    /// Adjusts the schedule to the rates.
    fn adjust(&self, totals: &mut Totals, elapsed: Duration) {
        let (now, decay) = (self.clock.now(), (-elapsed.as_secs_f64() / AVERAGE_SECONDS).exp());
        let partitions = *self.partitions.borrow();
        let mut schedule = self.shards.schedule.write();
        schedule.expire(now);
        totals.rates.retain(|tenant, rate| {
            *rate *= decay;
            if let Some(size) = schedule.adjust(tenant, *rate, now) {
                info!(%tenant, partitions = size.min(partitions), "the shard of a tenant grows with its rate");
            }
            *rate >= RATE_MIN
        });
        let is_suspended = schedule.is_suspended(now);
        match (self.metrics.shards_suspended.set(is_suspended.into()), is_suspended) {
            (0, true) => info!(
                "automatic shards are suspended: tenants use all partitions until only distributors that agree on \
                 shards have written spans for 25 hours (docs/reference/limits.md)"
            ),
            (1, false) => info!("automatic shards are in use: small tenants have one partition from now on"),
            _ => {}
        }
    }

    /// Appends a report, and returns whether that worked. `reported` counts the records of earlier reports.
    async fn report(&self, reported: &mut u64) -> bool {
        let mut sent: Vec<_> = std::mem::take(&mut *self.shards.sent.lock()).into_iter().collect();
        sent.sort_unstable_by_key(|(_, bytes)| Reverse(*bytes));
        let report = Report {
            records: self.metrics.records_appended.get() - *reported,
            bytes: sent.into_iter().take(TENANTS_MAX).collect(),
            shards: self.shards.schedule.read().clone(),
        };
        let value = serde_json::to_vec(&report).expect("its keys are strings").into();
        let record = NewRecord { partition: PARTITION, key: None, headers: Vec::new(), value };
        let appended = timeout(REPORT_TIMEOUT, self.log.append(&self.usage_topic, vec![record])).await;
        match &appended {
            Ok(Ok(_)) => *reported += report.records,
            Ok(Err(error)) => self.failed(error),
            Err(elapsed) => self.failed(elapsed),
        }
        matches!(appended, Ok(Ok(_)))
    }

    async fn keep_reading(&self, totals: &Mutex<Totals>) -> Infallible {
        let mut position = Offset(u64::MAX);
        loop {
            let Err(error) = self.read(totals, &mut position).await;
            self.failed(&error);
            sleep(INTERVAL).await;
        }
    }

    /// Reads reports from `position` on, or from the nearest offset that the topic has.
    async fn read(&self, totals: &Mutex<Totals>, position: &mut Offset) -> Result<Infallible, LogError> {
        let kept = self.log.watermarks(&self.usage_topic, PARTITION).await?;
        *position = (*position).clamp(kept.start, kept.end);
        let mut reader = self.log.read(&self.usage_topic, PARTITION, *position).await?;
        loop {
            let records = reader.next(READ_BYTES_MAX).await?;
            *position = reader.position();
            for report in reports(&records) {
                self.shards.schedule.write().merge(report.shards);
                let mut totals = totals.lock();
                (totals.records, totals.read_at) =
                    (totals.records.saturating_add(report.records), Instant::now());
                for (tenant, bytes) in report.bytes {
                    *totals.rates.entry(tenant).or_default() += bytes as f64 / AVERAGE_SECONDS;
                }
            }
        }
    }

    /// Suspends automatic shards while somebody writes spans without them.
    async fn watch_writers(&self, totals: &Mutex<Totals>) -> Infallible {
        let mut unreported = Unreported::default();
        loop {
            if !(REPORT_TIMEOUT..SILENCE_MAX).contains(&totals.lock().read_at.elapsed()) {
                // The health check of the log reports partitions that do not answer.
                if let Ok(written) = self.written().await
                    && unreported.observe(Sample { written, reported: totals.lock().records })
                {
                    self.shards.schedule.write().suspend(self.clock.now());
                }
            }
            sleep(SAMPLE_INTERVAL).await;
        }
    }

    /// The number of records that were ever written to the spans topic.
    async fn written(&self) -> Result<u64, LogError> {
        let partitions = stream::iter(0..*self.partitions.borrow());
        let watermarks = partitions.map(|number| self.log.watermarks(&self.spans_topic, Partition(number)));
        let all: Vec<_> = watermarks.buffer_unordered(WATERMARKS_AT_ONCE).try_collect().await?;
        Ok(all.iter().map(|offsets| offsets.end.0).sum())
    }

    fn failed(&self, error: &(dyn Error + 'static)) {
        if self.warnings.is_due("shards") {
            warn!(
                topic = self.usage_topic,
                error = causes(error),
                "distributors cannot agree on shards; if this lasts, tenants use all partitions. Check that distributors \
                 may read and write the topic; this is logged once an hour"
            );
        }
    }
}

/// Skips the other records of the topic, which are about global rates.
fn reports(records: &[Record]) -> impl Iterator<Item = Report> {
    records.iter().filter_map(|record| serde_json::from_slice(&record.value).ok())
}

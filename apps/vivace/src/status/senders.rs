//! The senders that were refused recently: `/api/status/refusals`, and a section of the overview.
//! Owns: adding up the processes, and who sees what. Does not own: causes and remedies (vivace-distributor).
//! Guarantee: with multi-tenancy, the route describes only senders that were admitted for the caller's tenant. Of
//! senders without a known tenant, it has causes, counts and times.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::header;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use schemars::JsonSchema;
use serde::Serialize;
use tokio::sync::Mutex;
use tokio::time::Instant;
use vivace_access::{Mask, Routes};
use vivace_api::status::RefusedSenders;
use vivace_distributor::{RefusalCause, RefusalExample, RefusalTally, SenderRefusals};
use vivace_model::{Clock, TenantId, UnixNanos};
use vivace_query_frontend::openapi::{Content, Operation};

use super::samples::{self as metrics, Samples};
use super::sources::{Sources, TIMEOUT};

/// How long a cause is listed after its last refusal: long enough to run a program and then look at the page.
const LISTED_FOR: Duration = Duration::from_mins(10);
/// How long the refusals of other processes are cached. Any reader may ask, and a miss reads all their metrics.
const CACHED_FOR: Duration = Duration::from_secs(15);

pub(crate) const REFUSALS: Operation = Operation {
    path: "/api/status/refusals",
    summary: "Why senders were refused in the last ten minutes",
    response: Some(Content::json::<RecentRefusals>()),
    headers: &[],
    ..Operation::GET
};

/// The refusals that the caller may see.
#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct RecentRefusals {
    /// One entry for each cause.
    refused_senders: Vec<RefusedSenders>,
    /// Whether there are tenants. Then an entry without `tenant` may be about the senders of another.
    multitenant: bool,
}

/// The state of the route.
pub(super) struct Senders {
    pub(super) own: SenderRefusals,
    pub(super) sources: Sources,
    pub(super) multitenancy_enabled: bool,
    pub(super) clock: Arc<dyn Clock>,
    /// The refusals of `sources`, and when they were read. Locked while they are read again.
    pub(super) cache: Mutex<Option<(Instant, Vec<RefusalTally>)>>,
}

impl Senders {
    /// The route, below the prefix of the query API.
    pub(super) fn routes(self, prefix: &str) -> Routes {
        let path = format!("{prefix}{}", REFUSALS.path);
        Routes::default().route(&path, REFUSALS.need, get(show).with_state(Arc::new(self)))
    }

    async fn of_other_processes(&self) -> Vec<RefusalTally> {
        let mut cache = self.cache.lock().await;
        if let Some((_, tallies)) = cache.as_ref().filter(|(read, _)| read.elapsed() < CACHED_FOR) {
            return tallies.clone();
        }

        let samples = self.sources.samples(Instant::now() + TIMEOUT).await;
        let tallies = tallies_in(&samples);
        *cache = Some((Instant::now(), tallies.clone()));
        tallies
    }
}

async fn show(State(senders): State<Arc<Senders>>, request: Parts) -> Response {
    let mut tallies = senders.of_other_processes().await;
    tallies.extend(senders.own.tallies());

    if senders.multitenancy_enabled {
        let tenant = TenantId::of_request(request.headers.get_all(TenantId::HEADER));
        let own = tenant.as_ref().map_or("", |tenant| tenant.as_str());
        tallies.retain(|tally| tally.tenant.is_empty() || tally.tenant == own);
    }

    // An example may quote a span that the mask hides, or describe the sender of another tenant.
    let is_masked = request.extensions.get::<Mask>().is_some();
    for tally in &mut tallies {
        if is_masked || (senders.multitenancy_enabled && tally.tenant.is_empty()) {
            tally.example = RefusalExample::default();
        }
    }

    let refused_senders = recent(&tallies, senders.clock.now());
    (
        [(header::CACHE_CONTROL, "no-store")],
        Json(RecentRefusals { refused_senders, multitenant: senders.multitenancy_enabled }),
    )
        .into_response()
}

/// The refusals in the metrics of other processes. It skips the causes of newer versions.
pub(super) fn tallies_in(samples: &Samples) -> Vec<RefusalTally> {
    let tallies = samples.series(metrics::SENDER_REFUSALS).filter_map(|(labels, count)| {
        let (tenant, cause) = labels.split_once(' ')?;
        Some(RefusalTally {
            tenant: tenant.to_owned(),
            cause: RefusalCause::from_name(cause)?,
            count,
            last: UnixNanos::from_secs(samples.get(metrics::LAST_REFUSAL, labels)?),
            example: RefusalExample::default(),
        })
    });
    tallies.collect()
}

/// One entry for each recent cause. Their order is fixed, so that they do not move while somebody reads them.
pub(super) fn recent(tallies: &[RefusalTally], now: UnixNanos) -> Vec<RefusedSenders> {
    let since_secs = now.as_secs().saturating_sub(LISTED_FOR.as_secs());
    let mut entries = Vec::new();
    for cause in RefusalCause::ALL {
        let of_cause =
            tallies.iter().filter(|tally| tally.cause == cause && tally.last.as_secs() >= since_secs);
        let Some(latest) = of_cause.clone().max_by_key(|tally| tally.last) else { continue };

        entries.push(RefusedSenders {
            cause: cause.name().to_owned(),
            summary: cause.summary().to_owned(),
            remedy: cause.remedy().to_owned(),
            harmless: cause == RefusalCause::OtherSignal,
            count: of_cause.map(|tally| tally.count).sum(),
            last_unix_ms: latest.last.as_millis(),
            tenant: (!latest.tenant.is_empty()).then(|| latest.tenant.clone()),
            detail: latest.example.detail.clone(),
            address: latest.example.address.map(|address| address.to_canonical().to_string()),
            user_agent: latest.example.user_agent.clone(),
        });
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processes_are_added_up_until_their_refusals_are_old() {
        let page = r#"vivace_distributor_refusals_total{tenant="",cause="origin"} 2
vivace_distributor_last_refusal_timestamp_seconds{tenant="",cause="origin"} 1000
"#;
        let mut samples = Samples::of(page);
        samples.merge(Samples::of(page));
        let tallies = tallies_in(&samples);

        let entries = recent(&tallies, UnixNanos::from_secs(1600));
        assert_eq!(
            (entries[0].cause.as_str(), entries[0].count, entries[0].last_unix_ms),
            ("origin", 4, 1_000_000)
        );
        assert!(recent(&tallies, UnixNanos::from_secs(1601)).is_empty());
    }
}

//! Viewers who accept an older answer keep asking through the faults. Each answer has the spans that
//! had started and were acknowledged by its time, and none twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::http::Request;
use tokio::time::{Instant, sleep};
use vivace_api::Freshness;
use vivace_model::{Clock, Offset, TenantId, UnixNanos};

use crate::model::SpanKey;
use crate::reader::QueryPath;
use crate::searcher::Mood;
use crate::spans::{START_SECONDS, name_of, start_of};
use crate::world::World;

/// The pause between two looks of a viewer.
const PAUSE: Duration = Duration::from_secs(3);
/// `{ } | count_over_time() by (name)`
const QUERY: &str = "%7B%7D%7Ccount_over_time()by(name)";

/// The spans of a tenant that were acknowledged by each of some times.
type History = BTreeMap<UnixNanos, BTreeSet<SpanKey>>;

fn tenants(world: &World) -> BTreeSet<TenantId> {
    world.model.traces.iter().map(|trace| trace.tenant.clone()).collect()
}

/// Looks until the time is over. Returns the number of older answers.
pub(crate) async fn view(path: Arc<QueryPath>, until: Instant) -> u64 {
    let world = &path.world;
    let mut histories: BTreeMap<TenantId, History> = BTreeMap::new();
    let mut answers = 0;

    while Instant::now() < until {
        for tenant in tenants(world) {
            let history = histories.entry(tenant.clone()).or_default();
            history.insert(world.clock.now(), world.model.acked_of(&tenant));
            match check(&path, &tenant, history, Mood::Storm).await {
                Ok(is_older) => answers += u64::from(is_older),
                Err(error) => world.journal.note(format_args!("a viewer of {tenant}: {error}")),
            }
        }
        sleep(PAUSE).await;
    }
    answers
}

/// Once all is stored, the counts that have lived through the faults lack nothing.
pub(crate) async fn check_calm(world: &World, paths: &[Arc<QueryPath>]) -> u64 {
    sleep(vivace_query::Caller::AGE_MAX + PAUSE).await;

    let mut answers = 0;
    for path in paths {
        for tenant in tenants(world) {
            let checked = check(path, &tenant, &History::new(), Mood::Calm).await;
            answers +=
                u64::from(checked.unwrap_or_else(|error| world.fail(format_args!("a viewer: {error}"))));
        }
    }
    answers
}

/// Returns whether the answer was an older one.
async fn check(path: &QueryPath, tenant: &TenantId, history: &History, mood: Mood) -> Result<bool, String> {
    let world = &path.world;
    let range = format!("start={}&end={}", START_SECONDS / 60 * 60 - 3600, START_SECONDS / 60 * 60 + 3600);
    let url = format!("/api/metrics/query?q={QUERY}&{range}&maxAge=2m");
    let answer = path.json(tenant, Request::get(url)).await?;
    let Some(as_of) = answer[Freshness::AS_OF_HEADER].as_str() else { return Ok(false) };
    let mut seconds = (START_SECONDS - 120..=world.clock.now().as_secs()).map(UnixNanos::from_secs);
    let as_of =
        seconds.find(|time| vivace_query::rfc_3339(*time) == as_of).expect("it is a second of the run");

    world.look().await;
    let left = world.model.left_of(tenant, Offset(u64::MAX));
    let (mut least, most) = match mood {
        Mood::Storm => {
            let acked =
                history.range(..as_of).next_back().map(|(_, acked)| acked.clone()).unwrap_or_default();
            (&(&left.least & &acked) - &world.model.deleted(), world.model.logged_of(tenant))
        }
        Mood::Calm => (left.least, left.most),
    };
    least.retain(|(_, number)| start_of(*number) < as_of);

    let least = by_name(least.iter());
    let most = by_name(most.iter());
    let mut found = BTreeMap::new();
    for series in answer["series"].as_array().into_iter().flatten() {
        let name = series["labels"][0]["value"]["stringValue"].as_str().unwrap_or_default();
        found.insert(name.to_owned(), series["value"].as_f64().unwrap_or_default() as usize);
    }

    for name in least.keys().chain(found.keys()) {
        let [least, found, most] =
            [&least, &found, &most].map(|all| all.get(name).copied().unwrap_or_default());
        if !(least..=most).contains(&found) {
            world.fail(format_args!(
                "an answer for {tenant} as of {as_of:?} has {found} spans of {name}, expected {least} to {most}"
            ));
        }
    }
    Ok(true)
}

fn by_name<'a>(spans: impl Iterator<Item = &'a SpanKey>) -> BTreeMap<String, usize> {
    let mut by_name = BTreeMap::new();
    for (_, number) in spans {
        *by_name.entry(name_of(*number)).or_default() += 1;
    }
    by_name
}

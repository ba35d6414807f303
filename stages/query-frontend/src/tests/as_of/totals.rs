//! Snapshots and scans give the same totals, and each has all spans up to the time that it names.

use vivace_model::{Clock, Random};

use super::site::{CLIENT, SERVER, Site};
use super::*;
use crate::tests::fixture::PARTITIONS;

const STEPS: u64 = 10;

/// Filters with and without roles, each with the kinds of the spans that it matches.
const FILTERS: [(&str, &[i32]); 3] = [
    ("name = `reserve`", &[SERVER, CLIENT]),
    ("!span:healthCheck", &[SERVER, CLIENT]),
    ("span:request", &[SERVER]),
];
/// The ways to a total: `maxAge`, and a further condition. No count has `uncounted`, so the last one scans all blocks.
const PATHS: [(&str, &str); 4] = [("5m", ""), ("30s", ""), ("0s", ""), ("0s", " && span.uncounted = nil")];

/// Compares all totals with what was acknowledged. Returns whether any was an older one.
async fn check_totals(site: &Site, context: &str) -> bool {
    let now = site.clock.now();
    let mut has_older_answer = false;

    for (max_age, condition) in PATHS {
        for (filter, kinds) in FILTERS {
            let (total, as_of) = site.total(&format!("{filter}{condition}"), max_age).await;
            let as_of = as_of.unwrap_or(now);
            has_older_answer |= as_of < now;

            let matching = site.acknowledged.iter().filter(|span| kinds.contains(&span.kind));
            let all = matching.clone().count();
            let promised = matching.filter(|span| span.start.max(span.arrival) < as_of).count();
            assert!(
                (promised..=all).contains(&total),
                "{context}: {filter}{condition} with maxAge={max_age} has {total} of {all} spans, \
                 and {promised} are from before {}",
                rfc_3339(as_of)
            );
        }
    }
    has_older_answer
}

/// Partitions begin to get spans at different times, and store them at different paces or not at all. Some spans are
/// late, and some are forwarded again. Returns after how many steps an answer was an older one.
async fn run_history(seed: u64) -> u64 {
    let random = Random::seeded(seed);
    let below = |count: u64| u64::from_le_bytes(random.bytes()) % count;
    let first_steps = [0, 0, below(STEPS), below(STEPS)];
    let stores_one_in = [1, 1 + below(3), 1 + below(3), 1 + below(STEPS)];

    let mut site = Site::new(Options::default()).await;
    let mut delayed_copies: Vec<(u32, Vec<Span>)> = Vec::new();
    let mut older_answers = 0;

    for step in 0..STEPS {
        for (partition, spans) in std::mem::take(&mut delayed_copies) {
            site.send(partition, "third", spans).await;
        }

        for partition in (0..PARTITIONS).filter(|partition| step >= first_steps[*partition as usize]) {
            for _ in 0..below(4) {
                let age = if below(5) == 0 { below(500) } else { below(20) };
                let spans = site.trace(partition, 1 + age);
                site.send(partition, "first", spans.clone()).await;
                match below(4) {
                    0 => site.send(partition, "second", spans).await,
                    1 => delayed_copies.push((partition, spans)),
                    _ => {}
                }
            }
            if below(stores_one_in[partition as usize]) == 0 {
                site.store(partition).await;
            }
        }
        match below(6) {
            0 => site.fixture.count_spans().await,
            1 | 2 => {}
            _ => site.fixture.add_counts().await,
        }

        site.advance(31 + below(40)).await;
        older_answers += u64::from(check_totals(&site, &format!("seed {seed}, step {step}")).await);
    }

    older_answers
}

#[tokio::test(start_paused = true)]
async fn all_paths_agree_over_uneven_partitions_and_forwarded_copies() {
    let first_seed: u64 = std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap());

    let mut older_answers = 0;
    for seed in first_seed..first_seed + 5 {
        older_answers += Box::pin(run_history(seed)).await;
    }
    assert!(older_answers >= 5, "only {older_answers} answers were older ones");
}

//! The attempts of queries over a team's day and month.

use vivace_model::time_units::HOUR;
use vivace_model::{TenantId, UnixNanos};
use vivace_traceql_results::{Extent, LargeTraces, OrdinaryTraces};

use super::*;
use crate::request::SeriesQuery;
use crate::{Caller, Config, ParsedQuery, SeriesRequest};

const DAY_SPANS: f64 = 173e6;
const BY_STATEMENT: &str = "{} | rate() by (span.db.query.text) with(sample=true)";
const SELF_TIME: &str = "{} | max_over_time(span:selfTime) with(sample=true)";
const COMPARISON: &str = "{} | compare({ status = error }) with(sample=true)";

fn query(text: &str) -> SeriesQuery {
    let range = UnixNanos(240 * HOUR)..UnixNanos(264 * HOUR);
    let request =
        SeriesRequest { step: HOUR, ..SeriesRequest::new(ParsedQuery::parse(text.into()).unwrap(), range) };
    let caller = Caller::new(vec![TenantId::default()], None);
    request.plan(&caller, &Config::default(), Default::default()).unwrap()
}

fn sampled(spans: f64, unsampled_spans: f64) -> Inventory {
    let tiers = TIERS.map(|one_in| TierSize { one_in, spans: 1.25 * spans / f64::from(one_in) });
    Inventory { spans: spans + unsampled_spans, unsampled_spans, tiers, ..Inventory::default() }
}

fn unsampled(spans: f64) -> Inventory {
    Inventory { spans, unsampled_spans: spans, ..Inventory::default() }
}

fn sampling(query: &SeriesQuery, inventory: Inventory) -> Sampling<'_> {
    let hint = SampleHint::of(&query.query).unwrap_or(SampleHint::Exact);
    Sampling::new(hint, &query.query, &query.search, inventory)
}

/// The tier and the rate of each attempt; 1 where it has none.
fn attempts(text: &str, inventory: Inventory) -> Vec<(u32, u64)> {
    let attempts = sampling(&query(text), inventory).attempts();
    assert_eq!(attempts.iter().position(|attempt| attempt.spans_max.is_none()), Some(attempts.len() - 1));

    let weights = |attempt: &Attempt| (attempt.tier.unwrap_or(1), attempt.rate.map_or(1, SampleRate::one_in));
    attempts.iter().map(weights).collect()
}

#[test]
fn without_a_hint_that_means_something_a_query_is_exact() {
    for text in ["{} | compare({})", "{} | rate() with(sample=7.5)", "{} | rate() with(sample=false)"] {
        assert_eq!(attempts(text, sampled(DAY_SPANS, 0.0)), [(1, 1)], "{text}");
    }
}

#[test]
fn the_costlier_a_query_and_the_longer_its_range_the_sparser_is_its_tier() {
    let tiers =
        |spans| [BY_STATEMENT, SELF_TIME, COMPARISON].map(|text| attempts(text, sampled(spans, 0.0))[1].0);

    assert_eq!(tiers(DAY_SPANS / 24.0), [64, 64, 64]);
    assert_eq!(tiers(DAY_SPANS), [64, 512, 4096]);
    assert_eq!(tiers(30.0 * DAY_SPANS), [4096, 32_768, 32_768]);
    assert_eq!(tiers(300.0 * DAY_SPANS), [32_768; 3]);
}

#[test]
fn error_groups_begin_with_the_tier_for_few_matches() {
    let mut query = query(SELF_TIME);
    query.search.accept_errors();
    assert_eq!(sampling(&query, sampled(30.0 * DAY_SPANS, 0.0)).attempts()[1].tier, Some(4096));
}

#[test]
fn what_has_no_samples_is_read_exactly_only_if_that_is_cheap() {
    assert_eq!(attempts(BY_STATEMENT, sampled(DAY_SPANS, 1e6)), [(1, 1), (64, 1), (1, 128)]);
    assert_eq!(attempts(COMPARISON, sampled(DAY_SPANS, 1e6))[1], (4096, 32));

    assert_eq!(attempts(COMPARISON, unsampled(9e5)), [(1, 1), (1, 1)]);
    assert_eq!(attempts(COMPARISON, unsampled(27e6)), [(1, 1), (1, 64)]);
}

#[test]
fn rollups_stay_in_use_if_only_the_newest_blocks_are_too_many() {
    let by_name = "{} | rate() by (name) with(sample=true)";
    assert_eq!(attempts(by_name, sampled(DAY_SPANS, 9e6))[..3], [(1, 1), (1, 16), (64, 16)]);

    let query = query(by_name);
    let unsampled_since = Some(UnixNanos(263 * HOUR));
    let sampling = sampling(&query, Inventory { unsampled_since, ..sampled(DAY_SPANS, 9e6) });
    let attempts = sampling.attempts();
    let counted_until = [1, 2, 3].map(|number| sampling.omissions(&attempts[number]).counted_until);
    assert_eq!(counted_until, [unsampled_since, None, None]);
}

#[test]
fn a_query_that_needs_rollups_scans_all_that_has_no_digest_but_few_gaps() {
    let spans_max = |text, inventory| {
        let query = query(text);
        let attempts =
            Sampling::new(SampleHint::IfRolledUp, &query.query, &query.search, inventory).attempts();
        assert_eq!(attempts.iter().map(Attempt::one_in).collect::<Vec<_>>(), [None]);
        attempts[0].spans_max
    };

    assert_eq!(spans_max("{} | rate() by (name)", sampled(DAY_SPANS, 0.0)), Some(48e6));
    assert_eq!(spans_max("{} | rate() by (name)", unsampled(DAY_SPANS)), Some(DAY_SPANS + 48e6));
    assert_eq!(spans_max("{} | rate() by (span.db.query.text)", sampled(DAY_SPANS, 0.0)), None);
}

#[test]
fn a_fixed_share_uses_a_tier_only_if_that_is_at_least_as_dense() {
    let of_share = |share: &str| attempts(&BY_STATEMENT.replace("true", share), sampled(DAY_SPANS, 1000.0));
    assert_eq!(of_share("0.1"), [(1, 10)]);
    assert_eq!(of_share("0.01"), [(64, 1), (1, 100)]);
    assert_eq!(of_share("0.001"), [(512, 1), (1, 1000)]);

    // Rollups come first, but not at any price.
    assert_eq!(attempts("{} | rate() with(trace_sample=0.1)", unsampled(DAY_SPANS)), [(1, 1), (1, 10)]);
}

#[test]
fn few_matches_lead_to_a_denser_tier_within_the_budget() {
    let query = query(COMPARISON);
    let sampling = sampling(&query, sampled(DAY_SPANS, 0.0));
    let first = sampling.attempts()[1];

    assert_eq!(sampling.denser(&first, 1_000_000), None);
    let second = sampling.denser(&first, 10_000).unwrap();
    assert_eq!(second.tier, Some(512));
    assert_eq!(sampling.denser(&second, 10_000), None);
}

#[test]
fn few_matches_in_the_densest_tier_lead_to_an_exact_scan_of_hours_but_not_of_a_day() {
    let query = query(BY_STATEMENT);
    let denser = |spans, matches| {
        let sampling = sampling(&query, sampled(spans, 0.0));
        sampling.denser(&sampling.attempts()[1], matches).map(|attempt| attempt.one_in())
    };

    assert_eq!(denser(DAY_SPANS / 4.0, 0), Some(None));
    assert_eq!(denser(DAY_SPANS / 4.0, 1_000_000), None);
    assert_eq!(denser(DAY_SPANS, 0), None);
}

#[test]
fn thin_steps_of_an_aggregate_lead_to_no_exact_scan_but_a_thin_total_does() {
    let query = query(BY_STATEMENT);
    let sampling = sampling(&query, sampled(DAY_SPANS / 4.0, 0.0));
    let first = sampling.attempts()[1];
    let denser = |spans| sampling.denser_for_totals(&first, spans).map(|attempt| attempt.one_in());

    assert!(sampling.denser(&first, 64 * 1000).is_some());
    assert_eq!([100, 1000].map(denser), [Some(None), None]);
}

#[test]
fn a_comparison_without_stored_samples_scans_more_if_a_side_is_small() {
    let query = query(COMPARISON);
    let sampling = sampling(&query, unsampled(27e6));
    let first = sampling.attempts()[1];
    let denser = |spans| sampling.denser(&first, spans).map(|attempt| attempt.one_in());

    assert_eq!(denser(20_000), None);
    assert_eq!(denser(6400), Some(Some(16)));
    assert_eq!(denser(640), Some(None));
    assert_eq!(denser(0), Some(None));
}

#[test]
fn an_estimate_warns_of_large_traces_that_matter_and_of_which_it_may_have_none() {
    let warns = |query: &SeriesQuery, large_traces: f64, oversized_spans: f64| {
        let trace = |spans| LargeTraces { all: Extent::of_trace(spans, 0.0), ..LargeTraces::default() };
        let mut inventory = sampled(DAY_SPANS, 0.0);
        inventory.omissions[0].large.add(&trace(5000.0), large_traces);
        inventory.omissions[0].oversized = trace(oversized_spans);

        let sampling = sampling(query, inventory);
        assert!(!sampling.lacks_traces(&Attempt::default()));
        sampling.lacks_traces(&sampling.attempts()[1])
    };

    let mut query = query(BY_STATEMENT);
    assert_eq!([1.0, 100.0, 1000.0].map(|traces| warns(&query, traces, 0.0)), [false, true, false]);
    assert_eq!([40_000.0, 4e6].map(|spans| warns(&query, 0.0, spans)), [false, true]);

    let mask = vivace_traceql_evaluation::VisibleSpans::parse("{ name = `root` }").unwrap();
    query.search.caller = Caller::new(vec![TenantId::default()], Some(mask.into()));
    assert!(warns(&query, 100.0, 4e6));
}

#[test]
fn only_single_spans_without_a_sampled_scan_know_which_rare_ones_are_missing() {
    let knows = |text: &str, unsampled_spans: f64| {
        let mut inventory = sampled(DAY_SPANS, unsampled_spans);
        inventory
            .omissions
            .fill(Omissions { ordinary: Some(OrdinaryTraces::default()), ..Omissions::default() });

        let query = query(text);
        let sampling = sampling(&query, inventory);
        sampling.omissions(&sampling.attempts()[1]).ordinary.is_some()
    };

    assert!(knows(BY_STATEMENT, 0.0));
    assert!(!knows(BY_STATEMENT, 9e6));
    assert!(!knows(SELF_TIME, 0.0));
}

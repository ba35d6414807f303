//! Samples that skip row groups.

use vivace_proto::internal::SampleRate;
use vivace_proto::internal::search::Kind;

use super::fixture::Fixture;
use super::search_fixture::{counted, job, run, series, store, test_span};
use crate::Config;

#[tokio::test]
async fn a_sample_without_health_checks_skips_row_groups_and_still_knows_their_children() {
    let mut spans = Vec::new();
    for trace in 1..=128_u8 {
        let name = if trace % 4 == 0 { "GET /healthz" } else { "GET /cart" };
        spans.push(test_span(trace, 1, 0, trace.into(), name));
        spans.push(test_span(trace, 2, 1, trace.into(), "load"));
    }
    let fixture = Fixture::new(Config::default(), &[]).await;
    let blocks = [store(&fixture, "block", &spans, 16).await];

    let exact = series("{ !span:healthCheck } | count_over_time()");
    let mut sampled = exact.clone();
    let Some(Kind::Series(kind)) = &mut sampled.kind else { panic!("{sampled:?}") };
    kind.sample = Some(SampleRate { traces_one_in: 1, row_groups_one_in: 4 });

    assert_eq!(counted(&fixture, job(&exact, &blocks)).await, 192);
    let estimate = counted(&fixture, job(&sampled, &blocks)).await;
    assert!(estimate.abs_diff(192) <= 24, "{estimate}");

    let (_, of_all, _) = run(&fixture, job(&exact, &blocks)).await;
    let (_, of_sample, _) = run(&fixture, job(&sampled, &blocks)).await;
    assert!(3 * of_sample.row_groups_inspected < of_all.row_groups_inspected, "{of_sample:?}");
}

#[tokio::test]
async fn a_job_whose_steps_are_in_a_later_block_is_one_request_in_a_sample() {
    let fixture = Fixture::new(Config::default(), &[]).await;
    let mut blocks = Vec::new();
    for (id, name) in [(1, "job"), (2, "step")] {
        let spans: Vec<_> =
            (1..=128_u8).map(|trace| test_span(trace, id, id - 1, trace.into(), name)).collect();
        blocks.push(store(&fixture, name, &spans, 16).await);
    }

    let mut sampled = series("{ span:request && name = `step` } | count_over_time()");
    let Some(Kind::Series(kind)) = &mut sampled.kind else { panic!("{sampled:?}") };
    kind.sample = Some(SampleRate { traces_one_in: 1, row_groups_one_in: 4 });
    assert_eq!(counted(&fixture, job(&sampled, &blocks)).await, 0);
}

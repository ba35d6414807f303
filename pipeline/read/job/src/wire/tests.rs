//! Jobs and outcomes survive the wire.

use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{
    BlockRef, CountsJob, DigestLookup, DigestSection, FoundSeries, FoundTraces, NamedTrace, OutOfRangeBlocks,
    RareTraces, RecentSource, RemainingRowGroups, RowGroupPicks, ScanBlock, Search, Sources, StartWindow,
    StoredSamples, TraceSubset, TracesKind,
};

use super::*;

fn search() -> Search {
    let kind = Some(Kind::Traces(TracesKind { limit: 20, spans_max: 3 }));
    Search { tenant: "shop".into(), query: "{ }".into(), start: 10, end: 20, kind }
}

fn blocks() -> Vec<ScanBlock> {
    let block = BlockRef { path: "blocks/a.parquet".into(), bytes: 1000, rows: 10 };
    vec![ScanBlock { block: Some(block), row_groups: vec![2] }]
}

fn sources(joint_tenants: &[&str]) -> Sources {
    Sources {
        blocks: blocks(),
        recent: Some(RecentSource::default()),
        joint_tenants: joint_tenants.iter().map(|tenant| (*tenant).into()).collect(),
    }
}

fn full_traces(sources: Sources, seeds: TraceSeeds) -> Task {
    let out_of_range = Some(OutOfRangeBlocks::default());
    let is_gap = matches!(seeds, TraceSeeds::During(_));
    let near = is_gap.then_some(UnixNanos(5)..UnixNanos(25));
    Task::FullTraces(FullTraceScan { sources, near, out_of_range, seeds, is_gap, may_split: !is_gap })
}

fn named_trace(joint_tenants: &[&str]) -> Task {
    let named = NamedTrace { trace_id: vec![7; 16], ..NamedTrace::default() };
    full_traces(sources(joint_tenants), TraceSeeds::Named(Box::new(named)))
}

fn subjob() -> Task {
    let subset = TraceSubset { row_groups: vec![2], ..TraceSubset::default() };
    Task::Subjob(Subjob { blocks: blocks(), subset, may_split: true })
}

fn digest_tasks() -> [Task; 3] {
    let samples = StoredSamples { sections: vec![DigestSection::default()], one_in: 64, uniform: true };
    let near = Some(UnixNanos(5)..UnixNanos(25));

    [
        Task::Samples(SampleScan { samples, near, out_of_range: Some(OutOfRangeBlocks::default()) }),
        Task::Lookup(vec![DigestLookup::default()]),
        Task::Rollups(CountsJob::default()),
    ]
}

#[test]
fn every_kind_of_job_arrives_as_it_was_sent() {
    let mut tasks = vec![
        Task::Spans(sources(&[])),
        full_traces(sources(&[]), TraceSeeds::All),
        full_traces(sources(&["shop", "mail"]), TraceSeeds::Window(StartWindow { first: 1, last: 2 })),
        full_traces(sources(&[]), TraceSeeds::During(UnixNanos(1)..UnixNanos(2))),
        full_traces(sources(&[]), TraceSeeds::Rare(RareTraces::default())),
        full_traces(sources(&[]), TraceSeeds::Ongoing(UnixNanos(1)..UnixNanos(2))),
        named_trace(&[]),
        named_trace(&["shop", "mail"]),
        subjob(),
        Task::Draw(Draw { blocks: blocks(), picks: RowGroupPicks { first: 0.5, step: 2.0 } }),
        Task::Fetch(TraceFetch {
            sources: sources(&["shop", "mail"]),
            near: Some(UnixNanos(5)..UnixNanos(25)),
            out_of_range: None,
        }),
    ];
    tasks.extend(digest_tasks());

    for task in tasks {
        let job = Job { search: search(), task };
        assert_eq!(Job::of_message(job.clone().into_message()), Ok(job));
    }
}

#[test]
fn a_message_that_lacks_a_part_is_invalid() {
    assert_eq!(Job::of_message(SearchJob::default()), Err(InvalidJob("search")));
    assert_eq!(Job::of_message(SearchJob { search: Some(search()), task: None }), Err(InvalidJob("task")));
    assert_eq!(Task::of_message(TaskMessage::Draw(internal::Draw::default())), Err(InvalidJob("picks")));
}

#[test]
fn every_follow_up_arrives_apart_from_the_results() {
    let series = || vec![Found::Series(FoundSeries::default())];
    let traces = || vec![Found::Traces(FoundTraces::default())];

    for (results, follow_up) in [
        (series(), Some(FollowUp::Gaps(Vec::new()))),
        (series(), Some(FollowUp::DurationBounds(Default::default()))),
        (series(), Some(FollowUp::Gaps(vec![UnixNanos(1)..UnixNanos(2); 2]))),
        (Vec::new(), Some(FollowUp::Declined)),
        (Vec::new(), Some(FollowUp::TooLarge)),
        (Vec::new(), Some(FollowUp::RowGroups(vec![RemainingRowGroups::default()]))),
        (traces(), Some(FollowUp::Split(vec![internal::Subjob::default()]))),
        (traces(), None),
    ] {
        let outcome = JobOutcome { results, follow_up };
        assert_eq!(JobOutcome::of_parts(outcome.clone().into_parts()), outcome);
    }
}

#[test]
fn subjobs_in_several_parts_are_one_follow_up() {
    let part = Found::Subjobs(Subjobs { jobs: vec![internal::Subjob::default()] });

    let outcome = JobOutcome::of_parts(vec![part.clone(), part]);
    assert_eq!(outcome.follow_up, Some(FollowUp::Split(vec![internal::Subjob::default(); 2])));
}

//! Jobs and outcomes survive the wire, also those of the previous release.

use vivace_proto::internal::{
    self, BlockRef, CountsJob, DigestLookup, DigestSection, FoundTraces, NamedTrace, OutOfRangeBlocks,
    RareTraces, RecentSource, RemainingRowGroups, RowGroupPicks, ScanBlock, StartWindow, StoredSamples,
    SummariesKind, TraceSubset, TracesKind,
};

use super::*;

fn search(query: &str) -> Search {
    let kind = Some(Kind::Traces(TracesKind { limit: 20, spans_max: 3 }));
    Search { tenant: "shop".into(), query: query.into(), start: 10, end: 20, kind }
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
    Task::FullTraces(FullTraceScan { sources, near: None, out_of_range, seeds, is_gap, may_split: false })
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
        Task::Tail(internal::TailJob::default()),
    ];
    tasks.extend(digest_tasks());

    let mut jobs = Vec::new();
    for query in ["{ }", "{ span:selfTime > 1s }", "{ span:request }"] {
        jobs.extend(tasks.iter().map(|task| Job { search: search(query), task: task.clone() }));
    }

    let near = Some(UnixNanos(5)..UnixNanos(25));
    jobs.push(Job {
        search: Search { kind: Some(Kind::Summaries(SummariesKind::default())), ..search("") },
        task: Task::Fetch(TraceFetch { sources: sources(&["shop", "mail"]), near, out_of_range: None }),
    });

    for job in jobs {
        assert_eq!(Job::of_message(job.clone().into_message()), Ok(job));
    }
}

#[test]
fn release_0_6_has_the_search_of_a_subjob_or_a_named_trace_inside_these() {
    for task in [subjob(), named_trace(&[])] {
        let job = Job { search: search("{ }"), task };
        let mut sent = job.clone().into_message();
        let real = sent.search.replace(Search { kind: None, ..search("{ }") });
        if let Some(subset) = &mut sent.subset {
            subset.search = real;
        } else {
            sent.named.as_mut().unwrap().search = real;
        }

        assert_eq!(Job::of_message(sent), Ok(job));
    }
}

#[test]
fn a_message_without_a_search_is_invalid() {
    assert_eq!(Job::of_message(SearchJob::default()), Err(InvalidJob::NoSearch));
}

#[test]
fn every_follow_up_arrives_apart_from_the_results() {
    let [samples, lookup, counts] = digest_tasks();
    let series = || vec![Found::Series(FoundSeries::default())];
    let traces = || vec![Found::Traces(FoundTraces::default())];

    for (task, results, follow_up) in [
        (&counts, series(), Some(FollowUp::Gaps(Vec::new()))),
        (&samples, series(), Some(FollowUp::Gaps(Vec::new()))),
        (&counts, series(), Some(FollowUp::DurationBounds(Default::default()))),
        (&counts, series(), Some(FollowUp::Gaps(vec![UnixNanos(1)..UnixNanos(2); 2]))),
        (&counts, Vec::new(), Some(FollowUp::Declined)),
        (&counts, Vec::new(), Some(FollowUp::TooLarge)),
        (&lookup, Vec::new(), Some(FollowUp::RowGroups(vec![RemainingRowGroups::default()]))),
        (&subjob(), traces(), Some(FollowUp::Split(vec![internal::Subjob::default()]))),
        (&subjob(), traces(), None),
    ] {
        let outcome = JobOutcome { results, follow_up };
        assert_eq!(JobOutcome::of_parts(task, outcome.clone().into_parts()), outcome);
    }
}

#[test]
fn a_querier_that_names_no_follow_up_for_a_digest_has_declined() {
    for task in digest_tasks() {
        let nothing = vec![Found::Traces(FoundTraces::default())];
        assert_eq!(JobOutcome::of_parts(&task, nothing), JobOutcome::declined());
    }
}

#[test]
fn subjobs_in_several_parts_are_one_follow_up() {
    let part = Found::Subjobs(Subjobs { jobs: vec![internal::Subjob::default()] });

    let outcome = JobOutcome::of_parts(&subjob(), vec![part.clone(), part]);
    assert_eq!(outcome.follow_up, Some(FollowUp::Split(vec![internal::Subjob::default(); 2])));
}

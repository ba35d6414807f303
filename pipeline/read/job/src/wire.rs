//! Converts jobs and outcomes to and from the messages of `internal.proto`.
//!
//! A rolling update runs two consecutive releases side by side, so the messages only ever gain fields. A querier of the
//! previous release ignores those that it does not know. A new field must be safe in one of three ways:
//!
//! | without the field, that querier | so |
//! | --- | --- |
//! | does more work than it has to | nothing is done |
//! | finds nothing in a digest, and names no follow-up | the outcome is [`FollowUp::Declined`] |
//! | would give a wrong answer | the search gets a kind that it refuses, as by [`mark_roles`] |

use vivace_model::UnixNanos;
use vivace_model::scan::TimeRange;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{FoundSeries, Gap, Gaps, JointSearch, LookedUp, Search, SearchJob, Subjobs};
use vivace_traceql_evaluation::{mark_roles, unmark};

use crate::{
    Draw, FollowUp, FullTraceScan, Job, JobOutcome, SampleScan, Sources, Subjob, Task, TraceFetch, TraceSeeds,
};

/// Why a message is no job that this version can run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidJob {
    /// The message is malformed.
    #[error("job has no search")]
    NoSearch,
    /// A newer version has sent it.
    #[error("the kind of the job is unknown")]
    UnknownKind,
}

impl Job {
    /// The message for a querier.
    #[must_use]
    pub fn into_message(self) -> SearchJob {
        let Self { mut search, task } = self;
        mark_roles(&mut search);

        match task {
            Task::Spans(sources) => scan_message(search, sources),
            Task::FullTraces(scan) => full_traces_message(search, scan),
            Task::Subjob(Subjob { blocks, subset, may_split }) => {
                SearchJob { blocks, subset: Some(subset), may_split, ..message(search) }
            }
            Task::Fetch(TraceFetch { sources, near, out_of_range }) => {
                let (read_start, read_end) = bounds(near);
                SearchJob { read_start, read_end, out_of_range, ..scan_message(search, sources) }
            }
            Task::Draw(Draw { blocks, picks }) => SearchJob { blocks, picks: Some(picks), ..message(search) },
            Task::Tail(tail) => SearchJob { tail: Some(tail), ..message(search) },
            Task::Lookup(lookups) => SearchJob { lookups, ..message(search) },
            Task::Samples(SampleScan { samples, near, out_of_range }) => {
                let (read_start, read_end) = bounds(near);
                SearchJob { samples: Some(samples), read_start, read_end, out_of_range, ..message(search) }
            }
            Task::Rollups(counts) => SearchJob { counts: Some(counts), ..message(search) },
        }
    }

    /// The job of a message of this or the previous release.
    ///
    /// # Errors
    /// If it has no search, or one of a kind that this version does not know.
    pub fn of_message(mut message: SearchJob) -> Result<Self, InvalidJob> {
        // Release 0.6 sends the search of a subjob or a named trace inside these.
        let of_subset = message.subset.as_mut().and_then(|subset| subset.search.take());
        let of_named = message.named.as_mut().and_then(|named| named.search.take());
        let (search, joint_tenants) = match message.joint.take() {
            Some(joint) => (joint.search, joint.tenants),
            None => (of_subset.or(message.search.take()), Vec::new()),
        };

        let mut search = of_named.or(search).ok_or(InvalidJob::NoSearch)?;
        unmark(&mut search);
        let kind = search.kind.as_ref().ok_or(InvalidJob::UnknownKind)?;

        let task = task_of(message, kind, joint_tenants);
        Ok(Self { search, task })
    }
}

fn message(search: Search) -> SearchJob {
    SearchJob { search: Some(search), ..SearchJob::default() }
}

fn scan_message(search: Search, sources: Sources) -> SearchJob {
    let Sources { blocks, recent, joint_tenants } = sources;
    if joint_tenants.is_empty() {
        return SearchJob { blocks, recent, ..message(search) };
    }

    let joint = JointSearch { search: Some(search.clone()), tenants: joint_tenants };
    SearchJob { blocks, recent, joint: Some(joint), ..message(search) }
}

fn full_traces_message(search: Search, scan: FullTraceScan) -> SearchJob {
    let FullTraceScan { sources, near, out_of_range, seeds, is_gap, may_split } = scan;

    let message = match seeds {
        TraceSeeds::All => scan_message(search, sources),
        TraceSeeds::Window(window) => SearchJob { window: Some(window), ..scan_message(search, sources) },
        TraceSeeds::Rare(rare) => SearchJob { rare: Some(rare), ..scan_message(search, sources) },
        TraceSeeds::During(time) => {
            SearchJob { seed_time: Some(gap_of(&time)), ..scan_message(search, sources) }
        }
        TraceSeeds::Ongoing(time) => {
            SearchJob { ongoing_time: Some(gap_of(&time)), ..scan_message(search, sources) }
        }
        TraceSeeds::Named(named) => SearchJob { named: Some(*named), ..scan_message(search, sources) },
    };

    let (read_start, read_end) = bounds(near);
    SearchJob { read_start, read_end, out_of_range, may_split, is_gap, ..message }
}

const fn gap_of(time: &TimeRange) -> Gap {
    Gap { start: time.start.0, end: time.end.0 }
}

const fn time_of(gap: &Gap) -> TimeRange {
    UnixNanos(gap.start)..UnixNanos(gap.end)
}

/// Both are 0 for any time.
fn bounds(time: Option<TimeRange>) -> (u64, u64) {
    time.map_or((0, 0), |time| (time.start.0, time.end.0))
}

/// A message does not name its kind of task, but each kind has fields that no other sets.
fn task_of(message: SearchJob, kind: &Kind, joint_tenants: Vec<String>) -> Task {
    let SearchJob { blocks, recent, out_of_range, may_split, is_gap, .. } = message;

    if let Some(counts) = message.counts {
        return Task::Rollups(counts);
    }
    if let Some(tail) = message.tail {
        return Task::Tail(tail);
    }
    if !message.lookups.is_empty() {
        return Task::Lookup(message.lookups);
    }
    if let Some(picks) = message.picks {
        return Task::Draw(Draw { blocks, picks });
    }
    if let Some(subset) = message.subset {
        return Task::Subjob(Subjob { blocks, subset, may_split });
    }

    let sources = Sources { blocks, recent, joint_tenants };
    let is_any_time = message.read_start == 0 && message.read_end == 0;
    let near = (!is_any_time).then_some(UnixNanos(message.read_start)..UnixNanos(message.read_end));
    if let Some(samples) = message.samples {
        return Task::Samples(SampleScan { samples, near, out_of_range });
    }
    if matches!(kind, Kind::Summaries(_) | Kind::Spans(_)) {
        return Task::Fetch(TraceFetch { sources, near, out_of_range });
    }

    let seeds = if let Some(named) = message.named {
        TraceSeeds::Named(Box::new(named))
    } else if let Some(rare) = message.rare {
        TraceSeeds::Rare(rare)
    } else if let Some(window) = message.window {
        TraceSeeds::Window(window)
    } else if let Some(time) = message.seed_time {
        TraceSeeds::During(time_of(&time))
    } else if let Some(time) = message.ongoing_time {
        TraceSeeds::Ongoing(time_of(&time))
    } else {
        TraceSeeds::All
    };
    if near.is_none() && out_of_range.is_none() && seeds == TraceSeeds::All && !may_split {
        return Task::Spans(sources);
    }

    Task::FullTraces(FullTraceScan { sources, near, out_of_range, seeds, is_gap, may_split })
}

impl JobOutcome {
    /// The parts of a querier's response: at least one. The follow-up is the last, where all versions look for it.
    #[must_use]
    pub fn into_parts(self) -> Vec<Found> {
        let Self { results: mut parts, follow_up } = self;

        match follow_up {
            Some(FollowUp::Gaps(gaps)) => {
                let times = gaps.iter().map(gap_of).collect();
                parts.push(Found::Gaps(Gaps { times }));
            }
            Some(FollowUp::RowGroups(digests)) => parts.push(Found::LookedUp(LookedUp { digests })),
            Some(FollowUp::DurationBounds(bounds)) => parts.push(Found::DurationBounds(bounds)),
            Some(FollowUp::Split(jobs)) => parts.push(Found::Subjobs(Subjobs { jobs })),
            // Release 0.6 sees no follow-up, and so scans.
            Some(FollowUp::TooLarge) => {
                parts.push(Found::Series(FoundSeries { truncated: true, ..FoundSeries::default() }));
            }
            Some(FollowUp::Declined) | None => {}
        }

        if parts.is_empty() {
            parts.push(Found::Series(FoundSeries::default()));
        }
        parts
    }

    /// The outcome of a task, from the parts that a querier of any version has sent.
    #[must_use]
    pub fn of_parts(task: &Task, parts: Vec<Found>) -> Self {
        let mut outcome = Self::default();
        for part in parts {
            outcome.add_part(part);
        }

        let reads_digests = matches!(task, Task::Lookup(_) | Task::Samples(_) | Task::Rollups(_));
        if !reads_digests || outcome.follow_up.is_some() {
            return outcome;
        }

        match (task, outcome.results.as_slice()) {
            (Task::Rollups(_), [Found::Series(FoundSeries { truncated: true, .. })]) => Self::too_large(),
            _ => Self::declined(),
        }
    }

    fn add_part(&mut self, part: Found) {
        match part {
            Found::Gaps(Gaps { times }) => {
                self.follow_up = Some(FollowUp::Gaps(times.iter().map(time_of).collect()));
            }
            Found::LookedUp(LookedUp { digests }) => self.follow_up = Some(FollowUp::RowGroups(digests)),
            Found::DurationBounds(bounds) => self.follow_up = Some(FollowUp::DurationBounds(bounds)),
            Found::Subjobs(Subjobs { jobs }) => match &mut self.follow_up {
                // Many subjobs take several parts.
                Some(FollowUp::Split(earlier)) => earlier.extend(jobs),
                follow_up => *follow_up = Some(FollowUp::Split(jobs)),
            },
            Found::Traces(_)
            | Found::Series(_)
            | Found::Tags(_)
            | Found::Rows(_)
            | Found::Drawn(_)
            | Found::Spans(_)
            | Found::Counts(_) => {
                self.results.push(part);
            }
        }
    }
}

#[cfg(test)]
mod tests;

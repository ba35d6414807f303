//! Converts jobs and outcomes to and from the messages of `internal.proto`, in which every nested message is optional.

use vivace_model::UnixNanos;
use vivace_model::scan::TimeRange;
use vivace_proto::internal::full_trace_scan::Seeds;
use vivace_proto::internal::search_job::Task as TaskMessage;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{self, Declined, DigestLookups, Gap, Gaps, LookedUp, SearchJob, Subjobs};

use crate::{
    Draw, FollowUp, FullTraceScan, Job, JobOutcome, SampleScan, Subjob, Task, TraceFetch, TraceSeeds,
};

/// The error for a message that lacks a part of its job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it has no {0}")]
pub struct InvalidJob(&'static str);

impl Job {
    /// The message for a querier.
    #[must_use]
    pub fn into_message(self) -> SearchJob {
        SearchJob { search: Some(self.search), task: Some(self.task.into_message()) }
    }

    /// The job of a message.
    ///
    /// # Errors
    /// If the message lacks a part that its job needs.
    pub fn of_message(message: SearchJob) -> Result<Self, InvalidJob> {
        let search = message.search.ok_or(InvalidJob("search"))?;
        let task = Task::of_message(message.task.ok_or(InvalidJob("task"))?)?;
        Ok(Self { search, task })
    }
}

impl Task {
    fn into_message(self) -> TaskMessage {
        match self {
            Self::Spans(sources) => TaskMessage::Spans(sources),
            Self::FullTraces(scan) => TaskMessage::FullTraces(internal::FullTraceScan {
                sources: Some(scan.sources),
                near: scan.near.map(gap_of),
                out_of_range: scan.out_of_range,
                is_gap: scan.is_gap,
                may_split: scan.may_split,
                seeds: scan.seeds.into_message(),
            }),
            Self::Subjob(Subjob { blocks, subset, may_split }) => {
                TaskMessage::Subjob(internal::SubjobScan { blocks, subset: Some(subset), may_split })
            }
            Self::Fetch(fetch) => TaskMessage::Fetch(internal::TraceFetch {
                sources: Some(fetch.sources),
                near: fetch.near.map(gap_of),
                out_of_range: fetch.out_of_range,
            }),
            Self::Draw(Draw { blocks, picks }) => {
                TaskMessage::Draw(internal::Draw { blocks, picks: Some(picks) })
            }
            Self::Lookup(digests) => TaskMessage::Lookup(DigestLookups { digests }),
            Self::Samples(scan) => TaskMessage::Samples(internal::SampleScan {
                samples: Some(scan.samples),
                near: scan.near.map(gap_of),
                out_of_range: scan.out_of_range,
            }),
            Self::Rollups(counts) => TaskMessage::Rollups(counts),
        }
    }

    fn of_message(message: TaskMessage) -> Result<Self, InvalidJob> {
        Ok(match message {
            TaskMessage::Spans(sources) => Self::Spans(sources),
            TaskMessage::FullTraces(scan) => Self::FullTraces(FullTraceScan {
                sources: scan.sources.ok_or(InvalidJob("sources"))?,
                near: scan.near.map(time_of),
                out_of_range: scan.out_of_range,
                seeds: TraceSeeds::of_message(scan.seeds),
                is_gap: scan.is_gap,
                may_split: scan.may_split,
            }),
            TaskMessage::Subjob(scan) => Self::Subjob(Subjob {
                blocks: scan.blocks,
                subset: scan.subset.ok_or(InvalidJob("traces"))?,
                may_split: scan.may_split,
            }),
            TaskMessage::Fetch(fetch) => Self::Fetch(TraceFetch {
                sources: fetch.sources.ok_or(InvalidJob("sources"))?,
                near: fetch.near.map(time_of),
                out_of_range: fetch.out_of_range,
            }),
            TaskMessage::Draw(draw) => {
                Self::Draw(Draw { blocks: draw.blocks, picks: draw.picks.ok_or(InvalidJob("picks"))? })
            }
            TaskMessage::Lookup(lookups) => Self::Lookup(lookups.digests),
            TaskMessage::Samples(scan) => Self::Samples(SampleScan {
                samples: scan.samples.ok_or(InvalidJob("samples"))?,
                near: scan.near.map(time_of),
                out_of_range: scan.out_of_range,
            }),
            TaskMessage::Rollups(counts) => Self::Rollups(counts),
        })
    }
}

impl TraceSeeds {
    fn into_message(self) -> Option<Seeds> {
        match self {
            Self::All => None,
            Self::Window(window) => Some(Seeds::Window(window)),
            Self::Rare(rare) => Some(Seeds::Rare(rare)),
            Self::During(time) => Some(Seeds::During(gap_of(time))),
            Self::Ongoing(time) => Some(Seeds::Ongoing(gap_of(time))),
            Self::Named(named) => Some(Seeds::Named(*named)),
        }
    }

    fn of_message(message: Option<Seeds>) -> Self {
        match message {
            None => Self::All,
            Some(Seeds::Window(window)) => Self::Window(window),
            Some(Seeds::Rare(rare)) => Self::Rare(rare),
            Some(Seeds::During(time)) => Self::During(time_of(time)),
            Some(Seeds::Ongoing(time)) => Self::Ongoing(time_of(time)),
            Some(Seeds::Named(named)) => Self::Named(Box::new(named)),
        }
    }
}

const fn gap_of(time: TimeRange) -> Gap {
    Gap { start: time.start.0, end: time.end.0 }
}

const fn time_of(gap: Gap) -> TimeRange {
    UnixNanos(gap.start)..UnixNanos(gap.end)
}

impl JobOutcome {
    /// The parts of a querier's response. The follow-up is the last.
    #[must_use]
    pub fn into_parts(self) -> Vec<Found> {
        let Self { results: mut parts, follow_up } = self;

        parts.extend(follow_up.map(|follow_up| match follow_up {
            FollowUp::Gaps(gaps) => Found::Gaps(Gaps { times: gaps.into_iter().map(gap_of).collect() }),
            FollowUp::RowGroups(digests) => Found::LookedUp(LookedUp { digests }),
            FollowUp::DurationBounds(bounds) => Found::DurationBounds(bounds),
            FollowUp::Split(jobs) => Found::Subjobs(Subjobs { jobs }),
            FollowUp::Declined => Found::Declined(Declined { is_too_large: false }),
            FollowUp::TooLarge => Found::Declined(Declined { is_too_large: true }),
        }));
        parts
    }

    /// The outcome of the parts that a querier has sent.
    #[must_use]
    pub fn of_parts(parts: Vec<Found>) -> Self {
        let mut outcome = Self::default();
        for part in parts {
            outcome.add_part(part);
        }
        outcome
    }

    fn add_part(&mut self, part: Found) {
        match part {
            Found::Gaps(Gaps { times }) => {
                self.follow_up = Some(FollowUp::Gaps(times.into_iter().map(time_of).collect()));
            }
            Found::LookedUp(LookedUp { digests }) => self.follow_up = Some(FollowUp::RowGroups(digests)),
            Found::DurationBounds(bounds) => self.follow_up = Some(FollowUp::DurationBounds(bounds)),
            Found::Declined(Declined { is_too_large: false }) => self.follow_up = Some(FollowUp::Declined),
            Found::Declined(Declined { is_too_large: true }) => self.follow_up = Some(FollowUp::TooLarge),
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
            | Found::Spans(_) => {
                self.results.push(part);
            }
        }
    }
}

#[cfg(test)]
mod tests;

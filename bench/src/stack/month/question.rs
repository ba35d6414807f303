//! A question, how it is asked, and what is measured of it.

use std::ops::Range;
use std::time::Duration;

use anyhow::Result;
use futures::future::{try_join, try_join_all};
use tokio::time::Instant;
use vivace_api::{Client, Response};

use super::team::HOUR_SECONDS;

/// Longer than the timeout of any query.
const ANSWER_TIMEOUT: Duration = Duration::from_hours(1);
/// A day in steps of ten minutes has this many points.
const USUAL_POINTS: u64 = 144;
const DRILLDOWN_POINTS: u64 = 64;

/// What a person or a page asks.
#[derive(Clone, Debug)]
pub(super) struct Question {
    pub(super) name: String,
    pub(super) request: Request,
    /// What a page sends at the same time.
    pub(super) beside: Vec<Request>,
    /// What a page sends when it has the answer to `request`.
    pub(super) after: Vec<Request>,
    /// Whether it is about the last hour instead of the whole range.
    pub(super) is_of_last_hour: bool,
    pub(super) aim: Aim,
    pub(super) check: Check,
    /// A string that a right answer contains.
    pub(super) mentions: String,
}

/// A request without its time range.
#[derive(Clone, Debug)]
pub(super) struct Request {
    /// With all other parameters.
    pub(super) path: String,
    pub(super) traceql: Option<String>,
    pub(super) step: Step,
    /// Of a longer range, it asks for the end.
    pub(super) seconds_max: u64,
}

/// The step of a metrics query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// None is sent.
    Default,
    /// Whole minutes: ten for a day.
    Usual,
    Hour,
    /// That of Grafana's Traces Drilldown, which cuts minutes.
    Drilldown,
    /// The range.
    Whole,
}

/// How quick an answer should be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Aim {
    /// It may take its time.
    None,
    /// An exact answer from digests, or an estimate.
    Query,
    Page,
}

/// What an answer is compared with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Check {
    None,
    /// The baseline's, which it must equal.
    Same,
    /// The baseline's. Releases may differ in their rules, their default steps or their samples.
    MayDiffer,
    /// The exact answer, which is that to the question of this name.
    Estimate(String),
}

/// The responses to all requests of a question.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) responses: Vec<Response>,
    pub(super) seconds: f64,
}

/// An answer, and what it has cost.
#[derive(Debug)]
pub(super) struct Measured {
    pub(super) answer: Answer,
    pub(super) cpu_seconds: f64,
    /// Of a bucket: its requests.
    pub(super) reads: u64,
    pub(super) bytes: u64,
    pub(super) peak_bytes: u64,
}

impl Question {
    /// Returns responses of any status.
    pub(super) async fn ask(&self, client: &Client, whole: &Range<u64>) -> Result<Answer> {
        let mut client = client.clone();
        client.timeout = ANSWER_TIMEOUT;
        let mut range = last(whole, if self.is_of_last_hour { HOUR_SECONDS } else { u64::MAX });
        if self.aim == Aim::Page {
            // The page begins its ranges at a period of the counts.
            range.start -= range.start % if self.is_of_last_hour { 60 } else { HOUR_SECONDS };
        }

        let send_all = async |requests: &[Request]| {
            try_join_all(requests.iter().map(|request| request.send(&client, &range))).await
        };
        let first_and_after = async {
            let first = self.request.send(&client, &range).await?;
            anyhow::Ok([vec![first], send_all(&self.after).await?].concat())
        };

        let began = Instant::now();
        let (mut responses, beside) = try_join(first_and_after, send_all(&self.beside)).await?;
        responses.extend(beside);
        Ok(Answer { responses, seconds: began.elapsed().as_secs_f64() })
    }

    /// Whether it asks for a trace by its id.
    pub(super) fn is_lookup(&self) -> bool {
        self.request.path.contains("/traces/")
    }
}

impl Request {
    pub(super) fn new(path: &str, traceql: Option<&str>) -> Self {
        Self {
            path: path.to_owned(),
            traceql: traceql.map(str::to_owned),
            step: Step::Default,
            seconds_max: u64::MAX,
        }
    }

    async fn send(&self, client: &Client, whole: &Range<u64>) -> Result<Response> {
        let range = last(whole, self.seconds_max);
        let traceql = self.traceql.as_ref().map(|traceql| ("q", traceql));
        let step = self.step.seconds(range.end - range.start).map(|seconds| ("step", format!("{seconds}s")));

        let request = client.get(&self.path).query(traceql.as_slice()).query(step.as_slice()).during(&range);
        Ok(request.send_unchecked().await?)
    }
}

impl Step {
    /// The step for a range of this length.
    pub(super) fn seconds(self, range_seconds: u64) -> Option<u64> {
        match self {
            Self::Default => None,
            Self::Usual => Some((range_seconds / USUAL_POINTS).next_multiple_of(60)),
            Self::Hour => Some(HOUR_SECONDS),
            Self::Drilldown => Some(range_seconds / DRILLDOWN_POINTS),
            Self::Whole => Some(range_seconds),
        }
    }
}

/// At most the last `seconds` of a range.
fn last(range: &Range<u64>, seconds: u64) -> Range<u64> {
    range.start.max(range.end.saturating_sub(seconds))..range.end
}

//! The result of a query: a value, warnings about what it lacks, and its cost.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use futures::future::BoxFuture;
use jiff::Timestamp;
use vivace_api::messages::LOST_SPANS;
use vivace_api::{Estimate, Freshness};
use vivace_model::UnixNanos;
use vivace_model::quantity::{estimated_count, percent};
use vivace_model::scan::TimeRange;
use vivace_proto::internal::JobCosts;
use vivace_traceql_results::Accuracy;

use crate::{MemoryPermit, QueryError, RemoteGap};

/// What an answer says if its quantiles come from buckets instead of sketches.
const APPROXIMATE: &str = "quantiles are within a factor of 1.5, not within 2 %: there are too many series and steps \
                                for their memory, or Tempo has counted some";

/// What an answer says if sampled spans were extrapolated.
pub const ESTIMATED: &str =
    "These numbers are estimates: each sampled span counts for all the spans that it stands for.";

/// What an answer says if some spans could not be extrapolated.
const UNWEIGHTED: &str = "not all spans are extrapolated: Tempo has counted some only once";

/// What an answer says of [`Warnings::far_traces`].
pub const FAR_TRACES: &str = "the answer may be partial: so many traces lack their root span that only some were followed \
    beyond the time range; use a shorter range, or set VIVACE_QUERY_FRONTEND_TRACE_SLACK_WITHOUT_ROOT=0s if roots \
    are never sent. Thousands of long traces in one hour have the same effect";

/// What an answer says of [`Warnings::unjoined_trace`].
pub const UNJOINED_TRACE: &str = "one or more traces are too large to join all their spans, so their calls, errors and \
    durations may be off; a service may be reusing a trace id";

/// What an answer says of [`Warnings::shard_changed`].
pub const SHARD_CHANGED: &str = "some traces may be seen in two parts, because the tenant's shard or the number of \
    partitions changed around this time; each is whole by its id";

/// What an answer says of [`Warnings::without_bucket`].
pub const WITHOUT_BUCKET: &str =
    "resent spans may count twice or be missing, because the bucket does not answer";
/// What an answer says of [`Warnings::without_log`].
pub const WITHOUT_LOG: &str = "the newest spans may be missing, because the message log does not answer";
/// What an answer says of [`Warnings::other_topic`].
pub const OTHER_TOPIC: &str = "new spans are missing, because the spans topic was recreated and ingesters refuse it; \
    their log says what to do";

/// What an answer says of [`Warnings::plain_roles`].
pub const PLAIN_ROLES: &str = "some requests, failures and calls are judged only by their kind, status and name, \
    and the map lacks their databases and hosts, because Tempo does not know the roles of spans";

/// A sample of 1 in N has a chance of 5 % to miss all of this many times N traces.
const MISSED_TRACES_MAX: f64 = 3.0;

/// What an answer says of [`Warnings::oversized_traces`].
const OVERSIZED_TRACES: &str =
    "the estimate may be too low: stored samples lack some traces of over a thousand spans";

/// What an answer says of [`Warnings::split_traces`].
const SPLIT_TRACES: &str = "the estimate may lack rare errors and other rare traces, or misjudge them: stored samples may have only a part of each";

/// A message names at most this many damaged files.
const NAMED_FILES_MAX: usize = 3;

/// An answer that is on its way. Boxed, so that other crates do not compile the engine's futures again.
pub(crate) type Reply<'a, T> = BoxFuture<'a, Result<QueryResult<T>, QueryError>>;

/// The answer to a request.
#[derive(Debug, Default)]
pub struct QueryResult<T> {
    /// What was found.
    pub value: T,
    /// Why the value is partial or approximate.
    pub warnings: Warnings,
    /// What the query covered and cost, as far as the caller may know.
    pub totals: QueryTotals,
    /// The memory of the value. Keep it until the value is encoded.
    pub memory: MemoryPermit,
}

impl<T> QueryResult<T> {
    /// A complete answer that cost nothing.
    pub fn new(value: T) -> Self {
        QueryResult::default().map(|()| value)
    }

    /// The same answer with a converted value.
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> QueryResult<U> {
        let Self { value, warnings, totals, memory } = self;
        QueryResult { value: convert(value), warnings, totals, memory }
    }

    /// Takes over the warnings, totals and memory of another answer, and returns its value.
    pub fn absorb<U>(&mut self, other: QueryResult<U>) -> U {
        self.warnings.merge(other.warnings);
        self.totals.add(&other.totals);
        self.memory.merge(other.memory);
        other.value
    }
}

/// Why an answer is partial or approximate.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Warnings {
    /// Which limit has cut the answer.
    pub truncated: Option<String>,
    /// Optional parts of an analysis that have failed.
    pub omitted: Vec<Omission>,
    /// What is amiss because of what senders have sent, or have not. No limit has cut it.
    pub unsent: BTreeSet<String>,
    /// Quantiles come from buckets instead of sketches.
    pub approximate: bool,
    /// Some sampled spans were counted once instead of being extrapolated.
    pub unweighted: bool,
    /// The query had the hint `sample`, and has read one trace in this many.
    pub sampled: Option<u64>,
    /// See [`Estimate::sender_weight`].
    pub sender_weight: Option<u64>,
    /// How good the estimates from that sample are.
    pub accuracy: Option<Accuracy>,
    /// What the client gets of the estimates that rest on too few traces.
    pub doubtful_points: DoubtfulPoints,
    /// The stored samples of the estimate do not stand for some traces, which are too large.
    pub oversized_traces: bool,
    /// Nor for some rare traces, which may go on in other blocks.
    pub split_traces: bool,
    /// Files whose spans are missing.
    pub damaged: BTreeSet<DamagedFile>,
    /// What may be missing because a file of incidents or answers is damaged. No span is missing.
    pub damaged_records: BTreeSet<String>,
    /// Why spans of the remote source are missing.
    pub remote: Option<RemoteGap>,
    /// Some traces without a root were not followed beyond the time range.
    pub far_traces: bool,
    /// The fragments of a very large trace were not joined.
    pub unjoined_trace: bool,
    /// The partitions of a tenant's traces have changed. The traces that ran then were not joined.
    pub shard_changed: bool,
    /// A querier could not tell whether it had the newest spans.
    pub without_log: bool,
    /// A querier could not tell which of the newest spans were resent.
    pub without_bucket: bool,
    /// The spans topic was recreated, and no operator has accepted it yet.
    pub other_topic: bool,
    /// Records that arrived during this time were lost before they were stored.
    pub lost: Option<TimeRange>,
    /// Rates or percentiles include the time before this one, of which retention has left only some traces.
    pub expired_before: Option<UnixNanos>,
    /// Tempo has answered the nearest query without role fields.
    pub plain_roles: bool,
    /// A search for the newest traces has only looked back to this time, which is a whole second.
    pub searched_since: Option<UnixNanos>,
}

/// How an answer presents points of too few traces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DoubtfulPoints {
    /// Each says so itself.
    #[default]
    Marked,
    /// They look like all others.
    Unmarked,
    /// They are gaps.
    LeftOut,
}

impl Warnings {
    /// Adds the warnings of another answer. The first limit stays, and the worst gap of the remote source.
    pub fn merge(&mut self, other: Self) {
        self.truncated = self.truncated.take().or(other.truncated);
        self.omitted.extend(other.omitted);
        self.unsent.extend(other.unsent);
        self.approximate |= other.approximate;
        self.unweighted |= other.unweighted;
        self.sampled = self.sampled.max(other.sampled);
        self.sender_weight = self.sender_weight.max(other.sender_weight);
        self.accuracy = self.accuracy.into_iter().chain(other.accuracy).reduce(Accuracy::merge);
        self.oversized_traces |= other.oversized_traces;
        self.split_traces |= other.split_traces;
        self.damaged.extend(other.damaged);
        self.damaged_records.extend(other.damaged_records);
        self.remote = self.remote.take().into_iter().chain(other.remote).min_by_key(|gap| gap.cause);
        self.far_traces |= other.far_traces;
        self.unjoined_trace |= other.unjoined_trace;
        self.shard_changed |= other.shard_changed;
        self.without_log |= other.without_log;
        self.without_bucket |= other.without_bucket;
        self.other_topic |= other.other_topic;
        self.plain_roles |= other.plain_roles;
        self.expired_before = self.expired_before.max(other.expired_before);
        self.searched_since = self.searched_since.max(other.searched_since);
        if let Some(arrival) = other.lost {
            self.add_loss(arrival);
        }
    }

    pub(crate) fn add_loss(&mut self, arrival: TimeRange) {
        let lost = self.lost.get_or_insert(arrival.clone());
        *lost = lost.start.min(arrival.start)..lost.end.max(arrival.end);
    }

    /// The warning of [`Self::lost`], in whole seconds.
    pub fn loss_message(&self) -> Option<String> {
        let arrival = self.lost.as_ref()?;
        let end = rfc_3339(UnixNanos::from_secs(arrival.end.as_secs() + 1));

        Some(match arrival.start.as_secs() {
            0 => format!("{LOST_SPANS} before {end}"),
            start => format!("{LOST_SPANS} between {} and {end}", rfc_3339(UnixNanos::from_secs(start))),
        })
    }

    /// The warning of [`Self::expired_before`], in whole seconds.
    pub fn expiry_message(&self) -> Option<String> {
        let edge = rfc_3339(UnixNanos::from_secs(self.expired_before?.as_secs()));
        Some(format!(
            "retention has left only some traces from before {edge}, so rates and percentiles of that time are \
             distorted, and nothing is compared with it"
        ))
    }

    /// Whether the answer is complete and exact.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Whether a limit has cut the answer.
    pub fn is_cut(&self) -> bool {
        self.truncated.is_some()
            || self.omitted.iter().any(|omission| omission.is_limit)
            || self.searched_since.is_some()
    }

    /// Whether the answer is from a sample, and has no warning beyond its [estimate](Self::estimate).
    pub fn is_only_sampled(&self) -> bool {
        self.sampled.is_some()
            && *self
                == Self {
                    sampled: self.sampled,
                    sender_weight: self.sender_weight,
                    accuracy: self.accuracy,
                    oversized_traces: self.oversized_traces,
                    ..Self::default()
                }
    }

    /// The sample and the margin of an estimate; none if the answer is from no sample.
    pub fn estimate(&self) -> Option<Estimate> {
        let margin = self.accuracy.and_then(|accuracy| accuracy.margin);
        Some(Estimate {
            one_in: self.sampled?,
            sender_weight: self.sender_weight,
            margin,
            lacks_large_traces: self.oversized_traces,
        })
    }

    /// Whether the answer is empty only as far as a sample can tell.
    pub fn has_no_sampled_match(&self) -> bool {
        self.accuracy.is_some_and(|accuracy| !accuracy.has_matches)
    }

    /// Whether some spans that may match were not read.
    pub fn lacks_spans(&self) -> bool {
        !self.damaged.is_empty()
            || self.remote.is_some()
            || self.far_traces
            || self.without_log
            || self.without_bucket
            || self.other_topic
            || self.searched_since.is_some()
    }

    /// All warnings in one line, if there are any.
    pub fn message(&self) -> Option<String> {
        let reasons = self.reasons();
        if reasons.is_empty() { None } else { Some(reasons.join("; ")) }
    }

    /// Each warning by itself.
    pub fn reasons(&self) -> Vec<String> {
        let mut reasons = Vec::new();

        if let Some(reason) = &self.truncated {
            reasons.push(reason.clone());
        }
        if let Some(since) = self.searched_since {
            reasons
                .push(format!("the search ran out of time, and has only looked back to {}", rfc_3339(since)));
        }
        reasons.extend(self.omission_messages());
        reasons.extend(self.unsent.iter().cloned());
        if self.approximate {
            reasons.push(APPROXIMATE.to_owned());
        }
        if self.unweighted {
            reasons.push(UNWEIGHTED.to_owned());
        }
        if let Some(one_in) = self.sampled {
            reasons.push(sample_message(one_in, self.accuracy, self.doubtful_points));
        }
        if self.oversized_traces {
            reasons.push(OVERSIZED_TRACES.to_owned());
        }
        if self.split_traces {
            reasons.push(SPLIT_TRACES.to_owned());
        }
        if !self.damaged.is_empty() {
            reasons.push(self.damage_message());
        }
        reasons.extend(self.damaged_records.iter().cloned());
        if let Some(gap) = &self.remote {
            reasons.push(gap.message.clone());
        }
        if self.far_traces {
            reasons.push(FAR_TRACES.to_owned());
        }
        if self.unjoined_trace {
            reasons.push(UNJOINED_TRACE.to_owned());
        }
        if self.shard_changed {
            reasons.push(SHARD_CHANGED.to_owned());
        }
        if self.without_bucket {
            reasons.push(WITHOUT_BUCKET.to_owned());
        }
        if self.without_log {
            reasons.push(WITHOUT_LOG.to_owned());
        }
        if self.other_topic {
            reasons.push(OTHER_TOPIC.to_owned());
        }
        reasons.extend(self.loss_message());
        reasons.extend(self.expiry_message());
        if self.plain_roles {
            reasons.push(PLAIN_ROLES.to_owned());
        }

        reasons
    }

    /// Turns warnings into an error. A trace that a partial answer lacks is not known to be missing.
    pub fn require_complete(&self) -> Result<(), QueryError> {
        match self.message() {
            None => Ok(()),
            Some(message) if self.is_cut() || !self.omitted.is_empty() => Err(QueryError::TooLarge(message)),
            Some(message) if self.damaged.is_empty() => Err(QueryError::Remote(message)),
            Some(message) => Err(QueryError::Damaged(message)),
        }
    }

    /// One message for each cause, because a single fault often fails all parts.
    fn omission_messages(&self) -> impl Iterator<Item = String> {
        let mut losses_by_cause = BTreeMap::<&str, Vec<&str>>::new();
        for Omission { loss, cause, .. } in &self.omitted {
            let losses = losses_by_cause.entry(cause).or_default();
            if !losses.contains(loss) {
                losses.push(loss);
            }
        }

        losses_by_cause.into_iter().map(|(cause, losses)| format!("{}: {cause}", losses.join(", ")))
    }

    pub(crate) fn damage_message(&self) -> String {
        let named: Vec<_> = self.damaged.iter().take(NAMED_FILES_MAX).map(ToString::to_string).collect();
        let more = match self.damaged.len() - named.len() {
            0 => String::new(),
            unnamed => format!(" and {unnamed} more"),
        };

        format!("spans are missing because these files are damaged: {}{more}", named.join(", "))
    }
}

/// A time as the parameters of requests take it.
pub fn rfc_3339(time: UnixNanos) -> String {
    Timestamp::from_nanosecond(time.0.into()).expect("64 bits of nanoseconds end in 2554").to_string()
}

/// Names a sample and its margin.
fn sample_message(one_in: u64, accuracy: Option<Accuracy>, doubtful_points: DoubtfulPoints) -> String {
    let sample = format!("the numbers are estimates from a sample of 1 in {one_in} traces");
    let Some(Accuracy { margin, too_few, has_matches, has_only_bounds }) = accuracy else { return sample };

    if !has_matches {
        let traces = estimated_count(MISSED_TRACES_MAX * one_in as f64);
        return format!(
            "{sample}; it has no match, which proves no absence: it may miss up to {traces} matching traces"
        );
    }

    let mut message = match margin {
        Some(margin) => format!("{sample}, typically within ±{} (95 % confidence)", percent(margin)),
        None if has_only_bounds => {
            format!("{sample}; the true minimum may be lower, and the true maximum higher")
        }
        None => format!("{sample}, with an unknown margin"),
    };
    if too_few > 0.0 {
        message += &format!("; {} of the points have too few traces", percent(too_few));
        message += match doubtful_points {
            DoubtfulPoints::Marked => "",
            DoubtfulPoints::Unmarked => ", so single peaks and gaps may be chance",
            DoubtfulPoints::LeftOut => ", and are left out",
        };
    }
    message
}

/// A part that an answer does without.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Omission {
    /// What the answer lacks, such as `waits in queues are not compared`.
    pub loss: &'static str,
    /// Why the part has failed.
    pub cause: String,
    /// Whether that is a limit, and no fault.
    pub is_limit: bool,
}

/// A block or a ledger entry that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DamagedFile {
    /// Its path in the bucket.
    pub path: String,
    /// How to repair it.
    pub(crate) advice: String,
}

impl fmt::Display for DamagedFile {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} ({})", self.path, self.advice)
    }
}

/// What a query covered and cost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueryTotals {
    /// Blocks in the time range.
    pub blocks: u64,
    /// The size of these blocks.
    pub block_bytes: u64,
    /// Planned jobs.
    pub jobs: u64,
    /// Jobs that have answered.
    pub jobs_completed: u64,
    /// Bytes that queriers read.
    pub bytes_inspected: u64,
    /// Spans that queriers looked at.
    pub spans_inspected: u64,
    /// Traces that queriers looked at.
    pub traces_inspected: u64,
    /// Processor time and reads of the queriers.
    pub costs: Option<JobCosts>,
    /// How current the answer is.
    pub freshness: Freshness,
}

impl QueryTotals {
    pub(crate) fn add(&mut self, other: &Self) {
        self.blocks += other.blocks;
        self.block_bytes += other.block_bytes;
        self.jobs += other.jobs;
        self.jobs_completed += other.jobs_completed;
        self.bytes_inspected += other.bytes_inspected;
        self.spans_inspected += other.spans_inspected;
        self.traces_inspected += other.traces_inspected;
        self.freshness.merge(other.freshness);
        JobCosts::add(&mut self.costs, other.costs);
    }

    /// The totals for a caller with a mask: nothing that depends on what hidden spans contain. Every answer to such a
    /// caller has these.
    pub(crate) fn without_contents(self) -> Self {
        let Self { blocks, jobs, jobs_completed, freshness, .. } = self;
        Self { blocks, jobs, jobs_completed, freshness, ..Self::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_senders_did_wrong_is_all_told_and_is_no_cut() {
        let mut warnings = Warnings::default();
        for reason in ["no parent", "sent twice", "no parent"] {
            warnings.merge(Warnings { unsent: [reason.to_owned()].into(), ..Warnings::default() });
        }

        assert_eq!(warnings.message().unwrap(), "no parent; sent twice");
        assert!(!warnings.is_cut());
    }

    #[test]
    fn an_omission_does_not_hide_a_limit_that_is_reached_later() {
        let omission =
            Omission { loss: "queues are not compared", cause: "busy".to_owned(), is_limit: false };
        let mut warnings = Warnings { omitted: vec![omission], ..Warnings::default() };
        assert!(!warnings.is_cut());

        warnings.merge(Warnings { truncated: Some("too many groups".to_owned()), ..Warnings::default() });
        assert_eq!(warnings.message().unwrap(), "too many groups; queues are not compared: busy");
    }

    #[test]
    fn each_cause_of_omissions_is_named_once() {
        let omitted =
            [("no queues", "down"), ("no curves", "busy"), ("no versions", "down"), ("no queues", "down")]
                .map(|(loss, cause)| Omission { loss, cause: cause.to_owned(), is_limit: true });
        let warnings = Warnings { omitted: omitted.into(), ..Warnings::default() };

        assert_eq!(warnings.message().unwrap(), "no curves: busy; no queues, no versions: down");
        assert!(warnings.is_cut());
    }

    #[test]
    fn an_estimate_names_its_margin_and_what_it_may_miss() {
        let message = |margin, too_few, has_matches| {
            let accuracy = Accuracy { margin, too_few, has_matches, has_only_bounds: false };
            let message = sample_message(64, Some(accuracy), DoubtfulPoints::Marked);
            message.replace("the numbers are estimates from a sample of 1 in 64 traces", "")
        };

        assert_eq!(message(Some(0.04), 0.0, true), ", typically within ±4 % (95 % confidence)");
        assert_eq!(
            message(None, 0.25, true),
            ", with an unknown margin; 25 % of the points have too few traces"
        );
        assert_eq!(
            message(None, 0.0, false),
            "; it has no match, which proves no absence: it may miss up to 190 matching traces"
        );
    }

    #[test]
    fn an_estimate_without_both_bounds_has_no_margin() {
        let warnings =
            Warnings { sampled: Some(8), accuracy: Some(Accuracy::default()), ..Warnings::default() };
        assert_eq!(
            warnings.estimate(),
            Some(Estimate { one_in: 8, sender_weight: None, margin: None, lacks_large_traces: false })
        );

        let of_large_traces = Warnings { sampled: Some(8), oversized_traces: true, ..Warnings::default() };
        assert!(of_large_traces.is_only_sampled() && of_large_traces.estimate().unwrap().lacks_large_traces);
    }

    #[test]
    fn a_sample_with_gaps_is_not_only_sampled() {
        let sampled = Warnings { sampled: Some(8), ..Warnings::default() };
        assert!(sampled.is_only_sampled());
        assert!(!Warnings { far_traces: true, ..sampled }.is_only_sampled());
        assert!(!Warnings::default().is_only_sampled());
    }
}

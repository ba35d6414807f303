//! Finds the targets of calls that name their host only in `http.url`, as Python's instrumentation does by default.
//! URLs are too many to group by, so samples of them give the hosts, and a pattern then selects the calls of each.

use std::collections::BTreeSet;

use vivace_model::conventions::host_of;
use vivace_query::{Aggregate, GroupingId, Groups, Measures, QueryError};
use vivace_traceql::ast::{Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Literal, Pipeline};

use super::targets::{EXTERNAL, Target, unnamed_calls};
use crate::Scope;
use crate::services::service_of;

const URL: &str = "http.url";
/// At most so many samples are taken.
const ROUNDS_MAX: usize = 6;
/// Each job returns so many URLs for a sample.
const URLS_PER_JOB: usize = 200;
/// Each host needs groupings of its own.
const HOSTS_MAX: usize = 45;
/// DNS allows no longer name.
const HOST_BYTES_MAX: usize = 253;

/// The groupings that count the calls to one host.
pub(super) struct HostGroupings {
    host: String,
    by_caller: GroupingId,
    /// The calls without a child.
    unanswered: GroupingId,
}

/// The hosts of some URLs.
struct HostSample {
    hosts: BTreeSet<String>,
    /// Whether jobs have left out other URLs.
    is_truncated: bool,
}

impl HostGroupings {
    /// Adds the groupings to an aggregate.
    pub(super) fn new(aggregate: &mut Aggregate, host: String) -> Self {
        let mut conditions = calls_to(&host);
        let calls = Pipeline::filter(conditions.clone());
        let by_caller = aggregate.group(calls, &[Attribute::service()], Measures::latency());

        conditions.push(Intrinsic::ChildCount.op(BinaryOp::Less, 1));
        let unanswered = aggregate.count(Pipeline::filter(conditions), &[]);
        Self { host, by_caller, unanswered }
    }

    /// None unless the host leaves most of its calls without a child.
    pub(super) fn into_target(self, groups: &Groups) -> Option<Target> {
        let calls = groups.total(self.by_caller);
        if groups.total(self.unanswered).count * 2 <= calls.count {
            return None;
        }

        let callers = groups.totals_by(self.by_caller, |group| Some(service_of(group)));
        Some(Target { conditions: calls_to(&self.host), name: self.host, kind: EXTERNAL, calls, callers })
    }
}

/// Each round samples the URLs of the hosts that are still unknown, until a sample is complete.
pub(super) async fn find_hosts(scope: &Scope) -> Result<Vec<String>, QueryError> {
    let mut hosts = BTreeSet::new();
    let mut has_more = true;
    for _ in 0..ROUNDS_MAX {
        let sample = sample_other_hosts(scope, &hosts).await?;
        hosts.extend(sample.hosts);
        has_more = sample.is_truncated;

        if !has_more || hosts.len() > HOSTS_MAX {
            break;
        }
    }

    if has_more || hosts.len() > HOSTS_MAX {
        scope.note_truncated();
    }
    Ok(hosts.into_iter().take(HOSTS_MAX).collect())
}

async fn sample_other_hosts(scope: &Scope, known: &BTreeSet<String>) -> Result<HostSample, QueryError> {
    let url = Attribute::span(URL);
    let known_urls = pattern(known.iter().map(String::as_str));
    let mut conditions =
        vec![url.op(BinaryOp::Matches, "[a-z]+://.*"), url.op(BinaryOp::NotMatches, known_urls)];
    conditions.extend(unnamed_calls());

    let mut aggregate = scope.aggregate();
    aggregate.job_groups_max = Some(URLS_PER_JOB);
    aggregate.accepts_calls = true;
    let by_url = aggregate.count(Pipeline::filter(conditions), std::slice::from_ref(&url));

    let mut answer = scope.engine.aggregate(&scope.caller, aggregate).await?;
    // A sample is meant to be truncated, so the map does not warn of it.
    let is_truncated = answer.warnings.truncated.take().is_some();

    let read = move |groups: &Groups| {
        let hosts = groups.of(by_url).map(|group| host_of(&group.value(&url).plain()).to_owned());
        let hosts = hosts.filter(|host| (1..=HOST_BYTES_MAX).contains(&host.len())).collect();
        HostSample { hosts, is_truncated }
    };
    scope.read_answer(answer, read).await
}

/// The conditions for the calls that name this host in their URL only.
fn calls_to(host: &str) -> Vec<FieldExpr> {
    let mut conditions = vec![Attribute::span(URL).op(BinaryOp::Matches, pattern([host]))];
    conditions.extend(unnamed_calls());
    conditions
}

/// Matches the URLs of these hosts.
fn pattern<'a>(hosts: impl IntoIterator<Item = &'a str>) -> Literal {
    let hosts = hosts.into_iter().map(regex::escape).collect::<Vec<_>>().join("|");
    Literal::Text(format!("[a-z]+://([^/?#]*@)?({hosts})(:[0-9]*)?([/?#].*)?").into())
}

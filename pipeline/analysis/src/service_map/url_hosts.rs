//! Finds the targets of calls that name their host only in `http.url`, as Python's instrumentation does by default.
//! URLs are too many to group by, so samples of them give the hosts, and a pattern then selects the calls of each.

use std::collections::BTreeSet;

use vivace_model::conventions::host_of;
use vivace_query::{Groups, Measures, QueryError};
use vivace_traceql::ast::{Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Literal, Pipeline};

use super::targets::{EXTERNAL, Target, unnamed_calls};
use crate::Scope;
use crate::services::service_of;

const URL: &str = "http.url";
/// Samples, and the URLs that each job returns for one.
const ROUNDS_MAX: usize = 6;
const URLS_PER_JOB: usize = 200;
const HOSTS_MAX: usize = 45;
const HOST_BYTES_MAX: usize = 253;

/// The hosts that leave most of their calls without a child.
pub(super) async fn targets(scope: &Scope) -> Result<Vec<Target>, QueryError> {
    let (mut aggregate, mut silent) = (scope.aggregate(), Vec::new());
    for host in unanswered(scope, hosts(scope).await?).await? {
        let calls = Pipeline::filter(calls_to(&host));
        silent.push((host, aggregate.group(calls, &[Attribute::service()], Measures::latency())));
    }
    let read = move |groups: &Groups| {
        let target = |(name, calls): (String, _)| {
            let callers = groups.totals_by(calls, |group| Some(service_of(group)));
            Target { conditions: calls_to(&name), name, kind: EXTERNAL, calls: groups.total(calls), callers }
        };
        silent.into_iter().map(target).collect()
    };
    scope.read(aggregate, read).await
}

/// Each round samples the URLs of the hosts that are still unknown, until a sample is complete.
async fn hosts(scope: &Scope) -> Result<Vec<String>, QueryError> {
    let (mut hosts, mut has_more) = (BTreeSet::new(), true);
    for _ in 0..ROUNDS_MAX {
        let (mut aggregate, url) = (scope.aggregate(), Attribute::span(URL));
        let known = pattern(&hosts.iter().map(String::as_str).collect::<Vec<_>>());
        let unknown = [url.op(BinaryOp::Matches, "[a-z]+://.*"), url.op(BinaryOp::NotMatches, known)];
        let calls = Pipeline::filter(unknown.into_iter().chain(unnamed_calls()));
        let urls = aggregate.count(calls, std::slice::from_ref(&url));
        aggregate.job_groups_max = Some(URLS_PER_JOB);
        let mut sample = scope.engine.aggregate(&scope.caller, aggregate).await?;
        has_more = sample.warnings.truncated.take().is_some();
        let read = move |groups: &Groups| {
            let all = groups.of(urls).map(|group| host_of(&group.value(&url).plain()).to_owned());
            all.filter(|host| (1..=HOST_BYTES_MAX).contains(&host.len())).collect::<BTreeSet<_>>()
        };
        hosts.extend(scope.read_answer(sample, read).await?);
        if !has_more || hosts.len() > HOSTS_MAX {
            break;
        }
    }
    if has_more || hosts.len() > HOSTS_MAX {
        scope.note_truncated();
    }
    Ok(hosts.into_iter().take(HOSTS_MAX).collect())
}

async fn unanswered(scope: &Scope, hosts: Vec<String>) -> Result<Vec<String>, QueryError> {
    let (mut aggregate, children) = (scope.aggregate(), Attribute::from(Intrinsic::ChildCount));
    let count =
        |host: &String| aggregate.count(Pipeline::filter(calls_to(host)), std::slice::from_ref(&children));
    let calls: Vec<_> = hosts.iter().map(count).collect();
    let read = move |groups: &Groups| {
        let is_silent = |calls| {
            let childless = groups.of(calls).find(|group| group.value(&children) == Literal::Int(0));
            childless.is_some_and(|group| group.total().count * 2 > groups.total(calls).count)
        };
        hosts.into_iter().zip(calls).filter_map(|(host, calls)| is_silent(calls).then_some(host)).collect()
    };
    scope.read_answer(scope.engine.aggregate_by_periods(&scope.caller, aggregate).await?, read).await
}

fn calls_to(host: &str) -> Vec<FieldExpr> {
    [Attribute::span(URL).op(BinaryOp::Matches, pattern(&[host]))]
        .into_iter()
        .chain(unnamed_calls())
        .collect()
}

/// Matches the URLs of these hosts.
fn pattern(hosts: &[&str]) -> Literal {
    let hosts = hosts.iter().map(|host| regex::escape(host)).collect::<Vec<_>>().join("|");
    Literal::Text(format!("[a-z]+://([^/?#]*@)?({hosts})(:[0-9]*)?([/?#].*)?").into())
}

//! Finds the hosts that calls name only in their URL, as Python's instrumentation does by default.
//! URLs are too many to group by, so samples of them give the hosts, and a pattern then selects the calls of each.

use std::collections::BTreeSet;

use vivace_model::conventions::host_of;
use vivace_query::{Groups, QueryError};
use vivace_traceql::ast::{Attribute, BinaryOp, Field, FieldExpr, Literal, Pipeline};

use super::identity::{DependencyType, Identity, URL_KEYS, unnamed_calls};
use crate::Scope;

/// At most so many samples are taken.
const ROUNDS_MAX: usize = 6;
/// Each job returns so many URLs for a sample.
const URLS_PER_JOB: usize = 200;
/// Each host needs groupings of its own.
const HOSTS_MAX: usize = 45;
/// DNS allows no longer name.
const HOST_BYTES_MAX: usize = 253;

/// A host, and the attribute whose URLs have it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct UrlHost {
    host: String,
    key: &'static str,
}

/// The hosts of some URLs.
struct HostSample {
    hosts: BTreeSet<UrlHost>,
    /// Whether jobs have left out other URLs.
    is_truncated: bool,
}

impl UrlHost {
    /// Empty if no host can have this name.
    pub(super) fn in_any_attribute(host: &str) -> Vec<Self> {
        URL_KEYS.into_iter().filter_map(|key| Self::new(host, key)).collect()
    }

    fn new(host: &str, key: &'static str) -> Option<Self> {
        (1..=HOST_BYTES_MAX).contains(&host.len()).then(|| Self { host: host.to_owned(), key })
    }

    pub(crate) fn identity(&self) -> Identity {
        Identity { system: None, host: Some(self.host.clone()), kind: DependencyType::External }
    }

    /// The conditions for the calls that name this host in their URL only.
    pub(crate) fn conditions(&self) -> Vec<FieldExpr> {
        let mut conditions =
            vec![Attribute::span(self.key).op(BinaryOp::Matches, url_pattern([&*self.host]))];
        conditions.extend(named_only_by(self.key));
        conditions
    }
}

/// Each round samples the URLs of the hosts that are still unknown, until a sample is complete.
pub(crate) async fn find_hosts(scope: &Scope) -> Result<Vec<UrlHost>, QueryError> {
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

async fn sample_other_hosts(scope: &Scope, known: &BTreeSet<UrlHost>) -> Result<HostSample, QueryError> {
    let mut aggregate = scope.aggregate();
    aggregate.job_groups_max = Some(URLS_PER_JOB);
    aggregate.accepts_calls = true;

    let by_url = URL_KEYS.map(|key| {
        let url = Attribute::span(key);
        let known_urls = url_pattern(known.iter().filter(|known| known.key == key).map(|known| &*known.host));

        let mut conditions =
            vec![url.op(BinaryOp::Matches, "[a-z]+://.*"), url.op(BinaryOp::NotMatches, known_urls)];
        conditions.extend(named_only_by(key));
        (key, aggregate.count(Pipeline::filter(conditions), &[url]))
    });

    let mut answer = scope.engine.aggregate(&scope.caller, aggregate).await?;
    // A sample is meant to be truncated, so the map does not warn of it.
    let is_truncated = answer.warnings.truncated.take().is_some();

    let read = move |groups: &Groups| {
        let mut hosts = BTreeSet::new();
        for (key, grouping) in by_url {
            let url = Attribute::span(key);
            let of_urls =
                groups.of(grouping).map(|group| UrlHost::new(host_of(&group.value(&url).plain()), key));
            hosts.extend(of_urls.flatten());
        }
        HostSample { hosts, is_truncated }
    };
    scope.read_answer(answer, read).await
}

/// The conditions for calls that have no better name than the URL in this attribute.
fn named_only_by(key: &str) -> Vec<FieldExpr> {
    let preferred = URL_KEYS.into_iter().take_while(|other| *other != key);

    let mut conditions = unnamed_calls();
    conditions.extend(preferred.map(|other| Attribute::span(other).is_absent()));
    conditions
}

/// Matches the URLs of these hosts.
pub(crate) fn url_pattern<'a>(hosts: impl IntoIterator<Item = &'a str>) -> Literal {
    let hosts = hosts.into_iter().map(regex::escape).collect::<Vec<_>>().join("|");
    Literal::Text(format!("[a-z]+://([^/?#]*@)?({hosts})(:[0-9]*)?([/?#].*)?").into())
}

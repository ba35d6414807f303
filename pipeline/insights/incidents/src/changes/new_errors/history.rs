//! The first time and the versions of kinds of error, from the counts of the whole retention.
//!
//! Counts can filter errors by their version, but cannot group them by it. So one query asks for the newest version of
//! every service, another for the one before, and their number does not grow with that of the services.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use futures::future::try_join_all;
use vivace_model::UnixNanos;
use vivace_model::time_units::DAY;
use vivace_query::{QueryError, compute};
use vivace_rollups::errors::Errors as ErrorTable;
use vivace_summaries::Scope;
use vivace_summaries::errors::{ErrorHistory, kind_id, of_service};
use vivace_summaries::namesakes::ServiceKey;
use vivace_summaries::plain::rfc_3339;
use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr};

use super::kind::{Identity, identities_of, identity_of, known_in, service_of, stands_out};
use crate::changes::error_counts::{Counted, total};
use crate::changes::versions::Versions;

/// Number of the newest versions of a service that are told apart. Each reads the counts of errors once more.
const VERSIONS_MAX: usize = 3;
/// Maximum age of a first time, in nanoseconds. Days without spans cost nothing.
const AGE_MAX: u64 = 400 * DAY;

/// All stored errors of a kind.
struct Occurrences {
    service: ServiceKey,
    count: u64,
    first: u64,
    /// The start of the first error that reads alike, which may be of another kind.
    first_alike: u64,
}

/// The errors in one version of each service.
#[derive(Default)]
struct VersionErrors {
    /// By the id of their kind.
    counts: BTreeMap<String, u64>,
    is_partial: bool,
}

/// The history of each of these kinds in the scope's environment, by its id.
pub(in crate::changes) async fn histories(
    scope: &Scope,
    only: Option<&str>,
    kinds: BTreeSet<String>,
) -> Result<BTreeMap<String, ErrorHistory>, QueryError> {
    // Only stored spans are evidence, and counts may lack the other attributes of the scope.
    let environment = scope.resources.environment();
    let scope = &scope.without_remote().in_environment(environment).extrapolating(false).estimating(false);
    let time = scope.range.end.0.saturating_sub(AGE_MAX) / DAY * DAY..scope.range.end.0;

    let (all, versions) =
        tokio::try_join!(total(scope, of_service(only), &time), Box::pin(Versions::of(scope, only)))?;
    let is_exact = all.is_exact && !all.is_damaged;
    let occurrences = compute(move || Ok(occurrences_of(all.errors.table(), &kinds))).await?;

    let services: BTreeSet<_> = occurrences.values().map(|kind| known_in(&versions, &kind.service)).collect();
    let counting = (0..VERSIONS_MAX).map(|age| VersionErrors::count(scope, &versions, &services, age, &time));
    let by_age = try_join_all(counting).await?;
    let partial = !is_exact || by_age.iter().any(|errors| errors.is_partial);

    let mut histories = BTreeMap::new();
    for (id, kind) in occurrences {
        let service = known_in(&versions, &kind.service);

        let mut names = Vec::new();
        let mut in_newest_versions = 0;
        for (age, errors) in by_age.iter().enumerate().rev() {
            if let (Some(name), Some(count)) = (version_of(&versions, &service, age), errors.counts.get(&id))
            {
                names.push(name.to_owned());
                in_newest_versions += count;
            }
        }

        let presence = versions.services.get(&service);
        let history = ErrorHistory {
            first: rfc_3339(UnixNanos(kind.first)),
            new: is_exact
                && kind.first_alike >= scope.range.start.0
                && presence.is_some_and(|presence| stands_out(presence, kind.first_alike, kind.count)),
            versions: names,
            older_versions: version_of(&versions, &service, 0).is_some() && in_newest_versions < kind.count,
            partial,
        };
        histories.insert(id, history);
    }
    Ok(histories)
}

fn occurrences_of(table: &ErrorTable, kinds: &BTreeSet<String>) -> BTreeMap<String, Occurrences> {
    let groups = table.groups();

    let mut firsts = BTreeMap::<Identity, u64>::new();
    for group in &groups {
        let first = firsts.entry(identity_of(group)).or_insert(u64::MAX);
        *first = group.total.first_start.min(*first);
    }

    let mut occurrences = BTreeMap::new();
    for group in &groups {
        let id = kind_id(group);
        if !kinds.contains(&id) {
            continue;
        }

        let kind = occurrences.entry(id).or_insert_with(|| {
            let alike =
                identities_of(group).into_iter().filter_map(|identity| firsts.get(&identity).copied());
            let first = group.total.first_start;
            Occurrences {
                service: service_of(group),
                count: 0,
                first,
                first_alike: alike.fold(first, u64::min),
            }
        });
        kind.count += group.total.errors();
        kind.first = kind.first.min(group.total.first_start);
    }
    occurrences
}

/// The version of a service that has `age` newer ones.
fn version_of<'a>(versions: &'a Versions, service: &ServiceKey, age: usize) -> Option<&'a str> {
    let release = versions.services.get(service)?.releases.iter().nth_back(age)?;
    Some(&release.name)
}

impl VersionErrors {
    /// Those in the version of each service that has `age` newer ones.
    async fn count(
        scope: &Scope,
        versions: &Versions,
        services: &BTreeSet<ServiceKey>,
        age: usize,
        time: &Range<u64>,
    ) -> Result<Self, QueryError> {
        let mut conditions = Vec::new();
        for service in services {
            if let Some(name) = version_of(versions, service, age) {
                let has_version = Attribute::resource("service.version").equals(name);
                conditions.push(FieldExpr::all([service.condition(), has_version]));
            }
        }
        if conditions.is_empty() {
            return Ok(Self::default());
        }

        let Counted { errors, is_exact, is_damaged } =
            total(scope, Some(FieldExpr::any(conditions)), time).await?;
        compute(move || {
            let mut counts = BTreeMap::new();
            for group in errors.table().groups() {
                *counts.entry(kind_id(&group)).or_default() += group.total.errors();
            }
            Ok(Self { counts, is_partial: !is_exact || is_damaged })
        })
        .await
    }
}

//! Counts the requests of some services, and the errors that began in them.
//! Guarantee: it fails unless the counts are exact, because an error that they lack could be an outage.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use vivace_detector::{Minute, Part, SeriesKey, Service};
use vivace_input::ENVIRONMENT_KEYS;
use vivace_model::IndirectSort;
use vivace_model::span_time::LONG_SPAN_NANOS;
use vivace_query::{Groups, Measures, QueryError, compute, counts_within};
use vivace_summaries::errors::kind_id;
use vivace_summaries::roles::is_request;
use vivace_summaries::timeline::Axis;
use vivace_summaries::{Scope, is_in_environment};
use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr, Intrinsic, Pipeline};

use crate::changes::counting::{Environment, Sender, aggregate, exact_groups, label, minute_of, nanos_of};
use crate::changes::error_counts::{Counted, total};

/// Maximum number of environments in which one answer has a level. Each takes three queries.
const ENVIRONMENTS_MAX: usize = 4;
/// Maximum length of their names, so that a full list of answers fits into its file.
const ENVIRONMENT_BYTES_MAX: usize = 200;

/// Some services of one environment. One without a namespace stands for all of its name.
pub(super) struct Place {
    pub(super) environment: Environment,
    pub(super) services: BTreeSet<Service>,
}

/// The stored spans of a place in some minutes.
#[derive(Default)]
pub(super) struct Failures {
    /// By service and operation.
    pub(super) requests: BTreeMap<(Service, String), Requests>,
    /// By the id of their kind.
    pub(super) origins: BTreeMap<String, Origins>,
}

/// Numbers of requests.
#[derive(Clone, Copy, Default)]
pub(super) struct Requests {
    pub(super) all: f64,
    pub(super) failed: f64,
}

/// Numbers of spans in which a kind of error began.
#[derive(Clone, Copy, Default)]
pub(super) struct Origins {
    pub(super) all: f64,
    pub(super) healed: f64,
}

impl Place {
    pub(super) async fn failures(&self, scope: &Scope, time: &Range<Minute>) -> Result<Failures, QueryError> {
        let operation = Attribute::from(Intrinsic::Operation);
        let mut aggregate = aggregate(scope, time, 1);
        aggregate.grid = None;
        let by_operation = aggregate.group(
            Pipeline::filter([self.condition(), is_request()]),
            &Sender::attributes_and([operation.clone()]),
            Measures { errors: true, max: Some(Intrinsic::Duration.into()), ..Measures::COUNT },
        );
        let groups = exact_groups(scope, aggregate).await?;

        let all_stats = groups.of(by_operation).flat_map(|group| group.intervals).map(|(_, stats)| stats);
        let longest = all_stats.filter(|stats| stats.errors > 0).map(|stats| stats.max() as u64).max();
        let time = nanos_of(time.start)..nanos_of(time.end);
        let counted = self.origins(scope, &time, longest.unwrap_or_default()).await?;

        compute(move || {
            let mut failures = Failures::default();
            for group in groups.of(by_operation) {
                let key = (Sender::of(group).service, label(group, &operation).unwrap_or_default());
                let requests = failures.requests.entry(key).or_default();
                for (_, stats) in group.intervals {
                    requests.all += stats.count as f64;
                    requests.failed += stats.errors as f64;
                }
            }

            let groups = counted.errors.table().groups();
            for group in groups.into_iter().filter(|group| is_over(group.total.last_end, &time)) {
                let origins = failures.origins.entry(kind_id(&group)).or_default();
                origins.all += group.total.errors() as f64;
                origins.healed += group.total.healed() as f64;
            }
            Ok(failures)
        })
        .await
    }

    /// The errors of the requests in a time. No failed request took more than `longest` nanoseconds.
    async fn origins(&self, scope: &Scope, time: &Range<u64>, longest: u64) -> Result<Counted, QueryError> {
        let mut counted = total(scope, Some(self.condition()), time).await?;

        // Requests count by their end, and errors by their start. Only a scan counts long errors by their end.
        let has_later_ends =
            counted.errors.table().groups().iter().any(|group| !is_over(group.total.last_end, time));
        if has_later_ends || longest >= LONG_SPAN_NANOS.start {
            let starts = nanos_of(minute_of(time.start.saturating_sub(longest)))..time.end;
            match total(scope, Some(FieldExpr::all([self.condition(), counts_within(time)])), &starts).await {
                // Failures without an origin are not accounted for, so their incident is sent.
                Err(QueryError::GivenUp) => {}
                by_end => counted = by_end?,
            }
        }

        if !counted.is_exact || counted.is_damaged {
            return Err(QueryError::TooLarge("not all errors could be read and told apart".into()));
        }
        Ok(counted)
    }

    /// When the last error of a kind ended, if the range of the scope has one.
    pub(super) async fn last_error(&self, scope: &Scope, kind: &str) -> Result<Option<u64>, QueryError> {
        let counted = total(scope, Some(self.condition()), &(scope.range.start.0..scope.range.end.0)).await?;

        let kind = kind.to_owned();
        compute(move || {
            let groups = counted.errors.table().groups();
            Ok(groups.iter().filter(|group| kind_id(group) == kind).map(|group| group.total.last_end).max())
        })
        .await
    }

    fn condition(&self) -> FieldExpr {
        let lacks = |key: &str| {
            let attribute = Attribute::resource(key);
            FieldExpr::any([attribute.is_absent(), attribute.equals("")])
        };
        let environment = match &self.environment {
            Some(name) => is_in_environment(name),
            None => FieldExpr::all(ENVIRONMENT_KEYS.map(lacks)),
        };
        FieldExpr::all([environment, FieldExpr::any(self.services.iter().map(condition_of))])
    }
}

/// Whether an error that began in a time ends early enough to belong to it. A later one may be part of an outage.
const fn is_over(end: u64, time: &Range<u64>) -> bool {
    end < time.end + LONG_SPAN_NANOS.start
}

/// The environments in which a service has most requests in the range of the scope.
pub(super) async fn environments_of(
    scope: &Scope,
    service: &Service,
) -> Result<Vec<Environment>, QueryError> {
    let mut aggregate = scope.aggregate_of(Axis::undivided(&scope.range));
    aggregate.grid = None;
    aggregate.needs_rollups = true;
    let requests = Pipeline::filter([condition_of(service), is_request()]);
    let by_sender = aggregate.count(requests, &Sender::attributes_and([]));

    let read = move |groups: &Groups| {
        let totals = groups.totals_by(by_sender, |group| Some(Sender::of(group).environment));
        let mut totals = Vec::from_iter(totals);
        totals.retain(|(name, _)| name.as_ref().is_none_or(|name| name.len() <= ENVIRONMENT_BYTES_MAX));
        totals.indirect_sort_by_key(|(_, stats)| Reverse(stats.count));
        totals.into_iter().take(ENVIRONMENTS_MAX).map(|(name, _)| name).collect()
    };
    scope.read(aggregate, read).await
}

/// The condition for the spans of a service, in any environment.
fn condition_of(service: &Service) -> FieldExpr {
    Sender { environment: None, service: service.clone() }.condition()
}

impl Failures {
    pub(super) fn all_requests(&self) -> f64 {
        self.requests.values().map(|requests| requests.all).sum()
    }

    /// The requests of a service, each with the name of their operation.
    pub(super) fn operations_of<'a>(
        &'a self,
        service: &'a Service,
    ) -> impl Iterator<Item = (&'a str, Requests)> {
        self.requests.iter().filter_map(move |((own, operation), requests)| {
            let is_own = own.name == service.name
                && (service.namespace.is_none() || own.namespace == service.namespace);
            is_own.then_some((operation.as_str(), *requests))
        })
    }

    /// None unless it is a series of requests.
    pub(super) fn requests_of_series(&self, key: &SeriesKey) -> Option<Requests> {
        let only = match &key.part {
            Part::Requests => None,
            Part::Operation(name) => Some(name.as_str()),
            _ => return None,
        };

        let mut sum = Requests::default();
        for (_, requests) in
            self.operations_of(&key.service).filter(|(name, _)| only.is_none_or(|only| only == *name))
        {
            sum.all += requests.all;
            sum.failed += requests.failed;
        }
        Some(sum)
    }

    /// The number of errors of a kind, with or without those whose requests still succeeded.
    pub(super) fn errors_of(&self, kind: &str, with_healed: bool) -> f64 {
        let Origins { all, healed } = self.origins.get(kind).copied().unwrap_or_default();
        if with_healed { all } else { all - healed }
    }
}

//! Decides which series the detector gets, and of which time.
//! Owns: the limits of scans and memory, and which services are told apart by their namespace.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use vivace_detector::{HOUR, HOURS_BEFORE, MINUTES_BEFORE, Minute, Point, Service};
use vivace_memory::Part;
use vivace_model::IndirectSort;
use vivace_query::{Aggregate, QueryError, compute};
use vivace_summaries::Scope;
use vivace_summaries::roles::is_request;
use vivace_traceql_syntax::ast::{Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Literal, Pipeline};

use super::counting::{
    Environment, Sender, aggregate, complete_minutes, exact_groups, hour_of, is_too_large, nanos_of,
};
use super::totals::Totals;
use crate::records::Detection;

/// Maximum number of spans that are scanned where counts do not suit a mask or a filter.
const SCANNED_SPANS_MAX: u64 = 10_000_000;
/// Maximum number of operations of a service that is judged by operation. With more, their names contain ids.
const OPERATIONS_MAX: usize = 500;
/// The operations of one tenant may take the memory that the others have left for histories, divided by this. So some
/// is always left for the next tenant.
const MEMORY_DIVISOR: usize = 2;
/// The bytes of a series that has spans in every period.
const SERIES_BYTES: usize = size_of::<Point>() * (HOURS_BEFORE / HOUR + MINUTES_BEFORE + HOUR) as usize;
/// Maximum size of the condition that names undivided services. The text of a query is limited, and repeats it.
const CONDITION_BYTES_MAX: usize = 8 << 10;
/// Maximum number of minutes for which a service uses two namespaces, or neither, while it moves between them.
const MOVE_MAX: Minute = 10;

/// How much time before the judged one is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Depth {
    /// All that the detector can use. It fails where that would take long scans.
    Days,
    /// Nothing before this hour. It scans what is not counted.
    Since(Minute),
}

/// The names that services of several namespaces have. All other services are known by their name alone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SharedNames(BTreeMap<Environment, BTreeSet<String>>);

/// Which series are read.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Survey {
    pub(super) depth: Depth,
    pub(super) shared_names: SharedNames,
    /// The services that are only judged as a whole; none if all are.
    pub(super) undivided: Option<Undivided>,
    /// The first hour of links and self times. For a masked caller, they take a scan.
    pub(super) graph_since: Minute,
    /// The filter for links. Their counts know no routes, so it is none unless they have its attributes.
    pub(super) graph_filter: Option<FieldExpr>,
    /// A masked caller may not ask for self times, so blame goes by the durations of requests and calls.
    pub(super) has_self_times: bool,
}

/// The services that are only judged as a whole.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Undivided {
    pub(super) all: BTreeSet<String>,
    /// Those with most operations, which queries do not group by operation. Any others are added up afterwards, so
    /// that no query grows with the number of services.
    pub(super) named: BTreeSet<String>,
}

impl Depth {
    /// The last hour or two.
    pub(super) const fn shortest(end: Minute) -> Self {
        Self::Since(hour_of(end).saturating_sub(HOUR))
    }

    /// The first hour that is read to judge a minute.
    pub(super) fn first_hour(self, judged: Minute) -> Minute {
        match self {
            Self::Days => hour_of(judged).saturating_sub(HOURS_BEFORE),
            Self::Since(hour) => hour,
        }
    }

    pub(super) fn aggregate(self, scope: &Scope, time: &Range<Minute>, step: Minute) -> Aggregate {
        let mut aggregate = aggregate(scope, time, step);
        aggregate.needs_rollups = self == Self::Days;
        aggregate
    }

    /// The hours that are read to judge a time. Those that have wholly expired are left out.
    pub(super) async fn totals(self, scope: &Scope, judged: &Range<Minute>) -> Result<Totals, QueryError> {
        let time = self.first_hour(judged.start)..judged.end;
        let (complete_since, _) = complete_minutes(scope, &time);
        let time = time.start.max(hour_of(complete_since.min(time.end)))..time.end;

        if self == Self::Days
            && !may_scan(scope, &time)
            && !is_counted(scope, &time, kept_spans(scope), Intrinsic::Operation).await?
        {
            return Err(QueryError::GivenUp);
        }
        Totals::of(scope, self.aggregate(scope, &time, HOUR)).await
    }
}

impl Survey {
    /// Surveys a time, which starts at an hour. The histories of other tenants hold `others_bytes`.
    pub(super) async fn of(
        scope: &Scope,
        depth: Depth,
        shared_names: SharedNames,
        time: &Range<Minute>,
        others_bytes: usize,
    ) -> Result<Self, QueryError> {
        let undivided = match undivided_services(scope, time, others_bytes).await {
            Err(error) if is_too_large(&error) => None,
            found => Some(found?),
        };

        let mut graph_since = 0;
        if !may_scan(scope, time) && !is_counted(scope, time, None, Intrinsic::Callee).await? {
            let recent = hour_of(time.end).saturating_sub(MINUTES_BEFORE)..time.end;
            graph_since = if may_scan(scope, &recent) { recent.start } else { Minute::MAX };
        }

        let mut graph_filter = kept_spans(scope);
        if graph_filter.is_some() && !is_counted(scope, time, kept_spans(scope), Intrinsic::Callee).await? {
            graph_filter = None;
        }
        Ok(Self {
            depth,
            shared_names,
            undivided,
            graph_since,
            graph_filter,
            has_self_times: !scope.caller.is_masked(),
        })
    }

    /// Makes an answer about a time say what is left out.
    pub(super) fn note_limits(&self, scope: &Scope, judged: &Range<Minute>) {
        match self
            .undivided
            .as_ref()
            .map(|names| (names.named.first().or(names.all.first()), names.all.len()))
        {
            None => {
                scope.note_omission("no operations are compared", "they are too many to count".to_owned())
            }
            Some((Some(name), count)) => scope.note_omission(
                "some services are only compared as a whole",
                format!("the operations of {count} of them are too many, such as those of {name}"),
            ),
            Some((None, _)) => {}
        }

        if self.graph_since > judged.start {
            let cause = "the calls that this caller may see are too many to scan".to_owned();
            scope.note_omission("not all incidents are traced to their culprits", cause);
        }
    }
}

/// The condition for the spans that the settings do not leave out.
pub(super) fn kept_spans(scope: &Scope) -> Option<FieldExpr> {
    Detection::of(scope).ignored.as_ref().map(|ignored| is_not(ignored, true))
}

/// The condition that another is not true, or not false. A comparison with a missing attribute is neither, so `!` alone
/// would leave out such spans.
fn is_not(condition: &FieldExpr, truth: bool) -> FieldExpr {
    match condition {
        FieldExpr::Not(inner) => is_not(inner, !truth),
        FieldExpr::Binary { op: op @ (BinaryOp::And | BinaryOp::Or), left, right } => {
            let sides = [is_not(left, truth), is_not(right, truth)];
            if (*op == BinaryOp::And) == truth { FieldExpr::any(sides) } else { FieldExpr::all(sides) }
        }
        _ => {
            let opposite =
                if truth { FieldExpr::Not(Box::new(condition.clone())) } else { condition.clone() };
            FieldExpr::any([opposite].into_iter().chain(absences(condition)))
        }
    }
}

/// The conditions under which a comparison lacks an operand.
fn absences(expr: &FieldExpr) -> Vec<FieldExpr> {
    match expr {
        // `= nil` is refused for what every span has.
        FieldExpr::Attribute(attribute) => vec![FieldExpr::Not(Box::new(attribute.is_present()))],
        FieldExpr::Not(inner) | FieldExpr::Negate(inner) => absences(inner),
        FieldExpr::Binary { left, right, .. } if ![&**left, &**right].contains(&&Literal::Nil.expr()) => {
            [absences(left), absences(right)].concat()
        }
        FieldExpr::Binary { .. } | FieldExpr::Literal(_) => Vec::new(),
    }
}

pub(super) fn may_scan(scope: &Scope, time: &Range<Minute>) -> bool {
    scope.stored_spans(&(nanos_of(time.start)..nanos_of(time.end))) <= SCANNED_SPANS_MAX
}

/// Whether counts have the filtered requests of the caller by a field.
async fn is_counted(
    scope: &Scope,
    time: &Range<Minute>,
    filter: Option<FieldExpr>,
    by: Intrinsic,
) -> Result<bool, QueryError> {
    let mut aggregate = aggregate(scope, time, HOUR);
    aggregate.count(Pipeline::filter(filter).and(is_request()), &[by.into()]);
    scope.engine.suits_rollups(&scope.caller, aggregate).await
}

/// The services with most operations, until those of the others fit into memory.
async fn undivided_services(
    scope: &Scope,
    time: &Range<Minute>,
    others_bytes: usize,
) -> Result<Undivided, QueryError> {
    let mut aggregate = aggregate(scope, time, HOUR);
    aggregate.grid = None;
    aggregate.by_end = false;
    let requests = Pipeline::filter(kept_spans(scope)).and(is_request());
    let operations = aggregate.count(requests, &Sender::attributes_and([Intrinsic::Operation.into()]));
    let groups = exact_groups(scope, aggregate).await?;

    let bytes_left = scope.engine.memory().shares().of(Part::Histories).ceiling.saturating_sub(others_bytes);
    let series_max = bytes_left / MEMORY_DIVISOR / SERIES_BYTES;
    compute(move || {
        let mut counts = BTreeMap::<Sender, usize>::new();
        for group in groups.of(operations) {
            *counts.entry(Sender::of(group)).or_default() += 1;
        }
        let mut counts = Vec::from_iter(counts);
        counts.indirect_sort_by_key(|(_, count)| *count);

        let mut series = 0;
        let mut names = Vec::new();
        for (sender, count) in counts {
            series += count;
            if count > OPERATIONS_MAX || series > series_max {
                names.push(sender.service.name);
            }
        }
        Ok(Undivided::of(names))
    })
    .await
}

impl Undivided {
    /// Of services that are in the order of their numbers of operations.
    fn of(names: Vec<String>) -> Self {
        let mut bytes = 0;
        let named = names.iter().rev().take_while(|name| {
            bytes += Attribute::service().equals(name.as_str()).to_string().len();
            bytes <= CONDITION_BYTES_MAX
        });
        Self { named: named.cloned().collect(), all: names.into_iter().collect() }
    }
}

impl SharedNames {
    /// A service that has moved to another namespace is no namesake of itself. The totals are by the hour, until `end`.
    pub(super) async fn of(scope: &Scope, hours: &Totals, end: Minute) -> Result<Self, QueryError> {
        let mut shared = Self::default();
        // The names that may have moved, by the hour before the one in which their next namespace began.
        let mut unclear = BTreeMap::<Minute, BTreeSet<(&Environment, &str)>>::new();
        for ((environment, name), lifetimes) in lifetimes(hours) {
            if lifetimes.windows(2).any(|pair| pair[0].end.abs_diff(pair[1].start) > HOUR) {
                shared.add(environment, name);
                continue;
            }
            for next in &lifetimes[1..] {
                unclear.entry(next.start.saturating_sub(HOUR)).or_default().insert((environment, name));
            }
        }

        for (start, names) in unclear {
            let minutes = Totals::of(scope, aggregate(scope, &(start..end.min(start + 3 * HOUR)), 1)).await?;
            for (key, lifetimes) in lifetimes(&minutes) {
                let has_moved = lifetimes.windows(2).all(|pair| {
                    pair[1].start > pair[0].start + 1 && pair[0].end.abs_diff(pair[1].start) <= MOVE_MAX
                });
                if names.contains(&key) && !has_moved {
                    shared.add(key.0, key.1);
                }
            }
        }
        Ok(shared)
    }

    fn add(&mut self, environment: &Environment, name: &str) {
        self.0.entry(environment.clone()).or_default().insert(name.to_owned());
    }

    /// The service without its namespace, unless that tells it from another.
    pub(super) fn shorten(&self, environment: &Environment, mut service: Service) -> Service {
        if !self.0.get(environment).is_some_and(|names| names.contains(&service.name)) {
            service.namespace = None;
        }
        service
    }
}

/// For each name: the first and the last step of each of its namespaces, in order.
fn lifetimes(totals: &Totals) -> BTreeMap<(&Environment, &str), Vec<Range<Minute>>> {
    let mut names = BTreeMap::<_, Vec<Range<Minute>>>::new();
    for (sender, steps) in &totals.senders {
        if let Some((first, last)) = steps.keys().next().zip(steps.keys().next_back()) {
            names.entry((&sender.environment, sender.service.name.as_str())).or_default().push(*first..*last);
        }
    }

    for lifetimes in names.values_mut() {
        lifetimes.indirect_sort_by_key(|lifetime| lifetime.start);
    }
    names
}

/// The condition that a span belongs to one of these services.
pub(super) fn is_of_any(names: &BTreeSet<String>) -> FieldExpr {
    FieldExpr::any(names.iter().map(|name| Attribute::service().equals(name.as_str())))
}

//! A kind of error: the error groups of one service that have the same reasons, in whatever operation.
//! Otherwise one failing database would be a new error in each operation, and so would each renamed route.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use vivace_model::time_units::MINUTE;
use vivace_rollups::errors::{Errors as ErrorTable, Group, NAMESPACE};
use vivace_summaries::errors::{ReasonTexts, kind_id, origins, reason_conditions};
use vivace_summaries::name::Name;
use vivace_summaries::namesakes::ServiceKey;
use vivace_summaries::timeline::Axis;
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_syntax::ast::Pipeline;

use crate::changes::versions::{Presence, Versions};

/// Minimum time that a service must have run without a kind, in nanoseconds. The detector needs as much.
const EARLIER_MIN: u64 = 5 * MINUTE;
/// Maximum probability that an old error occurs only as late as a kind does. It is small because every look tests
/// all kinds, and because retries repeat an error.
const CHANCE_MAX: f64 = 1e-6;

/// A service, its namespace, and a message without its variables. Errors that read alike are not new, even if an
/// upgrade of the instrumentation has moved their message to another attribute.
pub(super) type Identity = (LabelKey, Option<String>, String);

/// The errors of a kind in the range.
pub(super) struct ErrorKind {
    pub(super) id: String,
    pub(super) service: ServiceKey,
    /// An earlier error with one of these makes the kind old.
    pub(super) identities: BTreeSet<Identity>,
    pub(super) message: String,
    pub(super) operations: Vec<String>,
    pub(super) count: u64,
    /// How many of them belong to requests that still succeeded.
    pub(super) healed: u64,
    /// From the start of the first to the end of the last.
    pub(super) time: Range<u64>,
    pub(super) spans: Pipeline,
    axis: Axis,
    /// The count in each step of the axis that has errors, by its start.
    counts: BTreeMap<u64, u64>,
}

pub(super) fn identity_of(group: &Group<'_>) -> Identity {
    let reasons = ReasonTexts::without_values(group);
    (group.service.clone(), reasons.get(&NAMESPACE.target).map(str::to_owned), reasons.message())
}

/// An earlier error with one of these makes a kind old. A service that gains a namespace keeps its errors.
pub(super) fn identities_of(group: &Group<'_>) -> BTreeSet<Identity> {
    let (name, namespace, message) = identity_of(group);
    [(name.clone(), None, message.clone()), (name, namespace, message)].into()
}

/// The service of a group, with its namespace even if it has no namesake.
pub(super) fn service_of(group: &Group<'_>) -> ServiceKey {
    let (name, namespace, _) = identity_of(group);
    let namespace = namespace.map_or(LabelKey::Nil, |text| LabelKey::Text(text.into()));
    ServiceKey::new(Name::of(&name), Some(namespace))
}

/// The service as the versions know it: without its namespace, unless it has a namesake.
pub(super) fn known_in(versions: &Versions, service: &ServiceKey) -> ServiceKey {
    if versions.services.contains_key(service) {
        service.clone()
    } else {
        ServiceKey::new(service.name.clone(), None)
    }
}

/// Whether a service has had so many spans before the first of some errors that their lack of these is no chance.
pub(super) fn stands_out(presence: &Presence, first: u64, count: u64) -> bool {
    // If each span were as likely to fail in this way, all later errors would fall after the first with this
    // probability.
    let chance = presence.share_since(first).powf(count.saturating_sub(1) as f64);
    presence.first_seen + EARLIER_MIN <= first && chance <= CHANCE_MAX
}

impl ErrorKind {
    /// All kinds of a table but the cancellations, which follow from other errors.
    pub(super) fn all_of(table: &ErrorTable, axis: Axis) -> Vec<Self> {
        let groups = table.groups();

        let mut kinds = Vec::new();
        for of_service in groups.chunk_by(|group, next| group.service == next.service) {
            let mut by_reasons = BTreeMap::<_, Vec<_>>::new();
            for group in of_service {
                by_reasons.entry(&group.templates).or_default().push(group);
            }
            kinds.extend(by_reasons.values().filter_map(|own| Self::of(own, of_service, axis)));
        }
        kinds
    }

    fn of(groups: &[&Group<'_>], of_service: &[Group<'_>], axis: Axis) -> Option<Self> {
        let cells = || groups.iter().flat_map(|group| &group.cells);
        let count = cells().map(|cell| cell.errors()).sum();
        // A single error is never evidence, and a table may have thousands of these.
        if count < 2 {
            return None;
        }

        let group = groups.first()?;
        let variables = common_variables(groups);
        let reasons = ReasonTexts::new(&group.templates, &variables);
        if reasons.are_of_cancellation() {
            return None;
        }

        let mut counts = BTreeMap::new();
        for cell in cells() {
            *counts.entry(cell.first_start / axis.step * axis.step).or_default() += cell.errors();
        }

        let service = service_of(group);
        let of_name = ServiceKey::new(service.name.clone(), None).condition();
        let conditions = reason_conditions(&group.templates, &variables, of_service.iter().collect());

        let start = cells().map(|cell| cell.first_start).min()?;
        Some(Self {
            id: kind_id(group),
            service,
            identities: identities_of(group),
            message: reasons.message(),
            operations: groups.iter().map(|group| Name::of(&group.operation).text).collect(),
            count,
            healed: cells().map(|cell| cell.healed()).sum(),
            time: start..cells().map(|cell| cell.last_end).fold(start, u64::max),
            spans: origins([of_name].into_iter().chain(conditions)),
            axis,
            counts,
        })
    }

    /// Whether it [`stands_out`]. It also drops the namespace of a service that has no namesake.
    pub(super) fn stands_out_in(&mut self, versions: &Versions) -> bool {
        self.service = known_in(versions, &self.service);
        let presence = versions.services.get(&self.service);
        presence.is_some_and(|presence| stands_out(presence, self.time.start, self.count))
    }

    pub(super) fn only_operation(&self) -> Option<&str> {
        if let [only] = self.operations.as_slice() { Some(only) } else { None }
    }

    /// The count in the step that has this time; none if the end of the range cuts that step.
    pub(super) fn count_at(&self, time: u64) -> Option<f64> {
        let start = time / self.axis.step * self.axis.step;
        let is_whole = start + self.axis.step <= self.axis.time(self.axis.len());
        is_whole.then(|| self.counts.get(&start).copied().unwrap_or_default() as f64)
    }
}

/// For each template, the values of the variables in which all groups agree.
fn common_variables<'a>(groups: &[&'a Group<'_>]) -> Vec<Vec<Option<&'a str>>> {
    let mut of_groups = groups.iter().map(|group| group.variables());
    let mut common = of_groups.next().unwrap_or_default();

    for other in of_groups {
        for (value, other_value) in common.iter_mut().flatten().zip(other.into_iter().flatten()) {
            *value = value.filter(|value| Some(*value) == other_value);
        }
    }
    common
}

//! Chooses the services whose operations are compared, where a series for each operation would be too much.
//! Hundreds of services with a hundred operations each have millions of steps, most of them with a span or two.

use std::collections::{BTreeMap, BTreeSet};

use vivace_model::time_units::{DAY, HOUR};
use vivace_model::{IndirectSort, UnixNanos};
use vivace_query::{Groups, QueryError};
use vivace_traceql::ast::{Attribute, Intrinsic, Pipeline};

use super::history::History;
use super::series::end_of_range;
use super::steps::Steps;
use crate::name::Name;
use crate::roles::is_request;
use crate::services::service_of;
use crate::timeline::Axis;

/// The steps with spans that the series of all operations may have. Each takes about 200 bytes on its way.
const STEPS_MAX: f64 = 600_000.0;
/// If they have more, the chosen ones may have so many: they come after the series of many services.
const CHOSEN_STEPS_MAX: f64 = 300_000.0;
/// An operation costs as much as so many steps, by its labels.
const OPERATION_STEPS: f64 = 30.0;
/// A query names at most so many services.
const SERVICES_MAX: usize = 100;
/// The operations that a job of that count returns.
const OPERATIONS_MAX: usize = 100_000;

/// What the series of each service's operations would take.
#[derive(Debug, Default)]
pub(super) struct Costs(BTreeMap<Name, Cost>);

#[derive(Clone, Copy, Debug, Default)]
struct Cost {
    requests: f64,
    steps: f64,
}

impl Costs {
    /// Estimates them from the end of a history, and from how much of it has data.
    pub(super) async fn of(history: &History) -> Result<Self, QueryError> {
        let scope = &history.scope;
        let steps = Steps::of(&history.tiers);
        let with_data = steps.during(&(history.first_data()..steps.end()));

        let all = scope
            .during(UnixNanos(steps.end().saturating_sub(DAY).max(steps.time(0)))..UnixNanos(steps.end()));
        let (counted, scale) = end_of_range(&all, steps.nanos(&with_data));
        let steps_max = with_data.len() as f64;

        let mut aggregate =
            counted.aggregate_of(Axis::with_step(counted.range.start.0..counted.range.end.0, HOUR));
        aggregate.needs_rollups = true;
        aggregate.job_groups_max = Some(OPERATIONS_MAX);
        let by_operation = aggregate
            .count(Pipeline::filter([is_request()]), &[Attribute::service(), Intrinsic::Operation.into()]);

        let read = move |groups: &Groups| {
            let mut costs = Self::default();
            for group in groups.of(by_operation) {
                let requests = group.total().count as f64 * scale.max(1.0);
                let cost = costs.0.entry(service_of(group)).or_default();
                cost.requests += requests;
                cost.steps += OPERATION_STEPS + requests.min(steps_max);
            }
            costs
        };
        scope.read(aggregate, read).await
    }

    /// Whether the operations of all services can be compared.
    pub(super) fn all_fit(&self) -> bool {
        self.0.values().map(|cost| cost.steps).sum::<f64>() <= STEPS_MAX
    }

    /// As many services as fit: first those that seem slower, which only their operations can confirm. Then the others
    /// that have changed, and then those whose operations have the most requests in a step, since a change would show
    /// there.
    pub(super) fn choose(&self, slower: &BTreeSet<&Name>, changed: &BTreeSet<&Name>) -> Vec<Name> {
        // A service that has changed may have had no request at the end of the range.
        let steps = self.0.values().map(|cost| cost.steps).sum::<f64>() / self.0.len() as f64;
        let usual = Cost { requests: 0.0, steps };
        let uncounted = changed.iter().filter(|service| !self.0.contains_key(service));

        let mut ranking: Vec<_> = self.0.iter().chain(uncounted.map(|service| (*service, &usual))).collect();
        ranking.indirect_sort_by(|(_, left), (_, right)| {
            (right.requests / right.steps).total_cmp(&(left.requests / left.steps))
        });
        ranking.indirect_sort_by_key(|(service, _)| (!slower.contains(service), !changed.contains(service)));

        let mut steps_left = CHOSEN_STEPS_MAX;
        let mut chosen = Vec::new();
        for (service, cost) in ranking {
            if cost.steps <= steps_left && chosen.len() < SERVICES_MAX {
                steps_left -= cost.steps;
                chosen.push(service.clone());
            }
        }
        chosen
    }
}

#[cfg(test)]
mod tests {
    use vivace_traceql::LabelKey;

    use super::*;

    #[test]
    fn services_that_have_changed_come_first_then_the_busiest_that_fit() {
        let name = |text: &str| Name::of(&LabelKey::Text(text.into()));
        let service = |text, requests: f64, share: f64| {
            (name(text), Cost { requests, steps: share * CHOSEN_STEPS_MAX })
        };
        let costs = Costs(BTreeMap::from([
            service("busy", 1e9, 0.4),
            service("changed", 1e5, 0.4),
            service("ids in names", 1e12, 3.0),
            service("quiet", 1e6, 0.4),
            service("small", 1e3, 0.005),
        ]));

        assert!(!costs.all_fit());
        let [changed, small] = ["changed", "small"].map(name);
        let (none, both) = (BTreeSet::new(), BTreeSet::from([&changed, &small]));
        assert_eq!(costs.choose(&none, &BTreeSet::from([&changed])), ["changed", "busy", "small"].map(name));
        assert_eq!(costs.choose(&BTreeSet::from([&small]), &both), ["small", "changed", "busy"].map(name));
    }
}

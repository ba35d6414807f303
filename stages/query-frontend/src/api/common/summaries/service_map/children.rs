//! The part of a map that needs full traces: which services have children in which, and which calls have any.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use vivace_traceql::SeriesMerger;
use vivace_traceql::ast::{Kind, Literal};

use super::targets::{Key, count_answered, key_of};
use crate::QueryError;
use crate::api::common::summaries::scanner::{Scan, Scanner};
use crate::api::common::summaries::services::{Name, SERVICE};
use crate::api::common::summaries::timings::{Timer, Timings};

pub(super) const CALLER: &str = "parent.resource.service.name";

/// Parents and children of the time range.
#[derive(Default)]
pub(crate) struct Children {
    /// Spans by the service of their parent and their own, if these differ.
    pub(crate) edges: BTreeMap<(Name, Name), Timings>,
    /// How many of them are consumers.
    pub(super) consumed: BTreeMap<(Name, Name), u64>,
    /// Calls that have a child, by their target.
    pub(super) answered: BTreeMap<Key, u64>,
}

/// The same of one period.
#[derive(Default, Serialize, Deserialize)]
struct Period {
    /// Consumers are apart from the other spans of an edge.
    edges: Vec<((Name, Name), bool, Timings)>,
    answered: Vec<(Key, u64)>,
}

impl Children {
    pub(crate) async fn find(scanner: &Scanner) -> Result<Self, QueryError> {
        // With a mask, the parent must be visible, too.
        let spans =
            scanner.spans(if scanner.visible.filter().is_some() { "{ } > { }" } else { "{ }" }).await?;
        let mut scan = Scan::default();
        let timer = Timer::new(&mut scan, &spans, &[CALLER, SERVICE, "kind"]);
        let answered = count_answered(scanner, &mut scan).await?;
        scanner.run_by_periods(&scan, move |merger| periods(merger, timer, answered), Self::add).await
    }

    fn add(&mut self, period: Period) {
        for (edge, is_consumer, timings) in period.edges {
            if is_consumer {
                *self.consumed.entry(edge.clone()).or_default() += timings.spans();
            }
            self.edges.entry(edge).or_default().add(&timings);
        }
        for (target, calls) in period.answered {
            *self.answered.entry(target).or_default() += calls;
        }
    }
}

fn periods(merger: &SeriesMerger, timer: Timer, answered: usize) -> BTreeMap<u32, Period> {
    let between = |labels: &[Literal]| match labels {
        [from, to, kind] if from != to && *from != Literal::Nil => {
            Some(((Name::of(from), Name::of(to)), *kind == Literal::Kind(Kind::Consumer)))
        }
        _ => None,
    };
    let mut periods: BTreeMap<u32, Period> = BTreeMap::new();
    for ((edge, is_consumer), intervals) in timer.by_interval(merger, between) {
        for (interval, timings) in intervals {
            periods.entry(interval).or_default().edges.push((edge.clone(), is_consumer, timings));
        }
    }
    for tally in merger.tallies(answered) {
        let Some(target) = key_of(&tally.labels) else { continue };
        for (interval, calls, _) in tally.steps {
            periods.entry(interval).or_default().answered.push((target.clone(), calls));
        }
    }
    periods
}

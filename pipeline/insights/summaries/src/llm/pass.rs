//! One aggregate over the spans of models, and how its groups are read.
//! Does not own: which spans its groupings select (`calls`).

use std::sync::Arc;

use vivace_model::TraceId;
use vivace_query::{Aggregate, Group, GroupingId, Groups, Measures, Stats};
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Literal, Pipeline};

use super::amount::amount_of;
use super::dialect::Dialect;
use super::groups::{CallGroups, Matches, PartKey};
use super::mapping::{LlmMapping, Meaning, Price};
use super::totals::Totals;

/// It stands for all traces in a pass that does not group by trace.
const ANY_TRACE: TraceId = TraceId::from_bytes([0; 16]);

/// An aggregate, and what its groupings mean.
#[derive(Clone)]
pub(super) struct Pass {
    pub(super) aggregate: Aggregate,
    pub(super) roles: Vec<(GroupingId, Role)>,
    /// The spans that may each be a group of their own; none if there are few groups.
    pub(super) divided_by: Option<Pipeline>,
    /// Whether all groupings also group by trace.
    pub(super) by_trace: bool,
    /// The attributes that name a group.
    pub(super) names: Vec<Attribute>,
    pub(super) dialect: Arc<Dialect>,
    pub(super) mapping: Arc<LlmMapping>,
}

/// What the spans of a grouping are.
#[derive(Clone)]
pub(super) enum Role {
    /// Spans that have a name.
    Owners,
    /// Such spans before the time range. They only give their traces that name.
    EarlierOwners,
    /// The calls, for their number, errors and times.
    Calls,
    /// Spans that have tokens or a cost.
    Amount(Amount),
    /// Spans of the traces that match a filter.
    Matching(Matches),
}

/// The tokens or the cost that a grouping measures.
#[derive(Clone)]
pub(super) struct Amount {
    pub(super) meaning: Meaning,
    pub(super) form: Form,
    /// Whether the calls, or spans above them, say their cost. Otherwise it comes from the price of the model.
    pub(super) has_reported_cost: bool,
}

/// How a grouping has an amount.
#[derive(Clone)]
pub(super) enum Form {
    /// It adds up a number.
    Sum,
    /// It counts spans by the string in this attribute.
    Text(Attribute),
    /// It counts spans by [`Dialect::inputs`], for the tokens that their input leaves out.
    CacheBesideInput,
}

impl Pass {
    /// Adds a grouping, by the attributes that its role needs.
    pub(super) fn add(&mut self, role: Role, spans: Pipeline, measures: Measures) {
        let mut by = Vec::new();
        if self.by_trace {
            by.push(Intrinsic::TraceId.into());
        }
        by.extend_from_slice(&self.names);

        if let Role::Amount(amount) = &role {
            // The price depends on the model.
            by.extend_from_slice(self.dialect.attributes(Meaning::Model));
            match &amount.form {
                Form::Sum => {}
                Form::Text(attribute) => by.push(attribute.clone()),
                Form::CacheBesideInput => by.extend(self.dialect.inputs()),
            }
        }

        let grouping = self.aggregate.group(spans, &by, measures);
        self.roles.push((grouping, role));
    }

    /// Adds the groups of its aggregate to the calls, in the order of the groupings.
    pub(super) fn read(&self, groups: &Groups, calls: &mut CallGroups) {
        for (grouping, role) in &self.roles {
            for group in groups.of(*grouping) {
                self.read_group(role, group, calls);
            }
        }
    }

    /// Adds a group to the calls, unless it lacks the name or the amount that its role needs.
    fn read_group(&self, role: &Role, group: Group<'_>, calls: &mut CallGroups) {
        let trace = if self.by_trace { group.trace_id() } else { Some(ANY_TRACE) };
        let Some(trace) = trace else { return };
        let name = calls.intern(self.names.iter().map(|attribute| group.label(attribute)));
        let stats = group.total();

        let totals = match role {
            Role::Matching(matches) => {
                calls.add_matches(trace, *matches);
                return;
            }
            Role::EarlierOwners => {
                let Some(name) = name else { return };
                calls.add_owner(trace, name, stats.first());
                return;
            }
            Role::Owners => {
                let Some(name) = name else { return };
                calls.add_owner(trace, name, stats.first());
                Totals::default()
            }
            Role::Calls => Totals { calls: stats.count, errors: stats.errors, ..Totals::default() },
            Role::Amount(amount) => {
                let Some(totals) = self.totals_of(amount, group, &stats) else { return };
                totals
            }
        };

        let part = calls.part(PartKey { trace, name });
        part.totals.add(&totals);

        let has_times = stats.min.is_some();
        if has_times {
            part.extend_time(stats.first(), stats.last());
        }
    }

    /// None if the spans have no valid amount.
    fn totals_of(&self, amount: &Amount, group: Group<'_>, stats: &Stats) -> Option<Totals> {
        let spans = stats.count as f64;
        let sum = match &amount.form {
            Form::Sum => stats.sum,
            Form::Text(attribute) => amount_of(amount.meaning, &group.value(attribute))? * spans,
            Form::CacheBesideInput => self.dialect.cache_beside_input(group)? * spans,
        };

        let price = if amount.has_reported_cost { None } else { Some(self.price_of(group)) };
        Some(Totals::of_amount(amount.meaning, sum, price))
    }

    /// The price of the first model of these spans that has one; otherwise, an empty price.
    fn price_of(&self, group: Group<'_>) -> Price {
        let values = self.dialect.attributes(Meaning::Model).iter().map(|attribute| group.value(attribute));
        let mut models = values.filter(|model| *model != Literal::Nil);
        models.find_map(|model| self.mapping.price(&model.plain())).unwrap_or_default()
    }
}

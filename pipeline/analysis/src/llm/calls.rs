//! Counts the calls of models.
//! Owns: what a call is. It is a span with a model or an amount that has no such span below it, because agents repeat
//! the sums of their calls, and a framework repeats the span of the client that it uses.

use std::sync::Arc;
use std::time::Duration;

use vivace_memory::{Part, Permit};
use vivace_model::TraceId;
use vivace_query::{Aggregate, Group, GroupingId, Groups, Measures, QueryError, compute};
use vivace_traceql::ast::Relation::{Ancestor, Descendant};
use vivace_traceql::ast::{Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Literal, Pipeline, SpansetOp};

use super::amount::amount_of;
use super::dialect::{AMOUNTS, Dialect, MARKS, lacks};
use super::groups::CallGroups;
use super::mapping::{LlmMapping, Meaning};
use super::totals::Totals;
use crate::Scope;

/// The span that names the session or user of a call may have started this long before the time range.
const LOOKBACK: Duration = Duration::from_secs(3600);

/// What calls are grouped by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "their names say it")]
pub enum By {
    Model,
    Service,
    User,
    Session,
}

/// Which calls are counted, and how.
pub(super) struct Counting {
    pub(super) by: By,
    /// A search: only calls that it finds, or that are below a span that it finds.
    pub(super) within: Option<Pipeline>,
    /// Groups learn whether this search finds one of their traces.
    pub(super) matching: Option<Pipeline>,
    /// The same for a filter on prompts and answers.
    pub(super) saying: Option<Pipeline>,
}

/// What the spans of a grouping are.
#[derive(Clone)]
enum Role {
    /// Spans that have a name. Those before the time range only give their traces that name.
    Owners {
        in_range: bool,
    },
    Calls,
    /// `is_paid`: the calls, or spans above them, say their cost.
    Amount {
        meaning: Meaning,
        form: Form,
        is_paid: bool,
    },
    /// Spans of the traces that match the filter with this number.
    Matching(usize),
}

/// How a grouping has an amount.
#[derive(Clone)]
enum Form {
    Sum,
    /// It counts spans by the string in this attribute.
    Text(Attribute),
    /// It counts spans by [`Dialect::inputs`], for the tokens that their input leaves out.
    BesideInput,
}

/// An aggregate, and how its groups are read.
#[derive(Clone)]
struct Plan {
    aggregate: Aggregate,
    roles: Vec<(GroupingId, Role)>,
    /// The spans that may each be a group of their own; none if there are few groups.
    divided_by: Option<Pipeline>,
    by_trace: bool,
    /// The attributes that name a group.
    names: Vec<Attribute>,
    dialect: Arc<Dialect>,
    mapping: Arc<LlmMapping>,
}

impl By {
    /// What another span than the call may say.
    const fn owner(self) -> Option<Meaning> {
        match self {
            Self::Model | Self::Service => None,
            Self::User => Some(Meaning::User),
            Self::Session => Some(Meaning::Session),
        }
    }
}

/// Counts the calls of the time range. `finish` makes the result of their groups, off the async threads.
pub(super) async fn count<T: Send + 'static>(
    scope: &Scope,
    mapping: Arc<LlmMapping>,
    counting: Counting,
    finish: impl FnOnce(CallGroups, &Dialect) -> T + Send + 'static,
) -> Result<T, QueryError> {
    let (Scope { engine, caller, .. }, owner) = (scope, counting.by.owner());
    let dialect =
        Arc::new(Dialect::find(scope, &mapping, owner, owner.map_or(Duration::ZERO, |_| LOOKBACK)).await?);
    let bytes_max = engine.config().group_bytes_max.as_usize();
    let mut found = (CallGroups::default(), engine.memory().empty(Part::Groups));
    for plan in plans(Plan::new(scope, mapping, &dialect, counting.by), counting) {
        let (aggregate, divided_by, plan) = (plan.aggregate.clone(), plan.divided_by.clone(), Arc::new(plan));
        let fold = move |(calls, memory): &mut (CallGroups, Permit), groups: &Groups| {
            for (grouping, role) in &plan.roles {
                for group in groups.of(*grouping) {
                    plan.read(role, group, calls);
                }
            }
            if calls.bytes() > bytes_max {
                return Err(QueryError::TooLarge(format!(
                    "the traces of this time need more than {bytes_max} bytes (VIVACE_QUERY_FRONTEND_GROUP_BYTES_MAX): \
                     ask about a shorter time"
                )));
            }
            Ok(memory.resize(calls.bytes())?)
        };
        found = match divided_by {
            Some(spans) => {
                scope.note(engine.aggregate_in_parts(caller, aggregate, spans, found, fold).await?)
            }
            None => scope.read(aggregate, move |groups| fold(&mut found, groups).map(|()| found)).await??,
        };
    }
    let (calls, _memory) = found;
    compute(move || Ok(finish(calls, &dialect))).await
}

/// The plans in the order in which they must run. Each begins as a copy of `empty`.
fn plans(empty: Plan, Counting { by, within, matching, saying }: Counting) -> Vec<Plan> {
    let (dialect, within) = (&empty.dialect, within.as_ref());
    let Some(calls) = dialect.any(AMOUNTS.into_iter().chain(MARKS)) else { return Vec::new() };
    let owners = dialect.any(by.owner());
    let relevant = Pipeline::filter([FieldExpr::any([calls.clone()].into_iter().chain(owners.clone()))]);
    let (mut plan, mut plans) = (empty.clone(), Vec::new());
    // These calls have a plan of their own, as each may be a group, and mostly there are none.
    if let Some(filter) = dialect.may_exceed_input().map(|condition| Pipeline::filter([condition])) {
        let mut plan = empty.clone();
        for (is_paid, spans) in spans_with(Meaning::InputTokens, dialect, within) {
            let role = Role::Amount { meaning: Meaning::InputTokens, form: Form::BesideInput, is_paid };
            plan.add(role, spans.then(&filter), Measures::COUNT);
        }
        plans.push(Plan { divided_by: Some(filter), ..plan });
    }
    let starts = Measures { max: None, ..Measures::times() };
    if let Some(owners) = owners.map(|owners| Pipeline::filter([owners])) {
        let mut earlier = Plan { divided_by: Some(owners.clone()), ..empty.clone() };
        let start = empty.aggregate.range.start;
        earlier.aggregate.range = start.before(LOOKBACK)..start;
        earlier.add(Role::Owners { in_range: false }, owners.clone(), starts.clone());
        plans.extend((start.0 > 0).then_some(earlier));
        plan.add(Role::Owners { in_range: true }, owners, Measures::times());
    }
    let times = if plan.by_trace { Measures::times() } else { starts };
    plan.add(Role::Calls, innermost(calls, within), Measures { errors: true, ..times });
    plan.add_amounts(dialect, within);
    if let Some(search) = matching.filter(|_| plan.by_trace) {
        // Traces that have nothing to do with models get no group, however many the search finds.
        plan.add(Role::Matching(0), search.join(SpansetOp::And, &relevant).then(&relevant), Measures::COUNT);
    }
    plans.push(Plan { divided_by: (plan.by_trace || dialect.has_texts()).then_some(relevant), ..plan });
    // The text has a plan of its own, as it needs no full traces, and would fill these with all prompts.
    if let Some(spans) = saying {
        let mut plan = Plan { divided_by: Some(spans.clone()), by_trace: true, names: Vec::new(), ..empty };
        plan.aggregate.lookback = LOOKBACK;
        plan.add(Role::Matching(1), spans, Measures::COUNT);
        plans.push(plan);
    }
    plans
}

/// The spans that meet the condition, and have none below them that does.
fn innermost(condition: FieldExpr, within: Option<&Pipeline>) -> Pipeline {
    let all = Pipeline::filter([condition]);
    let all = all.that_are_not(Ancestor, &all);
    let Some(within) = within else { return all };
    all.then(within).join(SpansetOp::Or, &all.that_are(Descendant, within))
}

/// The spans whose amounts of this meaning count, each with whether their cost is given.
fn spans_with(meaning: Meaning, dialect: &Dialect, within: Option<&Pipeline>) -> Vec<(bool, Pipeline)> {
    // The call below a span with amounts may have none: a stream need not tell its tokens.
    let Some(spans) = dialect.any(AMOUNTS).map(|any| innermost(any, within)) else { return Vec::new() };
    let Some(cost) = dialect.any([Meaning::Cost]) else { return vec![(false, spans)] };
    // The cost has spans of its own: a framework may know it, and its client only the tokens.
    let (payers, lacking) = (innermost(cost.clone(), within), lacks(dialect.attributes(Meaning::Cost)));
    if meaning == Meaning::Cost {
        return vec![(true, payers)];
    }
    let paid =
        spans.then(&Pipeline::filter([cost])).join(SpansetOp::Or, &spans.that_are(Descendant, &payers));
    vec![(true, paid), (false, spans.that_are_not(Descendant, &payers).then(&Pipeline::filter([lacking])))]
}

impl Plan {
    fn new(scope: &Scope, mapping: Arc<LlmMapping>, dialect: &Arc<Dialect>, by: By) -> Self {
        let names = match by {
            By::Service => vec![Attribute::service()],
            _ => dialect.attributes(by.owner().unwrap_or(Meaning::Model)).to_vec(),
        };
        let by_trace = by.owner().is_some() && !names.is_empty();
        let (aggregate, dialect) = (scope.aggregate(), Arc::clone(dialect));
        Self { aggregate, roles: Vec::new(), divided_by: None, by_trace, names, dialect, mapping }
    }

    fn add(&mut self, role: Role, spans: Pipeline, measures: Measures) {
        let mut by = Vec::from_iter(self.by_trace.then(|| Intrinsic::TraceId.into()));
        by.extend_from_slice(&self.names);
        if let Role::Amount { form, .. } = &role {
            by.extend_from_slice(self.dialect.attributes(Meaning::Model));
            match form {
                Form::Sum => {}
                Form::Text(attribute) => by.push(attribute.clone()),
                Form::BesideInput => by.extend(self.dialect.inputs()),
            }
        }
        self.roles.push((self.aggregate.group(spans, &by, measures), role));
    }

    /// Adds groupings for each attribute of an amount. A span counts for the first that it has.
    fn add_amounts(&mut self, dialect: &Dialect, within: Option<&Pipeline>) {
        for meaning in AMOUNTS {
            let names = dialect.attributes(meaning);
            for (at, name) in names.iter().enumerate() {
                let (form, test, sum) = if dialect.is_text(name) {
                    (Form::Text(name.clone()), name.is_present(), None)
                } else {
                    (Form::Sum, name.op(BinaryOp::GreaterOrEqual, 0), Some(name))
                };
                let first =
                    Pipeline::filter([test].into_iter().chain(names[..at].iter().map(Field::is_absent)));
                for (is_paid, spans) in spans_with(meaning, dialect, within) {
                    let role = Role::Amount { meaning, form: form.clone(), is_paid };
                    self.add(role, spans.then(&first), Measures { sum: sum.cloned(), ..Measures::COUNT });
                }
            }
        }
    }

    /// Adds a group to the calls, unless it lacks the name or the amount that its role needs.
    fn read(&self, role: &Role, group: Group<'_>, calls: &mut CallGroups) -> Option<()> {
        let trace = if self.by_trace { group.trace_id()? } else { TraceId::from_bytes([0; 16]) };
        let (name, stats) = (calls.name(self.names.iter().map(|name| group.label(name))), group.total());
        let totals = match role {
            Role::Matching(filter) => {
                calls.add_matching(trace, *filter);
                return None;
            }
            Role::Owners { in_range } => {
                calls.add_owner(trace, name?, stats.first());
                in_range.then(Totals::default)?
            }
            Role::Calls => Totals { calls: stats.count, errors: stats.errors, ..Totals::default() },
            Role::Amount { meaning, form, is_paid } => {
                let amount = match form {
                    Form::Sum => stats.sum,
                    Form::Text(attribute) => {
                        amount_of(*meaning, &group.value(attribute))? * stats.count as f64
                    }
                    Form::BesideInput => self.dialect.beside_input(group)? * stats.count as f64,
                };
                let models = self.dialect.attributes(Meaning::Model).iter().map(|model| group.value(model));
                let mut models = models.filter(|model| *model != Literal::Nil);
                let price = (!is_paid).then(|| models.find_map(|model| self.mapping.price(&model.plain())));
                Totals::of_amount(*meaning, amount, price.map(Option::unwrap_or_default))
            }
        };
        let part = calls.part((trace, name));
        part.totals.add(&totals);
        if stats.min.is_some() {
            (part.first, part.last) = (part.first.min(stats.first()), part.last.max(stats.last()));
        }
        Some(())
    }
}

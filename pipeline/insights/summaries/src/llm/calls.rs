//! Counts the calls of models.
//! Owns: what a call is. It is a span with a model or an amount that has no such span below it, because agents repeat
//! the sums of their calls, and a framework repeats the span of the client that it uses.

use std::sync::Arc;
use std::time::Duration;

use vivace_memory::{Part, Permit};
use vivace_query::{Groups, Measures, QueryError, compute};
use vivace_traceql_syntax::ast::Relation::{Ancestor, Descendant};
use vivace_traceql_syntax::ast::{Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Pipeline, SpansetOp};

use super::dialect::{AMOUNTS, CALL_MARKERS, Dialect, has_none};
use super::groups::{CallGroups, Matches};
use super::mapping::{LlmMapping, Meaning};
use super::pass::{Amount, Form, Pass, Role};
use crate::Scope;

/// The span that names the session or user of a call may have started this long before the time range.
const LOOKBACK: Duration = Duration::from_hours(1);

/// What calls are grouped by.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "their names say it")]
pub enum By {
    Model,
    Service,
    User,
    Session,
    /// The first of these that a call has.
    Attributes(Vec<Attribute>),
}

/// Which calls are counted, and how.
pub(super) struct Counting {
    pub(super) by: By,
    /// A search: only calls that it finds, or that are below a span that it finds.
    pub(super) within: Option<Pipeline>,
    /// Groups learn whether this search finds one of their traces.
    pub(super) search: Option<Pipeline>,
    /// The same for a filter on prompts and answers.
    pub(super) text_filter: Option<Pipeline>,
}

/// The groups of the passes so far, and their memory.
struct Collected {
    calls: CallGroups,
    memory: Permit,
}

/// Makes the passes that count the calls.
struct Planner {
    /// Each pass begins as a copy of this one, which has no groupings.
    empty: Pass,
    dialect: Arc<Dialect>,
    counting: Counting,
}

/// Spans whose amounts count.
struct AmountSpans {
    spans: Pipeline,
    has_reported_cost: bool,
}

impl By {
    /// What another span than the call may say.
    const fn owner(&self) -> Option<Meaning> {
        match self {
            Self::Model | Self::Service | Self::Attributes(_) => None,
            Self::User => Some(Meaning::User),
            Self::Session => Some(Meaning::Session),
        }
    }

    /// The attributes in use that name a group.
    pub(super) fn names(&self, dialect: &Dialect) -> Vec<Attribute> {
        match self {
            Self::Model => dialect.attributes(Meaning::Model).to_vec(),
            Self::Service => vec![Attribute::service()],
            Self::User => dialect.attributes(Meaning::User).to_vec(),
            Self::Session => dialect.attributes(Meaning::Session).to_vec(),
            Self::Attributes(attributes) => attributes.clone(),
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
    let owner = counting.by.owner();
    let lookback = if owner.is_some() { LOOKBACK } else { Duration::ZERO };
    let dialect = Arc::new(Dialect::find(scope, &mapping, owner, lookback).await?);
    let passes = Planner::new(scope, mapping, Arc::clone(&dialect), counting).passes();

    let mut collected =
        Collected { calls: CallGroups::default(), memory: scope.engine.memory().empty(Part::Groups) };
    for pass in passes {
        collected = run(scope, pass, collected).await?;
    }

    // The permit lives until the groups are finished.
    let Collected { calls, memory: _memory } = collected;
    compute(move || Ok(finish(calls, &dialect))).await
}

/// Runs a pass, and adds its groups to those so far.
async fn run(scope: &Scope, pass: Pass, mut collected: Collected) -> Result<Collected, QueryError> {
    let bytes_max = scope.engine.config().group_bytes_max.as_usize();
    let aggregate = pass.aggregate.clone();
    let divided_by = pass.divided_by.clone();
    let pass = Arc::new(pass);

    let collect = move |collected: &mut Collected, groups: &Groups| {
        pass.read(groups, &mut collected.calls);

        let bytes = collected.calls.bytes();
        if bytes > bytes_max {
            return Err(QueryError::TooLarge(format!(
                "the traces of this time need more than {bytes_max} bytes (VIVACE_QUERY_FRONTEND_GROUP_BYTES_MAX): \
                 ask about a shorter time"
            )));
        }
        Ok(collected.memory.resize(bytes)?)
    };

    match divided_by {
        Some(spans) => {
            let answer =
                scope.engine.aggregate_in_parts(&scope.caller, aggregate, spans, collected, collect).await?;
            Ok(scope.note(answer))
        }
        None => {
            scope.read(aggregate, move |groups| collect(&mut collected, groups).map(|()| collected)).await?
        }
    }
}

impl Planner {
    fn new(scope: &Scope, mapping: Arc<LlmMapping>, dialect: Arc<Dialect>, counting: Counting) -> Self {
        let names = counting.by.names(&dialect);

        // The outcome would need the events of each call, which may have its prompt.
        let mut aggregate = scope.aggregate();
        aggregate.errors_by = Intrinsic::Status;

        let empty = Pass {
            aggregate,
            roles: Vec::new(),
            divided_by: None,
            by_trace: counting.by.owner().is_some() && !names.is_empty(),
            names,
            dialect: Arc::clone(&dialect),
            mapping,
        };
        Self { empty, dialect, counting }
    }

    /// The passes in the order in which they must run. There are none if no span is a call.
    fn passes(&self) -> Vec<Pass> {
        let Some(is_call) = self.dialect.has_any(AMOUNTS.into_iter().chain(CALL_MARKERS)) else {
            return Vec::new();
        };

        let mut passes = Vec::new();
        passes.extend(self.cache_pass());
        passes.extend(self.earlier_owners_pass());
        passes.push(self.main_pass(is_call));
        passes.extend(self.text_pass());
        passes
    }

    /// Finds the calls whose input leaves out the tokens of their cache. They have a pass of their own, as each may be
    /// a group, and mostly there are none.
    fn cache_pass(&self) -> Option<Pass> {
        let candidates = Pipeline::filter([self.dialect.may_exceed_input()?]);

        let mut pass = self.empty.clone();
        for AmountSpans { spans, has_reported_cost } in self.spans_with(Meaning::InputTokens) {
            let amount =
                Amount { meaning: Meaning::InputTokens, form: Form::CacheBesideInput, has_reported_cost };
            pass.add(Role::Amount(amount), spans.then(&candidates), Measures::COUNT);
        }
        pass.divided_by = Some(candidates);
        Some(pass)
    }

    /// Finds the spans before the time range that name the user or session of their trace.
    fn earlier_owners_pass(&self) -> Option<Pass> {
        let owners = Pipeline::filter([self.is_owner()?]);
        let start = self.empty.aggregate.range.start;
        if start.0 == 0 {
            return None;
        }

        let mut pass = self.empty.clone();
        pass.aggregate.range = start.before(LOOKBACK)..start;
        pass.add(Role::EarlierOwners, owners.clone(), earliest_start());
        pass.divided_by = Some(owners);
        Some(pass)
    }

    /// Counts the calls and their amounts, and finds their owners and the traces that match the search.
    fn main_pass(&self, is_call: FieldExpr) -> Pass {
        let mut pass = self.empty.clone();

        let mut relevant_kinds = vec![is_call.clone()];
        if let Some(is_owner) = self.is_owner() {
            pass.add(Role::Owners, Pipeline::filter([is_owner.clone()]), Measures::times());
            relevant_kinds.push(is_owner);
        }
        let relevant = Pipeline::filter([FieldExpr::any(relevant_kinds)]);

        let times = if pass.by_trace { Measures::times() } else { earliest_start() };
        pass.add(Role::Calls, self.innermost(is_call), Measures { errors: true, ..times });
        for meaning in AMOUNTS {
            self.add_amounts(&mut pass, meaning);
        }

        if pass.by_trace
            && let Some(search) = &self.counting.search
        {
            // Traces that have nothing to do with models get no group, however many the search finds.
            let spans = search.join(SpansetOp::And, &relevant).then(&relevant);
            pass.add(Role::Matching(Matches { search: true, text: false }), spans, Measures::COUNT);
        }

        if pass.by_trace || self.dialect.has_texts() {
            pass.divided_by = Some(relevant);
        }
        pass
    }

    /// Finds the traces that have the text. It has a pass of its own, as it needs no full traces, and would fill these
    /// with all prompts.
    fn text_pass(&self) -> Option<Pass> {
        let spans = self.counting.text_filter.as_ref()?;

        let mut pass = Pass { by_trace: true, names: Vec::new(), ..self.empty.clone() };
        pass.aggregate.lookback = LOOKBACK;
        pass.add(Role::Matching(Matches { search: false, text: true }), spans.clone(), Measures::COUNT);
        pass.divided_by = Some(spans.clone());
        Some(pass)
    }

    /// Adds groupings for each attribute of an amount. A span counts for the first that it has.
    fn add_amounts(&self, pass: &mut Pass, meaning: Meaning) {
        let attributes = self.dialect.attributes(meaning);
        for (index, attribute) in attributes.iter().enumerate() {
            let mut measures = Measures::COUNT;
            let mut conditions = Vec::new();
            let form = if self.dialect.is_text(attribute) {
                conditions.push(attribute.is_present());
                Form::Text(attribute.clone())
            } else {
                conditions.push(attribute.op(BinaryOp::GreaterOrEqual, 0));
                measures.sum = Some(attribute.clone());
                Form::Sum
            };

            conditions.extend(attributes[..index].iter().map(Field::is_absent));
            let has_it_first = Pipeline::filter(conditions);

            for AmountSpans { spans, has_reported_cost } in self.spans_with(meaning) {
                let amount = Amount { meaning, form: form.clone(), has_reported_cost };
                pass.add(Role::Amount(amount), spans.then(&has_it_first), measures.clone());
            }
        }
    }

    /// The spans whose amounts of this meaning count, apart by whether their cost is reported.
    fn spans_with(&self, meaning: Meaning) -> Vec<AmountSpans> {
        // The call below a span with amounts may have none: a stream need not tell its tokens.
        let Some(has_amount) = self.dialect.has_any(AMOUNTS) else { return Vec::new() };
        let with_amount = self.innermost(has_amount);

        let Some(has_cost) = self.dialect.has_any([Meaning::Cost]) else {
            return vec![AmountSpans { spans: with_amount, has_reported_cost: false }];
        };

        // The cost has spans of its own: a framework may know it, and its client only the tokens.
        let with_cost = self.innermost(has_cost.clone());
        if meaning == Meaning::Cost {
            return vec![AmountSpans { spans: with_cost, has_reported_cost: true }];
        }

        let reported_by_itself = with_amount.then(&Pipeline::filter([has_cost]));
        let reported_above = with_amount.that_are(Descendant, &with_cost);
        let without_cost = Pipeline::filter([has_none(self.dialect.attributes(Meaning::Cost))]);
        let unreported = with_amount.that_are_not(Descendant, &with_cost).then(&without_cost);
        vec![
            AmountSpans {
                spans: reported_by_itself.join(SpansetOp::Or, &reported_above),
                has_reported_cost: true,
            },
            AmountSpans { spans: unreported, has_reported_cost: false },
        ]
    }

    /// The spans that meet the condition, and have none below them that does, as far as [`Counting::within`] has them.
    fn innermost(&self, condition: FieldExpr) -> Pipeline {
        let matching = Pipeline::filter([condition]);
        let innermost = matching.that_are_not(Ancestor, &matching);

        match &self.counting.within {
            Some(within) => {
                innermost.then(within).join(SpansetOp::Or, &innermost.that_are(Descendant, within))
            }
            None => innermost,
        }
    }

    /// The condition that a span names the user or session; none if calls are grouped otherwise, or no span does.
    fn is_owner(&self) -> Option<FieldExpr> {
        self.dialect.has_any(self.counting.by.owner())
    }
}

fn earliest_start() -> Measures {
    Measures { max: None, ..Measures::times() }
}

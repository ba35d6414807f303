//! Counts the calls of models by metrics pipelines.
//! Owns: what a call is. It is a span with a model or an amount that has no such span below it, because agents repeat
//! the sums of their calls, and a framework repeats the span of the client that it uses.

use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use vivace_traceql::ast::{Literal, Status};
use vivace_traceql::{SeriesMerger, TEXT_BYTES_MAX, Tally};

use super::amount::amount_of;
use super::dialect::{AMOUNTS, Dialect, MARKS, lacks};
use super::groups::Groups;
use super::totals::Totals;
use crate::QueryError;
use crate::api::common::summaries::scanner::{Scan, Scanner};
use crate::compute::compute;
use crate::llm_mapping::{LlmMapping, Meaning};

/// The span that names the session or user of a call may have started this many nanoseconds before the time range.
const LOOKBACK: u64 = 3600 * 1_000_000_000;
const TRACE: &str = "trace:id";
const COUNT: &str = "count_over_time()";
const FIRST: &str = "min_over_time(span:startTime)";
const LAST: &str = "max_over_time(span:endTime)";

/// What calls are grouped by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum By {
    Model,
    Service,
    User,
    Session,
}

/// Which calls are counted, and how.
#[derive(Clone, Copy, Debug)]
pub(super) struct Counting<'a> {
    pub(super) by: By,
    /// A search: only calls that it finds, or that are below a span that it finds.
    pub(super) within: Option<&'a str>,
    /// Groups learn whether this search finds one of their traces.
    pub(super) matching: Option<&'a str>,
    /// The same for a filter on prompts and answers.
    pub(super) saying: Option<&'a str>,
}

/// What the tallies of a pipeline are. Their labels are the trace if it matters, names, models, and one of their own.
#[derive(Clone, Copy, Debug)]
enum Pipeline {
    /// Starts of spans that have a name. Those before the time range only give their traces that name.
    Owners { in_range: bool },
    /// Ends of calls, or of spans that have a name.
    Ends,
    /// Starts of calls, by status.
    Calls,
    /// `is_paid`: the calls, or spans above them, say their cost.
    Amount { meaning: Meaning, form: Form, is_paid: bool },
    /// Traces that match the filter with this number.
    Matching(usize),
}

/// How a pipeline has an amount.
#[derive(Clone, Copy, Debug)]
enum Form {
    Sum,
    /// Spans by its text.
    Text,
    /// Spans by [`Dialect::inputs`], for the tokens that their input leaves out.
    BesideInput,
}

/// Scans, and how their tallies are read.
#[derive(Clone)]
struct Plan {
    /// Several if so many attributes are in use that one query would be too long.
    scans: Vec<(Scan, Vec<Pipeline>)>,
    dialect: Arc<Dialect>,
    by_trace: bool,
    /// The attributes that name a group, and a model.
    names: Vec<String>,
    models: Vec<String>,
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

/// Counts the calls of the scanner's time range. `finish` makes the result of their groups, off the async threads.
pub(super) async fn count<T: Send + 'static>(
    scanner: &Scanner,
    counting: Counting<'_>,
    finish: impl FnOnce(Groups, &Dialect) -> T + Send + 'static,
) -> Result<T, QueryError> {
    let (mapping, range, owner) = (scanner.llm_mapping(), scanner.nanos(), counting.by.owner());
    let before = range.start.saturating_sub(owner.map_or(0, |_| LOOKBACK))..range.start;
    let dialect = Arc::new(Dialect::find(scanner, &mapping, owner, before.start..range.end).await?);
    let found = Arc::new(Mutex::new((Groups::default(), scanner.memory_of_parts())));
    for (plan, divided_by, range) in plans(scanner, &dialect, counting, [before, range]).await? {
        let plan = Arc::new(plan);
        for (number, (scan, _)) in plan.scans.iter().enumerate() {
            let (plan, found, range) = (Arc::clone(&plan), Arc::clone(&found), range.clone());
            let read = move |merger: &SeriesMerger| {
                let (groups, memory) = &mut *found.lock();
                plan.read(number, merger, groups);
                memory.resize(groups.bytes())
            };
            match &divided_by {
                Some(spans) => scanner.run_in_parts(scan, &scanner.spans(spans).await?, range, read).await?,
                None => scanner.run_part(scan.clone(), range, read).await??,
            }
        }
    }
    compute(move || Ok(finish(std::mem::take(&mut found.lock().0), &dialect))).await
}

/// The scans, each with the spans that may have series of their own, and its time.
async fn plans(
    scanner: &Scanner,
    dialect: &Arc<Dialect>,
    counting: Counting<'_>,
    [before, range]: [Range<u64>; 2],
) -> Result<Vec<(Plan, Option<String>, Range<u64>)>, QueryError> {
    let Some(calls) = dialect.any(AMOUNTS.into_iter().chain(MARKS)) else { return Ok(Vec::new()) };
    let owners = dialect.any(counting.by.owner());
    let relevant = owners.as_ref().map_or_else(|| calls.clone(), |owners| format!("{calls} || {owners}"));
    let relevant = format!("{{ {relevant} }}");
    let mut plan = Plan::new(scanner, dialect, counting.by);
    let mut plans = Vec::new();
    // A scan of its own, as each of these calls may have a series, and mostly there are none.
    if let Some(filter) = dialect.may_exceed_input().map(|condition| format!("{{ {condition} }}")) {
        let mut plan = plan.clone();
        for (is_paid, spans) in spans_with(Meaning::InputTokens, dialect, counting.within) {
            let pipeline =
                Pipeline::Amount { meaning: Meaning::InputTokens, form: Form::BesideInput, is_paid };
            plan.add(scanner, pipeline, &format!("({spans}) | {filter}"), COUNT, &dialect.inputs()).await?;
        }
        plans.push((plan, Some(filter), range.clone()));
    }
    if let Some(owners) = owners.map(|owners| format!("{{ {owners} }}")) {
        let mut earlier = plan.clone();
        earlier.add(scanner, Pipeline::Owners { in_range: false }, &owners, FIRST, &[]).await?;
        plans.push((earlier, Some(owners.clone()), before.clone()));
        plan.add(scanner, Pipeline::Owners { in_range: true }, &owners, FIRST, &[]).await?;
        plan.add(scanner, Pipeline::Ends, &owners, LAST, &[]).await?;
    }
    let calls = innermost(&calls, counting.within);
    plan.add(scanner, Pipeline::Calls, &calls, FIRST, &["status"]).await?;
    if plan.by_trace {
        plan.add(scanner, Pipeline::Ends, &calls, LAST, &[]).await?;
    }
    plan.add_amounts(scanner, dialect, counting.within).await?;
    if let Some(search) = counting.matching.filter(|_| plan.by_trace) {
        // No series for traces that have nothing to do with models, however many the search finds.
        let spans = format!("(({search}) && {relevant}) | {relevant}");
        plan.add(scanner, Pipeline::Matching(0), &spans, COUNT, &[]).await?;
    }
    // Otherwise there are few series, however many calls there are.
    let divided_by = (plan.by_trace || dialect.has_texts()).then_some(relevant);
    plans.push((plan, divided_by, range.clone()));
    // A scan of its own, as it needs no full traces, and would fill these with all prompts.
    if let Some(spans) = counting.saying {
        let mut plan = Plan { by_trace: true, names: Vec::new(), ..Plan::new(scanner, dialect, counting.by) };
        plan.add(scanner, Pipeline::Matching(1), spans, COUNT, &[]).await?;
        plans.push((plan, Some(spans.to_owned()), before.start..range.end));
    }
    Ok(plans)
}

/// The search for spans that meet the condition, and have none below them that does.
fn innermost(condition: &str, within: Option<&str>) -> String {
    let all = format!("{{ {condition} }} !<< {{ {condition} }}");
    within.map_or_else(|| all.clone(), |within| format!("(({all}) | ({within})) || (({within}) >> ({all}))"))
}

/// The searches for the spans whose amounts of this meaning count, each with whether their cost is given.
fn spans_with(meaning: Meaning, dialect: &Dialect, within: Option<&str>) -> Vec<(bool, String)> {
    // The call below a span with amounts may have none: a stream need not tell its tokens.
    let Some(spans) = dialect.any(AMOUNTS).map(|any| innermost(&any, within)) else { return Vec::new() };
    let Some(cost) = dialect.any([Meaning::Cost]) else { return vec![(false, spans)] };
    // The cost has spans of its own: a framework may know it, and its client only the tokens.
    let (payers, lacking) = (innermost(&cost, within), lacks(dialect.attributes(Meaning::Cost)));
    if meaning == Meaning::Cost {
        return vec![(true, payers)];
    }
    vec![
        (true, format!("(({spans}) | {{ {cost} }}) || (({payers}) >> ({spans}))")),
        (false, format!("(({payers}) !>> ({spans})) | {{ true{lacking} }}")),
    ]
}

impl Plan {
    fn new(scanner: &Scanner, dialect: &Arc<Dialect>, by: By) -> Self {
        let models = dialect.attributes(Meaning::Model).to_vec();
        let names = match (by, by.owner()) {
            (_, Some(owner)) => dialect.attributes(owner).to_vec(),
            (By::Service, None) => vec!["resource.service.name".to_owned()],
            (_, None) => models.clone(),
        };
        let by_trace = by.owner().is_some() && !names.is_empty();
        let mapping = scanner.llm_mapping();
        Self { scans: Vec::new(), dialect: Arc::clone(dialect), by_trace, names, models, mapping }
    }

    /// Adds a pipeline over the spans of a search. Only amounts need the models.
    async fn add(
        &mut self,
        scanner: &Scanner,
        pipeline: Pipeline,
        spans: &str,
        function: &str,
        own_labels: &[&str],
    ) -> Result<(), QueryError> {
        let models = self.models.iter().filter(|_| matches!(pipeline, Pipeline::Amount { .. }));
        let names = self.names.iter().chain(models).map(String::as_str);
        let labels: Vec<&str> = self
            .by_trace
            .then_some(TRACE)
            .into_iter()
            .chain(names)
            .chain(own_labels.iter().copied())
            .collect();
        let by = if labels.is_empty() { String::new() } else { format!(" by({})", labels.join(", ")) };
        let spans = scanner.spans(spans).await?;
        let open = self.scans.pop_if(|(scan, _)| scan.bytes() + spans.bytes() < TEXT_BYTES_MAX / 2);
        let (mut scan, mut pipelines) = open.unwrap_or_default();
        scan.add(&spans, &format!("{function}{by}"));
        pipelines.push(pipeline);
        self.scans.push((scan, pipelines));
        Ok(())
    }

    /// Adds pipelines for each attribute of an amount. A span counts for the first that it has.
    async fn add_amounts(
        &mut self,
        scanner: &Scanner,
        dialect: &Dialect,
        within: Option<&str>,
    ) -> Result<(), QueryError> {
        for meaning in AMOUNTS {
            let names = dialect.attributes(meaning);
            for (at, name) in names.iter().enumerate() {
                let (form, test, function, labels) = if dialect.is_text(name) {
                    (Form::Text, "!= nil", COUNT.into(), vec![name.as_str()])
                } else {
                    (Form::Sum, ">= 0", format!("sum_over_time({name})"), Vec::new())
                };
                for (is_paid, spans) in spans_with(meaning, dialect, within) {
                    let spans = format!("({spans}) | {{ {name} {test}{} }}", lacks(&names[..at]));
                    self.add(
                        scanner,
                        Pipeline::Amount { meaning, form, is_paid },
                        &spans,
                        &function,
                        &labels,
                    )
                    .await?;
                }
            }
        }
        Ok(())
    }

    /// Adds the tallies of the scan with this number to the groups.
    fn read(&self, scan: usize, merger: &SeriesMerger, groups: &mut Groups) {
        for (number, pipeline) in self.scans[scan].1.iter().enumerate() {
            for tally in merger.tallies(number) {
                self.read_tally(*pipeline, &tally, groups);
            }
        }
    }

    fn read_tally(&self, pipeline: Pipeline, tally: &Tally, groups: &mut Groups) -> Option<()> {
        let (trace, labels) = match tally.labels.split_first().filter(|_| self.by_trace) {
            Some((trace, labels)) => (u128::from_str_radix(&trace.plain(), 16).ok()?, labels),
            None => (0, &tally.labels[..]),
        };
        let (names, labels) = labels.split_at_checked(self.names.len())?;
        let (name, &(_, spans, value)) = (groups.name(names), tally.steps.first()?);
        let time = value.unwrap_or_default() as u64;
        match pipeline {
            Pipeline::Matching(filter) => groups.add_matching(trace, filter),
            Pipeline::Owners { in_range } => {
                groups.add_owner(trace, name?, time);
                let part = in_range.then(|| groups.part((trace, name)))?;
                part.first = part.first.min(time);
            }
            Pipeline::Ends => {
                let part = groups.part((trace, name));
                part.last = part.last.max(time);
            }
            Pipeline::Calls => {
                let part = groups.part((trace, name));
                part.first = part.first.min(time);
                part.totals.add(&Totals::of_calls(spans, labels == [Literal::Status(Status::Error)]));
            }
            Pipeline::Amount { meaning, form, is_paid } => {
                let (models, values) = labels.split_at_checked(self.models.len())?;
                let amount = match form {
                    Form::Sum => value?,
                    Form::Text => amount_of(meaning, values.first()?)? * spans as f64,
                    Form::BesideInput => self.dialect.beside_input(values)? * spans as f64,
                };
                let mut models = models.iter().filter(|model| **model != Literal::Nil);
                let price = (!is_paid).then(|| models.find_map(|model| self.mapping.price(&model.plain())));
                let totals = Totals::of_amount(meaning, amount, price.map(Option::unwrap_or_default));
                groups.part((trace, name)).totals.add(&totals);
            }
        }
        Some(())
    }
}

//! The arguments of `vivace why`, and the question that they ask.

use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Args;
use vivace_api::changes::Overview;
use vivace_api::explain::{Baseline, Explanation};
use vivace_input::{ResourceScope, SimpleSearch};
use vivace_keyword_parser::{KnownNames, TimeRange, Words};
use vivace_model::{UnixNanos, go_duration};
use vivace_traceql_syntax::ast::{FieldExpr, Pipeline, Visit};

use crate::api::{Api, Parameters};
use crate::changes::{self, Subject};
use crate::meaning::{Meaning, Search};
use crate::period::{Period, page_range, parameters};
use crate::scope::ScopeOptions;
use crate::{filter, times};

/// The default window of a comparison. A longer one would dilute what has just begun.
const WINDOW: Duration = Duration::from_mins(15);

/// Arguments of `vivace why`.
#[derive(Args, Clone, Debug)]
pub struct WhyOptions {
    /// A service, words such as `checkout errors`, or TraceQL such as `{ name = "GET /orders" }`.
    #[arg(value_name = "SERVICE|FILTER")]
    requests: Vec<String>,
    /// Whether the only argument has turned out to be words, not a service.
    #[arg(skip)]
    has_words: bool,
    /// Only requests to this service.
    #[arg(long, value_name = "NAME")]
    service: Option<String>,
    /// Only requests of this name, such as `POST /checkout`.
    #[arg(long, value_name = "NAME")]
    operation: Option<String>,
    #[command(flatten)]
    scope: ScopeOptions,
    #[command(flatten)]
    pub(super) period: Period,
    /// Compare with `before`, `yesterday`, `last-week` or `version:NAME`, slow requests with the `usual` ones, or
    /// failed ones with those that `succeeded`. `none` shows where the time goes.
    #[arg(long, help_heading = "Baseline", value_name = "NAME", conflicts_with = "baseline_start")]
    baseline: Option<Baseline>,
    /// Compare with the time from here on.
    #[arg(long, help_heading = "Baseline", value_name = "TIME", value_parser = times::time, allow_hyphen_values = true)]
    baseline_start: Option<UnixNanos>,
    /// The end of that time. By default it is as long as the window.
    #[arg(long, help_heading = "Baseline", value_name = "TIME", value_parser = times::time, allow_hyphen_values = true)]
    #[arg(requires = "baseline_start")]
    baseline_end: Option<UnixNanos>,
    /// Compare with the requests of this filter, such as another version.
    #[arg(long, help_heading = "Baseline", value_name = "FILTER", conflicts_with = "errors")]
    baseline_query: Option<String>,
    /// Compare failed requests with the others.
    #[arg(long, help_heading = "Baseline")]
    errors: bool,
    /// Compare requests that took longer, such as `500ms`, with the others.
    #[arg(long, help_heading = "Baseline", value_name = "DURATION", value_parser = times::duration)]
    slower_than: Option<Duration>,
    /// Exit with 4 if the requests are significantly slower than their baseline or fail more often, and with 5 if there
    /// are too few to tell. For a canary, give `service.version=NEW --baseline version:OLD`.
    #[arg(long, help_heading = "Baseline", conflicts_with_all = ["errors", "slower_than"])]
    pub(super) fail_if_worse: bool,
    /// Also show minor findings, queries, and the mean request.
    #[arg(long)]
    pub(super) details: bool,
    /// Maximum number of changes to explain.
    #[arg(long, default_value_t = 3)]
    pub(super) limit: usize,
}

impl WhyOptions {
    /// Takes one argument such as `"checkout errors"`, `5xx` or `slow` for words, unless a service has that name.
    pub(super) async fn disambiguated(&self, api: &Api, now: UnixNanos) -> Result<Self> {
        let [text] = &self.requests[..] else { return Ok(self.clone()) };
        if is_filter(text) || !may_be_words(text) {
            return Ok(self.clone());
        }

        let has_words = self.service.is_some() || !self.has_service(api, text, now).await?;
        Ok(Self { has_words, ..self.clone() })
    }

    /// Unlike the names of the period, its changes include a service that has fallen silent.
    async fn has_service(&self, api: &Api, name: &str, now: UnixNanos) -> Result<bool> {
        let subject = Subject {
            service: Some(name),
            scope: ResourceScope::default(),
            range: self.period.range_or_hour(now)?,
        };
        let overview: Overview = api.json(&changes::PATH, &subject.parameters()).await?;
        Ok(!overview.services.is_empty() || !overview.changes.is_empty())
    }

    /// The service, and the words or the filter. One word is a name, as a silent service is not among the known ones.
    fn requests(&self) -> Result<(Option<&str>, Option<String>)> {
        match &self.requests[..] {
            [] => Ok((self.service.as_deref(), None)),
            [name] if !self.has_words && !is_filter(name) => {
                ensure!(self.service.is_none(), "{name:?} and --service both name a service: leave one out");
                Ok((Some(name), None))
            }
            words => Ok((self.service.as_deref(), Some(words.join(" ")))),
        }
    }

    const fn has_baseline(&self) -> bool {
        let has_time = self.baseline.is_some() || self.baseline_start.is_some();
        has_time || self.baseline_query.is_some() || self.errors || self.slower_than.is_some()
    }

    /// Where to look for changes; none if the arguments ask for one comparison.
    pub(super) fn subject(&self, now: UnixNanos) -> Result<Option<Subject<'_>>> {
        let ((service, filter), range) = (self.requests()?, self.period.range_or_hour(now)?);
        let compares =
            filter.is_some() || self.operation.is_some() || self.has_baseline() || self.fail_if_worse;
        if compares {
            return Ok(None);
        }
        Ok(Some(Subject { service, scope: self.scope.resolve()?, range }))
    }

    /// The parameters of `/api/explain`.
    pub(super) async fn comparison(&self, api: &Api, now: UnixNanos) -> Result<Parameters> {
        let (service, written) = self.requests()?;
        let scope = &self.scope.resolve()?;
        let window =
            |named: Option<&TimeRange>| self.period.or_named(named).or_last(Some(WINDOW)).range_or_hour(now);

        let options = SimpleSearch { service: service.map(str::to_owned), ..SimpleSearch::default() };
        let keeps_range = self.period.range(now)?.is_some();
        let meaning = match written {
            Some(text) => {
                Meaning::read(
                    api,
                    &text,
                    Search { range: Some(window(None)?), keeps_range, scope, options: options.clone() },
                )
                .await?
            }
            None => Meaning::of_traceql("{ }"),
        };
        meaning.refuse_groups()?;
        let range = window(meaning.range.as_ref())?;
        if self.has_baseline() {
            meaning.ignore_order();
        }

        let mut common = options.conditions();
        if let Some(name) = &self.operation {
            common.push(filter::operation(api, name, &range).await);
        }
        common.extend(filter::scope(api, scope, &range).await?);
        let query = |meaning: &Meaning| narrowed(&meaning.query, &common);

        ensure!(
            !self.fail_if_worse || self.has_baseline() || !names_version(&meaning.query),
            "--fail-if-worse would compare this version with itself: add --baseline version:OLD"
        );

        let mut question = parameters(Some(&range));
        question.push(("q", query(&meaning)?));
        if let Some(text) = &self.baseline_query {
            let search = Search { range: Some(range.clone()), keeps_range: true, scope, options };
            let baseline = Meaning::read(api, text, search).await?;
            baseline.refuse_groups()?;
            baseline.ignore_order();
            question.push(("baselineQuery", query(&baseline)?));
        }
        question.extend(self.slower_than.map(|least| ("minDuration", go_duration(least))));

        if let Some(start) = self.baseline_start {
            let end = self.baseline_end.unwrap_or_else(|| start.after(range.end.since(range.start)));
            question.extend([("baselineStart", start.0.to_string()), ("baselineEnd", end.0.to_string())]);
        }

        let mut names: Vec<_> = self.baseline.iter().map(Baseline::to_string).collect();
        names.extend(self.errors.then(|| Baseline::Succeeded.to_string()));
        names.extend((!self.has_baseline()).then(|| Baseline::by_default(meaning.slowest).to_string()));
        names.dedup();
        question.extend((!names.is_empty()).then(|| ("baseline", names.join(","))));
        Ok(question)
    }
}

/// Any TraceQL for those of its spans that also meet the conditions. Its hints mean nothing to an explanation.
fn narrowed(query: &str, conditions: &[FieldExpr]) -> Result<String> {
    let mut query = vivace_traceql_syntax::parse(query)?;
    query.hints.clear();
    for spans in query.pipelines_mut() {
        *spans = conditions.iter().cloned().fold(spans.clone(), Pipeline::and);
    }
    Ok(query.to_string())
}

/// An invalid query names nothing.
fn names_version(query: &str) -> bool {
    vivace_traceql_syntax::parse(query).is_ok_and(|query| {
        query.attributes().any(|attribute| attribute.own().answer_key() == "service.version")
    })
}

/// Whether an argument has several words or a namespace, or a word that means something without the names in the data.
fn may_be_words(argument: &str) -> bool {
    let is_known = |words: Words| {
        words.slowest
            || !words.exclusions.is_empty()
            || !(words.conditions.is_empty() || words.has_unknown_words)
    };
    argument.contains([' ', '/']) || Words::read(argument, &KnownNames::default()).is_ok_and(is_known)
}

fn is_filter(argument: &str) -> bool {
    argument.contains(['{', '='])
}

/// The same question in the parameters of the web page.
pub(super) fn for_page(mut question: Parameters, Explanation { window, .. }: &Explanation) -> Parameters {
    question.retain(|(name, _)| !["start", "end"].contains(name));
    [question, page_range(&(UnixNanos::from_millis(window.start_ms)..UnixNanos::from_millis(window.end_ms)))]
        .concat()
}

#[cfg(test)]
mod tests {
    use vivace_traceql_syntax::ast::{Field, Intrinsic};
    use vivace_traceql_syntax::parse;

    use super::*;

    #[test]
    fn one_word_is_a_service_unless_it_is_a_condition() {
        for argument in ["errors", "5xx", "slow", ">1s", "checkout errors"] {
            assert!(may_be_words(argument), "{argument}");
        }
        for argument in ["checkout", "order-service", "requests"] {
            assert!(!may_be_words(argument), "{argument}");
        }
    }

    #[test]
    fn options_narrow_the_spans_that_any_query_returns() {
        for (query, expected) in [
            ("{ }", "{ X }"),
            ("{ .a || .b }", "{ (.a || .b) && X }"),
            ("{ .a } >> { .b }", "{ .a } >> { .b } | { X }"),
            ("({ .a } | rate()) / ({ } | rate())", "({ .a && X } | rate()) / ({ X } | rate())"),
        ] {
            let narrowed = narrowed(query, &[Intrinsic::Name.equals("x")]).unwrap();
            assert_eq!(parse(&narrowed).unwrap(), parse(&expected.replace('X', "name = `x`")).unwrap());
        }
    }
}

//! The arguments of `vivace why`, and the question that they ask.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use clap::Args;
use vivace_api::changes::Overview;
use vivace_api::explain::{Baseline, Explanation};
use vivace_input::{KnownNames, SimpleSearch, Words};
use vivace_model::{UnixNanos, go_duration};
use vivace_traceql::ast::{BinaryOp, Field, FieldExpr, Intrinsic, Pipeline, Status};

use crate::api::{Api, Parameters};
use crate::changes::{self, Subject};
use crate::meaning::{Meaning, Search};
use crate::period::{Period, page_range, parameters};
use crate::{filter, times};

/// The default window of a comparison. A longer one would dilute what has just begun.
const WINDOW: Duration = Duration::from_mins(15);

/// Arguments of `vivace why`.
#[derive(Args, Clone, Debug)]
pub struct WhyOptions {
    /// A service, several words such as `checkout errors`, or a span filter such as `{ name = "GET /orders" }`.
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
    /// Only requests of this deployment environment.
    #[arg(long, value_name = "NAME")]
    environment: Option<String>,
    #[command(flatten)]
    period: Period,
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
    /// Also show minor findings, queries, and the mean request.
    #[arg(long)]
    pub(super) details: bool,
    /// Maximum number of changes to explain.
    #[arg(long, default_value_t = 3)]
    pub(super) limit: usize,
}

impl WhyOptions {
    /// Takes one argument such as `"checkout errors"` or `slow` for words, unless a service has that name.
    pub(super) async fn disambiguated(&self, api: &Api, now: UnixNanos) -> Result<Self> {
        let [text] = &self.requests[..] else { return Ok(self.clone()) };
        let asks_for_slowest = Words::read(text, &KnownNames::default()).is_ok_and(|words| words.slowest);
        if is_filter(text) || !(asks_for_slowest || text.contains(' ')) {
            return Ok(self.clone());
        }

        let has_words = self.service.is_some() || !self.has_service(api, text, now).await?;
        Ok(Self { has_words, ..self.clone() })
    }

    /// Unlike the names of the period, its changes include a service that has fallen silent.
    async fn has_service(&self, api: &Api, name: &str, now: UnixNanos) -> Result<bool> {
        let subject =
            Subject { service: Some(name), environment: None, range: self.period.range_or_hour(now)? };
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
        let compares = filter.is_some() || self.operation.is_some() || self.has_baseline();
        Ok((!compares).then_some(Subject { service, environment: self.environment.as_deref(), range }))
    }

    /// The parameters of `/api/explain`.
    pub(super) async fn comparison(&self, api: &Api, now: UnixNanos) -> Result<Parameters> {
        let (service, written) = self.requests()?;
        let environment = self.environment.as_deref();
        let window = |last: Option<Duration>| self.period.or_last(last.or(Some(WINDOW))).range_or_hour(now);

        let keeps_range = self.period.range(now)?.is_some();
        let meaning = match written {
            Some(text) => {
                Meaning::read(api, &text, Search { range: Some(window(None)?), keeps_range, environment })
                    .await?
            }
            None => Meaning::of_traceql("{ }"),
        };
        let range = window(meaning.last)?;

        let service = service.map(str::to_owned);
        let options = SimpleSearch { service, operation: self.operation.clone(), ..SimpleSearch::default() };
        let mut common = options.conditions();
        common.extend(filter::environment(api, environment, &range).await?);
        let query = |meaning: &Meaning| -> Result<String> {
            let own = Some(meaning.condition()?).filter(|own| *own != FieldExpr::all([]));
            Ok(Pipeline::filter(common.iter().cloned().chain(own)).to_string())
        };

        let mut question = parameters(Some(&range));
        question.push(("q", query(&meaning)?));
        if let Some(text) = &self.baseline_query {
            let search = Search { range: Some(range.clone()), keeps_range: true, environment };
            question.push(("baselineQuery", query(&Meaning::read(api, text, search).await?)?));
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

    /// The comparison for Vivace 0.4, which knows only the names of times.
    pub(super) fn for_earlier_release(&self, mut question: Parameters) -> Result<Parameters> {
        let mut divides_by_status = self.errors;
        question.retain(|(name, _)| *name != "baseline");
        match &self.baseline {
            None if self.has_baseline() => {}
            None | Some(Baseline::Auto) => question.push(("baseline", Baseline::Before.to_string())),
            Some(Baseline::Succeeded) => divides_by_status = true,
            Some(group) if group.is_group() => {
                bail!("--baseline {group} needs a server of version 0.5 or later")
            }
            Some(time) => question.push(("baseline", time.to_string())),
        }

        let query = question.iter_mut().find(|(name, _)| *name == "q");
        let Some((_, query)) = query.filter(|_| divides_by_status) else { return Ok(question) };
        let mut requests = Pipeline::filter([filter::single(query)?]);
        if let (service, None) = self.requests()?
            && self.operation.is_none()
        {
            requests = requests.and(if service.is_some() { filter::is_request() } else { filter::is_root() });
        }

        let side = |op| requests.clone().and(Intrinsic::Status.op(op, Status::Error)).to_string();
        *query = side(BinaryOp::Equal);
        question.push(("baselineQuery", side(BinaryOp::NotEqual)));
        Ok(question)
    }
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
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        why: WhyOptions,
    }

    fn for_earlier_release(arguments: &str) -> Result<String> {
        let options = Command::try_parse_from(arguments.split(' '))?.why;
        let question =
            options.for_earlier_release(vec![("q", "{ true }".into()), ("baseline", "new".into())])?;
        Ok(question.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(", "))
    }

    #[test]
    fn an_earlier_release_gets_the_parameters_that_it_knows() {
        assert_eq!(for_earlier_release("why --operation a").unwrap(), "q={ true }, baseline=before");
        assert_eq!(
            for_earlier_release("why --errors --baseline last-week").unwrap(),
            "q={ nestedSetParent < 0 && status = error }, baseline=lastWeek, \
             baselineQuery={ nestedSetParent < 0 && status != error }"
        );

        let refusal = for_earlier_release("why --baseline usual").unwrap_err();
        assert_eq!(refusal.to_string(), "--baseline usual needs a server of version 0.5 or later");
    }
}

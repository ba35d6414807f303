//! The arguments of `vivace why`, and the question that they ask.

use std::time::Duration;

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};
use vivace_api::explain::Explanation;
use vivace_input::SimpleSearch;
use vivace_model::{UnixNanos, go_duration};
use vivace_traceql::ast::{BinaryOp, Field, FieldExpr, Intrinsic, Pipeline, Status};

use crate::api::{Api, Parameters};
use crate::changes::Subject;
use crate::period::{Period, page_range, parameters};
use crate::{filter, times};

/// The default window of a comparison. A longer one would dilute what has just begun.
const WINDOW: Duration = Duration::from_mins(15);

/// Arguments of `vivace why`.
#[derive(Args, Clone, Debug)]
pub struct WhyOptions {
    /// A service, or a span filter such as `{ name = "GET /orders" }`.
    #[arg(value_name = "SERVICE|FILTER")]
    requests: Option<String>,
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
    /// Compare with an earlier time; `none` shows where the time goes.
    #[arg(long, help_heading = "Baseline", value_name = "WHEN", conflicts_with = "baseline_start")]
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

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Baseline {
    Before,
    Yesterday,
    #[value(alias = "lastWeek")]
    LastWeek,
    None,
}

impl WhyOptions {
    /// The service and the filter.
    fn requests(&self) -> Result<(Option<&str>, Option<&str>)> {
        match self.requests.as_deref() {
            Some(name) if !name.contains(['{', '=']) => {
                ensure!(self.service.is_none(), "{name:?} and --service both name a service: leave one out");
                Ok((Some(name), None))
            }
            filter => Ok((self.service.as_deref(), filter)),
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
        let range = self.period.or_last(Some(WINDOW)).range_or_hour(now)?;
        let (service, operation) = (service.map(str::to_owned), self.operation.clone());
        let mut common = SimpleSearch { service, operation, ..SimpleSearch::default() }.conditions();
        if self.errors && self.operation.is_none() && written.is_none() {
            // Or else the calls within a request would count as requests of the other side.
            common.push(if common.is_empty() { filter::is_root() } else { filter::is_request() });
        }
        common.extend(filter::environment(api, self.environment.as_deref(), &range).await?);
        let query = |own: &[FieldExpr]| Pipeline::filter([&common[..], own].concat()).to_string();
        let (mut question, mut own) = (parameters(Some(&range)), Vec::new());
        if let Some(text) = written {
            own.push(filter::condition(api, text, &range).await?);
        }
        if let Some(text) = &self.baseline_query {
            question.push(("baselineQuery", query(&[filter::condition(api, text, &range).await?])));
        } else if self.errors {
            let succeeded = Intrinsic::Status.op(BinaryOp::NotEqual, Status::Error);
            question.push(("baselineQuery", query(&[own.clone(), vec![succeeded]].concat())));
            own.push(Intrinsic::Status.equals(Status::Error));
        }
        question.push(("q", query(&own)));
        question.extend(self.slower_than.map(|least| ("minDuration", go_duration(least))));
        if let Some(start) = self.baseline_start {
            let end =
                self.baseline_end.map_or(start.0.saturating_add(range.end.0 - range.start.0), |it| it.0);
            question.extend([("baselineStart", start.0.to_string()), ("baselineEnd", end.to_string())]);
        }
        let name = match self.baseline {
            None if self.has_baseline() => return Ok(question),
            None | Some(Baseline::Before) => "before",
            Some(Baseline::Yesterday) => "yesterday",
            Some(Baseline::LastWeek) => "lastWeek",
            Some(Baseline::None) => "none",
        };
        question.push(("baseline", name.into()));
        Ok(question)
    }
}

/// The same question in the parameters of the web page.
pub(super) fn for_page(mut question: Parameters, Explanation { window, .. }: &Explanation) -> Parameters {
    question.retain(|(name, _)| !["start", "end"].contains(name));
    [question, page_range(&(UnixNanos::from_millis(window.start_ms)..UnixNanos::from_millis(window.end_ms)))]
        .concat()
}

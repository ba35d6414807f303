//! The tool `metrics`.

use std::ops::Range;
use std::time::Duration;

use vivace_model::quantity::{self, within_margin};
use vivace_model::{UnixNanos, go_duration};
use vivace_query::{ESTIMATED, QueryError, Reports, SeriesRequest, compute};
use vivace_suggestions::QueryOutcome;
use vivace_traceql_evaluation::Grid;
use vivace_traceql_results::{Series, Support};
use vivace_traceql_syntax::ast::Body;

use super::table::{TABLE, grouping};
use crate::mcp::answer::ToolOutput;
use crate::mcp::arguments::Parameter;
use crate::mcp::call::{Call, END, ENVIRONMENT, SCOPE, START};
use crate::mcp::data::{data, value};
use crate::mcp::measure::{duration, during, number, percent, time};
use crate::mcp::tool::Tool;

const QUERY: Parameter =
    Parameter::query("query", "TraceQL with a function, such as { kind = server } | rate() by (name)")
        .required();
const STEP: Parameter = Parameter::text(
    "step",
    "Such as 5m: one value for each step, up to 120. Default: one for the whole range",
);
const LIMIT: Parameter = Parameter::count("limit", 20, 500, "Series, the largest first");
const POINTS_MAX: u32 = 120;
const ABOUT_ESTIMATES: &str = "Values with ~ are estimates, and ± is their typical 95 % margin. Do not rely on one with ?: \
                               too few traces support it. A - is no 0: the sample has no span there.";

pub(super) const METRICS: Tool = Tool {
    name: "metrics",
    description: "Numbers over all spans that match: rate(), count_over_time(), quantile_over_time(duration, .95), \
                  and avg_, min_, max_, sum_ or histogram_over_time(x), each with by (…) if you like. \
                  For a long range, with(sample=true) at the end allows a quick estimate.",
    parameters: &[QUERY, STEP, LIMIT, ENVIRONMENT, SCOPE, START, END],
    run: |call| Box::pin(metrics(call)),
};

async fn metrics(call: Call) -> Result<ToolOutput, QueryError> {
    if grouping(&call).is_some() {
        return (TABLE.run)(call).await;
    }

    let query = call.query(QUERY).await?;
    let range = call.range()?;
    if !matches!(query.body, Body::Metrics(_)) {
        let advice =
            "query needs a function, such as | rate() or | count_over_time(); the tool search lists traces";
        return Err(QueryError::Invalid(advice.into()));
    }
    let step = call.arguments.text(STEP).map(|text| step(text, &range)).transpose()?;
    let request = SeriesRequest {
        step: step.unwrap_or(0),
        // They are not shown, and 0 would be the default.
        exemplars: 1,
        instant: step.is_none(),
        ..SeriesRequest::new(call.narrow(query.clone())?.into(), range.clone())
    };
    let mut found = call.api.engine.series(&call.caller, request, Reports::none()).await?;
    let is_truncated = found.warnings.truncated.take().is_some();

    // Suggestions would explain an absence that a sample cannot show.
    let mut suggestions = Vec::new();
    if !found.warnings.has_no_sampled_match() {
        suggestions =
            call.suggestions(&query.to_string(), QueryOutcome::Series(&found.value.finished.series)).await?;
    }

    let limit = call.arguments.number(LIMIT);
    compute(move || {
        let (all, grid) = (&found.value.finished.series, found.value.grid);
        let title =
            format!("{} series {}. Rates are per second, durations in seconds.", all.len(), during(&range));
        let mut answer = ToolOutput::new(&title, found.warnings.message());
        answer.note_freshness(found.totals.freshness);
        answer.suggestions(&suggestions);
        if found.value.finished.sampling.sampled {
            answer.add(ESTIMATED);
        }
        if found.warnings.sampled.is_some() {
            answer.add(ABOUT_ESTIMATES);
        }

        let steps = step.map(|_| Steps::of(grid, call.now));
        answer.add_all(steps.map(Steps::describe));
        let mut ranked: Vec<_> = all.iter().map(|series| (size(series), series)).collect();
        ranked.sort_by(|(a, _), (b, _)| b.total_cmp(a));
        let lines = ranked.into_iter().take(limit).map(|(_, series)| line(series, steps));
        answer.list(
            lines,
            all.len(),
            "series, the smallest; raise limit, take a longer step, or narrow query",
        );
        if is_truncated {
            answer.leave_out("series beyond the limit of a query, perhaps large ones; group by fewer values");
        }
        Ok(answer)
    })
    .await
}

/// The steps that are over, and the one that still runs. That one is set apart, or it would read as a drop.
#[derive(Clone, Copy)]
struct Steps {
    grid: Grid,
    finished: u32,
    /// Nanoseconds of the running step that have passed.
    running: u64,
}

impl Steps {
    fn of(grid: Grid, now: UnixNanos) -> Self {
        match grid.interval(now.0) {
            Some(finished @ 1..) => Self { grid, finished, running: now.0 - grid.timestamp(finished - 1) },
            _ => Self { grid, finished: grid.intervals, running: 0 },
        }
    }

    fn running_share(self) -> Option<String> {
        (self.running > 0).then(|| percent(self.running, self.grid.step))
    }

    fn describe(self) -> String {
        let [first, last] = [0, self.finished - 1].map(|it| time(UnixNanos(self.grid.timestamp(it))));
        let caveat = " The step in parentheses is not over: a lower rate, count or sum there is no drop.";
        let (step, caveat) = (duration(self.grid.step), if self.running > 0 { caveat } else { "" });
        format!("One value for each {step}: the first ends at {first}, the last at {last}.{caveat}")
    }
}

/// Nanoseconds. A plain number is seconds.
fn step(text: &str, range: &Range<UnixNanos>) -> Result<u64, QueryError> {
    let least = range.end.since(range.start) / POINTS_MAX;
    let step = vivace_input::read_seconds_or_duration(text).ok();
    let step = step.filter(|step| *step >= least && !step.is_zero());
    step.and_then(|step| u64::try_from(step.as_nanos()).ok()).ok_or_else(|| {
        let least = go_duration(Duration::from_secs(least.as_secs_f64().ceil() as u64));
        QueryError::Invalid(format!(
            "step must be a duration of at least {least} for this time range, not {text:?}"
        ))
    })
}

/// The buckets of a histogram are all equal in this, so they stay in their order.
fn size(series: &Series) -> f64 {
    if series.labels.iter().any(|(name, _)| &**name == "__bucket") {
        return 0.0;
    }
    series.samples.iter().filter(|sample| !sample.is_nan()).map(|sample| sample.abs()).sum()
}

fn line(series: &Series, steps: Option<Steps>) -> String {
    let labels: Vec<_> =
        series.labels.iter().map(|(name, label)| format!("{}={}", data(name), value(label))).collect();

    let all = series.samples.len();
    let finished = steps.map_or(all, |steps| all.min(steps.finished as usize));
    let mut words: Vec<_> = (0..finished).map(|interval| sample(series, interval)).collect();

    if let Some(share) = steps.and_then(Steps::running_share).filter(|_| finished < all) {
        words.push(format!("({share} of a step: {})", sample(series, finished)));
    }
    if let Some(margin) = series.typical_margin() {
        words.push(format!("±{}", quantity::percent(margin)));
    }
    format!("{{{}}} {}", labels.join(", "), words.join(" "))
}

/// An estimate has a mark, and only the digits that its margin supports.
fn sample(series: &Series, interval: usize) -> String {
    let value = series.samples[interval];
    let Some(margin) = series.margins.get(interval).filter(|_| !value.is_nan()) else { return number(value) };

    let rounded = margin.relative_to(value).map_or(value, |share| within_margin(value, share));
    let doubt = if margin.support == Support::Enough { "" } else { "?" };
    format!("~{}{doubt}", number(rounded))
}

#[cfg(test)]
mod tests {
    use vivace_traceql_results::Margin;

    use super::*;

    #[test]
    fn estimates_are_marked_and_rounded() {
        let margins = vec![
            Margin { low: 11_851.0, high: 12_839.0, support: Support::Enough },
            Margin { low: 0.0, high: 242.0, support: Support::None },
            Margin { low: 1.0, high: 358.0, support: Support::Few },
        ];
        let samples = vec![12_345.0, f64::NAN, 64.0];
        let series = Series { labels: Vec::new(), samples, margins, exemplars: Vec::new() };

        assert_eq!(line(&series, None), "{} ~12300 - ~60? ±4 %");
        assert_eq!(line(&Series { margins: Vec::new(), ..series }, None), "{} 12345 - 64");
    }
}

//! `vivace query` with a metrics query: requests the series, and chooses what is worth drawing.
//! Owns: which series and intervals are drawn. Does not own: how they are drawn.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, ensure};
use vivace_api::differences::{Comparison, Sides};
use vivace_api::messages::{RangeResponse, RangeSeries};
use vivace_model::UnixNanos;
use vivace_model::time_units::DAY;
use vivace_traceql_evaluation::{Grid, default_step};
use vivace_traceql_results::LocalDays;
use vivace_traceql_syntax::ast::{
    BinaryOp, Body, MetricsExpr, MetricsFunction, Query, SAMPLE_HINTS, Unit, Visit,
};

use super::api::{Api, Parameters, UnknownRoute};
use super::chart::{self, Estimated, Series};
use super::measure::measured;
use super::period::parameters;
use super::response::attributes;
use super::suggestions::ScopedQuery;
use super::terminal::{Line, Style, Terminal};
use super::{compare, plan, suggestions, times};

/// SDKs send spans every 5 s by default, so an interval lacks some until this long after its end.
const ARRIVAL_NANOS: u64 = 5_000_000_000;
/// Label of series without `by()`: the function.
const FUNCTION: &str = "__name__";
const DIFFERENCES: [&str; 3] = ["api", "metrics", "differences"];

/// A metrics query and its options.
#[derive(Debug)]
pub(super) struct MetricsQuery<'a> {
    pub(super) text: &'a str,
    /// The same, parsed.
    pub(super) query: Query,
    pub(super) range: Range<UnixNanos>,
    /// Interval; none for one that fits the range.
    pub(super) step: Option<Duration>,
    pub(super) now: UnixNanos,
    /// Most series, or differences, to show.
    pub(super) limit: usize,
    /// Whether `compare()` sets spans only against those of the same operations.
    pub(super) alike: bool,
    pub(super) scoped: Option<&'a ScopedQuery>,
}

/// What is drawn of the series.
#[derive(Clone, Copy, Debug)]
struct View {
    /// See [`has_zeros`].
    has_zeros: bool,
    unit: Unit,
    grid: Grid,
    now: UnixNanos,
    /// Most series to draw.
    limit: usize,
}

impl MetricsQuery<'_> {
    /// The parameters of its request, but for the step.
    fn parameters(&self, api: &Api) -> Parameters {
        let mut parameters = parameters(Some(&self.range));
        parameters.push(("q", self.text.to_owned()));

        if self.alike {
            parameters.push(("alike", "true".to_owned()));
        }
        if !api.json {
            // A suggestion says so if spans were sampled.
            parameters.extend([suggestions::parameter(), ("extrapolate", "true".to_owned())]);
        } else if self.query.hints.iter().any(|(name, _)| SAMPLE_HINTS.contains(&name.as_str())) {
            // Only with this does an estimate have its margins.
            parameters.push(suggestions::parameter());
        }

        parameters
    }

    /// Whether it asks for ranked differences instead of series. A chart for each value of each attribute would take
    /// thousands of lines.
    fn asks_for_differences(&self, api: &Api) -> bool {
        let is_comparison = matches!(&self.query.body, Body::Metrics(metrics) if metrics.is_comparison());
        self.alike || (is_comparison && !api.json)
    }

    fn step_nanos(&self) -> u64 {
        let given = self.step.and_then(|step| u64::try_from(step.as_nanos()).ok());
        given.unwrap_or_else(|| default_step(self.range.end.0 - self.range.start.0))
    }

    fn step_parameters(&self) -> Parameters {
        let mut parameters =
            vec![("step", Duration::from_nanos(self.step_nanos()).as_secs_f64().to_string())];

        if let Some((_, name)) = times::named_zone().filter(|_| self.step_nanos().is_multiple_of(DAY)) {
            parameters.push(("timeZone", name.to_owned()));
        }
        parameters
    }

    /// The intervals of the answer. Local days may differ from them by an hour, so samples belong to the nearest.
    fn grid(&self) -> Grid {
        let Range { start: UnixNanos(start), end: UnixNanos(end) } = self.range;
        let step = self.step_nanos();

        let days = times::named_zone().and_then(|(zone, _)| LocalDays::range(start, end, step, zone));
        days.map_or_else(|| Grid::range(start, end, step), |days| days.grid())
    }
}

/// The same metrics query, with the hint that allows estimates. A sample that it names itself stays.
pub(super) fn with_sample_hint(traceql: &str) -> Result<String> {
    let mut query = vivace_traceql_syntax::parse(traceql)?;
    ensure!(
        matches!(query.body, Body::Metrics(_)),
        "--estimate is for numbers, but this query lists traces: add a function such as | rate(), or leave it out"
    );

    query.allow_estimates();
    Ok(query.to_string())
}

/// Runs a metrics query and renders the result.
pub(super) async fn run(api: &Api, asked: &MetricsQuery<'_>, terminal: Terminal) -> Result<String> {
    let MetricsQuery { text, query, range, now, limit, .. } = asked;
    let mut parameters = asked.parameters(api);
    let notes = |is_empty: bool, message: &str, only_sampled: bool| {
        let searched = is_empty.then(|| suggestions::searched(api, text, Some(range), terminal));
        let reason = if only_sampled { estimate(message, terminal) } else { partial(message, terminal) };
        searched.unwrap_or_default() + &reason
    };

    if asked.asks_for_differences(api) {
        if api.json {
            api.print_json(&DIFFERENCES, &parameters).await?;
            return Ok(String::new());
        }

        match api.json::<Comparison>(&DIFFERENCES, &parameters).await {
            Ok(found) => {
                let message = found.message.as_deref().unwrap_or_default();
                let notes = notes(found.spans == Sides::default(), message, found.only_sampled);
                let suggested = suggestions::of(&found.suggestions, terminal);
                return Ok(compare::table(&found, *limit, terminal) + &notes + &suggested);
            }
            // Tempo has no such route.
            Err(error) if error.is::<UnknownRoute>() => {
                crate::print_error("vivace: this server does not rank differences, so these are its series");
            }
            Err(error) => return Err(error),
        }
    }

    parameters.extend(asked.step_parameters());
    let path = ["api", "metrics", "query_range"];
    if api.json {
        api.print_json(&path, &parameters).await?;
        return Ok(String::new());
    }

    let mut response: RangeResponse = api.json(&path, &parameters).await?;
    let mut samples = response.series.iter().flat_map(|series| &series.samples);
    let is_empty = samples.all(|sample| sample.value.0 == 0.0);
    if is_empty && let Some(reason) = suggestions::outside_scope(api, asked.scoped, Some(range)).await {
        response.details.advice.suggestions = vec![reason];
    }

    let advice = &response.details.advice;
    let notes = notes(is_empty, &response.details.message, advice.only_sampled);
    let suggested = suggestions::of(&advice.suggestions, terminal);

    let grid = asked.grid();
    let view = View {
        has_zeros: matches!(&query.body, Body::Metrics(series) if has_zeros(series)),
        // Tempo sends no unit, so this calls the function that the server calls.
        unit: query.units().map_or(Unit::Number, |units| units.values),
        grid,
        now: *now,
        limit: *limit,
    };
    Ok(charts(&response, view, terminal) + &exactness(query, &response, terminal) + &notes + &suggested)
}

/// Renders the plan of the request that [`run`] would send.
pub(super) async fn show_plan(api: &Api, asked: &MetricsQuery<'_>, terminal: Terminal) -> Result<String> {
    let mut parameters = asked.parameters(api);

    // The server ranks differences by one instant query.
    if asked.asks_for_differences(api) {
        return plan::run(api, &["metrics", "query"], &parameters, terminal).await;
    }

    parameters.extend(asked.step_parameters());
    plan::run(api, &["metrics", "query_range"], &parameters, terminal).await
}

/// The line that says how exact quantiles are; empty if there are none, or the response says it itself.
fn exactness(query: &Query, response: &RangeResponse, terminal: Terminal) -> String {
    let mut out = String::new();
    let is_drawn = !response.series.is_empty() && response.details.message.is_empty();
    if is_drawn && has_quantiles(query) {
        let exact = if query.wants_tempo_quantiles() { "as rough as Tempo's" } else { "within 2 %" };
        out = terminal.note(&format!("quantiles are {exact}"));
    }
    out
}

fn has_quantiles(query: &Query) -> bool {
    query
        .metrics_pipelines()
        .any(|(_, function, _)| matches!(function, MetricsFunction::QuantileOverTime(..)))
}

/// The line that says why a response is not complete; empty if it is.
pub(super) fn partial(message: &str, terminal: Terminal) -> String {
    let mut out = String::new();
    if !message.is_empty() {
        Line::new("partial: ").add(Style::Plain, message).end(terminal, &mut out);
    }
    out
}

/// The lines that name the sample and the margin of an estimate.
fn estimate(message: &str, terminal: Terminal) -> String {
    let mut out = String::new();
    Line::new("estimate: ").add(Style::Plain, message).wrap(0, terminal, &mut out);
    out
}

fn charts(response: &RangeResponse, view: View, terminal: Terminal) -> String {
    let View { has_zeros, unit, grid: all, now, limit } = view;
    let is_estimate = response.details.estimate.is_some();
    let with_estimate =
        |series| Series { estimated: is_estimate.then(|| estimated(series)), ..one_series(series) };
    let found: Vec<_> = response.series.iter().map(with_estimate).collect();

    let mut grid = complete(all, now);
    let mut series = with_values(&found, grid, unit);
    let with_open = with_values(&found, all, unit);
    // An interval that lacks spans would look like a drop. But one that is the highest already is what people look for.
    if series.is_empty() || peak(&with_open) > peak(&series) {
        (grid, series) = (all, with_open);
    }
    if series.is_empty() && is_estimate {
        return "no data in the sample\n".to_owned();
    }
    if series.is_empty() {
        let zero = found.iter().any(|series| !series.samples.is_empty());
        return if zero { format!("{} throughout\n", measured(0.0, unit)) } else { "no data\n".to_owned() };
    }

    for Series { samples, estimated, .. } in &mut series {
        if let Some(estimated) = estimated {
            estimated.has_zeros = has_zeros;
            estimated.missed_steps = (grid.intervals as usize).saturating_sub(samples.len());
        }
    }

    let count = series.len();
    let mut out = String::new();
    chart::draw(&highest(series, limit), unit, grid, terminal, &mut out);
    if grid != all {
        out += &terminal.note("later spans are left out: more of them may still arrive");
    }
    if count > limit {
        let more = count - limit;
        out += &terminal.note(&format!("… and {more} series with lower means: --limit {count} draws all"));
    }
    out
}

/// Whether an exact answer has 0 in a step without spans. Sums, `topk` and thresholds have a gap there.
fn has_zeros(series: &MetricsExpr) -> bool {
    match series {
        MetricsExpr::Pipeline { function, .. } => {
            function.attribute().is_none() || matches!(function, MetricsFunction::HistogramOverTime(_))
        }
        MetricsExpr::Binary { op, left, right } => match (op, &**left, &**right) {
            (BinaryOp::Multiply | BinaryOp::Divide, scaled, MetricsExpr::Number(_))
            | (BinaryOp::Multiply, MetricsExpr::Number(_), scaled) => has_zeros(scaled),
            _ => *op == BinaryOp::Add && has_zeros(left) && has_zeros(right),
        },
        MetricsExpr::Stage { .. } | MetricsExpr::Number(_) => false,
    }
}

fn peak(series: &[Series]) -> f64 {
    series.iter().flat_map(|series| &series.samples).map(|(_, value)| *value).fold(f64::MIN, f64::max)
}

/// The intervals that ended long enough ago to have all their spans.
fn complete(grid: Grid, now: UnixNanos) -> Grid {
    let arrived = now.0.saturating_sub(ARRIVAL_NANOS).saturating_sub(grid.start) / grid.step.max(1);
    Grid { intervals: u32::try_from(arrived).unwrap_or(u32::MAX).min(grid.intervals), ..grid }
}

/// The series with values in these intervals, without their other values. Spans that are counted as 0 throughout, as
/// `topk` and `bottomk` do in quiet intervals, are no value.
fn with_values(series: &[Series], grid: Grid, unit: Unit) -> Vec<Series> {
    // Times are rounded to milliseconds, so the limit is between two of them.
    let end = grid.start.saturating_add(grid.step.saturating_mul(u64::from(grid.intervals)));
    let end = end.saturating_add(grid.step / 2);
    let within = |series: &Series| {
        let samples = series.samples.iter().filter(|(time, _)| time.saturating_mul(1_000_000) < end);
        Series {
            labels: series.labels.clone(),
            samples: samples.copied().collect(),
            estimated: series.estimated.clone(),
        }
    };
    let has_values =
        |series: &Series| series.samples.iter().any(|(_, value)| *value != 0.0 || !unit.counts_spans());
    series.iter().map(within).filter(has_values).collect()
}

/// The series with the highest means, in the order in which they were. Doubtful estimates are chosen last.
fn highest(series: Vec<Series>, limit: usize) -> Vec<Series> {
    let mut ranked: Vec<_> = series.into_iter().enumerate().collect();
    ranked.sort_by(|(_, a), (_, b)| {
        a.is_doubtful().cmp(&b.is_doubtful()).then_with(|| b.mean().total_cmp(&a.mean()))
    });
    ranked.truncate(limit);
    ranked.sort_by_key(|(position, _)| *position);
    ranked.into_iter().map(|(_, series)| series).collect()
}

fn one_series(series: &RangeSeries) -> Series {
    let labels = match series.labels.as_slice() {
        [] => "all spans".to_owned(),
        [label] if label.key == FUNCTION => label.to_string().split_off(FUNCTION.len() + "=".len()),
        labels => attributes(labels),
    };
    // The server may send NaN for an interval without a value.
    let samples = series.samples.iter().filter(|sample| sample.value.0.is_finite());
    Series {
        labels,
        samples: samples.map(|sample| (sample.timestamp_ms.0, sample.value.0)).collect(),
        estimated: None,
    }
}

/// Which samples have too few traces, and the median margin of the others.
fn estimated(series: &RangeSeries) -> Estimated {
    let too_few = series.samples.iter().filter(|sample| sample.margin.too_few);

    let supported = series.samples.iter().filter(|sample| !sample.margin.too_few);
    let margins = supported
        .filter_map(|sample| Some((sample.margin.high? - sample.margin.low?) / 2.0 / sample.value.0.abs()));
    let mut margins: Vec<f64> = margins.filter(|margin| margin.is_finite()).collect();
    margins.sort_by(f64::total_cmp);

    Estimated {
        margin: margins.get(margins.len() / 2).copied(),
        too_few: too_few.map(|sample| sample.timestamp_ms.0).collect(),
        missed_steps: 0,
        has_zeros: false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use vivace_model::time_units::SECOND;

    use super::*;
    use crate::response::message;

    /// The intervals that end at 100, 110, … 170 s, long after them.
    fn view() -> View {
        let grid = Grid::range(100 * SECOND, 170 * SECOND, 10 * SECOND);
        View { has_zeros: true, unit: Unit::Spans, grid, now: UnixNanos::from_secs(1_000), limit: 20 }
    }

    /// A series with values at these seconds.
    fn one(name: &str, samples: &[(u64, f64)]) -> Value {
        let sample = |(at, value): &(u64, f64)| json!({"timestampMs": format!("{at}000"), "value": value});
        let samples: Vec<_> = samples.iter().map(sample).collect();
        json!({"labels": [{"key": "name", "value": {"stringValue": name}}], "samples": samples})
    }

    fn shown(series: &[Value], view: View) -> String {
        charts(&message(json!({"series": series})), view, Terminal::default())
    }

    #[tokio::test]
    async fn a_server_without_the_ranking_still_answers_a_comparison() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = Some(listener.local_addr().unwrap().to_string());
        let api =
            Api::new(crate::api::QUERY_API, &crate::Options { endpoint, ..Default::default() }).unwrap();
        let answer = axum::routing::get(async || r#"{"message":"from Tempo"}"#);
        let server = axum::serve(listener, axum::Router::new().route("/api/metrics/query_range", answer));
        let (text, now) = ("{ } | compare({ status = error })", UnixNanos::from_secs(100));
        let query = vivace_traceql_syntax::parse(text).unwrap();
        let asked = MetricsQuery {
            alike: false,
            text,
            query,
            range: UnixNanos(0)..now,
            step: None,
            now,
            limit: 20,
            scoped: None,
        };
        let shown = tokio::select! {
            shown = run(&api, &asked, Terminal::default()) => shown.unwrap(),
            ended = server => panic!("{ended:?}"),
        };
        assert!(shown.contains("from Tempo"), "{shown}");
    }

    #[test]
    fn quantiles_say_how_exact_they_are() {
        let response = message(json!({"series": [one("a", &[(100, 1.0)])]}));
        let of = |query: &str| {
            exactness(&vivace_traceql_syntax::parse(query).unwrap(), &response, Terminal::default())
        };
        let quantile = "{ } | quantile_over_time(duration, .9) | topk(1)";
        assert_eq!(of(quantile), "quantiles are within 2 %\n");
        assert_eq!(
            of(&format!(r#"{quantile} with(buckets="tempo")"#)),
            "quantiles are as rough as Tempo's\n"
        );
        assert_eq!(of("{ } | rate()"), "");
    }

    #[test]
    fn series_have_their_labels_and_no_values_where_there_are_none() {
        let series = json!({
            "labels": [{"key": "name", "value": {"stringValue": "x"}}],
            "samples": [
                {"timestampMs": "100000", "value": 2.0}, {"timestampMs": "110000", "value": "NaN"},
                {"timestampMs": "120000", "value": 4},
            ],
        });
        let found = Series {
            labels: "name=x".into(),
            samples: vec![(100_000, 2.0), (120_000, 4.0)],
            estimated: None,
        };
        assert_eq!(one_series(&message(series.clone())), found);
        let drawn = shown(&[series], view());
        assert!(drawn.starts_with("name=x  mean 3 spans\n4 spans ┤"), "{drawn}");
        let of_function = json!({"labels": [{"key": FUNCTION, "value": {"stringValue": "rate"}}]});
        assert_eq!(one_series(&message(of_function)).labels, "rate");
        assert_eq!(partial("cut", Terminal::default()), "partial: cut\n");
        assert_eq!(partial("", Terminal::default()), "");
    }

    #[test]
    fn an_estimate_is_rounded_and_shows_where_traces_are_too_few() {
        let supported = |at: u64| json!({"timestampMs": at, "value": 12_345, "low": 11_851, "high": 12_839});
        let weak = json!({"timestampMs": 130_000, "value": 12_345, "low": 1, "tooFew": true});
        let drawn = |series: Value| {
            let response = json!({"series": series, "estimate": {"oneIn": 64, "margin": 0.04}});
            charts(&message(response), view(), Terminal::default())
        };

        let mixed = drawn(json!([{"samples": [supported(100_000), supported(110_000), weak]}]));
        assert!(
            mixed.starts_with("all spans  mean about 4600 spans, steps ±4 %\n12300 spans ┤██ ░"),
            "{mixed}"
        );
        assert!(mixed.contains("░ too few traces"), "{mixed}");

        let ratio =
            message(json!({"series": [{"samples": [supported(100_000)]}], "estimate": {"oneIn": 64}}));
        let ratio = charts(&ratio, View { has_zeros: false, ..view() }, Terminal::default());
        assert!(ratio.contains("about 12300 spans in 1 of 8 steps"), "{ratio}");

        let doubtful = drawn(json!([{"samples": [weak]}]));
        assert!(doubtful.starts_with("all spans  too few traces in the sample\n"), "{doubtful}");
        assert_eq!(drawn(json!([])), "no data in the sample\n");
    }

    #[test]
    fn a_series_of_too_few_traces_displaces_no_other() {
        let series = |labels: &str, value: f64, too_few: &[u64]| Series {
            labels: labels.into(),
            samples: vec![(100_000, value)],
            estimated: Some(Estimated {
                margin: None,
                missed_steps: 0,
                has_zeros: false,
                too_few: too_few.iter().copied().collect(),
            }),
        };

        let chosen = highest(vec![series("noise", 900.0, &[100_000]), series("steady", 10.0, &[])], 1);
        assert_eq!(chosen[0].labels, "steady");
    }

    #[test]
    fn gaps_of_an_estimate_count_where_the_exact_answer_has_zeros() {
        let counts_gaps = |query| matches!(&vivace_traceql_syntax::parse(query).unwrap().body, Body::Metrics(series) if has_zeros(series));
        assert!(["{ } | rate()", "({ } | rate()) * 60"].into_iter().all(counts_gaps));
        assert!(!["{ } | sum_over_time(duration)", "{ } | rate() | topk(1)"].into_iter().any(counts_gaps));
    }

    #[test]
    fn only_metrics_queries_get_the_hint() {
        assert!(with_sample_hint("{ } | rate()").unwrap().contains("sample"));
        assert!(with_sample_hint("{ }").unwrap_err().to_string().contains("lists traces"));
    }

    #[test]
    fn series_without_any_value_are_left_out() {
        let (busy, idle, empty) = (one("busy", &[(100, 2.0)]), one("idle", &[(100, 0.0)]), one("empty", &[]));
        let drawn = shown(&[busy, idle.clone(), empty.clone()], view());
        assert!(drawn.contains("name=busy"), "{drawn}");
        assert!(!drawn.contains("idle") && !drawn.contains("empty"), "{drawn}");
        assert_eq!(shown(&[idle.clone(), empty.clone()], view()), "0 spans throughout\n");
        assert_eq!(shown(&[empty], view()), "no data\n");
        let measured = shown(&[idle], View { unit: Unit::Number, ..view() });
        assert!(measured.contains("name=idle"), "0 is a value if no spans are counted: {measured}");
    }

    #[test]
    fn intervals_are_drawn_once_their_spans_have_arrived() {
        let series = [one("x", &[(140, 8.0), (150, 8.0), (160, 3.0), (170, 0.0)])];
        let at = |now| shown(&series, View { now: UnixNanos::from_secs(now), ..view() });
        for (now, mean, note) in [(164, "8", true), (165, "6.33", true), (175, "4.75", false)] {
            let drawn = at(now);
            assert!(drawn.starts_with(&format!("name=x  mean {mean} spans\n")), "{now}: {drawn}");
            assert_eq!(drawn.contains("later spans are left out"), note, "{now}: {drawn}");
        }
        let rising =
            shown(&[one("x", &[(140, 2.0), (150, 90.0)])], View { now: UnixNanos::from_secs(146), ..view() });
        assert!(rising.contains("90 spans ┤"), "{rising}");
        let first = at(141);
        assert!(first.starts_with("name=x  mean 4.75 spans\n"), "the first spans are shown at once: {first}");
    }

    #[test]
    fn the_highest_series_are_drawn_and_the_others_counted() {
        let all: Vec<_> =
            (0..50).map(|number| one(&number.to_string(), &[(100, f64::from(number))])).collect();
        let drawn = shown(&all, View { limit: 2, ..view() });
        let names: Vec<_> = drawn.lines().filter(|line| line.starts_with("name=")).collect();
        assert_eq!(names, ["name=48  mean 48 spans", "name=49  mean 49 spans"]);
        assert!(drawn.contains("\n… and 47 series with lower means: --limit 49 draws all"), "{drawn}");
    }
}

//! What stages need for a rate of spans, and ask of the object store: the tables in `bench/reports/throughput.md` and
//! `bench/reports/store-requests.md`, made of the loads "idle" and "steady".
//! Owns: dividing what was measured between time and spans. A stage under load does all that it does while idle, and
//! more with each span.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::Deserialize;
use serde_json::Value;

use crate::limits::rows::{IDLE, STEADY};
use crate::limits::usage::Usage;

/// Share of a limit that should be in use at most.
const FULL: f64 = 0.8;
/// Stages whose work depends on queries more than on the rate of spans.
const ANSWERING: [&str; 2] = ["querier", "query-frontend"];
const OPERATIONS: [&str; 5] = ["put", "get", "list", "head", "delete"];
/// Rates beyond this one say that something else counts.
const RATE_MAX: f64 = 1e6;

/// The result of a load.
#[derive(Debug, Deserialize)]
struct Load {
    date: String,
    spans: f64,
    answers: u64,
    spans_per_second: f64,
    failures: Vec<String>,
    stages: Vec<Stage>,
}

#[derive(Debug, Deserialize)]
struct Stage {
    stage: String,
    /// Bytes.
    limit: f64,
    peak: f64,
    /// Thousandths of a processor.
    cpu_limit: Option<f64>,
    usage: Usage,
}

/// Both loads.
#[derive(Debug)]
pub(crate) struct Sizing {
    idle: Load,
    steady: Load,
}

/// Something that grows with the rate of spans.
#[derive(Clone, Copy, Debug)]
struct Growth {
    /// What there is of it without spans.
    at_rest: f64,
    /// How much more there is for each span a second.
    for_each: f64,
}

impl Sizing {
    /// None if one of the loads has no complete result.
    pub(crate) fn of(newest: &BTreeMap<String, Value>) -> Option<Self> {
        let load = |name| serde_json::from_value::<Load>(newest.get(name)?.clone()).ok();
        Some(Self { idle: load(IDLE)?, steady: load(STEADY)? })
    }

    /// Each stage under load, after itself while idle.
    fn stages(&self) -> impl Iterator<Item = (&Stage, &Stage)> {
        self.steady.stages.iter().filter_map(|stage| {
            let idle = self.idle.stages.iter().find(|idle| idle.stage == stage.stage)?;
            Some((idle, stage))
        })
    }

    /// CPU and memory of each stage, and the rate of spans from which it needs more CPU. Memory is limited at any rate.
    pub(crate) fn needs(&self) -> String {
        let Load { date, spans, answers, spans_per_second, .. } = &self.steady;
        let mut text = format!(
            "Measured on {date}: {} spans, {} a second, and {answers} queries.{}\n\n\
            | stage | CPU limit | average | highest | throttled | more CPU from | memory limit | peak |\n\
            | --- | --- | --- | --- | --- | --- | --- | --- |\n",
            grouped(*spans),
            grouped(*spans_per_second),
            self.failures(),
        );
        for (idle, stage) in self.stages() {
            let Stage { stage: name, limit, peak, cpu_limit, usage } = stage;
            let average = usage.cpu_seconds / usage.seconds;
            let cpu_limit = cpu_limit.map(|millicores| millicores / 1000.0);
            let cpu_rate = match cpu_limit {
                Some(_) if ANSWERING.contains(&name.as_str()) => "by queries".to_owned(),
                Some(limit) => self.growth(idle, stage, |usage| usage.cpu_seconds).reaches(limit * FULL),
                None => String::new(),
            };
            writeln!(
                text,
                "| {name} | {} | {average:.2} | {:.2} | {:.1} % | {cpu_rate} | {} | {} |",
                cpu_limit.map_or_else(|| "none here".to_owned(), |cores| cores.to_string()),
                usage.cores_max,
                usage.throttled * 100.0,
                mebibytes(*limit),
                mebibytes(*peak),
            )
            .expect("a string takes all");
        }
        text
    }

    /// Requests to the store for a million spans, and for an hour without any.
    pub(crate) fn requests(&self) -> String {
        let Load { date, answers, .. } = &self.steady;
        let count =
            |usage: &Usage, operation| usage.requests.get(operation).copied().unwrap_or_default() as f64;
        let mut text = format!(
            "Measured on {date}, with {answers} queries.{}\n\n\
            | for a million spans | PUT | GET | LIST | HEAD | DELETE |\n| --- | --- | --- | --- | --- | --- |\n",
            self.failures()
        );
        let spans = self.stages().map(|(idle, stage)| {
            let each = |operation| 1e6 * self.growth(idle, stage, |usage| count(usage, operation)).for_each;
            (stage.stage.as_str(), OPERATIONS.map(each))
        });
        // What a querier reads depends on queries alone.
        let (queriers, others): (Vec<_>, Vec<_>) = spans.partition(|(name, _)| *name == ANSWERING[0]);
        text.push_str(&rows(&others));
        for (name, counts) in queriers {
            text.push_str(&row(&format!("beside: {name}, for these queries"), counts));
        }
        text.push_str(
            "\n| for an hour without spans and queries | PUT | GET | LIST | HEAD | DELETE |\n\
            | --- | --- | --- | --- | --- | --- |\n",
        );
        let hours = self.idle.stages.iter().map(|Stage { stage, usage, .. }| {
            (stage.as_str(), OPERATIONS.map(|operation| count(usage, operation) * 3600.0 / usage.seconds))
        });
        text.push_str(&rows(&hours.collect::<Vec<_>>()));
        text
    }

    /// How something that a stage uses up grows with the rate of spans.
    fn growth(&self, idle: &Stage, stage: &Stage, used: impl Fn(&Usage) -> f64) -> Growth {
        let at_rest = used(&idle.usage) / idle.usage.seconds;
        let for_spans = used(&stage.usage) - at_rest * stage.usage.seconds;
        Growth { at_rest, for_each: for_spans.max(0.0) / self.steady.spans }
    }

    fn failures(&self) -> String {
        let failures = self.idle.failures.iter().chain(&self.steady.failures);
        failures.map(|failure| format!(" **Failed**: {}.", failure.replace(['|', '\n'], " "))).collect()
    }
}

impl Growth {
    /// The rate at which there is so much of it, rounded down.
    fn reaches(self, most: f64) -> String {
        let rate = (most - self.at_rest).max(0.0) / self.for_each;
        if rate.is_nan() || rate >= RATE_MAX {
            return format!("over {} spans/s", grouped(RATE_MAX));
        }
        let digits = 10_f64.powf(rate.max(10.0).log10().floor() - 1.0);
        format!("{} spans/s", grouped((rate / digits).floor() * digits))
    }
}

/// Rows of requests by stage, and their sum.
fn rows(stages: &[(&str, [f64; 5])]) -> String {
    let mut sum = [0.0; 5];
    let mut text = String::new();
    for (name, counts) in stages {
        sum.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
        text.push_str(&row(name, *counts));
    }
    text + &row("together", sum)
}

fn row(name: &str, counts: [f64; 5]) -> String {
    let counts = counts.map(|count| match count {
        count if count < 0.05 => "0".to_owned(),
        count if count < 10.0 => format!("{count:.1}"),
        count => grouped(count),
    });
    format!("| {name} | {} |\n", counts.join(" | "))
}

/// A number of at most nine digits, with commas between thousands.
fn grouped(number: f64) -> String {
    let number = number.round() as u64;
    match (number / 1_000_000, number / 1_000 % 1_000, number % 1_000) {
        (0, 0, ones) => ones.to_string(),
        (0, thousands, ones) => format!("{thousands},{ones:03}"),
        (millions, thousands, ones) => format!("{millions},{thousands:03},{ones:03}"),
    }
}

fn mebibytes(bytes: f64) -> String {
    format!("{:.0} MiB", bytes / f64::from(1 << 20))
}

#[test]
fn what_is_done_while_idle_is_not_due_to_spans() {
    let stage = |name: &str, peak: u64, cpu_seconds: f64, puts: u64| {
        let usage = serde_json::json!({
            "seconds": 600.0, "cpu_seconds": cpu_seconds, "cores_max": 0.25, "throttled": 0.031,
            "requests": {"put": puts},
        });
        serde_json::json!({
            "stage": name, "limit": 400 << 20, "peak": peak << 20, "cpu_limit": 400, "usage": usage,
        })
    };
    let load = |name: &str, stages: [Value; 2]| {
        let load = serde_json::json!({
            "date": "2026-12-23", "spans": 3_000_000, "answers": 600, "spans_per_second": 5000.2, "failures": [],
            "stages": stages,
        });
        (name.to_owned(), load)
    };
    let idle = load(IDLE, [stage("querier", 20, 6.0, 0), stage("metrics-generator", 20, 6.0, 40)]);
    let steady = load(STEADY, [stage("querier", 90, 60.0, 0), stage("metrics-generator", 120, 36.0, 46)]);
    let mut newest = BTreeMap::from([steady]);
    assert!(Sizing::of(&newest).is_none(), "one load is missing");
    newest.extend([idle]);
    let sizing = Sizing::of(&newest).expect("both loads");
    let needs = sizing.needs();
    // 0.01 processors while idle, and 10 µs for each span: 31,000 spans/s take 0.32.
    let row = "| metrics-generator | 0.4 | 0.06 | 0.25 | 3.1 % | 31,000 spans/s | 400 MiB | 120 MiB |";
    assert!(needs.contains(row), "{needs}");
    assert!(needs.contains("3,000,000 spans, 5,000 a second, and 600 queries.\n"), "{needs}");
    assert!(needs.contains("| querier | 0.4 | 0.10 | 0.25 | 3.1 % | by queries | 400 MiB | 90 MiB |"));
    let requests = sizing.requests();
    assert!(
        requests.contains("| metrics-generator | 2.0 | 0 | 0 | 0 | 0 |\n| together | 2.0 |"),
        "{requests}"
    );
    assert!(requests.contains("| metrics-generator | 240 | 0 |"), "{requests}");
}

//! The tool `compare`.
//! Owns: which differences between a selection and the other spans are worth telling, and their order.

use std::collections::BTreeMap;

use vivace_traceql::ast::{Literal, Query};
use vivace_traceql::{Finished, instant};

use super::metrics::series;
use crate::QueryError;
use crate::api::common::hints::Outcome;
use crate::api::mcp::answer::Answer;
use crate::api::mcp::arguments::Parameter;
use crate::api::mcp::call::{Call, END, START};
use crate::api::mcp::data::{data, value};
use crate::api::mcp::measure::{counted, during, percent};
use crate::api::mcp::tool::Tool;
use crate::compute::compute;
use crate::view::damage;

const QUERY: Parameter =
    Parameter::text("query", "TraceQL for all spans to look at, best those of one operation or service");
const SELECTION: Parameter =
    Parameter::text("selection", "A filter for the odd ones among them, such as { duration > 1s }");
const SELECTION_START: Parameter = Parameter::text(
    "selection_start",
    "Select the spans from this time on, to compare them with earlier ones",
);
const SELECTION_END: Parameter = Parameter::text("selection_end", "Select the spans before this time");
const LIMIT: Parameter = Parameter::count("limit", 10, 50, "Attributes");

/// Values of each attribute that are counted, and that are shown.
const COUNTED_VALUES: usize = 20;
const SHOWN_VALUES: usize = 3;
/// Shares that differ by less, or by fewer standard errors, tell nothing: of many values, some do by chance.
const DIFFERENCE_MIN: f64 = 0.05;
const STANDARD_ERRORS_MIN: f64 = 3.0;
/// Every span has this attribute, so its totals are the numbers of spans.
const OF_ALL_SPANS: &str = "name";

pub(super) const COMPARE: Tool = Tool {
    name: "compare",
    description: "What slow, failed or recent spans have in common: the values of all attributes whose share differs \
                  most between a selection and the other spans.",
    parameters: &[QUERY, SELECTION, SELECTION_START, SELECTION_END, LIMIT, START, END],
    run: |call| Box::pin(compare(call)),
};

/// Numbers of spans.
#[derive(Clone, Copy, Default)]
struct Sides {
    selected: u64,
    others: u64,
}

/// The counts of an attribute.
#[derive(Default)]
struct Counts<'a> {
    /// Spans that have it.
    total: Sides,
    values: Vec<(&'a Literal, Sides)>,
    /// It has so many values that jobs dropped some.
    cut: bool,
}

async fn compare(call: Call) -> Result<Answer, QueryError> {
    let range = call.range()?;
    let window = match (call.time(SELECTION_START)?, call.time(SELECTION_END)?) {
        (None, None) if call.arguments.text(SELECTION).is_none() => {
            let advice = "give selection, such as { status = error }, or selection_start, such as now-10m";
            return Err(QueryError::Invalid(advice.into()));
        }
        (None, None) => String::new(),
        (start, end) => {
            let window =
                start.unwrap_or(range.start).max(range.start)..end.unwrap_or(range.end).min(range.end);
            if window.is_empty() {
                return Err(QueryError::Invalid(format!(
                    "the selection must be a part of the range {}",
                    during(&range)
                )));
            }
            format!(", {}, {}", window.start.0, window.end.0)
        }
    };
    let spans = Query { hints: Vec::new(), ..call.search(QUERY).await? };
    let selection = format!("{{ {} }}", call.filter(SELECTION).await?);
    let query = format!("{spans} | compare({selection}, {COUNTED_VALUES}{window})");
    let (found, limit) = (series(&call, query, None).await?, call.arguments.number(LIMIT));
    let (mut answer, all) = compute(move || {
        let attributes = counts(&found.finished);
        let all = attributes.get(OF_ALL_SPANS).map(|counts| counts.total).unwrap_or_default();
        let title =
            format!("{} selected, {} others, {}.", counted(all.selected, "span"), all.others, during(&range));
        let mut answer = Answer::new(&title, damage::message(&found.damaged));
        let mut ranked: Vec<_> =
            attributes.iter().filter_map(|(name, it)| it.differences(name, all)).collect();
        ranked.sort_by(|(a, _), (b, _)| b.total_cmp(a));
        answer.add(match ranked.len() {
            _ if all.selected == 0 || all.others == 0 => {
                "Both sides need spans: change selection, query or the range."
            }
            0 => "No value is clearly more frequent on one side.",
            _ => "Share among the selected vs among the others, the largest difference first:",
        });
        let count = ranked.len();
        answer.list(
            ranked.into_iter().take(limit).map(|(_, line)| line),
            count,
            "attributes that differ; raise limit",
        );
        if found.finished.truncated {
            answer.leave_out("attributes beyond the limit of a query; narrow query");
        }
        Ok((answer, all))
    })
    .await?;
    let empty = if all.selected == 0 && all.others == 0 { spans.to_string() } else { selection };
    answer.hints(&call.hints(&empty, Outcome::Count(all.selected as usize)).await?);
    Ok(answer)
}

/// Reads the series of `compare()`.
fn counts(finished: &Finished) -> BTreeMap<&str, Counts<'_>> {
    let mut attributes: BTreeMap<&str, Counts<'_>> = BTreeMap::new();
    for (labels, spans) in instant(finished) {
        let label =
            |name: &str| labels.iter().find(|(other, _)| &**other == name).map(|(_, value)| value.plain());
        let attribute = labels.iter().find(|(name, _)| !name.starts_with("__"));
        let (Some(kind), Some((name, value))) = (label("__meta_type"), attribute) else { continue };
        let counts = attributes.entry(name).or_default();
        counts.cut |= label("__meta_error").is_some();
        let sides = if kind.ends_with("_total") {
            &mut counts.total
        } else {
            let place = counts.values.iter().position(|(other, _)| *other == value).unwrap_or_else(|| {
                counts.values.push((value, Sides::default()));
                counts.values.len() - 1
            });
            &mut counts.values[place].1
        };
        *if kind.starts_with("selection") { &mut sides.selected } else { &mut sides.others } += spans as u64;
    }
    attributes
}

impl Counts<'_> {
    /// Its largest difference and its line, unless it has no clear one. Values of the selection come first.
    fn differences(&self, name: &str, all: Sides) -> Option<(f64, String)> {
        let difference =
            |(value, sides): &(&Literal, Sides)| Some((sides.difference(all)?, self::value(value), *sides));
        let mut found: Vec<_> = self.values.iter().filter_map(difference).collect();
        if found.is_empty() {
            found.push((self.total.difference(all)?, "any value".to_owned(), self.total));
        }
        found.sort_by(|(a, ..), (b, ..)| b.abs().total_cmp(&a.abs()));
        found.truncate(SHOWN_VALUES);
        let largest = found[0].0.abs();
        found.sort_by(|(a, ..), (b, ..)| b.total_cmp(a));
        let shares = found.iter().map(|(_, value, sides)| {
            format!(
                "{value} {} vs {}",
                percent(sides.selected, all.selected),
                percent(sides.others, all.others)
            )
        });
        let doubt = if self.cut { " (too many values: shares may be too low)" } else { "" };
        Some((largest, format!("{}: {}{doubt}", data(name), shares.collect::<Vec<_>>().join("; "))))
    }
}

impl Sides {
    /// The share among the selected less that among the others, if it is hardly chance.
    fn difference(self, all: Self) -> Option<f64> {
        let [selected, others, all_selected, all_others] =
            [self.selected, self.others, all.selected, all.others].map(|spans| spans as f64);
        let difference = selected / all_selected - others / all_others;
        let share = (selected + others) / (all_selected + all_others);
        let error = (share * (1.0 - share) * (1.0 / all_selected + 1.0 / all_others)).sqrt();
        // The id of a single span is no pattern, however few are selected.
        let repeats = if difference > 0.0 { self.selected } else { self.others } > 1;
        (repeats && difference.abs() >= DIFFERENCE_MIN.max(STANDARD_ERRORS_MIN * error)).then_some(difference)
    }
}

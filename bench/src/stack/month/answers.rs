//! Keeps the answers of each binary, and judges new ones: against the baseline's, and estimates against exact ones.
//! The blocks never change, so the answers of earlier runs count as well.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use serde_json::Value;
use vivace_api::Response;
use vivace_model::ErrorCode;

use super::question::{Answer, Check, Question};
use crate::stack::requests::comparable;
use crate::stack::table::{FAILED, extends};

/// In this share of the points, the exact value should lie within the margin of an estimate.
const COVERAGE_MIN: f64 = 0.9;
/// Marks a figure that is worse than its aim.
pub(super) const MISSED: &str = "AIM MISSED";

/// The folders with the answers for one range.
#[derive(Debug)]
pub(super) struct Answers {
    pub(super) own: PathBuf,
    /// None for the baseline itself.
    pub(super) baseline: Option<PathBuf>,
    /// Then the errors of an estimate repeat in each copy, and its margin is too narrow.
    pub(super) has_copies: bool,
}

/// What there is to say about an answer.
#[derive(Debug, Default)]
pub(super) struct Verdict {
    pub(super) notes: Vec<String>,
    pub(super) is_refused: bool,
    /// A refusal is not wrong.
    pub(super) is_wrong: bool,
}

impl Answers {
    pub(super) fn judge(&self, question: &Question, answer: &Answer) -> Result<Verdict> {
        let mut verdict = Verdict::default();

        if let Some(refusal) = answer.responses.iter().find(|response| !response.status.is_success()) {
            eprintln!("{}: {:.300}", question.name, refusal.text().trim());
            let code = refusal.header(ErrorCode::HEADER).unwrap_or_default();
            verdict.notes.push(format!("{FAILED} with {} {code}", refusal.status.as_u16()));
            verdict.is_refused = true;
            return Ok(verdict);
        }

        if answer.responses.iter().any(is_partial) {
            for warning in answer.responses.iter().flat_map(Response::warnings) {
                eprintln!("{}: {warning}", question.name);
            }
            verdict.notes.push("partial".to_owned());
        }
        if !answer.responses.iter().any(|response| response.text().contains(&question.mentions)) {
            verdict.notes.push(format!("{FAILED} to find {}", question.mentions));
            verdict.is_wrong = true;
        }

        if let [response] = answer.responses.as_slice() {
            let answer = comparable(response.json()?);
            fs::create_dir_all(&self.own)?;
            fs::write(file_of(&self.own, &question.name), answer.to_string())?;
            self.compare(question, &answer, &mut verdict)?;
        }
        Ok(verdict)
    }

    fn compare(&self, question: &Question, answer: &Value, verdict: &mut Verdict) -> Result<()> {
        if let Check::Estimate(exact_name) = &question.check {
            verdict.notes.push(self.describe_estimate(answer, exact_name)?);
            return Ok(());
        }
        let Some(earlier) = self.of_baseline(&question.name)? else { return Ok(()) };

        let note = match question.check {
            Check::None | Check::Estimate(_) => return Ok(()),
            Check::Same | Check::MayDiffer if extends(answer, &earlier) => "same answer",
            Check::MayDiffer => "another answer",
            Check::Same => {
                verdict.is_wrong = true;
                "DIFFERENT ANSWER"
            }
        };
        verdict.notes.push(note.to_owned());
        Ok(())
    }

    fn describe_estimate(&self, answer: &Value, exact_name: &str) -> Result<String> {
        let estimate = &answer["estimate"];
        let Some(one_in) = number(&estimate["oneIn"]) else { return Ok("states no margin".to_owned()) };
        let margin = 100.0 * number(&estimate["margin"]).unwrap_or(f64::NAN);
        let description = format!("1 in {one_in}, ±{margin:.0} %");

        let exact = match read(&self.own, exact_name)? {
            Some(exact) => Some(exact),
            None => self.of_baseline(exact_name)?,
        };
        let Some(exact) = exact.filter(|_| !self.has_copies) else { return Ok(description) };

        let coverage = Coverage::of(answer, &exact);
        let mut note = format!("{description}, {} of {} points within", coverage.within, coverage.points);
        if (coverage.within as f64) < COVERAGE_MIN * coverage.points as f64 {
            note = format!("{note}, {MISSED}: margins");
        }
        Ok(note)
    }

    fn of_baseline(&self, name: &str) -> Result<Option<Value>> {
        self.baseline.as_ref().map_or(Ok(None), |folder| read(folder, name))
    }
}

/// How often the margins of an estimate contain the exact value.
#[derive(Debug, Default, PartialEq, Eq)]
struct Coverage {
    /// Those that have a margin and an exact value.
    points: usize,
    within: usize,
}

impl Coverage {
    fn of(estimate: &Value, exact: &Value) -> Self {
        let exact = points(exact);
        let mut coverage = Self::default();

        for (key, point) in points(estimate) {
            let Some(exact_point) = exact.get(&key) else { continue };
            if point.get("low").is_none() && point.get("high").is_none() {
                continue;
            }

            // JSON of protobuf leaves out a zero.
            let [low, value, high] = [&point["low"], &exact_point["value"], &point["high"]]
                .map(|field| number(field).unwrap_or(0.0));
            coverage.points += 1;
            coverage.within += usize::from((low..=high).contains(&value));
        }
        coverage
    }
}

/// The points of a metrics answer by their labels and time.
fn points(answer: &Value) -> HashMap<String, &Value> {
    let mut points = HashMap::new();
    for series in answer["series"].as_array().into_iter().flatten() {
        for point in series["samples"].as_array().into_iter().flatten() {
            points.insert(format!("{} {}", series["labels"], point["timestampMs"]), point);
        }
    }
    points
}

/// JSON of protobuf has large integers and infinity as strings.
fn number(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.parse().ok())
}

fn is_partial(response: &Response) -> bool {
    response.warnings().next().is_some() || response.header("x-vivace-truncated").is_some()
}

fn read(folder: &Path, name: &str) -> Result<Option<Value>> {
    let file = file_of(folder, name);
    if !file.exists() {
        return Ok(None);
    }
    Ok(Some(serde_json::from_slice(&fs::read(file)?)?))
}

fn file_of(folder: &Path, name: &str) -> PathBuf {
    let words: Vec<_> =
        name.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty()).collect();
    folder.join(words.join("-") + ".json")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn points_are_compared_by_labels_and_time() {
        let exact = json!({"series": [
            {"labels": ["b"], "samples": [{"timestampMs": "1", "value": 50}]},
            {"labels": ["a"], "samples": [{"timestampMs": "1", "value": 5}, {"timestampMs": "2", "value": 9}]},
        ]});
        let estimate = json!({"series": [
            {"labels": ["a"], "samples": [
                {"timestampMs": "1", "value": 4, "low": 3, "high": "Infinity"},
                {"timestampMs": "2", "value": 4, "low": 3, "high": 6},
            ]},
            {"labels": ["b"], "samples": [{"timestampMs": "1", "value": 40, "high": 50}]},
            {"labels": ["c"], "samples": [{"timestampMs": "1", "value": 1, "low": 1, "high": 2}]},
        ]});

        assert_eq!(Coverage::of(&estimate, &exact), Coverage { points: 3, within: 2 });
    }
}

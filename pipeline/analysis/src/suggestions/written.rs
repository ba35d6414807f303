//! Reads values as people write them: `500` and `2 sec` as durations, `ERROR` as a status, `5xx`, `GET*`.

use vivace_traceql::ast::{
    Attribute, BinaryOp, Field, FieldExpr, Intrinsic, IntrinsicType, Kind, Literal, Status, Target,
};

use super::conditions::{Condition, joined, parse_filter};
use super::names::{Names, similar};
use crate::pattern::escaped;

/// A duration without a unit is in seconds up to this number, and in milliseconds above.
const SECONDS_MAX: f64 = 10.0;
/// The starts of units in words.
const UNITS: [(&str, &str); 8] = [
    ("nano", "ns"),
    ("micro", "us"),
    ("mil", "ms"),
    ("ms", "ms"),
    ("sec", "s"),
    ("min", "m"),
    ("h", "h"),
    ("d", "d"),
];

/// A value as it was written.
#[derive(Clone, Debug)]
pub(super) struct Written {
    /// Without quotes.
    pub(super) text: String,
    pub(super) quoted: bool,
}

impl Written {
    pub(super) fn of(value: &Literal) -> Self {
        Self { text: value.plain().into_owned(), quoted: matches!(value, Literal::Text(_)) }
    }

    /// The condition that somebody means who compares the attribute with this.
    pub(super) fn compared(&self, attribute: &Attribute, op: BinaryOp, names: &Names) -> Option<FieldExpr> {
        let (text, lower) = (self.text.as_str(), self.text.trim().to_lowercase());
        let kind = match attribute.target {
            Target::Intrinsic(intrinsic) => Some(intrinsic.value_type()),
            _ => None,
        };
        let is_pattern = matches!(op, BinaryOp::Matches | BinaryOp::NotMatches);
        let value = match kind {
            Some(IntrinsicType::Duration) => duration(&lower)?,
            Some(IntrinsicType::Status) => return status(op, &lower, names),
            Some(IntrinsicType::Kind) => {
                let name = similar(lower.trim_start_matches("span_kind_"), &Kind::ALL.map(Kind::name))?;
                return Some(attribute.op(as_equality(op), Literal::Kind(Kind::from_name(name)?)));
            }
            _ if is_pattern => {
                let slashed =
                    text.strip_prefix('/').and_then(|it| it.strip_suffix('/')).filter(|_| !self.quoted);
                let text = slashed.unwrap_or(text);
                // For an exact match, people write `=`.
                if !text.is_empty() && escaped(text) == text {
                    return matching(attribute, op, &format!("*{text}*"), '*');
                }
                let as_it_is = attribute.op(op, Literal::Text(text.into()));
                return parse_filter(&as_it_is.to_string()).or_else(|| matching(attribute, op, text, '*'));
            }
            _ if self.quoted => Literal::Text(text.into()),
            _ if ["nil", "null", "none"].contains(&lower.as_str()) => Literal::Nil,
            _ if text == "*" => return Some(attribute.is_present()),
            _ if text.contains('*') => return matching(attribute, op, text, '*'),
            None if hundred(&lower).is_some() => return in_hundred(attribute, op, &lower),
            None | Some(IntrinsicType::Int) => constant(&lower).unwrap_or_else(|| Literal::Text(text.into())),
            Some(_) => Literal::Text(text.into()),
        };
        Some(attribute.op(op, value))
    }
}

/// A number, a duration, `true` or `false`.
pub(super) fn constant(text: &str) -> Option<Literal> {
    let value = Condition::of(&parse_filter(&format!(".a = {text}"))?)?.value;
    (value.is_number() || matches!(value, Literal::Bool(_))).then_some(value)
}

/// `1`, `500`, `1,5 sec`, `250 MS`.
pub(super) fn duration(text: &str) -> Option<Literal> {
    let text = text.to_lowercase().replace(' ', "");
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    // A comma before three digits separates thousands.
    let thousands = number.split_once(',').is_some_and(|(_, after)| after.len() >= 3);
    let number = number.replace(',', if thousands { "" } else { "." });
    let unit = match unit {
        "" if number.parse::<f64>().ok()? <= SECONDS_MAX => "s",
        "" => "ms",
        _ if unit.contains(|char: char| char.is_ascii_digit()) => unit,
        _ => UNITS.iter().find(|(start, _)| unit.starts_with(start)).map_or(unit, |(_, short)| short),
    };
    constant(&format!("{number}{unit}")).filter(|value| matches!(value, Literal::Duration(_)))
}

/// A comparison of `status`: with its name in any spelling, with true or false for errors, or with a code of HTTP.
fn status(op: BinaryOp, text: &str, names: &Names) -> Option<FieldExpr> {
    let is = |op, status| Some(Intrinsic::Status.op(op, Literal::Status(status)));
    let equality = as_equality(op);
    let opposite = if equality == BinaryOp::Equal { BinaryOp::NotEqual } else { BinaryOp::Equal };
    if let Some(code) = text.parse::<i64>().ok().or_else(|| hundred(text)) {
        return match names.like("http.response.status_code") {
            Some(http) => in_hundred(&http, op, text).or_else(|| Some(http.op(op, Literal::Int(code)))),
            None if code >= 400 => is(equality, Status::Error),
            None => is(opposite, Status::Error),
        };
    }
    match text.trim_start_matches("status_code_") {
        // Most spans that went well have the status `unset`.
        "false" | "success" | "successful" => is(opposite, Status::Error),
        "true" | "err" | "errors" | "fail" | "failed" | "failing" | "failure" | "failures" => {
            is(equality, Status::Error)
        }
        other => is(equality, Status::from_name(similar(other, &Status::ALL.map(Status::name))?)?),
    }
}

const fn as_equality(op: BinaryOp) -> BinaryOp {
    if matches!(op, BinaryOp::NotEqual | BinaryOp::NotMatches) { BinaryOp::NotEqual } else { BinaryOp::Equal }
}

/// 500 for `5xx`, and for patterns such as `5..`.
fn hundred(text: &str) -> Option<i64> {
    let (first, rest) = text.split_at_checked(1)?;
    let is_any = ["xx", "..", ".*", ".+", "*", r"\d\d", r"\d{2}", r"\d+", "[0-9]{2}"].contains(&rest);
    first.parse::<i64>().ok().filter(|_| is_any).map(|first| first * 100)
}

/// The condition for `5xx`.
pub(super) fn in_hundred(attribute: &Attribute, op: BinaryOp, text: &str) -> Option<FieldExpr> {
    let first = hundred(text)?;
    let (from, to) = (Literal::Int(first), Literal::Int(first + 100));
    let (join, bounds) = match as_equality(op) {
        BinaryOp::Equal => (BinaryOp::And, [(BinaryOp::GreaterOrEqual, from), (BinaryOp::Less, to)]),
        _ => (BinaryOp::Or, [(BinaryOp::Less, from), (BinaryOp::GreaterOrEqual, to)]),
    };
    joined(join, bounds.map(|(op, bound)| attribute.op(op, bound)))
}

/// The condition for a string in which `wildcard` stands for anything.
pub(super) fn matching(attribute: &Attribute, op: BinaryOp, text: &str, wildcard: char) -> Option<FieldExpr> {
    let op = if as_equality(op) == BinaryOp::Equal { BinaryOp::Matches } else { BinaryOp::NotMatches };
    let pattern = text.split(wildcard).map(escaped).collect::<Vec<_>>().join(".*");
    (!text.is_empty()).then(|| attribute.op(op, Literal::Text(pattern.into())))
}

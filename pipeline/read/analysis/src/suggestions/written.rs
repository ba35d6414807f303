//! Reads values as people write them: `500` and `2 sec` as durations, `ERROR` as a status, `5xx`, `GET*`.

use vivace_traceql::ast::{
    Attribute, BinaryOp, Field, FieldExpr, Intrinsic, IntrinsicType, Kind, Literal, Status, Target,
};

use super::conditions::{Condition, parse_filter};
use super::names::{Names, similar};
use crate::pattern::escaped;

/// A duration without a unit is in seconds up to this number, and in milliseconds above.
const SECONDS_MAX: f64 = 10.0;
/// How the word for a unit begins, and the unit in TraceQL.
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
/// What may follow the first digit of a class of status codes, as in `5xx`.
const ANY_TWO_DIGITS: [&str; 9] = ["xx", "..", ".*", ".+", "*", r"\d\d", r"\d{2}", r"\d+", "[0-9]{2}"];
const CODES_PER_CLASS: i64 = 100;
/// The status codes of HTTP from this one on are failures.
const HTTP_ERROR_MIN: i64 = 400;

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
        let text = self.text.as_str();
        let lower = text.trim().to_lowercase();
        let value_type = match attribute.target {
            Target::Intrinsic(intrinsic) => Some(intrinsic.value_type()),
            _ => None,
        };

        let value = match value_type {
            Some(IntrinsicType::Duration) => duration(&lower)?,
            Some(IntrinsicType::Status) => return status(op, &lower, names),
            Some(IntrinsicType::Kind) => return Some(attribute.op(as_equality(op), kind(&lower)?)),
            _ if matches!(op, BinaryOp::Matches | BinaryOp::NotMatches) => {
                return self.as_pattern(attribute, op);
            }
            _ if self.quoted => Literal::Text(text.into()),
            _ if ["nil", "null", "none"].contains(&lower.as_str()) => Literal::Nil,
            _ if text == "*" => return Some(attribute.is_present()),
            _ if text.contains('*') => return matching(attribute, op, text, '*'),
            None if status_class(&lower).is_some() => return in_status_class(attribute, op, &lower),
            None | Some(IntrinsicType::Int) => constant(&lower).unwrap_or_else(|| Literal::Text(text.into())),
            Some(_) => Literal::Text(text.into()),
        };
        Some(attribute.op(op, value))
    }

    /// The condition for `=~` or `!~`.
    fn as_pattern(&self, attribute: &Attribute, op: BinaryOp) -> Option<FieldExpr> {
        let between_slashes = self.text.strip_prefix('/').and_then(|rest| rest.strip_suffix('/'));
        let pattern = match between_slashes {
            Some(pattern) if !self.quoted => pattern,
            _ => self.text.as_str(),
        };

        // For an exact match, people write `=`.
        let is_plain_text = !pattern.is_empty() && escaped(pattern) == pattern;
        if is_plain_text {
            return containing_text(attribute, op, pattern);
        }

        // What is no valid regular expression may have wildcards.
        let as_written = attribute.op(op, pattern);
        parse_filter(&as_written.to_string()).or_else(|| matching(attribute, op, pattern, '*'))
    }
}

/// A number, a duration, `true` or `false`.
pub(super) fn constant(text: &str) -> Option<Literal> {
    let comparison = parse_filter(&format!(".a = {text}"))?;
    let value = Condition::of(&comparison)?.value;
    (value.is_number() || matches!(value, Literal::Bool(_))).then_some(value)
}

/// `1`, `500`, `1,5 sec`, `250 MS`.
pub(super) fn duration(text: &str) -> Option<Literal> {
    let text = text.to_lowercase().replace(' ', "");
    let unit_start = text.find(char::is_alphabetic).unwrap_or(text.len());
    let (number, unit) = text.split_at(unit_start);

    // A comma before three digits separates thousands.
    let has_thousands = number.split_once(',').is_some_and(|(_, after)| after.len() >= 3);
    let number = number.replace(',', if has_thousands { "" } else { "." });

    let unit = match unit {
        "" if number.parse::<f64>().ok()? <= SECONDS_MAX => "s",
        "" => "ms",
        // `1m30s` has several units.
        _ if unit.contains(|character: char| character.is_ascii_digit()) => unit,
        _ => UNITS.iter().find(|(start, _)| unit.starts_with(start)).map_or(unit, |(_, short)| short),
    };
    constant(&format!("{number}{unit}")).filter(|value| matches!(value, Literal::Duration(_)))
}

/// A kind of span in any spelling, in lower case.
fn kind(text: &str) -> Option<Kind> {
    let name = similar(text.trim_start_matches("span_kind_"), &Kind::ALL.map(Kind::name))?;
    Kind::from_name(name)
}

/// A comparison of `status`: with its name in any spelling, with true or false for errors, or with a code of HTTP.
fn status(op: BinaryOp, text: &str, names: &Names) -> Option<FieldExpr> {
    let equality = as_equality(op);
    let opposite = if equality == BinaryOp::Equal { BinaryOp::NotEqual } else { BinaryOp::Equal };
    let failed = Intrinsic::Status.op(equality, Status::Error);
    // Most spans that went well have the status `unset`, not `ok`.
    let succeeded = Intrinsic::Status.op(opposite, Status::Error);

    if let Some(code) = text.parse::<i64>().ok().or_else(|| status_class(text)) {
        return Some(match names.like("http.response.status_code") {
            Some(http_code) => {
                in_status_class(&http_code, op, text).unwrap_or_else(|| http_code.op(op, code))
            }
            None if code >= HTTP_ERROR_MIN => failed,
            None => succeeded,
        });
    }

    match text.trim_start_matches("status_code_") {
        "false" | "success" | "successful" => Some(succeeded),
        "true" | "err" | "errors" | "fail" | "failed" | "failing" | "failure" | "failures" => Some(failed),
        other => {
            let name = similar(other, &Status::ALL.map(Status::name))?;
            Some(Intrinsic::Status.op(equality, Status::from_name(name)?))
        }
    }
}

/// `!=` for an operator that negates, and `=` for all others.
const fn as_equality(op: BinaryOp) -> BinaryOp {
    match op {
        BinaryOp::NotEqual | BinaryOp::NotMatches => BinaryOp::NotEqual,
        _ => BinaryOp::Equal,
    }
}

/// The first code of a class: 500 for `5xx`, and for patterns such as `5..`.
fn status_class(text: &str) -> Option<i64> {
    let (first_digit, rest) = text.split_at_checked(1)?;
    if !ANY_TWO_DIGITS.contains(&rest) {
        return None;
    }
    Some(first_digit.parse::<i64>().ok()? * CODES_PER_CLASS)
}

/// The condition for `5xx`.
pub(super) fn in_status_class(attribute: &Attribute, op: BinaryOp, text: &str) -> Option<FieldExpr> {
    let start = status_class(text)?;
    let end = start + CODES_PER_CLASS;

    Some(if as_equality(op) == BinaryOp::Equal {
        FieldExpr::all([attribute.op(BinaryOp::GreaterOrEqual, start), attribute.op(BinaryOp::Less, end)])
    } else {
        FieldExpr::any([attribute.op(BinaryOp::Less, start), attribute.op(BinaryOp::GreaterOrEqual, end)])
    })
}

/// The condition for a string in which `wildcard` stands for anything.
pub(super) fn matching(attribute: &Attribute, op: BinaryOp, text: &str, wildcard: char) -> Option<FieldExpr> {
    if text.is_empty() {
        return None;
    }

    let op = if as_equality(op) == BinaryOp::Equal { BinaryOp::Matches } else { BinaryOp::NotMatches };
    let pattern = text.split(wildcard).map(escaped).collect::<Vec<_>>().join(".*");
    Some(attribute.op(op, pattern.as_str()))
}

/// The condition for strings that contain this one.
pub(super) fn containing_text(attribute: &Attribute, op: BinaryOp, text: &str) -> Option<FieldExpr> {
    matching(attribute, op, &format!("*{text}*"), '*')
}

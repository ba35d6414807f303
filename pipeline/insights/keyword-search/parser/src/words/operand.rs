//! The value of a comparison, as people write it: `2 sec` as a duration, `ERROR` as a status, `5xx`, `GET*`.

use vivace_trace::roles::Outcome;
use vivace_traceql_syntax::ast::{
    Attribute, BinaryOp, Field, FieldExpr, Intrinsic, IntrinsicType, Kind, Literal, Status, Target,
};

use super::conditions::{escaped, in_order, status_code_attributes};
use super::known::Names;
use super::matching::{closest, services_for};
use super::negation::opposite;
use super::syntax::{duration, literals, read_constant, unquoted};

/// What may follow the first digit of a class of status codes, as in `5xx`.
const ANY_TWO_DIGITS: [&str; 9] = ["xx", "..", ".*", ".+", "*", r"\d\d", r"\d{2}", r"\d+", "[0-9]{2}"];
const CODES_PER_CLASS: i64 = 100;

/// Why a comparison is read. Both purposes have the same syntax.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It is searched at once, so it also finds its value in another type, case or spelling.
    Search,
    /// It is shown in place of invalid TraceQL, so it keeps its value, and invents nothing.
    Correction,
}

/// A value as it was written.
pub(super) struct Operand {
    /// Without quotes.
    pub(super) text: String,
    pub(super) is_quoted: bool,
}

impl Operand {
    pub(super) fn read(written: &str) -> Self {
        let text = unquoted(written);
        Self { is_quoted: text != written, text }
    }

    /// The condition that somebody means who compares the attribute with this. None if the value does not suit it.
    pub(super) fn compared(
        &self,
        attribute: &Attribute,
        op: BinaryOp,
        purpose: Purpose,
        names: &Names<'_>,
    ) -> Option<FieldExpr> {
        let text = self.text.as_str();
        let lower_case = text.trim().to_lowercase();
        let is_search = purpose == Purpose::Search;
        let is_bare = !self.is_quoted;
        let is_nil = text == "nil" || (!is_search && matches!(lower_case.as_str(), "nil" | "null"));
        let value_type = match attribute.target {
            Target::Intrinsic(intrinsic) => Some(intrinsic.value_type()),
            _ => None,
        };

        let value = match value_type {
            Some(IntrinsicType::Duration) if is_search => duration(text.trim())?,
            // A number stays without a unit. The suggestion that adds one says why.
            Some(IntrinsicType::Duration) => read_constant(&lower_case).filter(Literal::is_number)?,
            Some(IntrinsicType::Status) => return status(op, &lower_case, purpose, names),
            Some(IntrinsicType::Kind) => return Some(attribute.op(as_equality(op)?, kind(&lower_case)?)),
            _ if matches!(op, BinaryOp::Matches | BinaryOp::NotMatches) => {
                return self.as_pattern(attribute, op, purpose);
            }
            _ if attribute.target == Target::Intrinsic(Intrinsic::Outcome) => {
                Literal::Text(outcome(&lower_case)?.into())
            }
            _ if is_bare && is_nil => Literal::Nil,
            _ if is_bare && text == "*" => {
                return Some(attribute.op(opposite(as_equality(op)?)?, Literal::Nil));
            }
            _ if is_bare && text.contains('*') => return with_wildcards(attribute, op, text, '*'),
            Some(IntrinsicType::Int | IntrinsicType::Bool) => read_constant(text)?,
            None if is_bare && status_class(&lower_case).is_some() => {
                return status_class_for(attribute, op, &lower_case, purpose);
            }
            _ if is_search && !op.is_ordering() => return Some(self.in_any_spelling(attribute, op, names)),
            None if is_bare => read_constant(text).unwrap_or_else(|| Literal::Text(text.into())),
            _ => Literal::Text(text.into()),
        };
        Some(attribute.op(op, value))
    }

    /// The condition for `=~` or `!~`.
    fn as_pattern(&self, attribute: &Attribute, op: BinaryOp, purpose: Purpose) -> Option<FieldExpr> {
        let pattern = self.text.as_str();

        // In a search, `/cart/` is more likely a path.
        let between_slashes = pattern.strip_prefix('/').and_then(|rest| rest.rsplit_once('/'));
        if let Some((part, flags)) = between_slashes
            && !self.is_quoted
            && purpose == Purpose::Correction
        {
            let flags = match flags {
                "" => "",
                "i" => "(?i)",
                _ => return None,
            };
            // The languages that write `/cart/` match a part of the string, and TraceQL matches all of it.
            let part = if part.contains('|') { format!("({part})") } else { part.to_owned() };
            return Some(attribute.op(op, format!("{flags}.*{part}.*").as_str()));
        }

        // No regular expression begins with a star, so `*cart*` has wildcards.
        let letters = pattern.replace(['*', '.'], "");
        if pattern.starts_with('*') && !pattern.contains(".*") && escaped(&letters) == letters {
            return with_wildcards(attribute, op, pattern, '*');
        }
        Some(attribute.op(op, pattern))
    }

    /// `op` is `=` or `!=`.
    fn in_any_spelling(&self, attribute: &Attribute, op: BinaryOp, names: &Names<'_>) -> FieldExpr {
        let text = self.text.as_str();

        let spellings = known_spellings(attribute, text, names);
        if !spellings.is_empty() {
            let each = spellings.iter().map(|spelling| attribute.op(op, spelling.as_str()));
            return if op == BinaryOp::Equal { FieldExpr::any(each) } else { FieldExpr::all(each) };
        }
        if self.is_quoted || matches!(attribute.target, Target::Intrinsic(_)) {
            return attribute.op(op, text);
        }

        // A value is unequal only to values of its own type, so these are alternatives for `!=`, too.
        FieldExpr::any(literals(text).into_iter().map(|literal| attribute.op(op, literal)))
    }
}

/// The services or names of spans that a value stands for.
fn known_spellings(attribute: &Attribute, text: &str, names: &Names<'_>) -> Vec<String> {
    if *attribute == Attribute::service() {
        return services_for(text, names);
    }
    if attribute.target != Target::Intrinsic(Intrinsic::Name) {
        return Vec::new();
    }

    let lower_case = text.to_lowercase();
    let equal = names.values(&Intrinsic::Name.into()).iter().filter(|name| name.lower_case == lower_case);
    equal.map(|name| name.text.clone()).collect()
}

fn kind(lower_case: &str) -> Option<Kind> {
    closest(lower_case.trim_start_matches("span_kind_"), &Kind::ALL, |kind| kind.name()).copied()
}

fn outcome(lower_case: &str) -> Option<&'static str> {
    let outcome = match lower_case {
        "err" | "error" | "errors" | "fail" | "failure" => Outcome::Failed,
        "success" | "successful" => Outcome::Ok,
        other => *closest(other, &Outcome::ALL, |outcome| outcome.name())?,
    };
    Some(outcome.name())
}

/// A comparison of `status`: with its name in any spelling, with true or false for errors, or with a code of HTTP.
fn status(op: BinaryOp, lower_case: &str, purpose: Purpose, names: &Names<'_>) -> Option<FieldExpr> {
    let class = status_class(lower_case);
    if let Some(code @ 100..600) = lower_case.parse::<i64>().ok().or(class) {
        let text = if class.is_some() { format!("{}xx", code / CODES_PER_CLASS) } else { code.to_string() };
        let operand = Operand { text, is_quoted: false };
        let op = as_equality(op).unwrap_or(op);

        let attributes = status_code_attributes(names);
        let each = attributes.iter().map(|attribute| operand.compared(attribute, op, purpose, names));
        return each.collect::<Option<Vec<_>>>().map(FieldExpr::any);
    }

    let op = as_equality(op)?;
    let (op, status) = match lower_case.trim_start_matches("status_code_") {
        // Most spans that went well have the status `unset`, not `ok`.
        "false" | "success" | "successful" => (opposite(op)?, Status::Error),
        "true" | "err" | "errors" | "fail" | "failed" | "failing" | "failure" | "failures" => {
            (op, Status::Error)
        }
        other => (op, *closest(other, &Status::ALL, |status| status.name())?),
    };
    Some(Intrinsic::Status.op(op, status))
}

/// `=` or `!=`; none for an operator that orders.
const fn as_equality(op: BinaryOp) -> Option<BinaryOp> {
    match op {
        BinaryOp::Equal | BinaryOp::Matches => Some(BinaryOp::Equal),
        BinaryOp::NotEqual | BinaryOp::NotMatches => Some(BinaryOp::NotEqual),
        _ => None,
    }
}

/// `=~` or `!~`; none for an operator that orders.
fn as_match(op: BinaryOp) -> Option<BinaryOp> {
    Some(if as_equality(op)? == BinaryOp::Equal { BinaryOp::Matches } else { BinaryOp::NotMatches })
}

/// The first code of a class: 500 for `5xx`, and for patterns such as `5..`.
fn status_class(text: &str) -> Option<i64> {
    let (first_digit, rest) = text.split_at_checked(1)?;
    if !ANY_TWO_DIGITS.contains(&rest) {
        return None;
    }
    Some(first_digit.parse::<i64>().ok()? * CODES_PER_CLASS)
}

/// From Zipkin and Spring, a status code is a string, which a search must find, too.
fn status_class_for(attribute: &Attribute, op: BinaryOp, class: &str, purpose: Purpose) -> Option<FieldExpr> {
    let as_number = in_status_class(attribute, op, class)?;
    if purpose == Purpose::Correction {
        return Some(as_number);
    }

    let as_string = attribute.op(as_match(op)?, format!("{}..", class.get(..1)?).as_str());
    Some(FieldExpr::any([as_number, as_string]))
}

/// The condition that a number is in a class of status codes, such as `5xx`, or with `!=` that it is not.
#[must_use]
pub fn in_status_class(attribute: &Attribute, op: BinaryOp, class: &str) -> Option<FieldExpr> {
    let start = status_class(class)?;
    let end = start + CODES_PER_CLASS;

    Some(if as_equality(op)? == BinaryOp::Equal {
        FieldExpr::all([attribute.op(BinaryOp::GreaterOrEqual, start), attribute.op(BinaryOp::Less, end)])
    } else {
        FieldExpr::any([attribute.op(BinaryOp::Less, start), attribute.op(BinaryOp::GreaterOrEqual, end)])
    })
}

/// The condition for a string in which `wildcard` stands for anything.
#[must_use]
pub fn with_wildcards(attribute: &Attribute, op: BinaryOp, text: &str, wildcard: char) -> Option<FieldExpr> {
    Some(attribute.op(as_match(op)?, in_order(text.split(wildcard)).as_str()))
}

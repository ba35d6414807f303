//! Makes the words `errors` and `ok` mean what the summaries count: a span has failed, was refused, or is ok.
//! The rules of words test the status. That test stays if the data shows that it finds the same spans: it skips more
//! data, and Tempo knows it.

use std::ops::Range;

use vivace_keyword_parser::Words;
use vivace_model::UnixNanos;
use vivace_query::{Groups, QueryError};
use vivace_suggestions::conditions::comparisons_of;
use vivace_summaries::Scope;
use vivace_summaries::outcome::has_outcome;
use vivace_trace::roles::Outcome;
use vivace_trace::roles::keys::HTTP_STATUS;
use vivace_traceql_syntax::ast::{BinaryOp, Field, FieldExpr, Intrinsic, Literal, Pipeline, Status};

/// The codes with which an HTTP server refuses a request.
const REFUSAL_CODES: Range<i64> = 400..500;

/// What `errors` and `ok` stand for. `not errors` is read as `ok`.
const PLAIN: [Meaning; 2] = [Meaning::Failed, Meaning::Ok];
/// The same beside a 4xx code, which asks for refusals.
const WITH_REFUSALS: [Meaning; 2] = [Meaning::FailedOrRefused, Meaning::OkOrRefused];

/// The outcomes that a test of the status stands for.
#[derive(Clone, Copy)]
enum Meaning {
    Failed,
    FailedOrRefused,
    Ok,
    OkOrRefused,
}

/// Whether the user has typed a test of the status, which must stay as it is. `status 500` is none.
pub(super) fn compares_status(text: &str) -> bool {
    text.split(Intrinsic::Status.name()).skip(1).any(|rest| {
        let value = rest.trim_start_matches([' ', '=', '!', ':', '"', '\'']);
        let has_operator = rest[..rest.len() - value.len()].contains(['=', ':']);
        has_operator && ["error", "ok", "unset"].iter().any(|status| value.starts_with(status))
    })
}

/// `filter` is the condition that the client adds to the words.
pub(super) async fn replace_status_tests(
    scope: &Scope,
    words: &mut Words,
    filter: Option<&FieldExpr>,
) -> Result<(), QueryError> {
    let wants_refusals =
        words.conditions.iter().chain(filter).flat_map(FieldExpr::conjuncts).any(asks_for_refusals);
    let meanings = if wants_refusals { WITH_REFUSALS } else { PLAIN };

    let mut tests = status_tests(&mut words.conditions, meanings);
    tests.extend(status_tests(&mut words.exclusions, PLAIN));
    if tests.is_empty() {
        return Ok(());
    }

    // A search may be longer than an aggregate.
    let Range { start, end } = scope.range;
    let scope = scope
        .during(start.max(UnixNanos(end.0.saturating_sub(scope.nanos_max())))..end)
        .without_remote()
        .extrapolating(false);

    let differences = FieldExpr::any(tests.iter().map(|(_, meaning)| meaning.differs_from_status()));
    let mut aggregate = scope.aggregate();
    let differing = aggregate.count(Pipeline::filter([differences]), &[]);

    if scope.read(aggregate, move |groups: &Groups| groups.total(differing).count > 0).await? {
        for (test, meaning) in tests {
            *test = meaning.by_outcome();
        }
    }
    Ok(())
}

/// The comparisons that `errors` and `ok` have made.
fn status_tests(conditions: &mut [FieldExpr], meanings: [Meaning; 2]) -> Vec<(&mut FieldExpr, Meaning)> {
    let comparisons = conditions.iter_mut().flat_map(comparisons_of);
    comparisons
        .filter_map(|comparison| {
            let meaning = meanings.into_iter().find(|known| known.by_status() == *comparison)?;
            Some((comparison, meaning))
        })
        .collect()
}

/// Whether a condition names a 4xx code. `404 or errors` does not say which errors are meant.
fn asks_for_refusals(condition: &FieldExpr) -> bool {
    let alternatives = condition.operands(BinaryOp::Or);
    let mut comparisons = alternatives.iter().flat_map(|alternative| alternative.conjuncts());

    !alternatives.contains(&&Meaning::Failed.by_status()) && comparisons.any(names_refusal_code)
}

fn names_refusal_code(comparison: &FieldExpr) -> bool {
    let Some((attribute, op, literal)) = comparison.as_comparison() else { return false };
    let code = match literal {
        Literal::Int(code) => Some(*code),
        Literal::Text(code) => code.parse().ok(),
        _ => None,
    };

    HTTP_STATUS.contains(&attribute.answer_key())
        && matches!(op, BinaryOp::Equal | BinaryOp::GreaterOrEqual)
        && code.is_some_and(|code| REFUSAL_CODES.contains(&code))
}

impl Meaning {
    fn by_status(self) -> FieldExpr {
        match self {
            Self::Failed | Self::FailedOrRefused => Intrinsic::Status.equals(Status::Error),
            Self::Ok | Self::OkOrRefused => Intrinsic::Status.op(BinaryOp::NotEqual, Status::Error),
        }
    }

    fn by_outcome(self) -> FieldExpr {
        match self {
            Self::Failed => has_outcome(Outcome::Failed),
            Self::FailedOrRefused => Intrinsic::Outcome.op(BinaryOp::NotEqual, Outcome::Ok.name()),
            Self::Ok => has_outcome(Outcome::Ok),
            Self::OkOrRefused => Intrinsic::Outcome.op(BinaryOp::NotEqual, Outcome::Failed.name()),
        }
    }

    /// The spans that only one of both tests finds. No span with the status error has the outcome ok.
    fn differs_from_status(self) -> FieldExpr {
        let unmarked = |meaning: Self| FieldExpr::all([meaning.by_outcome(), Self::Ok.by_status()]);
        match self {
            Self::Failed | Self::OkOrRefused => {
                let marked_refusal =
                    FieldExpr::all([has_outcome(Outcome::Refused), Self::Failed.by_status()]);
                FieldExpr::any([unmarked(Self::Failed), marked_refusal])
            }
            Self::FailedOrRefused | Self::Ok => unmarked(Self::FailedOrRefused),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_typed_comparison_is_a_test_of_the_status() {
        for text in ["status=error", "cart status != error", "status:ok"] {
            assert!(compares_status(text), "{text}");
        }
        for text in ["errors status 500", "errors status=500", "order-status errors", "/orders/status errors"]
        {
            assert!(!compares_status(text), "{text}");
        }
    }
}

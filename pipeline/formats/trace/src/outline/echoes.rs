//! Finds echoes: failed spans that only follow from a failure elsewhere, and so are never its origin.

use super::rows::{Labels, Row};
use crate::span_tree::{CLOCK_RESOLUTION, SERVER, SpanTree};

/// For each row, whether it is an echo. `texts` has the reasons.
pub(super) fn echoes(tree: &SpanTree<Labels>, texts: &[String]) -> Vec<bool> {
    let spans = tree.spans();
    let reason_of = |row: usize| texts[spans[row].data.reason as usize].as_str();

    let mut is_echo = vec![false; spans.len()];
    let mut is_cancelled = vec![false; spans.len()];
    let mut is_within_failure = vec![false; spans.len()];

    for (parent, parent_span) in spans.iter().enumerate() {
        is_within_failure[parent] |= parent_span.data.failed();

        let failures = tree.children(parent).filter(|row| spans[*row].data.failed());
        let own_failures = failures.filter(|row| !tells_of_cancellation(reason_of(*row)));
        let first_failure = own_failures.min_by_key(|row| spans[*row].end);

        for row in tree.children(parent) {
            let span = &spans[row];
            let reason = reason_of(row);
            let sibling = first_failure.filter(|sibling| *sibling != row);

            let was_running = sibling.is_some_and(|sibling| runs_at(span, spans[sibling].end));
            is_cancelled[row] = is_cancelled[parent] || (was_running && tells_of_cancellation(reason));
            is_within_failure[row] = is_within_failure[parent];

            let is_step = is_within_failure[parent] && span.kind < SERVER && tree.subtree(row).len() == 1;
            let handles_error = sibling.is_some_and(|sibling| {
                follows(span, &spans[sibling]) && (reason.is_empty() || reason == reason_of(sibling))
            });
            let only_reports = is_step && (handles_error || writes_response(span, parent_span, reason));

            is_echo[row] = span.data.failed() && (is_cancelled[row] || only_reports);
        }
    }
    is_echo
}

/// Whether the reason of a failure says that the work was cancelled. "Cannot cancel the order" does not, and neither
/// does "canceling statement due to statement timeout": that work has failed by itself.
#[must_use]
pub fn tells_of_cancellation(reason: &str) -> bool {
    let reason = reason.to_ascii_lowercase();
    let has_any = |words: &[&str]| words.iter().any(|word| reason.contains(word));

    has_any(&["canceled", "cancelled", "cancellation", "canceling", "cancelling"])
        && !has_any(&["timeout", "timed out", "deadline"])
}

const fn runs_at(span: &Row, time: u64) -> bool {
    span.start <= time && time <= span.end.saturating_add(CLOCK_RESOLUTION)
}

/// Whether a step comes after another kind of step. In a loop, each step fails by itself.
fn follows(step: &Row, earlier: &Row) -> bool {
    earlier.end.saturating_sub(step.start) < CLOCK_RESOLUTION
        && step.data.operation() != earlier.data.operation()
}

/// Such a step has nothing but the status code of its request. A call whose span lacks a kind has a URL, or takes long.
fn writes_response(step: &Row, parent: &Row, reason: &str) -> bool {
    let is_status_code = reason.strip_prefix("HTTP ").is_some_and(|code| code.parse::<u16>().is_ok());
    is_status_code && step.data.label == 0 && step.duration() <= parent.duration() / 2
}

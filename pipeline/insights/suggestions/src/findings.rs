//! Collects what is wrong with a query, and the query with all corrections.

use vivace_api::Suggestion;
use vivace_traceql_syntax::ast::{FieldExpr, Query};
use vivace_traceql_syntax::parse;

use super::conditions::comparisons;
use super::reasons::Reason;

/// An answer has at most so many suggestions.
const SENTENCES_MAX: usize = 4;

/// What is wrong with a condition.
#[derive(Debug)]
pub(super) struct Finding {
    pub(super) reason: Reason,
    /// The condition that was probably meant.
    pub(super) better: Option<FieldExpr>,
}

/// What is wrong with a query.
#[derive(Debug)]
pub(super) struct Findings {
    original: Query,
    /// The query as it was probably meant.
    pub(super) meant: Query,
    entries: Vec<Entry>,
}

#[derive(Debug)]
struct Entry {
    reason: Reason,
    /// Whether [`Findings::meant`] was changed for this reason.
    is_change: bool,
    /// The conditions that no span meets together, if that is the reason.
    conditions: Vec<String>,
}

/// The reasons in words.
struct Worded {
    suggestions: Vec<Suggestion>,
    /// The index of the last suggestion that explains a change.
    last_change: Option<usize>,
}

/// A corrected query, and why it was corrected.
pub(super) struct Correction {
    pub(super) problem: String,
    pub(super) query: String,
}

impl Findings {
    pub(super) fn new(original: Query) -> Self {
        Self { meant: original.clone(), original, entries: Vec::new() }
    }

    /// A copy of the query as it was sent.
    pub(super) fn original(&self) -> Query {
        self.original.clone()
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn has_changes(&self) -> bool {
        self.entries.iter().any(|entry| entry.is_change)
    }

    /// Adds a reason that has no correction.
    pub(super) fn report(&mut self, reason: Reason) {
        self.entries.push(Entry { reason, is_change: false, conditions: Vec::new() });
    }

    /// Adds the reason of a change of `meant`.
    pub(super) fn report_change(&mut self, reason: Reason) {
        self.entries.push(Entry { reason, is_change: true, conditions: Vec::new() });
    }

    /// Names the conditions that the last reason is about, so that a client can offer to remove them.
    pub(super) fn blame<'a>(&mut self, conditions: impl IntoIterator<Item = &'a FieldExpr>) {
        if let Some(entry) = self.entries.last_mut() {
            entry.conditions = conditions.into_iter().map(ToString::to_string).collect();
        }
    }

    /// Adds what is wrong with a condition, and corrects it wherever the query has it.
    pub(super) fn add(&mut self, condition: &FieldExpr, finding: Finding) {
        let Some(better) = finding.better else {
            self.report(finding.reason);
            return;
        };

        for comparison in comparisons(&mut self.meant) {
            if comparison == condition {
                comparison.clone_from(&better);
            }
        }
        self.report_change(finding.reason);
    }

    /// The reasons. The query that was meant follows the last one that explains a change.
    pub(super) fn suggestions(self) -> Vec<Suggestion> {
        let Worded { mut suggestions, last_change } = self.worded();
        if let Some(last_change) = last_change {
            suggestions[last_change].query = printed(&self.meant);
        }
        suggestions
    }

    /// None if nothing was corrected.
    pub(super) fn correction(self) -> Option<Correction> {
        if !self.has_changes() {
            return None;
        }

        let sentences: Vec<_> = self.worded().suggestions.into_iter().map(|worded| worded.text).collect();
        Some(Correction { problem: sentences.join(" "), query: printed(&self.meant)? })
    }

    /// Words the first reasons. Those that read alike become one sentence.
    fn worded(&self) -> Worded {
        let mut suggestions: Vec<Suggestion> = Vec::new();
        let mut last_change = None;
        for Entry { reason, is_change, conditions } in &self.entries {
            let text = reason.to_string();
            let index = suggestions.iter().position(|known| known.text == text).unwrap_or(suggestions.len());
            if index == suggestions.len() {
                suggestions.push(Suggestion { conditions: conditions.clone(), ..Suggestion::from(text) });
            }

            if *is_change {
                // If its own sentence is left out, the last one stands for it.
                last_change = last_change.max(Some(index.min(SENTENCES_MAX - 1)));
            }
        }

        suggestions.truncate(SENTENCES_MAX);
        Worded { suggestions, last_change }
    }
}

/// The text of a query, if it is valid.
pub(super) fn printed(query: &Query) -> Option<String> {
    let printed = query.to_string();
    let valid = parse(&printed).ok()?;

    // People write `{ }`, but a string must keep its contents.
    let short = printed.replace("{ true }", "{ }");
    let is_same = short == printed || parse(&short) == Ok(valid);
    Some(if is_same { short } else { printed })
}

#[cfg(test)]
mod tests {
    use vivace_traceql_syntax::ast::Literal;

    use super::*;

    fn findings() -> Findings {
        Findings::new(parse("{ duration > 1s }").unwrap())
    }

    fn without_unit(number: i64) -> Reason {
        Reason::DurationWithoutUnit(Literal::Int(number))
    }

    #[test]
    fn equal_reasons_are_worded_once_and_the_query_follows_the_last_change() {
        let mut findings = findings();
        findings.report(Reason::PartialText);
        findings.report(Reason::RelatedInReverse);
        findings.report_change(Reason::PartialText);

        let expected = [
            "`=` compares the whole text. Did you mean `{ duration > 1s }`?",
            "The spans are related the other way round.",
        ];
        let sentences: Vec<_> = findings.suggestions().iter().map(ToString::to_string).collect();
        assert_eq!(sentences, expected);
    }

    #[test]
    fn the_query_is_suggested_even_if_its_reason_is_left_out() {
        let mut findings = findings();
        for number in 1..=4 {
            findings.report(without_unit(number));
        }
        findings.report_change(without_unit(5));

        let suggestions = findings.suggestions();
        assert_eq!(suggestions.len(), SENTENCES_MAX);
        assert_eq!(suggestions[3].text, without_unit(4).to_string());
        assert_eq!(suggestions[3].query.as_deref(), Some("{ duration > 1s }"));
    }
}

//! Collects what is wrong with a query, and the query with all corrections.

use vivace_traceql::ast::{FieldExpr, Query};
use vivace_traceql::parse;

use super::conditions::comparisons;

/// Suggestions of one answer.
const SENTENCES_MAX: usize = 4;

/// What is wrong with a condition.
#[derive(Clone, Debug)]
pub(super) struct Finding {
    /// Whole sentences.
    pub(super) reason: String,
    /// The condition that was probably meant.
    pub(super) better: Option<FieldExpr>,
}

/// What is wrong with a query.
#[derive(Debug)]
pub(super) struct Findings {
    original: Query,
    /// The query as it was probably meant.
    pub(super) meant: Query,
    /// The last change of `meant` has its reason at this index.
    last_change: Option<usize>,
    reasons: Vec<String>,
}

impl Findings {
    pub(super) fn new(original: Query) -> Self {
        Self { meant: original.clone(), original, last_change: None, reasons: Vec::new() }
    }

    pub(super) fn original(&self) -> Query {
        self.original.clone()
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.reasons.is_empty()
    }

    pub(super) const fn has_changes(&self) -> bool {
        self.last_change.is_some()
    }

    /// Adds a reason, and returns its index.
    pub(super) fn say(&mut self, reason: String) -> usize {
        self.reasons.iter().position(|known| *known == reason).unwrap_or_else(|| {
            self.reasons.push(reason);
            self.reasons.len() - 1
        })
    }

    /// Adds the reason of a change of `meant`.
    pub(super) fn changed(&mut self, reason: String) {
        self.last_change = Some(self.say(reason)).max(self.last_change);
    }

    /// Adds what is wrong with a condition, and corrects it wherever the query has it.
    pub(super) fn add(&mut self, condition: &FieldExpr, Finding { reason, better }: Finding) {
        let Some(better) = better else {
            self.say(reason);
            return;
        };
        for own in comparisons(&mut self.meant).into_iter().filter(|own| *own == condition) {
            own.clone_from(&better);
        }
        self.changed(reason);
    }

    /// The reasons. One of them ends with the query that was meant.
    pub(super) fn sentences(mut self) -> Vec<String> {
        self.reasons.truncate(SENTENCES_MAX);
        if let (Some(index), Some(question)) =
            (self.last_change, printed(&self.meant).as_deref().map(did_you_mean))
        {
            self.reasons[index.min(SENTENCES_MAX - 1)].extend([" ", &question]);
        }
        self.reasons
    }

    /// The reasons, and the corrected query; none if nothing was corrected.
    pub(super) fn correction(mut self) -> Option<(String, String)> {
        self.last_change?;
        self.reasons.truncate(SENTENCES_MAX);
        Some((self.reasons.join(" "), printed(&self.meant)?))
    }
}

/// The question that suggests a query. Clients find the query by these words.
pub(super) fn did_you_mean(query: &str) -> String {
    format!("Did you mean `{query}`?")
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

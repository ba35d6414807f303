//! Collects what is wrong with a query, and the query with all of that put right.

use vivace_traceql::ast::{FieldExpr, Query};
use vivace_traceql::parse;

use super::conditions::comparisons;

/// Hints of one answer.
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
    asked: Query,
    /// The query as it was probably meant.
    pub(super) meant: Query,
    /// The last change of `meant` has its reason at this index.
    last_change: Option<usize>,
    reasons: Vec<String>,
}

impl Findings {
    pub(super) fn new(asked: Query) -> Self {
        Self { meant: asked.clone(), asked, last_change: None, reasons: Vec::new() }
    }

    pub(super) fn asked(&self) -> Query {
        self.asked.clone()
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

    /// Adds what is wrong with a condition, and puts it right wherever the query has it.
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
        if let (Some(index), Some(question)) = (self.last_change, did_you_mean(&self.meant)) {
            self.reasons[index.min(SENTENCES_MAX - 1)].extend([" ", &question]);
        }
        self.reasons
    }
}

/// The question that suggests a query, if that is valid. Clients find the query by these words.
pub(super) fn did_you_mean(query: &Query) -> Option<String> {
    let printed = query.to_string();
    let valid = parse(&printed).ok()?;
    // As people write it, unless this is within a text.
    let short = printed.replace("{ true }", "{ }");
    let is_same = short == printed || parse(&short) == Ok(valid);
    Some(format!("Did you mean `{}`?", if is_same { short } else { printed }))
}

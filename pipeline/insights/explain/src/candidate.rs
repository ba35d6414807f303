//! A possible finding, with the evidence by which it is ranked.

use vivace_api::changes::Culprit;
use vivace_api::explain::FindingKind;
use vivace_traceql_syntax::ast::FieldExpr;

use super::fact::Fact;
use super::statistics::{BASELINE, Observation, Observations, SIGNIFICANT_SCORE, WINDOW};

/// What a change for the better, or one that may be chance, counts of its impact.
pub(super) const MINOR: f64 = 0.1;
/// What a change counts that should rank below all that are minor.
pub(super) const NEGLIGIBLE: f64 = MINOR * MINOR;

/// A possible finding. Only those that are reported get words, a query, examples and a who.
pub(super) struct Candidate<'a> {
    pub(super) fact: Fact<'a>,
    /// The service to look at.
    pub(super) service: &'a str,
    /// Who is to blame, the likeliest first. It is empty until `culprits` has run, and for a change that does no harm.
    pub(super) culprits: Vec<Culprit>,
    /// Whether it is clearly more than chance, and large enough to matter.
    pub(super) is_significant: bool,
    /// What it adds to the mean duration of all requests.
    pub(super) change_ms: f64,
    /// The standard score of the change.
    pub(super) score: f64,
    /// About 1 if it affects all requests, or is all of their duration.
    pub(super) impact: f64,
    /// The calls that its query finds, and whose rows are marked.
    pub(super) calls: Vec<usize>,
    /// What its query asks of them besides their call site.
    pub(super) conditions: Vec<FieldExpr>,
    pub(super) cohorts: Cohorts,
}

/// The groups of calls whose attributes tell who is affected.
pub(super) struct Cohorts {
    /// The calls of the window that show the change.
    pub(super) affected: Vec<Observation>,
    /// The other calls of the window.
    pub(super) unaffected: Vec<Observation>,
    pub(super) baseline: Vec<Observation>,
}

impl Candidate<'_> {
    pub(super) fn kind(&self) -> FindingKind {
        self.fact.kind()
    }

    /// Whether both are significant, and have the same first culprit.
    pub(super) fn shares_culprit_with(&self, other: &Self) -> bool {
        let are_blamed = self.is_significant && other.is_significant && !self.culprits.is_empty();
        are_blamed && self.culprits.first() == other.culprits.first()
    }

    /// Its impact, as far as it can be believed.
    pub(super) fn evidence(&self) -> f64 {
        let impact = self.impact.max(0.0);
        if self.is_significant {
            return impact;
        }

        let confidence = MINOR * (self.score / SIGNIFICANT_SCORE).min(1.0).powi(2);
        impact * confidence
    }
}

impl Cohorts {
    /// Divides the calls of the window by their values.
    pub(super) fn new(sides: &Observations, is_affected: impl Fn(f64) -> bool) -> Self {
        let (affected, unaffected) =
            sides[WINDOW].iter().partition(|observation| is_affected(observation.value));
        Self { affected, unaffected, baseline: sides[BASELINE].clone() }
    }

    pub(super) fn all_affected(sides: &Observations) -> Self {
        Self::new(sides, |_| true)
    }

    pub(super) fn affected_calls(&self) -> Vec<usize> {
        self.affected.iter().map(|observation| observation.call).collect()
    }
}

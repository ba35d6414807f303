//! The counted values of one attribute.
//! Owns: where counts by value differ from what `attribute = value` finds.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use vivace_traceql::ast::{Attribute, Literal, Target};

/// Floats up to this are exact as integers.
const WHOLE_MAX: f64 = (1_u64 << 53) as f64;

/// The values of an attribute.
pub(super) struct Counts {
    pub(super) attribute: Attribute,
    /// Spans that have it.
    pub(super) spans: u64,
    /// With their spans, the most frequent first.
    pub(super) values: Vec<(Literal, u64)>,
    /// Values were left out.
    pub(super) more: bool,
    /// Jobs dropped values, perhaps frequent ones.
    pub(super) truncated: bool,
    /// If not, conditions may find more spans than were counted.
    pub(super) exact: bool,
}

impl Counts {
    pub(super) fn new(attribute: Attribute, spans: u64, counted: Vec<(Literal, u64)>) -> Self {
        let truncated = counted.iter().map(|(_, count)| count).sum::<u64>() < spans;
        // A condition also finds the elements of lists.
        let lists = counted.iter().filter(|(value, _)| value.plain().starts_with('[')).count();
        let exact = !truncated && !may_repeat(&attribute) && (lists == 0 || lists == counted.len());
        let mut by_literal = BTreeMap::new();
        for (value, count) in counted {
            let value = match value {
                // `= 1` finds 1.0, too.
                Literal::Float(number) if number.fract() == 0.0 && number.abs() <= WHOLE_MAX => {
                    Literal::Int(number as i64)
                }
                value => value,
            };
            by_literal.entry(value.to_string()).or_insert((value, 0)).1 += count;
        }
        let values = by_literal.into_values().collect();
        let mut counts = Self { attribute, spans, values, more: truncated, truncated, exact };
        // TraceQL cannot write these.
        counts.retain(|value| !matches!(value, Literal::Float(number) if !number.is_finite()));
        counts.sort();
        counts
    }

    /// Puts the most frequent values first. Equally frequent ones keep their order.
    pub(super) fn sort(&mut self) {
        self.values.sort_by_key(|(_, count)| Reverse(*count));
    }

    /// Keeps the first values.
    pub(super) fn keep(&mut self, most: usize) {
        self.more |= self.values.len() > most;
        self.values.truncate(most);
    }

    /// Keeps the values that pass a test.
    pub(super) fn retain(&mut self, passes: impl Fn(&Literal) -> bool) {
        let before = self.values.len();
        self.values.retain(|(value, _)| passes(value));
        self.more |= self.values.len() < before;
    }
}

/// Whether events or links may have it, or several indexes. A span is counted for its first only, and found by any.
fn may_repeat(attribute: &Attribute) -> bool {
    match &attribute.target {
        Target::Event(_) | Target::Link(_) | Target::Unscoped(_) => true,
        Target::Intrinsic(intrinsic) => intrinsic.is_of_records(),
        Target::Scoped(_, key) => vivace_model::indexed_keys::has_wildcard(key),
    }
}

//! The counted values of one attribute.
//! Owns: where counts by value differ from what `attribute = value` finds.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use vivace_model::IndirectSort;
use vivace_traceql_syntax::ast::{Attribute, Literal, Target};

/// Floats up to this are exact as integers.
const WHOLE_MAX: f64 = (1_u64 << 53) as f64;

/// The values of an attribute.
pub(super) struct Counts {
    pub(super) attribute: Attribute,
    /// The number of spans that have it.
    pub(super) spans: u64,
    /// Each value with its number of spans, the most frequent first.
    pub(super) values: Vec<(Literal, u64)>,
    /// Values were left out.
    pub(super) more: bool,
    /// Jobs dropped values, perhaps frequent ones.
    pub(super) truncated: bool,
    /// Whether conditions find the spans that were counted. Otherwise, they may find more.
    pub(super) exact: bool,
}

impl Counts {
    pub(super) fn new(attribute: Attribute, spans: u64, counted: Vec<(Literal, u64)>) -> Self {
        let spans_counted: u64 = counted.iter().map(|(_, count)| count).sum();
        let truncated = spans_counted < spans;

        // A condition also finds the elements of lists.
        let lists = counted.iter().filter(|(value, _)| value.plain().starts_with('[')).count();
        let mixes_lists_and_scalars = lists > 0 && lists < counted.len();
        let exact = !truncated && !may_repeat(&attribute) && !mixes_lists_and_scalars;

        let values = merge_equal_values(counted);
        let mut counts = Self { attribute, spans, values, more: truncated, truncated, exact };

        // TraceQL has no literal for NaN or infinity.
        counts.retain(|value| !matches!(value, Literal::Float(number) if !number.is_finite()));
        counts.sort();
        counts
    }

    /// Puts the most frequent values first. Equally frequent ones keep their order.
    pub(super) fn sort(&mut self) {
        self.values.indirect_sort_by_key(|(_, count)| Reverse(*count));
    }

    /// Keeps the first values.
    pub(super) fn truncate(&mut self, values_max: usize) {
        self.more |= self.values.len() > values_max;
        self.values.truncate(values_max);
    }

    /// Keeps the values that pass a test.
    pub(super) fn retain(&mut self, passes: impl Fn(&Literal) -> bool) {
        let before = self.values.len();
        self.values.retain(|(value, _)| passes(value));
        self.more |= self.values.len() < before;
    }
}

/// Adds up the values that one condition finds, in the order of their literals.
fn merge_equal_values(counted: Vec<(Literal, u64)>) -> Vec<(Literal, u64)> {
    let mut by_literal = BTreeMap::new();
    for (value, count) in counted {
        let value = match value {
            // `= 1` finds 1.0, too.
            Literal::Float(number) if number.fract() == 0.0 && number.abs() <= WHOLE_MAX => {
                Literal::Int(number as i64)
            }
            value => value,
        };

        let (_, total) = by_literal.entry(value.to_string()).or_insert((value, 0));
        *total += count;
    }
    by_literal.into_values().collect()
}

/// Whether events or links may have it, or several indexes. A span is counted for its first only, and found by any.
fn may_repeat(attribute: &Attribute) -> bool {
    match &attribute.target {
        Target::Event(_) | Target::Link(_) | Target::Unscoped(_) => true,
        Target::Intrinsic(intrinsic) => intrinsic.is_of_records(),
        Target::Scoped(_, key) => vivace_model::indexed_keys::has_wildcard(key),
    }
}

//! Counts the values of one attribute, in the selection and in the baseline.

use std::cmp::Reverse;
use std::sync::Arc;

use vivace_proto::internal::PartialSeries;

use super::{META_ERROR, META_TYPE, TOO_MANY_VALUES, TOTAL_TYPES, TYPES};
use crate::collect::labels::LabelKey;
use crate::collect::series::dictionary::{DROPPED, NIL, ValueDictionary};
use crate::collect::series::interval_table::{Fold, IntervalTable};
use crate::collect::series::{label, partial};

/// Maximum number of values after a batch.
const VALUES_KEPT_MAX: usize = 2000;
/// Maximum number of values within a batch.
const VALUES_SEEN_MAX: usize = 4 * VALUES_KEPT_MAX;
/// Maximum bytes of their text.
const VALUE_BYTES_MAX: usize = 1 << 20;
/// Maximum number of their cells: 1 MiB.
const CELLS_MAX: usize = 1 << 17;

/// Selection and baseline.
const PARTS: u32 = 2;

/// Counts of an attribute's values.
#[derive(Debug)]
pub(super) struct AttributeCounts {
    name: Arc<str>,
    pub(super) codes: ValueDictionary,
    /// By value and part.
    values: IntervalTable,
    /// By part: all values that were dropped.
    others: IntervalTable,
    intervals: u32,
    /// If one value is dropped, all are.
    all_or_none: bool,
}

impl AttributeCounts {
    pub(super) fn new(name: Arc<str>, intervals: u32) -> Self {
        Self {
            name,
            codes: ValueDictionary::new(VALUES_SEEN_MAX, VALUE_BYTES_MAX),
            values: IntervalTable::new(Fold::Count, intervals, CELLS_MAX),
            others: IntervalTable::new(Fold::Count, intervals, usize::MAX),
            intervals,
            all_or_none: false,
        }
    }

    /// Keeps up to `values_max` values, and none if there are more.
    pub(super) fn all_or_none(self, values_max: usize) -> Self {
        Self { codes: ValueDictionary::new(values_max, VALUE_BYTES_MAX), all_or_none: true, ..self }
    }

    /// Counts spans that have a value.
    pub(super) fn count(&mut self, code: u32, part: u32, interval: u32, count: u64) {
        let placed = code != DROPPED && self.values.add(code * PARTS + part, interval, count);
        if !placed {
            self.others.add(part, interval, count);
        }
    }

    /// Estimated bytes of memory. Running out of cells is no error here: the value is counted with the others.
    pub(super) fn bytes(&self) -> usize {
        self.codes.bytes() + self.values.allocated_bytes() + self.others.allocated_bytes()
    }

    /// Drops all but the most frequent values.
    pub(super) fn prune(&mut self) {
        if self.all_or_none && self.others.slots() > 0 && self.codes.len() > 1 {
            self.keep(0, Self::new(Arc::clone(&self.name), self.intervals).all_or_none(0));
        } else if self.codes.len() > VALUES_KEPT_MAX {
            // Prune to half, so that this does not happen after every batch.
            self.keep(VALUES_KEPT_MAX / 2, Self::new(Arc::clone(&self.name), self.intervals));
        }
    }

    /// Moves all counts to `kept`, with the `most` most frequent values. There must be more.
    fn keep(&mut self, most: usize, mut kept: Self) {
        let total = |code: u32| (0..PARTS).map(|part| self.values.total(code * PARTS + part)).sum::<u64>();
        let mut ranked: Vec<(Reverse<u64>, &LabelKey, u32)> = (NIL + 1..self.codes.len() as u32)
            .map(|code| (Reverse(total(code)), self.codes.key(code), code))
            .collect();
        // Among equally frequent values the first one wins, so that the order of batches does not matter.
        ranked.select_nth_unstable(most);
        for part in 0..PARTS {
            self.others.each(part, |interval, count, _| kept.count(DROPPED, part, interval, count));
        }
        for (rank, (_, key, old)) in ranked.into_iter().enumerate() {
            let code = if rank < most { kept.codes.key_code(key.clone()) } else { DROPPED };
            for part in 0..PARTS {
                self.values
                    .each(old * PARTS + part, |interval, count, _| kept.count(code, part, interval, count));
            }
        }
        *self = kept;
    }

    /// Adds series of all values, and of their totals.
    pub(super) fn finish(self, pipeline: u32, series: &mut Vec<PartialSeries>) {
        let mut totals = IntervalTable::new(Fold::Count, self.intervals, usize::MAX);
        let cut = self.others.slots() > 0;
        for (part, kind) in (0..PARTS).zip(TYPES) {
            let kind = label(META_TYPE, &LabelKey::text(kind));
            self.others.each(part, |interval, count, _| {
                totals.add(part, interval, count);
            });
            for code in NIL + 1..self.codes.len() as u32 {
                // Most values are in one part only: labels are made for series that exist.
                let Some(found) = partial(pipeline, Vec::new(), &self.values, code * PARTS + part) else {
                    continue;
                };
                for (interval, count) in found.intervals.iter().zip(&found.counts) {
                    totals.add(part, *interval, *count);
                }
                let labels = vec![kind.clone(), label(&self.name, self.codes.key(code))];
                series.push(PartialSeries { labels, ..found });
            }
        }
        for (part, kind) in (0..PARTS).zip(TOTAL_TYPES) {
            let mut labels = vec![label(META_TYPE, &LabelKey::text(kind)), label(&self.name, &LabelKey::Nil)];
            if cut {
                labels.push(label(META_ERROR, &LabelKey::text(TOO_MANY_VALUES)));
            }
            series.extend(partial(pipeline, labels, &totals, part));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Value;

    #[test]
    fn frequent_values_stay_and_totals_hold() {
        let mut counts = AttributeCounts::new("span.a".into(), 1);
        for round in 0..3i64 {
            for value in 0..3000i64 {
                let code = counts.codes.code(Value::Int(round * 3000 + value));
                counts.count(code, 0, 0, 1);
                let code = counts.codes.code(Value::Text("often"));
                counts.count(code, 1, 0, 1);
            }
            counts.prune();
            assert!(counts.codes.len() <= VALUES_KEPT_MAX);
        }
        let mut series = Vec::new();
        counts.finish(7, &mut series);
        let of = |kind: &str| -> Vec<&PartialSeries> {
            let kind = label(META_TYPE, &LabelKey::text(kind));
            series.iter().filter(|series| series.labels[0] == kind).collect()
        };
        assert_eq!(of("selection").len(), 1);
        assert_eq!(of("selection")[0].counts, [9000]);
        assert_eq!(of("baseline_total")[0].counts, [9000]);
        assert_eq!(of("selection_total")[0].counts, [9000]);
        assert_eq!(of("selection_total")[0].labels[2].name, META_ERROR);
    }
}

//! Counts the values of one attribute, in the selection and in the baseline.
//! Owns: the limits of an attribute, and which values are kept when a batch ends. Only those are copied.

use std::cmp::Reverse;
use std::sync::Arc;

use ahash::RandomState;
use hashbrown::HashTable;
use vivace_proto::internal::{Label, LabelValue, Moments, PartialSeries, label_value};
use vivace_traceql_evaluation::{LabelKey, Value};

use super::groups::Cell;
use super::new_values::{CountedValue, Key, NewValues, Place};
use super::variances::TraceTally;
use super::{META_ERROR, META_TYPE, TOO_MANY_VALUES, TOTAL_TYPES, TYPES};
use crate::collect::series::interval_table::{Fold, IntervalTable};
use crate::collect::series::{label, partial};

/// After a batch there are fewer values than this.
const VALUES_KEPT_MAX: usize = 2000;
/// Maximum number of values within a batch.
const VALUES_SEEN_MAX: usize = 4 * VALUES_KEPT_MAX;
/// Maximum bytes of their text.
const VALUE_BYTES_MAX: usize = 1 << 20;
/// Maximum number of cells of the kept values: 1 MiB.
const CELLS_MAX: usize = 1 << 17;

/// Selection and baseline.
const PARTS: u32 = 2;

/// Counts of an attribute's values.
#[derive(Debug)]
pub(super) struct AttributeCounts {
    name: Arc<str>,
    /// The values by code; `None` for a free code.
    values: Vec<Option<CountedValue<'static>>>,
    /// The codes, by the hashes of their values.
    codes: HashTable<u32>,
    free_codes: Vec<u32>,
    hasher: RandomState,
    text_bytes: usize,
    /// The counts by code and part. For a sample, its values are their variances.
    cells: IntervalTable,
    /// The counts of all dropped values, by part.
    others: IntervalTable,
    /// For a sample: the counts of all values by part, with their variances. Those of single values do not add up to
    /// them, since a trace may have several.
    sampled_totals: Option<IntervalTable>,
    values_max: usize,
    /// If one value is dropped, all are.
    all_or_none: bool,
}

impl AttributeCounts {
    pub(super) fn new(name: Arc<str>, intervals: u32) -> Self {
        Self {
            name,
            values: Vec::new(),
            codes: HashTable::new(),
            free_codes: Vec::new(),
            hasher: RandomState::new(),
            text_bytes: 0,
            cells: IntervalTable::new(Fold::Count, intervals, CELLS_MAX),
            others: IntervalTable::new(Fold::Count, intervals, usize::MAX),
            sampled_totals: None,
            values_max: VALUES_SEEN_MAX,
            all_or_none: false,
        }
    }

    /// Notes the variances of a sample, too.
    pub(super) fn with_variances(self, intervals: u32) -> Self {
        Self {
            cells: IntervalTable::new(Fold::Sum, intervals, CELLS_MAX),
            sampled_totals: Some(IntervalTable::new(Fold::Sum, intervals, usize::MAX)),
            ..self
        }
    }

    /// Keeps up to `values_max` values, and none if there are more.
    pub(super) fn all_or_none(self, values_max: usize) -> Self {
        Self { values_max, all_or_none: true, ..self }
    }

    /// Whether it keeps no values any more, so that only the number of spans matters.
    pub(super) const fn drops_all(&self) -> bool {
        self.values_max == 0
    }

    /// Begins a batch that has at most `values` values. It ends with [`Self::end_batch`].
    pub(super) fn begin_batch<'a>(&self, values: usize) -> NewValues<'a> {
        // An attribute that had few values will have few new ones.
        NewValues::with_capacity(if self.is_cut() { values.min(self.values_max) } else { 0 })
    }

    /// Where a value is counted in this batch.
    pub(super) fn place<'a>(&self, new: &mut NewValues<'a>, value: Value<'a>) -> Place {
        let Value::Nested(nested) = value else { return self.place_key(new, Key::of(value)) };
        if let Some(place) = new.nested.get(&nested) {
            return *place;
        }
        let place = self.place_key(new, Key::of(value));
        new.nested.insert(nested, place);
        place
    }

    fn place_key<'a>(&self, new: &mut NewValues<'a>, key: Key<'a>) -> Place {
        let hash = self.hasher.hash_one(&key);
        let has_key = |code: &u32| self.values[*code as usize].as_ref().is_some_and(|kept| kept.key == key);
        if let Some(code) = self.codes.find(hash, has_key) {
            return Place::Kept(*code);
        }
        if let Some(index) = new.find(hash, &key) {
            return Place::New(index);
        }
        let has_room = self.codes.len() + new.values.len() < self.values_max
            && self.text_bytes + new.text_bytes + key.text_bytes() <= VALUE_BYTES_MAX;
        if has_room { Place::New(new.insert(hash, key)) } else { Place::Dropped }
    }

    /// Counts spans that have a value.
    pub(super) fn count(&mut self, new: &mut NewValues<'_>, place: Place, cell: Cell, tally: TraceTally) {
        let mut variance = 0.0;
        if let Some(totals) = &mut self.sampled_totals {
            totals.add(cell.part(), cell.interval(), tally.count, new.running_total.add(cell, tally));
            variance = new.variance(place, cell, tally);
        }

        match place {
            Place::Kept(code) => self.count_kept(Some(code), cell, tally.count, variance),
            Place::New(index) => new.count(index, cell, tally.count, variance),
            Place::Dropped => self.count_kept(None, cell, tally.count, variance),
        }
    }

    /// Running out of cells is no error here: the spans are counted with the others.
    fn count_kept(&mut self, code: Option<u32>, cell: Cell, spans: u64, variance: f64) {
        if let Some(code) = code
            && let Some(kept) = &mut self.values[code as usize]
            && self.cells.add(code * PARTS + cell.part(), cell.interval(), spans, variance)
        {
            kept.spans = kept.spans.saturating_add(spans);
        } else {
            self.others.add(cell.part(), cell.interval(), spans, variance);
        }
    }

    /// Keeps the new values. If that makes too many, it keeps only the most frequent of old and new ones.
    pub(super) fn end_batch(&mut self, new: NewValues<'_>) {
        let mut is_kept = vec![true; new.values.len()];
        if self.codes.len() + new.values.len() >= VALUES_KEPT_MAX {
            self.prune(&new.values, &mut is_kept);
        }
        let values = new.values.into_iter().zip(is_kept);
        let codes: Vec<_> = values.map(|(value, is_kept)| is_kept.then(|| self.keep(value))).collect();
        for (index, cell, spans, variance) in new.counts {
            self.count_kept(codes[index as usize], cell, spans, variance);
        }
        if self.all_or_none && self.is_cut() && !self.drops_all() {
            (0..self.values.len() as u32).for_each(|code| self.drop_value(code));
            self.values_max = 0;
        }
    }

    /// Drops rare values: old ones at once, new ones by `is_kept`.
    fn prune(&mut self, new: &[CountedValue<'_>], is_kept: &mut [bool]) {
        let old =
            (0..).zip(&self.values).filter_map(|(code, kept)| Some((kept.as_ref()?, Place::Kept(code))));
        let all = old.chain((0..).zip(new).map(|(index, value)| (value, Place::New(index))));
        let mut ranked = Vec::with_capacity(self.codes.len() + new.len());
        ranked.extend(all.map(|(value, place)| (Reverse(value.spans), &value.key, place)));
        // Among equally frequent values the least one wins, so that the order of batches does not matter. Half of the
        // room stays free, so that this does not happen after every batch.
        ranked.select_nth_unstable_by_key(VALUES_KEPT_MAX / 2, |(spans, key, _)| (*spans, *key));
        let rare: Vec<Place> = ranked[VALUES_KEPT_MAX / 2..].iter().map(|(.., place)| *place).collect();
        for place in rare {
            match place {
                Place::Kept(code) => self.drop_value(code),
                Place::New(index) => is_kept[index as usize] = false,
                Place::Dropped => {}
            }
        }
    }

    /// Gives a new value its code.
    fn keep(&mut self, value: CountedValue<'_>) -> u32 {
        let code = self.free_codes.pop().unwrap_or_else(|| {
            self.values.push(None);
            self.values.len() as u32 - 1
        });
        let CountedValue { key, hash, .. } = value;
        let hash_of = |code: &u32| self.values[*code as usize].as_ref().map_or(0, |kept| kept.hash);
        self.codes.insert_unique(hash, code, hash_of);
        self.text_bytes += key.text_bytes();
        self.values[code as usize] = Some(CountedValue { key: key.into_owned(), hash, spans: 0 });
        code
    }

    /// Moves the counts of a value to the others.
    fn drop_value(&mut self, code: u32) {
        let Some(value) = self.values[code as usize].take() else { return };
        if let Ok(entry) = self.codes.find_entry(value.hash, |other| *other == code) {
            entry.remove();
        }
        self.free_codes.push(code);
        self.text_bytes -= value.key.text_bytes();
        for part in 0..PARTS {
            self.cells.each(code * PARTS + part, |interval, count, variance| {
                self.others.add(part, interval, count, variance);
            });
            self.cells.remove(code * PARTS + part);
        }
    }

    /// Whether values are missing.
    fn is_cut(&self) -> bool {
        self.others.slots() > 0
    }

    /// Estimated bytes of memory.
    pub(super) fn bytes(&self) -> usize {
        let values = self.values.capacity() * size_of::<Option<CountedValue<'_>>>() + self.text_bytes;
        let codes = self.codes.allocation_size() + self.free_codes.capacity() * size_of::<u32>();
        let totals = self.sampled_totals.as_ref().map_or(0, IntervalTable::allocated_bytes);
        values + codes + totals + self.cells.allocated_bytes() + self.others.allocated_bytes()
    }

    /// Adds series of all values, and of their totals.
    pub(super) fn finish(self, pipeline: u32, series: &mut Vec<PartialSeries>) {
        let cut = self.is_cut();
        let mut totals = self.others;
        for (part, kind) in (0..PARTS).zip(TYPES) {
            let kind = label(META_TYPE, &LabelKey::text(kind));
            for (code, value) in (0..).zip(&self.values) {
                // Most values are in one part only: labels are made for series that exist.
                let found = partial(pipeline, Vec::new(), &self.cells, code * PARTS + part);
                let Some((found, value)) = found.zip(value.as_ref()) else { continue };
                for (interval, count) in found.intervals.iter().zip(&found.counts) {
                    totals.add(part, *interval, *count, 0.0);
                }
                let labels = vec![kind.clone(), value_label(&self.name, &value.key)];
                series.push(with_moments(PartialSeries { labels, ..found }));
            }
        }

        let totals = self.sampled_totals.unwrap_or(totals);
        for (part, kind) in (0..PARTS).zip(TOTAL_TYPES) {
            let mut labels = vec![label(META_TYPE, &LabelKey::text(kind)), label(&self.name, &LabelKey::Nil)];
            if cut {
                labels.push(label(META_ERROR, &LabelKey::text(TOO_MANY_VALUES)));
            }
            series.extend(partial(pipeline, labels, &totals, part).map(with_moments));
        }
    }
}

/// Moves the variances of a sample, which the tables have as values, to their own field.
fn with_moments(mut series: PartialSeries) -> PartialSeries {
    let variances = std::mem::take(&mut series.values).into_iter();
    series.moments =
        variances.map(|count_variance| Moments { count_variance, ..Moments::default() }).collect();
    series
}

fn value_label(name: &str, key: &Key<'_>) -> Label {
    match key {
        Key::Other(key) => label(name, key),
        Key::Text(text) => {
            let value = Some(label_value::Value::Text(text.as_ref().to_owned()));
            Label { name: name.to_owned(), value: Some(LabelValue { value }) }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Counts a batch of spans, each with its value and part.
    fn add<'a>(counts: &mut AttributeCounts, spans: impl IntoIterator<Item = (Value<'a>, u32)>) {
        let mut new = counts.begin_batch(0);
        for (value, part) in spans {
            let place = counts.place(&mut new, value);
            counts.count(&mut new, place, Cell::new(part, 0), TraceTally::single());
        }
        counts.end_batch(new);
    }

    fn ints(values: std::ops::Range<i64>) -> impl Iterator<Item = (Value<'static>, u32)> {
        values.map(|value| (Value::Int(value), 0))
    }

    /// The spans of each value; those of the total are at nil.
    fn finished(counts: AttributeCounts) -> BTreeMap<LabelKey, u64> {
        let (mut series, mut spans) = (Vec::new(), BTreeMap::new());
        counts.finish(0, &mut series);
        for series in series {
            *spans.entry(LabelKey::of_message(series.labels[1].value.clone())).or_default() +=
                series.counts[0];
        }
        spans
    }

    #[test]
    fn frequent_values_stay_and_totals_hold() {
        let mut counts = AttributeCounts::new("span.a".into(), 1);
        for round in 0..3i64 {
            let rare = ints(round * 3000..(round + 1) * 3000);
            add(&mut counts, rare.flat_map(|rare| [rare, (Value::Text("often"), 1)]));
            assert!(counts.codes.len() < VALUES_KEPT_MAX);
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

    #[test]
    fn new_values_replace_old_ones_and_inherit_no_counts() {
        let mut counts = AttributeCounts::new("span.a".into(), 100);
        add(&mut counts, ints(9000..10_500).chain(ints(10_000..10_001)));
        for start in [6000, 3000, 0] {
            add(&mut counts, ints(start..start + 1500));
        }
        assert_eq!(counts.values.len(), 1500, "codes are used again");
        let mut expected: BTreeMap<_, _> = (0..999).map(|value| (LabelKey::Int(value), 1)).collect();
        expected.extend([(LabelKey::Int(10_000), 2), (LabelKey::Nil, 6001)]);
        assert_eq!(finished(counts), expected);
    }

    #[test]
    fn kept_values_are_counted_when_there_is_no_room_for_new_ones() {
        let mut counts = AttributeCounts::new("span.a".into(), 1);
        let (half, other_half) = ("a".repeat(VALUE_BYTES_MAX / 2 + 1), "b".repeat(VALUE_BYTES_MAX / 2));
        add(&mut counts, [(Value::Text(&half), 0)]);
        add(&mut counts, [(Value::Text(&other_half), 0), (Value::Text(&half), 0)]);
        assert!(finished(counts) == [(LabelKey::Nil, 3), (LabelKey::text(&half), 2)].into());
    }

    #[test]
    fn one_value_too_many_drops_all_if_asked_for() {
        let mut counts = AttributeCounts::new("span.a".into(), 1).all_or_none(3);
        add(&mut counts, ints(0..3));
        add(&mut counts, ints(0..3));
        assert!(!counts.drops_all());
        add(&mut counts, ints(2..4));
        add(&mut counts, ints(0..1));
        assert_eq!(finished(counts), [(LabelKey::Nil, 9)].into());
    }
}

//! `compare()`: returns the values of each attribute that are most frequent in the selection or in the baseline.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use ahash::RandomState;
use hashbrown::HashMap;
use vivace_model::IndirectSort;
use vivace_proto::internal::Exemplar;
use vivace_traceql_evaluation::{EvalError, LabelKey};

use super::estimator::Estimator;
use super::merged_pipeline::{MergedPipeline, Partial};
use super::{Labels, Line};
use crate::collect::series::compare::{META_ERROR, META_TYPE, TOO_MANY_VALUES, TOTAL_TYPES, TYPES};
use crate::limits::SeriesMemory;

/// Maximum number of values of an attribute, whatever `top_n` says.
const VALUES_MAX: usize = 1000;

/// The partial series of one attribute, for baseline and selection.
#[derive(Default)]
struct AttributeParts<'a> {
    values: HashMap<&'a LabelKey, [Option<&'a Partial>; 2], RandomState>,
    totals: [Vec<&'a Partial>; 2],
    /// Exemplars of the totals.
    exemplars: [Vec<(u32, Exemplar)>; 2],
    cut: bool,
}

/// The series of a comparison.
pub(super) fn lines(
    merged: &MergedPipeline,
    top_n: usize,
    memory: &SeriesMemory,
) -> Result<Vec<Line>, EvalError> {
    let mut attributes: BTreeMap<&Arc<str>, AttributeParts<'_>> = BTreeMap::new();
    for (partial, exemplars) in merged.partials.iter().zip(merged.exemplars()) {
        let Some((name, value)) = partial.labels.iter().find(|(name, _)| !name.starts_with("__")) else {
            continue;
        };
        let attribute = attributes.entry(name).or_default();
        let kind = text_of(&partial.labels, META_TYPE);
        if let Some(part) = TYPES.iter().position(|other| kind == Some(other)) {
            attribute.values.entry(value).or_default()[part] = Some(partial);
        } else if let Some(part) = TOTAL_TYPES.iter().position(|other| kind == Some(other)) {
            // There may be two: from jobs that dropped values, and from the others.
            attribute.totals[part].push(partial);
            attribute.exemplars[part].extend(exemplars);
            attribute.cut |= text_of(&partial.labels, META_ERROR).is_some();
        }
    }
    let mut lines = Vec::new();
    for (name, attribute) in attributes {
        let top_n = top_n.min(VALUES_MAX);
        // Series of each value and of the totals, for selection and baseline.
        memory.reserve(2 * (1 + attribute.values.len().min(top_n)), merged.grid.intervals)?;
        attribute.lines(name, merged, top_n, &mut lines);
    }
    Ok(lines)
}

impl AttributeParts<'_> {
    fn lines(&self, name: &Arc<str>, merged: &MergedPipeline, top_n: usize, lines: &mut Vec<Line>) {
        for ((totals, exemplars), kind) in self.totals.iter().zip(&self.exemplars).zip(TOTAL_TYPES) {
            let Some((first, others)) = totals.split_first() else { continue };
            let mut samples = merged.counts(first);
            for other in others {
                samples.iter_mut().zip(merged.counts(other)).for_each(|(sum, more)| *sum += more);
            }
            let mut labels = labels(kind, name, &LabelKey::Nil);
            if self.cut {
                labels.push((META_ERROR.into(), LabelKey::text(TOO_MANY_VALUES)));
            }
            let margins = merged.margins(totals, Estimator::counts);
            lines.push(Line { labels, samples, margins, exemplars: exemplars.clone() });
        }
        let totals = self
            .totals
            .each_ref()
            .map(|totals| totals.iter().map(|partial| partial.total()).fold(0, u64::saturating_add));
        let mut ranked: Vec<_> = self
            .values
            .iter()
            .map(|(value, parts)| ((Reverse(rank(parts, totals)), *value), parts))
            .collect();
        if top_n < ranked.len() {
            ranked.select_nth_unstable_by_key(top_n, |(order, _)| *order);
            ranked.truncate(top_n);
        }
        ranked.indirect_sort_by_key(|(order, _)| *order);
        for ((_, value), parts) in ranked {
            for (partial, kind) in parts.iter().zip(TYPES) {
                if let Some(partial) = partial {
                    let labels = labels(kind, name, value);
                    let margins = merged.margins(&[partial], Estimator::counts);
                    lines.push(Line {
                        labels,
                        samples: merged.counts(partial),
                        margins,
                        exemplars: Vec::new(),
                    });
                }
            }
        }
    }
}

/// The larger share of a value, so that a value that is frequent on one side is returned for both.
fn rank(parts: &[Option<&Partial>; 2], totals: [u64; 2]) -> u64 {
    let share =
        |part: usize| parts[part].map_or(0.0, |partial| partial.total() as f64 / totals[part].max(1) as f64);
    // Bits of non-negative floats sort as the floats do.
    share(0).max(share(1)).to_bits()
}

fn labels(kind: &str, name: &Arc<str>, value: &LabelKey) -> Labels {
    vec![(META_TYPE.into(), LabelKey::text(kind)), (Arc::clone(name), value.clone())]
}

fn text_of<'a>(labels: &'a Labels, name: &str) -> Option<&'a str> {
    labels.iter().find_map(|(other, value)| match value {
        LabelKey::Text(text) if &**other == name => Some(&**text),
        _ => None,
    })
}

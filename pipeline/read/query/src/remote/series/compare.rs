//! Corrects Tempo's answer to `compare()`. Tempo counts `nil` as a value of its dedicated columns and of lists, and it
//! may count a span twice for an attribute that a filter names.

use std::collections::{BTreeMap, BTreeSet};

use vivace_proto::internal::label_value::Value;
use vivace_traceql_syntax::ast::{Attribute, Target};

use super::labels::{META_TYPE, RESERVED_PREFIX, is_nil};
use super::response::{SeriesMap, TempoSeries, is_same_count, total};
use super::subquery::{Subquery, presence_filter};
use crate::remote::call::Call;
use crate::remote::ranges::Subrange;
use crate::remote_error::{RemoteError, clipped};

/// A series of the type `baseline` counts one value of an attribute, and one of `baseline_total` all its values. The
/// same goes for `selection`.
const TOTAL_SUFFIX: &str = "_total";

pub(super) async fn correct(
    all_series: &mut SeriesMap,
    subquery: &Subquery,
    call: &Call,
    subrange: &Subrange,
) -> Result<(), RemoteError> {
    remove_nil(all_series);

    let names: BTreeSet<_> = all_series.values().map(|series| attribute_name(series).to_owned()).collect();
    for name in names {
        let Ok(attribute) = Attribute::parse(&name) else { continue };
        if !subquery.filtered_attributes.iter().any(|filtered| refers_to(filtered, &attribute.target)) {
            continue;
        }

        // Which attributes count twice depends on the version and the filter, so a plain count decides.
        let with_attribute = subquery.counting(presence_filter(&attribute), &[]);
        let spans = with_attribute.fetch_total(call, subrange).await?;
        let counted = counted_spans(all_series, &name);

        if is_same_count(counted, 2.0 * spans) {
            halve_counts(all_series, &name);
        } else if !is_same_count(counted, spans) {
            all_series.retain(|_, series| attribute_name(series) != name);
            call.mark_partial(format!(
                "{} is left out, as Tempo's counts of it do not add up",
                clipped(&name)
            ));
        }
    }

    Ok(())
}

/// Removes the series that count nil as a value, and takes their spans out of the totals.
fn remove_nil(all_series: &mut SeriesMap) {
    // The cells of the removed series, by the type and the attribute of their total.
    let mut removed = BTreeMap::new();

    all_series.retain(|_, series| {
        let counts_one_value = matches!(meta_type(series), "baseline" | "selection");
        let counts_nil = counts_one_value && series.labels.get(1).is_some_and(is_nil);

        if counts_nil {
            let total_type = format!("{}{TOTAL_SUFFIX}", meta_type(series));
            let key = (total_type, attribute_name(series).to_owned());
            removed.insert(key, std::mem::take(&mut series.cells));
        }
        !counts_nil
    });

    for series in all_series.values_mut() {
        let key = (meta_type(series).to_owned(), attribute_name(series).to_owned());
        let Some(nil_cells) = removed.remove(&key) else { continue };

        for (start, nil_spans) in nil_cells {
            series.cells.entry(start).and_modify(|spans| *spans -= nil_spans);
        }
    }
}

/// The spans that have the attribute, as the totals of baseline and selection say.
fn counted_spans(all_series: &SeriesMap, name: &str) -> f64 {
    let of_attribute = all_series.values().filter(|series| attribute_name(series) == name);
    total(of_attribute.filter(|series| meta_type(series).ends_with(TOTAL_SUFFIX)))
}

fn halve_counts(all_series: &mut SeriesMap, name: &str) {
    for series in all_series.values_mut().filter(|series| attribute_name(series) == name) {
        for count in series.cells.values_mut() {
            *count /= 2.0;
        }
    }
}

/// Whether an attribute in a filter refers to the target. One without a scope refers to its key in all scopes.
fn refers_to(filtered: &Target, target: &Target) -> bool {
    match (filtered, target) {
        (Target::Unscoped(filtered_key), Target::Scoped(_, key)) => filtered_key == key,
        _ => filtered == target,
    }
}

fn attribute_name(series: &TempoSeries) -> &str {
    let mut names = series.labels.iter().map(|label| label.name.as_str());
    names.find(|name| !name.starts_with(RESERVED_PREFIX)).unwrap_or_default()
}

fn meta_type(series: &TempoSeries) -> &str {
    let label = series.labels.first().filter(|label| label.name == META_TYPE);
    match label.and_then(|label| label.value.as_ref()?.value.as_ref()) {
        Some(Value::Text(text)) => text,
        _ => "",
    }
}

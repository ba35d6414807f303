//! Corrects Tempo's answer to `compare()`. Tempo counts `nil` as a value of its dedicated columns and of lists, and it
//! may count a span twice for an attribute that a filter names.

use std::collections::{BTreeMap, BTreeSet};

use vivace_proto::internal::label_value::Value;
use vivace_traceql::ast::{Attribute, Target};

use super::lines::{Line, Lines, META_TYPE, is_nil, is_same, total};
use super::subquery::{Subquery, with_value};
use crate::remote::call::Call;
use crate::remote::error::{RemoteError, clipped};
use crate::remote::ranges::Subrange;

const TOTAL: &str = "_total";

pub(super) async fn correct(
    lines: &mut Lines,
    subquery: &Subquery,
    call: &Call,
    subrange: &Subrange,
) -> Result<(), RemoteError> {
    remove_nil(lines);
    for name in lines.values().map(|line| name_of(line).to_owned()).collect::<BTreeSet<_>>() {
        let is_named = |it: &Attribute| subquery.named.iter().any(|named| names(named, &it.target));
        let Some(attribute) = Attribute::parse(&name).ok().filter(is_named) else { continue };
        // Which attributes count twice depends on the version and the filter, so a plain count decides.
        let spans =
            total(subquery.counting(with_value(&attribute), &[]).lines(call, subrange).await?.values());
        let counted =
            total(lines.values().filter(|line| name_of(line) == name && type_of(line).ends_with(TOTAL)));
        if is_same(counted, 2.0 * spans) {
            let own = lines.values_mut().filter(|line| name_of(line) == name);
            own.flat_map(|line| line.values.values_mut()).for_each(|count| *count /= 2.0);
        } else if !is_same(counted, spans) {
            lines.retain(|_, line| name_of(line) != name);
            call.partial(format!("{} is left out, as Tempo's counts of it do not add up", clipped(&name)));
        }
    }
    Ok(())
}

/// Also takes these spans out of the totals.
fn remove_nil(lines: &mut Lines) {
    let mut nil = BTreeMap::new();
    lines.retain(|_, line| {
        let is_value = matches!(type_of(line), "baseline" | "selection");
        let stays = !is_value || !line.labels.get(1).is_some_and(is_nil);
        if !stays {
            nil.insert(
                (format!("{}{TOTAL}", type_of(line)), name_of(line).to_owned()),
                std::mem::take(&mut line.values),
            );
        }
        stays
    });
    for line in lines.values_mut() {
        for (start, spans) in nil.remove(&(type_of(line).into(), name_of(line).into())).unwrap_or_default() {
            line.values.entry(start).and_modify(|total| *total -= spans);
        }
    }
}

fn names(named: &Target, target: &Target) -> bool {
    named == target || matches!((named, target), (Target::Unscoped(a), Target::Scoped(_, b)) if a == b)
}

fn name_of(line: &Line) -> &str {
    line.labels
        .iter()
        .map(|label| label.name.as_str())
        .find(|name| !name.starts_with("__"))
        .unwrap_or_default()
}

fn type_of(line: &Line) -> &str {
    let label = line.labels.first().filter(|it| it.name == META_TYPE);
    match label.and_then(|it| it.value.as_ref()?.value.as_ref()) {
        Some(Value::Text(text)) => text,
        _ => "",
    }
}

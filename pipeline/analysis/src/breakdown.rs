//! A table of spans by operation, version, pod, caller or any attribute, with curves and trends.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use vivace_api::changes::{Breakdown, Row};
use vivace_query::{Group, Groups, Measures, QueryError, compute};
use vivace_traceql::LabelKey;
use vivace_traceql::ast::{Attribute, Field, Intrinsic, Pipeline, Relation};
use vivace_traceql::rollup::HOUR;

use crate::Scope;
use crate::changes::presence::arrival;
use crate::changes::series::{self, Frame, NOT_COMPARED, Series};
use crate::changes::shifts::shifts;
use crate::name::Name;
use crate::services::is_requests_of_service;
use crate::suggestions::SentQuery;
use crate::timeline::{Axis, millis};

/// From this length on, callers are counted by hours, as digests have them.
const HOURLY_RANGE_MIN: u64 = 12 * HOUR;

/// A column of the table. Its value is that of the first of these attributes that a span has.
#[derive(Clone, Debug)]
pub struct By {
    attributes: Vec<Attribute>,
    is_digested: bool,
}

/// For each column, the index of the attribute and its value.
type Key = Vec<Option<(usize, Name)>>;

struct Table {
    spans: Pipeline,
    by: Vec<By>,
    axis: Axis,
    accepts_calls: bool,
}

impl By {
    /// Reads `service`, `operation`, `version`, `pod`, `caller`, or an attribute with or without its scope.
    pub fn parse(text: &str) -> Result<Self, QueryError> {
        let invalid = |error| {
            QueryError::Invalid(format!(
                "by must be service, operation, version, pod, caller or an attribute: {error}"
            ))
        };
        let (attributes, is_digested) = match text {
            "service" => (vec![Attribute::service()], true),
            "operation" => (vec![Intrinsic::Name.into()], true),
            "version" => (vec![Attribute::resource("service.version")], true),
            "caller" => (vec![Attribute::parent_service()], true),
            "pod" => {
                (["k8s.pod.name", "service.instance.id", "host.name"].map(Attribute::resource).into(), false)
            }
            _ => (
                vec![
                    Attribute::parse(text)
                        .or_else(|_| Attribute::parse(&format!(".{text}")))
                        .map_err(invalid)?,
                ],
                false,
            ),
        };
        Ok(Self { attributes, is_digested })
    }

    fn is_caller(&self) -> bool {
        self.attributes == [Attribute::parent_service()]
    }

    fn value(&self, group: Group<'_>) -> Option<(usize, Name)> {
        let mut labels = self.attributes.iter().map(|it| group.label(it)).enumerate();
        labels.find(|(_, label)| **label != LabelKey::Nil).map(|(index, label)| (index, Name::of(label)))
    }

    /// Those of the spans that have a value.
    fn select(&self, spans: Pipeline, value: Option<&(usize, Name)>, is_masked: bool) -> Pipeline {
        // The queries of a caller with a mask may not use `parent.`.
        if let Some((_, name)) = value.filter(|_| is_masked && self.is_caller()) {
            return spans.that_are(Relation::Child, &Pipeline::filter([name.is_in(&Attribute::service())]));
        }
        let absent = self.attributes.iter().take(value.map_or(usize::MAX, |it| it.0)).map(Field::is_absent);
        absent
            .chain(value.map(|(index, name)| name.is_in(&self.attributes[*index])))
            .fold(spans, Pipeline::and)
    }
}

/// Up to `limit` rows of these spans.
pub async fn breakdown(
    scope: Scope,
    spans: Pipeline,
    by: Vec<By>,
    limit: usize,
) -> Result<Breakdown, QueryError> {
    let is_digested = is_requests_of_service(&spans) && by.iter().all(|it| it.is_digested);
    let accepts_calls = is_digested && by.iter().any(By::is_caller);
    let step_min = if accepts_calls && scope.nanos() >= HOURLY_RANGE_MIN { HOUR } else { 0 };
    let axis = series::axis(&scope, step_min, is_digested && !accepts_calls);
    let table = Table { spans, by, axis, accepts_calls };
    let before = async {
        let earlier = series::earlier(&scope, axis)?;
        scope.optional(NOT_COMPARED, table.count(&earlier, series::means())).await
    };
    let (rows, before) = tokio::join!(table.count(&scope, series::quantiles()), before);
    let (mut rows, mut stored) = (rows?, BTreeMap::new());
    if scope.is_extrapolated() {
        stored = table.count(&scope.clone().extrapolating(false), Measures::COUNT).await?;
    }
    let hint = table.hint(&scope, &rows).await;
    compute(move || {
        Series::prepend(&mut rows, before.unwrap_or_default());
        Series::weigh(&mut rows, &stored);
        Ok(Breakdown { hint, ..table.finish(&scope, &rows, limit) })
    })
    .await
}

impl Table {
    async fn count(&self, scope: &Scope, measures: Measures) -> Result<BTreeMap<Key, Series>, QueryError> {
        let (mut aggregate, by) = (scope.aggregate(), self.by.clone());
        (aggregate.grid, aggregate.accepts_calls) = (Some(self.axis.grid()), self.accepts_calls);
        let attributes: Vec<_> = by.iter().flat_map(|it| it.attributes.clone()).collect();
        let all = aggregate.group(self.spans.clone(), &attributes, measures);
        let read = move |groups: &Groups| {
            let mut rows = BTreeMap::<Key, Series>::new();
            for group in groups.of(all) {
                rows.entry(by.iter().map(|it| it.value(group)).collect()).or_default().add(group);
            }
            rows
        };
        scope.read(aggregate, read).await
    }

    /// Names a similar attribute for the first column that is empty in all rows.
    async fn hint(&self, scope: &Scope, rows: &BTreeMap<Key, Series>) -> Option<String> {
        let is_empty = |column: usize| !rows.is_empty() && rows.keys().all(|key| key[column].is_none());
        let (_, by) = self.by.iter().enumerate().find(|(column, by)| !by.is_digested && is_empty(*column))?;
        let text = &format!("{{ }} | select({})", by.attributes[0]);
        let query = SentQuery {
            engine: &scope.engine,
            caller: &scope.caller,
            text,
            range: Some(scope.range.clone()),
        };
        scope.optional("similar attributes were not looked for", query.check()).await?.problem
    }

    fn finish(&self, scope: &Scope, rows: &BTreeMap<Key, Series>, limit: usize) -> Breakdown {
        let (frame, mut all) = (Frame::new(scope, self.axis, rows.values()), Series::default());
        for (step, stats) in rows.values().flat_map(|it| &it.steps) {
            all.steps.entry(*step).or_default().count += stats.count;
        }
        let mut ranked = Vec::new();
        for (key, series) in rows.iter().filter(|(_, it)| it.total.count > 0) {
            let lasting: Vec<_> = shifts(series, &frame).into_iter().filter(|it| !it.is_over).collect();
            ranked.push((key, series, lasting));
        }
        ranked.sort_by_key(|(_, series, shifts)| {
            (shifts.is_empty(), shifts.first().map(|it| it.kind), Reverse(series.total.count))
        });
        let rows = ranked.iter().take(limit).map(|(key, series, shifts)| {
            let select = |spans, (by, value): (&By, &Option<_>)| {
                by.select(spans, value.as_ref(), scope.caller.is_masked())
            };
            let spans = self.by.iter().zip(*key).fold(scope.narrow(self.spans.clone()), select);
            Row {
                values: key.iter().map(|value| value.as_ref().map(|(_, name)| name.text.clone())).collect(),
                numbers: series.numbers(&frame, &spans),
                trends: shifts.iter().map(|it| it.trend(&spans)).collect(),
                since_ms: arrival(series, &all).map(|step| millis(self.axis.time(step))),
            }
        });
        Breakdown {
            timeline: self.axis.timeline(),
            rows: rows.collect(),
            more: ranked.len() > limit,
            ..Breakdown::default()
        }
    }
}

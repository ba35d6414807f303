//! `compare()`: the attributes whose values differ most between the selected spans and the others.
//! Owns: the order of the values, and the table. Does not own: the counts, which are the server's.

use std::collections::BTreeMap;
use std::slice;

use vivace_api::KeyValue;
use vivace_api::messages::MetricsResponse;
use vivace_traceql::ast::{FieldExpr, Intrinsic, Target};

use super::response::attributes;
use super::terminal::{Line, Style, Terminal};

/// Label that says what a series counts.
const META_TYPE: &str = "__meta_type";
/// Its values: for spans with one value of an attribute, and for spans with any.
const SIDES: [(&str, &str); 2] = [("selection", "selection_total"), ("baseline", "baseline_total")];

/// Numbers of spans in the selection and in the baseline.
#[derive(Debug, Default, PartialEq)]
struct Comparison {
    spans: [f64; 2],
    /// Those with this value of an attribute.
    values: BTreeMap<String, [f64; 2]>,
}

/// Lists at most `limit` values: what share of the selection and of the baseline has them. What the selection is
/// made by differs for certain, and is left out.
pub(super) fn table(
    response: &MetricsResponse,
    selection: &FieldExpr,
    limit: usize,
    terminal: Terminal,
) -> String {
    let Comparison { spans, values } = Comparison::of(response, selection);
    let [selected, others] = spans;
    if spans == [0.0; 2] {
        return "no data\n".to_owned();
    }
    if selected == 0.0 || others == 0.0 {
        return format!("nothing to compare: {selected:.0} spans are selected, {others:.0} are not\n");
    }
    let share = |(value, [selection, baseline]): (String, [f64; 2])| {
        (value, [selection / selected, baseline / others])
    };
    let mut rows: Vec<(String, [f64; 2])> = values.into_iter().map(share).collect();
    let difference = |[selection, baseline]: [f64; 2]| (selection - baseline).abs();
    rows.sort_by(|(_, a), (_, b)| difference(*b).total_cmp(&difference(*a)));

    let mut out = String::new();
    for line in ["selection  baseline".to_owned(), format!("{selected:>9.0}  {others:>8.0}  spans")] {
        Line::default().add(Style::Dim, &line).end(terminal, &mut out);
    }
    for (value, shares) in rows.iter().take(limit) {
        let [selection, baseline] = shares.map(|share| format!("{:.1}%", share * 100.0));
        Line::new(&format!("{selection:>9}  {baseline:>8}  {value}")).end(terminal, &mut out);
    }
    let (all, more) = (rows.len(), rows.len().saturating_sub(limit));
    if more > 0 {
        let line = format!("… and {more} values that differ less: --limit {all} lists all");
        Line::default().add(Style::Dim, &line).end(terminal, &mut out);
    }
    out
}

/// Whether the selection names the attribute of this label. To have no status message goes with the status.
fn is_implied(label: &KeyValue, selection: &FieldExpr) -> bool {
    match selection {
        FieldExpr::Literal(_) => false,
        FieldExpr::Not(inner) | FieldExpr::Negate(inner) => is_implied(label, inner),
        FieldExpr::Binary { left, right, .. } => is_implied(label, left) || is_implied(label, right),
        FieldExpr::Attribute(attribute) => {
            let key = label.key.as_str();
            match &attribute.target {
                _ if attribute.parent => false,
                Target::Intrinsic(Intrinsic::Status) if key == "statusMessage" => {
                    label.to_string() == r#"statusMessage="""#
                }
                Target::Intrinsic(intrinsic) => Intrinsic::from_name(key) == Some(*intrinsic),
                Target::Unscoped(name) => key.split_once('.').is_some_and(|(_, rest)| rest == &**name),
                scoped => scoped.to_string() == key,
            }
        }
    }
}

impl Comparison {
    /// Reads the response to an instant query.
    fn of(response: &MetricsResponse, selection: &FieldExpr) -> Self {
        let mut all = Self::default();
        for series in &response.series {
            let kind = series.labels.iter().find(|label| label.key == META_TYPE).map(KeyValue::to_string);
            let kind = kind.as_deref().and_then(|kind| kind.rsplit('=').next()).unwrap_or_default();
            let Some(attribute) = series.labels.iter().find(|label| !label.key.starts_with("__")) else {
                continue;
            };
            let count = series.value.0;
            for (side, (of_value, of_any)) in SIDES.into_iter().enumerate() {
                if kind == of_value && !is_implied(attribute, selection) {
                    let value = attributes(slice::from_ref(attribute));
                    all.values.entry(value).or_default()[side] += count;
                } else if kind == of_any {
                    // Some attributes, such as the name, are those of all spans.
                    all.spans[side] = all.spans[side].max(count);
                }
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use vivace_traceql::ast::Literal;

    use super::*;
    use crate::response::message;

    const ALL: FieldExpr = FieldExpr::Literal(Literal::Bool(true));

    fn series(kind: &str, key: &str, value: &Value, count: f64) -> Value {
        let kind = json!({"key": META_TYPE, "value": {"stringValue": kind}});
        json!({"labels": [kind, {"key": key, "value": value}], "value": count})
    }

    /// 10 spans of the selection and 1000 others, with a hundred versions that are as frequent in both.
    fn response() -> MetricsResponse {
        let text = |text: &str| json!({"stringValue": text});
        let mut all = vec![
            series("baseline", "name", &text("GET /"), 900.0),
            series("baseline", "name", &text("POST /pay"), 100.0),
            series("baseline_total", "name", &json!({}), 1000.0),
            series("selection", "name", &text("GET /"), 1.0),
            series("selection", "name", &text("POST /pay"), 9.0),
            series("selection", "span.code", &json!({"intValue": "503"}), 5.0),
            series("selection_total", "name", &json!({}), 10.0),
            series("selection_total", "span.code", &json!({}), 5.0),
        ];
        for version in 0..100 {
            let version = text(&format!("{version:02}"));
            all.push(series("baseline", "span.version", &version, 10.0));
            all.push(series("selection", "span.version", &version, 0.1));
        }
        message(json!({"series": all}))
    }

    #[test]
    fn the_largest_differences_come_first_and_the_rest_is_counted() {
        let lines = [
            "selection  baseline",
            "       10      1000  spans",
            "    10.0%     90.0%  name=GET /",
            "    90.0%     10.0%  name=POST /pay",
            "    50.0%      0.0%  span.code=503",
            "… and 100 values that differ less: --limit 103 lists all",
        ];
        assert_eq!(table(&response(), &ALL, 3, Terminal::default()).lines().collect::<Vec<_>>(), lines);
        let all = table(&response(), &ALL, 103, Terminal::default());
        assert_eq!(all.lines().count(), 2 + 103, "{all}");
    }

    #[test]
    fn what_was_asked_for_is_no_finding() {
        let selection =
            vivace_traceql::parse_lenient_filter("{ status = error && .code = 503 && span.a = 1 }");
        let selection = selection.unwrap();
        let implied = |key, value| {
            is_implied(&message(json!({"key": key, "value": {"stringValue": value}})), &selection)
        };
        assert!(implied("status", "unset") && implied("statusMessage", "") && implied("span.code", "503"));
        assert!(
            implied("span.a", "1") && !implied("resource.a", "1") && !implied("statusMessage", "timeout")
        );
    }

    #[test]
    fn an_empty_side_is_said() {
        let all = json!({"stringValue": "x"});
        let response = json!({"series": [
            series("baseline", "name", &all, 7.0),
            series("baseline_total", "name", &json!({}), 7.0),
        ]});
        let shown = table(&message(response), &ALL, 20, Terminal::default());
        assert_eq!(shown, "nothing to compare: 0 spans are selected, 7 are not\n");
        assert_eq!(table(&MetricsResponse::default(), &ALL, 20, Terminal::default()), "no data\n");
    }
}

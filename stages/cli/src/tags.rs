//! `vivace tags`.

use std::collections::HashSet;

use anyhow::{Result, ensure};
use serde_json::Value;
use vivace_model::{Clock, SystemClock};
use vivace_traceql::ast::Attribute;

use super::api::Api;
use super::period::{Period, parameters};
use super::terminal::{Line, Terminal};
use super::{hints, list, response};

/// Names of attributes by scope, or the values of one.
pub(super) async fn run(
    api: &Api,
    name: Option<&str>,
    query: &str,
    period: &Period,
    terminal: Terminal,
) -> Result<String> {
    if let Some(name) = name {
        // In a path these would lead to another endpoint.
        let valid = !["", ".", ".."].contains(&name.trim());
        ensure!(valid, "{name:?} is no name of an attribute; `vivace tags` without a name lists all");
    }
    let mut parameters = parameters(period.range(SystemClock.now())?.as_ref());
    if !query.is_empty() {
        parameters.push(("q", query.to_owned()));
    }
    let answer = match name {
        None => api.json(&["api", "v2", "search", "tags"], &parameters).await?,
        Some(name) => {
            let answer = api.json(&["api", "v2", "search", "tag", name, "values"], &parameters).await;
            let has_none = answer
                .as_ref()
                .map_or_else(|_| Attribute::parse(name).is_err(), |it| list(it, "tagValues").is_empty());
            if has_none && let Some(meant) = hints::attribute_meant(api, name).await {
                let advice = format!("no span has {name}. Did you mean `vivace tags {meant}`?");
                ensure!(answer.is_ok(), advice);
                crate::print_error(&advice);
            }
            answer?
        }
    };
    if api.json {
        return Ok(response::json(&answer));
    }
    Ok(if name.is_none() { names(&answer, terminal) } else { values(&answer, terminal) })
}

fn names(answer: &Value, terminal: Terminal) -> String {
    let mut out = String::new();
    for scope in list(answer, "scopes") {
        let scope_name = scope["name"].as_str().unwrap_or_default();
        let prefix = if scope_name == "intrinsic" { String::new() } else { format!("{scope_name}.") };
        for tag in list(scope, "tags").iter().filter_map(Value::as_str) {
            Line::new(&format!("{prefix}{tag}")).end(terminal, &mut out);
        }
    }
    out
}

fn values(answer: &Value, terminal: Terminal) -> String {
    let mut out = String::new();
    // Values of different types may have one text.
    let mut shown = HashSet::new();
    let texts = list(answer, "tagValues").iter().map(|value| value["value"].as_str().unwrap_or_default());
    for text in texts.filter(|text| shown.insert(*text)) {
        Line::new(text).end(terminal, &mut out);
    }
    out
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{Options, QUERY_API};

    #[tokio::test]
    async fn an_empty_name_is_refused_without_a_request() {
        let api = Api::new(QUERY_API, &Options::default()).unwrap();
        for name in ["", " ", ".."] {
            let error = run(&api, Some(name), "", &Period::default(), Terminal::default()).await.unwrap_err();
            assert!(
                error.to_string().starts_with(&format!("{name:?} is no name of an attribute")),
                "{error}"
            );
        }
    }

    #[test]
    fn names_carry_their_scope_and_values_stand_alone() {
        let terminal = Terminal::default();
        let answer = json!({"scopes": [
            {"name": "resource", "tags": ["service.name"]},
            {"name": "intrinsic", "tags": ["duration"]},
        ]});
        assert_eq!(names(&answer, terminal), "resource.service.name\nduration\n");
        let answer = json!({"tagValues": [{"type": "string", "value": "two\nlines"}]});
        assert_eq!(values(&answer, terminal), "two\\nlines\n");
        let answer = json!({"tagValues": [{"type": "int", "value": "1"}, {"type": "float", "value": "1"}]});
        assert_eq!(values(&answer, terminal), "1\n");
        assert_eq!(values(&json!({}), terminal), "");
    }
}

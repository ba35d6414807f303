//! `vivace tags`.

use std::collections::HashSet;

use anyhow::{Result, ensure};
use vivace_api::messages::{TagNamesV2, TagValuesV2};
use vivace_model::{Clock, SystemClock};
use vivace_traceql_syntax::ast::Attribute;

use super::api::{Api, JSON, print_indented};
use super::period::{Period, parameters};
use super::terminal::{Line, Terminal};
use super::{memory, suggestions};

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
        ensure!(valid, "{name:?} is not an attribute name; `vivace tags` without a name lists all");
    }
    let mut parameters = parameters(period.range(SystemClock.now())?.as_ref());
    if !query.is_empty() {
        parameters.push(("q", query.to_owned()));
    }
    let path = match name {
        None => vec!["api", "v2", "search", "tags"],
        Some(name) => vec!["api", "v2", "search", "tag", name, "values"],
    };
    let fetched = api.get(&path, &parameters, JSON).await;
    let fetched = fetched.and_then(|raw| Ok((memory::decode_json::<TagValuesV2>(&raw)?, raw)));
    if let Some(name) = name
        && fetched
            .as_ref()
            .map_or_else(|_| Attribute::parse(name).is_err(), |(it, _)| it.tag_values.is_empty())
        && let Some(meant) = suggestions::attribute_meant(api, name).await
    {
        let advice = format!("no span has {name}. Did you mean `vivace tags {meant}`?");
        ensure!(fetched.is_ok(), advice);
        crate::print_error(&advice);
    }
    let (answer, raw) = fetched?;
    if api.json {
        print_indented(&raw)?;
        return Ok(String::new());
    }
    Ok(if name.is_none() { names(&memory::decode_json(&raw)?, terminal) } else { values(&answer, terminal) })
}

fn names(answer: &TagNamesV2, terminal: Terminal) -> String {
    let mut out = String::new();
    for scope in &answer.scopes {
        let prefix = if scope.name == "intrinsic" { String::new() } else { format!("{}.", scope.name) };
        for tag in &scope.tags {
            Line::new(&format!("{prefix}{tag}")).end(terminal, &mut out);
        }
    }
    out
}

fn values(answer: &TagValuesV2, terminal: Terminal) -> String {
    let mut out = String::new();
    // Values of different types may have one text.
    let mut shown = HashSet::new();
    let texts = answer.tag_values.iter().map(|value| &value.value);
    for text in texts.filter(|text| shown.insert(*text)) {
        Line::new(text).end(terminal, &mut out);
    }
    out
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::response::message;
    use crate::{Options, QUERY_API};

    #[tokio::test]
    async fn an_empty_name_is_refused_without_a_request() {
        let api = Api::new(QUERY_API, &Options::default()).unwrap();
        for name in ["", " ", ".."] {
            let error = run(&api, Some(name), "", &Period::default(), Terminal::default()).await.unwrap_err();
            assert!(error.to_string().starts_with(&format!("{name:?} is not an attribute name")), "{error}");
        }
    }

    #[test]
    fn names_carry_their_scope_and_values_stand_alone() {
        let terminal = Terminal::default();
        let answer = json!({"scopes": [
            {"name": "resource", "tags": ["service.name"]},
            {"name": "intrinsic", "tags": ["duration"]},
        ]});
        assert_eq!(names(&message(answer), terminal), "resource.service.name\nduration\n");
        let answer = json!({"tagValues": [{"type": "string", "value": "two\nlines"}]});
        assert_eq!(values(&message(answer), terminal), "two\\nlines\n");
        let answer = json!({"tagValues": [{"type": "int", "value": "1"}, {"type": "float", "value": "1"}]});
        assert_eq!(values(&message(answer), terminal), "1\n");
        assert_eq!(values(&TagValuesV2::default(), terminal), "");
    }
}

//! The URL at which a person sees in the web UI what a tool has answered.
//! Guarantee: it has only what the agent has sent, and no text of spans. The page reads words again.

use reqwest::Url;
use vivace_endpoint::request::lookup::pasted_trace;
use vivace_traceql_syntax::ast::{Attribute, Field, Pipeline};

use super::arguments::Arguments;
use super::call::{Call, START, TRACE_ID, WINDOW};

/// Maximum length of a link. A longer one would take the room of the answer's other notes.
const LINK_BYTES_MAX: usize = 500;

/// A path of the page, and its parameters but for time, scope and tenant.
struct View {
    path: String,
    parameters: Vec<(&'static str, String)>,
}

/// `typed` are the arguments before their words became TraceQL. None if the page has no such view.
pub(super) fn link(tool: &str, typed: &Arguments, call: &Call) -> Option<Url> {
    let mut url = call.api.page.clone()?;
    let View { path, mut parameters } = view_of(tool, typed)?;

    if typed.text(TRACE_ID).is_none() {
        let mut range = call.range().ok()?;
        if tool == "why" && path == "explain" && call.arguments.text(START).is_none() {
            range.start = range.end.before(WINDOW);
        }
        parameters.push(("from", range.start.as_millis().to_string()));
        parameters.push(("to", range.end.as_millis().to_string()));
        parameters.extend(call.resources().ok()?.parameters());
    }
    if call.api.engine.has_tenants() {
        let tenants: Vec<_> = call.caller.tenants().iter().map(ToString::to_string).collect();
        parameters.push(("tenant", tenants.join("|")));
    }

    url.set_path(&format!("{}/{path}", url.path().trim_end_matches('/')));
    if !parameters.is_empty() {
        url.query_pairs_mut().extend_pairs(parameters);
    }
    (url.as_str().len() <= LINK_BYTES_MAX).then_some(url)
}

fn view_of(tool: &str, typed: &Arguments) -> Option<View> {
    let has = |name: &str| typed.named(name).is_some();
    let query = ("query", "q");

    if let Some(id) = typed.text(TRACE_ID) {
        // The page does not complete the start of an id.
        let pasted = pasted_trace(id).ok().filter(|pasted| pasted.prefix_query().is_none())?;
        return Some(View::new(&format!("trace/{}", pasted.id()), typed, &[("span_id", "span")]));
    }

    Some(match tool {
        "why" if has("query") || has("baseline") || has("baseline_query") => explanation(typed)?,
        "why" | "services" if has("service") => View::new("service", typed, &[("service", "name")]),
        "why" | "services" => View::new("", typed, &[]),
        "service_map" => View::new("services", typed, &[("service", "around")]),
        "checkup" => View::new("checkup", typed, &[]),
        "search" | "metrics" | "attribute_values" => View::new("search", typed, &[query, ("order", "order")]),
        "table" => table(typed),
        "compare" => View::new("explain", typed, &[query]).with("view", "attributes").with("by", "auto"),
        _ => return None,
    })
}

fn table(typed: &Arguments) -> View {
    let names = [("query", "q"), ("by", "by"), ("columns", "columns"), ("target", "target")];
    let view = View::new("search", typed, &names).with("view", typed.named("rows").unwrap_or("groups"));
    let Some(sort) = typed.named("sort") else { return view };

    match sort.strip_suffix(" asc") {
        Some(column) => view.with("sort", column).with("asc", "1"),
        None => view.with("sort", sort.trim_end_matches(" desc")),
    }
}

fn explanation(typed: &Arguments) -> Option<View> {
    let view = View::new(
        "explain",
        typed,
        &[("query", "q"), ("baseline", "baseline"), ("baseline_query", "baselineQuery")],
    );
    let Some(service) = typed.named("service") else { return Some(view) };

    // The page has no parameter that narrows words to a service.
    let has_query = typed.named("query").or(typed.named("baseline_query")).is_some();
    (!has_query)
        .then(|| view.with("q", &Pipeline::filter([Attribute::service().equals(service)]).to_string()))
}

impl View {
    /// `names` are those of arguments, each with its name on the page.
    fn new(path: &str, typed: &Arguments, names: &[(&str, &'static str)]) -> Self {
        let given =
            names.iter().filter_map(|(argument, name)| Some((*name, typed.named(argument)?.to_owned())));
        Self { path: path.to_owned(), parameters: given.collect() }
    }

    fn with(mut self, name: &'static str, value: &str) -> Self {
        self.parameters.push((name, value.to_owned()));
        self
    }
}

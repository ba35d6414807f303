//! `vivace trace`: finds and prints a trace.
//! Owns: parsing ids, prefixes of ids and URLs. Does not own: rendering (`tree`).

mod tree;

use anyhow::{Context, Result, bail};
use prost::Message;
use reqwest::Url;
use vivace_model::{Clock, SystemClock};
use vivace_proto::tempopb::TraceByIdResponse;

use self::tree::{Node, Tree};
use super::api::{Api, QUERY_API};
use super::period::{Period, parameters};
use super::terminal::{Line, Style, Terminal};
use super::{Options, list};

/// Hex digits of an id.
const DIGITS: usize = 32;
/// Most traces to name if a prefix is ambiguous.
const NAMED_MAX: usize = 5;

/// Fetches a trace and draws it; also returns the address of its web page.
pub(super) async fn run(input: &str, options: Options, terminal: Terminal) -> Result<(String, Option<Url>)> {
    let (endpoint, id) = parse(input)?;
    let api = Api::new(QUERY_API, &Options { endpoint: endpoint.or(options.endpoint), ..options })?;
    let id = if id.len() < DIGITS { complete_id(&api, id).await? } else { id };
    if api.json {
        return Ok((format!("{:#}\n", api.json(&["api", "v2", "traces", &id], &Vec::new()).await?), None));
    }
    let answer = fetch(&api, &id).await?;
    let nodes = nodes(&answer);
    if nodes.is_empty() {
        bail!("there is no trace {id}");
    }
    let mut shown = Tree::new(nodes, terminal).draw(&id);
    if !answer.message.is_empty() {
        Line::new("partial: ").add(Style::Plain, &answer.message).end(terminal, &mut shown);
    }
    Ok((shown, api.page(&["trace", &format!("{id:0>DIGITS$}")], &Vec::new())))
}

/// The server, if a URL was given, and the id or its prefix in lower case.
fn parse(input: &str) -> Result<(Option<String>, String)> {
    let input = input.trim();
    let path = input.split(['?', '#']).next().unwrap_or_default().trim_end_matches('/');
    let of_address = path.rsplit_once('/').and_then(|(before, id)| {
        let endpoint = before.strip_suffix("/trace").or_else(|| Some(before.rsplit_once("/api/")?.0))?;
        Some((Some(endpoint.to_owned()), id))
    });
    let (endpoint, id) = of_address.unwrap_or((None, input));
    if id.is_empty() || id.len() > DIGITS || !id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        bail!(
            "{input:?} is no trace: give its id of {DIGITS} hex digits, the start of it, or its address such as \
             http://localhost:3200/trace/ID"
        );
    }
    Ok((endpoint, id.to_ascii_lowercase()))
}

/// The id itself if such a trace exists, as leading zeros may be missing; otherwise the only trace with this prefix.
async fn complete_id(api: &Api, start: String) -> Result<String> {
    if !nodes(&fetch(api, &start).await?).is_empty() {
        return Ok(start);
    }
    let hour = Period::default().range_or_hour(SystemClock.now())?;
    let mut parameters = parameters(Some(&hour));
    parameters.push(("q", format!(r#"{{ trace:id =~ "{start}.*" }}"#)));
    parameters.push(("limit", (NAMED_MAX + 1).to_string()));
    let answer = api.json(&["api", "search"], &parameters).await?;
    // Answers to searches leave out leading zeros.
    let id = |id: &str| format!("{id:0>DIGITS$}");
    let ids: Vec<_> =
        list(&answer, "traces").iter().filter_map(|trace| trace["traceID"].as_str()).map(id).collect();
    only(ids, &start)
}

fn only(mut ids: Vec<String>, start: &str) -> Result<String> {
    match ids.len() {
        0 => bail!("there is no trace {start}, and none of the last hour whose id starts like that"),
        1 => Ok(ids.remove(0)),
        count => {
            let more = if count > NAMED_MAX { ", …" } else { "" };
            ids.truncate(NAMED_MAX);
            bail!("several traces start with {start}: {}{more}. Give more of the id.", ids.join(", "))
        }
    }
}

async fn fetch(api: &Api, id: &str) -> Result<TraceByIdResponse> {
    let body = api.get(&["api", "v2", "traces", id], &Vec::new(), "application/protobuf").await?;
    TraceByIdResponse::decode(body.as_slice()).context("the server's answer is no trace")
}

fn nodes(answer: &TraceByIdResponse) -> Vec<Node> {
    let resources = answer.trace.iter().flat_map(|trace| &trace.resource_spans);
    resources.flat_map(Node::of_resource).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_taken_as_people_paste_them() {
        const ID: &str = "59fd4727add96d414b22ceec91762d51";
        let parsed = |text: &str| parse(text).unwrap();
        assert_eq!(parsed(&format!(" {} ", ID.to_uppercase())), (None, ID.into()));
        assert_eq!(parsed("59fd"), (None, "59fd".into()));
        let address = format!("http://localhost:3200/api/v2/traces/{ID}");
        assert_eq!(parsed(&address), (Some("http://localhost:3200".into()), ID.into()));
        let address = format!("https://a.example/tempo/api/traces/{ID}/?start=1");
        assert_eq!(parsed(&address), (Some("https://a.example/tempo".into()), ID.into()));
        for server in ["http://localhost:3200", "https://a.example/api/proxy/trace"] {
            let address = format!("{server}/trace/{ID}?span=00f067aa0ba902b7&from=/api/x#top");
            assert_eq!(parsed(&address), (Some(server.into()), ID.into()));
        }
        for wrong in ["", "xyz", "http://localhost:3200/", &format!("{ID}0"), "http://localhost/api/search"] {
            assert!(parse(wrong).unwrap_err().to_string().contains("32 hex digits"), "{wrong}");
        }
    }

    #[test]
    fn the_start_of_an_id_has_to_be_of_one_trace() {
        let of = |count: usize| only((0..count).map(|number| format!("a{number}")).collect(), "a");
        assert_eq!(of(1).unwrap(), "a0");
        assert!(of(0).unwrap_err().to_string().contains("none of the last hour"));
        assert!(of(2).unwrap_err().to_string().contains("start with a: a0, a1. Give more"));
        assert!(of(6).unwrap_err().to_string().contains("a4, …. Give more"));
    }
}

//! Finds the query API that knows the spans of the server to which an import sends.
//! Guarantee: no other server is asked, unless `--endpoint` names it. Its spans would be left out by mistake.

use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use reqwest::Url;

use super::duplicates::TABLE_OF_SPANS;
use super::sender::{Target, otlp_url};
use crate::Options;
use crate::api::{Api, QUERY_API};

const UNCHECKED: &str = "nothing was imported, because the server cannot be asked which spans it has";

/// Returns the API if it lists spans for this caller.
pub(super) async fn checked(api: Api) -> Result<Api> {
    let request = api.client.get(TABLE_OF_SPANS).query(&[("since", "1s"), ("limit", "1")]);
    let response = request.send().await.map_err(|error| api.explain(error));
    response.with_context(|| format!("{UNCHECKED} (that needs the permission `read`)"))?;
    Ok(api)
}

/// The API of the server at `--to`: the `usual` one if that has this port, or else the same address, as behind a
/// gateway. None for a collector.
pub(super) async fn of_target(target: &Target, usual: Api, options: &Options) -> Result<Option<Api>> {
    let is_on_same_host = host(usual.client.get("/").url()) == host(target.url());
    if is_on_same_host && otlp_url(&usual).await.is_ok_and(|url| url.port() == target.url().port()) {
        return checked(usual).await.map(Some);
    }

    let endpoint = Some(target.url().as_str().trim_end_matches("/v1/traces").to_owned());
    let api = Api::new(QUERY_API, &Options { endpoint, ..options.clone() })?;
    if api.client.get("/api/echo").send().await.is_ok() {
        return checked(api).await.map(Some);
    }

    let is_vivace = target.limits.retention.is_some();
    ensure!(!is_vivace, "{UNCHECKED}: name its query API with --endpoint, and use a token that may `read`");
    crate::print_error(
        "vivace: spans that the server has may be stored twice, unless --endpoint names its query API",
    );
    Ok(None)
}

/// The host of a URL, with one name for all loopback addresses.
fn host(url: &Url) -> &str {
    let host = url.host_str().unwrap_or_default();
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    if address.is_ok_and(|address| address.is_loopback()) { "localhost" } else { host }
}

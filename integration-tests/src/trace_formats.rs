//! Fetches a trace in each format that the API has.

use anyhow::{Result, ensure};
use serde_json::Value;
use vivace_api::{Client, PROTOBUF};
use vivace_model::TraceId;

use crate::canonical::{Canonical, canonical};
use crate::canonical_json::canonical_from_json;

/// The trace from both versions of the API in both protobuf and JSON, each with the name of its format.
///
/// # Errors
/// If a request fails, or its response does not have Tempo's format.
pub async fn every_format(client: &Client, id: TraceId) -> Result<[(&'static str, Canonical); 4]> {
    let get = async |route: &str, accept: &str| {
        let answer = client.get(&format!("{route}/{id}")).header("accept", accept).send().await?;
        let kind = answer.header("content-type").unwrap_or_default();
        ensure!(kind.starts_with(accept), "asked for {accept} and got {kind:?}");
        Ok(answer)
    };
    let v1: Value = get("/api/traces", "application/json").await?.json()?;
    let v2: Value = get("/api/v2/traces", "application/json").await?.json()?;
    Ok([
        ("v1 protobuf", canonical(&get("/api/traces", PROTOBUF).await?.protobuf()?)),
        ("v1 JSON", canonical_from_json(&v1["batches"])?),
        ("v2 protobuf", canonical(&client.trace(id).await?)),
        ("v2 JSON", canonical_from_json(&v2["trace"]["resourceSpans"])?),
    ])
}

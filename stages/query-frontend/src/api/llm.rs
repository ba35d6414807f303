//! The API about calls of language models: their sessions, and their tokens and cost.
//! Owns: routes and parameters. [`sessions()`] and [`usage()`] know nothing of HTTP.
//!
//! ```text
//! dialect: attributes in use ─► calls: metrics pipelines ─► groups: joined by trace ─► sessions, usage
//! ```

mod amount;
mod calls;
mod dialect;
mod groups;
mod sessions;
mod text;
mod totals;
mod usage;

use axum::http::Uri;
use axum::response::Response;
use axum::routing::get;

pub(crate) use self::sessions::{Session, SessionsRequest, sessions};
pub(crate) use self::totals::Totals;
pub(crate) use self::usage::{UsageRequest, usage};
use super::common::params::Params;
use super::common::serving::Route;
use super::common::summaries::scanner::Scanner;
use crate::QueryError;

const ROWS_DEFAULT: u32 = 50;
const ROWS_MAX: u32 = 10_000;

pub(crate) fn routes() -> Vec<Route> {
    vec![("/api/llm/sessions", get(get_sessions)), ("/api/llm/usage", get(get_usage))]
}

async fn get_sessions(uri: Uri, scanner: Scanner) -> Result<Response, QueryError> {
    let params = Params::of(&uri)?;
    let request =
        SessionsRequest { query: params.get("q"), text: params.get("text"), limit: limit(&params)? };
    scanner.answer("llm sessions", sessions(&scanner, request)).await
}

async fn get_usage(uri: Uri, scanner: Scanner) -> Result<Response, QueryError> {
    let params = Params::of(&uri)?;
    let by = params.get("by").unwrap_or("model").parse()?;
    let request = UsageRequest { by, query: params.get("q"), limit: limit(&params)? };
    scanner.answer("llm usage", usage(&scanner, request)).await
}

fn limit(params: &Params) -> Result<usize, QueryError> {
    Ok(params.count("limit", ROWS_DEFAULT, ROWS_MAX)? as usize)
}

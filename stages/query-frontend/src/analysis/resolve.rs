//! The parameters of `/api/search/resolve`.

use axum::response::Response;
use vivace_analysis::resolve::{self, TypedSearch};
use vivace_input::NamedTrace;
use vivace_query::compute;

use crate::error::ApiError;
use crate::request::ApiRequest;
use crate::request::lookup::pasted_trace;
use crate::response::encoded_body::encode_json;

pub(super) async fn resolve(
    ApiRequest { api, caller, params, .. }: ApiRequest,
) -> Result<Response, ApiError> {
    let text = params.get("q").unwrap_or_default();

    let resolution = if params.flag("onlyId")? {
        let text = text.to_owned();
        let trace_id = compute(move || pasted_trace(&text)).await?.id();
        resolve::of_traces(&[NamedTrace { trace_id, span_id: None }])
    } else {
        let search = TypedSearch {
            text,
            range: params.range_or_since(api.now())?,
            keeps_range: params.flag("keepRange")?,
            environment: params.get("environment"),
        };
        resolve::resolve(&api.engine, &caller, search).await?
    };

    Ok(encode_json(resolution, &api).await?)
}

//! Builds and sends requests.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use reqwest::{StatusCode, Url};
use tokio::time::Instant;
use vivace_model::{ByteSize, TenantId, TraceId};
use vivace_proto::otlp::trace::TracesData;
use vivace_proto::tempopb::TraceByIdResponse;

use crate::error::ApiError;
use crate::login::Login;
use crate::messages::{InstantResponse, SearchResponse, Trace};
use crate::response::Response;

/// The media type of protobuf responses.
pub const PROTOBUF: &str = "application/protobuf";
/// The request header whose value `off` leaves the remote source out of an answer.
pub const REMOTE_HEADER: &str = "x-vivace-history";
/// The request header whose value `allow` declares that the client shows the warnings of a partial answer.
pub const PARTIAL_HEADER: &str = "x-vivace-partial";
const FORM: &str = "application/x-www-form-urlencoded";
/// Longest query string that is tried in a URL. The crate `http` takes no URL above 64 KiB.
const URL_QUERY_BYTES_MAX: usize = 60 << 10;
/// A body of unknown length is in a buffer that doubles, and the allocator keeps the earlier ones for a while.
const GROWING_COPIES: usize = 2;

/// Gets a line of a response while it arrives.
type Watch<'a> = &'a mut (dyn FnMut(&[u8]) + Send);

/// A client of one server. It accepts partial answers, so check [`Response::warnings`]. Clones share their connections.
#[derive(Clone, Debug)]
pub struct Client {
    http: reqwest::Client,
    base: Url,
    /// The tenant of all requests; several as `a|b`.
    pub tenant: Option<String>,
    /// Timeout of each request; two minutes by default.
    pub timeout: Duration,
    /// Whether answers may include the server's remote source, as they do by default.
    pub remote: bool,
    /// The most memory that the body of a response may take; unlimited by default.
    pub body_bytes_max: usize,
    /// Whether [`Self::trace`] and [`Self::count`] accept an answer that warns of lost spans; not by default.
    pub accepts_losses: bool,
    /// The login of all requests; none by default.
    pub login: Option<Arc<dyn Login>>,
}

/// A request, which can be sent many times.
#[derive(Clone, Debug)]
#[must_use]
pub struct Request {
    client: Client,
    url: Url,
    headers: Vec<(&'static str, String)>,
}

impl Client {
    /// A client of the server at `http://host:port`, which a path prefix may follow.
    pub fn new(base: &str) -> Result<Self, ApiError> {
        Self::with_http(reqwest::Client::new(), base)
    }

    /// Like [`Self::new`], over an HTTP client that has certificates or credentials.
    pub fn with_http(http: reqwest::Client, base: &str) -> Result<Self, ApiError> {
        let url = Url::parse(base).ok().filter(|url| !url.cannot_be_a_base());
        let base = url.ok_or_else(|| ApiError::Url(base.to_owned()))?;
        Ok(Self {
            http,
            base,
            tenant: None,
            timeout: Duration::from_mins(2),
            remote: true,
            body_bytes_max: usize::MAX,
            accepts_losses: false,
            login: None,
        })
    }

    /// A request for a percent-encoded path, such as `/api/search` or `/ready?detail`.
    pub fn get(&self, path: &str) -> Request {
        let (path, query) = path.split_once('?').map_or((path, None), |(path, query)| (path, Some(query)));
        let mut request = self.get_segments(&[]);
        request.url.set_path(&format!("{}{path}", self.base.path().trim_end_matches('/')));
        request.url.set_query(query.or(self.base.query()));
        request
    }

    /// A request for a path whose segments may contain any character.
    pub fn get_segments(&self, path: &[&str]) -> Request {
        let mut url = self.base.clone();
        url.path_segments_mut().expect("the URL is a base").pop_if_empty().extend(path);
        let tenant = self.tenant.clone().map(|tenant| (TenantId::HEADER, tenant));
        let remote = (!self.remote).then(|| (REMOTE_HEADER, "off".to_owned()));
        let partial = (PARTIAL_HEADER, "allow".to_owned());
        Request {
            client: self.clone(),
            url,
            headers: tenant.into_iter().chain(remote).chain([partial]).collect(),
        }
    }

    /// Looks up a trace; it has no spans if it does not exist. A partial trace is an error.
    pub async fn trace(&self, id: TraceId) -> Result<TracesData, ApiError> {
        let response = self.get(&format!("/api/v2/traces/{id}")).header("accept", PROTOBUF).send().await?;
        match response.protobuf()? {
            TraceByIdResponse { status: 1.., message, .. } if !self.accepts(&message) => {
                Err(ApiError::Partial { path: response.path, text: message })
            }
            TraceByIdResponse { trace: Some(trace), .. } => {
                Ok(TracesData { resource_spans: trace.resource_spans })
            }
            _ => Err(response.malformed("it lacks the field `trace`, which Grafana requires")),
        }
    }

    /// Searches for traces with matching spans.
    pub async fn search(&self, query: &str, seconds: Range<u64>) -> Result<Vec<Trace>, ApiError> {
        let response = self.get("/api/search").query(&[("q", query)]).during(&seconds).send().await?;
        Ok(response.json::<SearchResponse>()?.traces)
    }

    /// The value of a metrics query with one series, or 0 without any. A partial answer is an error.
    pub async fn count(&self, query: &str, seconds: Range<u64>) -> Result<u64, ApiError> {
        let response = self.get("/api/metrics/query").query(&[("q", query)]).during(&seconds).send().await?;
        let InstantResponse { series, details } = response.json()?;
        match series.as_slice() {
            _ if details.is_partial() && !self.accepts(&details.message) => {
                Err(ApiError::Partial { path: response.path, text: details.message })
            }
            [] => Ok(0),
            [only] => Ok(only.value.0 as u64),
            _ => Err(response.malformed("it has several series")),
        }
    }

    /// Whether a partial answer with these warnings is good enough.
    fn accepts(&self, warnings: &str) -> bool {
        self.accepts_losses && warnings.starts_with(crate::messages::LOST_SPANS) && !warnings.contains("; ")
    }
}

impl Request {
    /// Adds query parameters.
    pub fn query(mut self, parameters: &[(&str, impl AsRef<str>)]) -> Self {
        for (name, value) in parameters {
            self.url.query_pairs_mut().append_pair(name, value.as_ref());
        }
        self
    }

    /// Adds a time range, in seconds since the epoch.
    pub fn during(self, seconds: &Range<u64>) -> Self {
        self.query(&[("start", seconds.start.to_string()), ("end", seconds.end.to_string())])
    }

    /// Adds a header.
    pub fn header(mut self, name: &'static str, value: &str) -> Self {
        self.headers.push((name, value.to_owned()));
        self
    }

    /// The URL, including any credentials of the client's base.
    pub const fn url(&self) -> &Url {
        &self.url
    }

    /// Sends the request. Any status but 200 is an error.
    pub async fn send(&self) -> Result<Response, ApiError> {
        self.send_unchecked().await?.error_for_status()
    }

    /// Sends the request, and returns a response of any status.
    pub async fn send_unchecked(&self) -> Result<Response, ApiError> {
        self.read(None).await
    }

    /// As [`Self::send_unchecked`], for an answer in lines that replace each other. `watch` gets the newest line
    /// whenever one has arrived, and the response keeps none before it.
    pub async fn send_watching(&self, watch: Watch<'_>) -> Result<Response, ApiError> {
        self.read(Some(watch)).await
    }

    /// Sends the request as a POST with this body, and returns a response of any status.
    pub async fn post_unchecked(&self, body: Bytes) -> Result<Response, ApiError> {
        self.exchange(self.client.http.post(self.url.clone()).body(body), None).await
    }

    /// Sends a GET. If its URL is too long for the server or a proxy, it posts the parameters as a form.
    async fn read(&self, mut watch: Option<Watch<'_>>) -> Result<Response, ApiError> {
        let form = self.url.query().unwrap_or_default();
        if form.len() <= URL_QUERY_BYTES_MAX {
            let response =
                Box::pin(self.exchange(self.client.http.get(self.url.clone()), reborrow(&mut watch))).await?;
            if !matches!(
                response.status,
                StatusCode::URI_TOO_LONG | StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE
            ) {
                return Ok(response);
            }
        }

        // The form replaces this invalid query. A server that ignores forms refuses it, and does not list all traces.
        let mut url = self.url.clone();
        url.set_query(
            self.url.query_pairs().any(|(name, _)| name == "q").then_some("q=%7Btoo-long-for-a-URL"),
        );
        let request = self.client.http.post(url).header("content-type", FORM).body(form.to_owned());
        Box::pin(self.exchange(request, watch)).await
    }

    /// Sends the request, and once more if its login had to be renewed.
    async fn exchange(
        &self,
        request: reqwest::RequestBuilder,
        mut watch: Option<Watch<'_>>,
    ) -> Result<Response, ApiError> {
        let Some(login) = &self.client.login else {
            return Box::pin(self.exchange_once(request, watch)).await;
        };

        let repetition = request.try_clone();
        let sent = login.headers()?;
        let response =
            Box::pin(self.exchange_once(request.headers(sent.clone()), reborrow(&mut watch))).await?;

        if response.status == StatusCode::UNAUTHORIZED
            && let Some(repetition) = repetition
            && login.renew(&sent, &response).await?
        {
            let renewed = login.headers()?;
            return Box::pin(self.exchange_once(repetition.headers(renewed), watch)).await;
        }
        Ok(response)
    }

    async fn exchange_once(
        &self,
        request: reqwest::RequestBuilder,
        watch: Option<Watch<'_>>,
    ) -> Result<Response, ApiError> {
        let request = request.timeout(self.client.timeout);
        let request =
            self.headers.iter().fold(request, |request, (name, value)| request.header(*name, value));

        let path = self.url.path().to_owned();
        let sent = Instant::now();
        let failed = |source| ApiError::Transport { path: path.clone(), source };
        let mut response = request.send().await.map_err(failed)?;

        let status = response.status();
        let headers = std::mem::take(response.headers_mut());
        let watch = watch.filter(|_| status.is_success());
        let Some(body) = read_body(response, self.client.body_bytes_max, watch).await.map_err(failed)? else {
            return Err(ApiError::TooLarge { path });
        };

        Ok(Response { path, status, headers, body, millis: sent.elapsed().as_secs_f64() * 1e3 })
    }
}

fn reborrow<'a>(watch: &'a mut Option<Watch<'_>>) -> Option<Watch<'a>> {
    match watch {
        Some(watch) => Some(&mut **watch),
        None => None,
    }
}

/// None if the body would take more memory than `bytes_max`.
async fn read_body(
    mut response: reqwest::Response,
    bytes_max: usize,
    mut watch: Option<Watch<'_>>,
) -> reqwest::Result<Option<Bytes>> {
    let announced = response.content_length().map_or(0, |bytes| ByteSize(bytes).as_usize());
    let mut body = Vec::new();
    if announced > bytes_max || body.try_reserve_exact(announced).is_err() {
        return Ok(None);
    }

    while let Some(chunk) = response.chunk().await? {
        let bytes = body.len() + chunk.len();
        if bytes > announced && bytes.saturating_mul(GROWING_COPIES) > bytes_max {
            return Ok(None);
        }
        body.extend_from_slice(&chunk);

        if let Some(watch) = &mut watch
            && chunk.contains(&b'\n')
        {
            watch(newest_line(&mut body));
        }
    }

    Ok(Some(body.into()))
}

/// Removes all lines before the last complete one, and returns that.
fn newest_line(body: &mut Vec<u8>) -> &[u8] {
    let last_break = |bytes: &[u8]| bytes.iter().rposition(|byte| *byte == b'\n');
    let end = last_break(body).unwrap_or(0);
    let start = last_break(&body[..end]).map_or(0, |position| position + 1);

    body.drain(..start);
    &body[..end - start]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_line_and_what_follows_it_are_kept() {
        let mut body = b"one\ntwo\nthr".to_vec();
        assert_eq!(newest_line(&mut body), b"two");

        body.extend(b"ee\n");
        assert_eq!(newest_line(&mut body), b"three");
        assert_eq!(body, b"three\n");
    }
}

//! The terminal's use of the API client: options, printed warnings, and errors that say which option to set.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use anyhow::{Context, Result, anyhow, bail};
use reqwest::{StatusCode, Url};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use vivace_api::{ApiError, Client, PROTOBUF, Request, Response};
use vivace_model::{ErrorCode, TraceId};

use super::certificates::TOKEN_VARIABLE;
use super::output::{Output, print_with};
use super::session::Session;
use super::session::store::LoginFile;
use super::terminal::{printable, printable_lines};
use super::{ENDPOINT_DEFAULT, Options, indented, memory};

/// The query API.
pub const QUERY_API: Endpoint = Endpoint {
    name: "the port of the query API",
    default: ENDPOINT_DEFAULT,
    option: "--endpoint or VIVACE_ENDPOINT",
    server: VIVACE,
    has_logins: true,
};
/// The query API of a Tempo that Vivace is compared with.
pub(super) const TEMPO_API: Endpoint =
    Endpoint { option: TEMPO.address, server: TEMPO, has_logins: false, ..QUERY_API };
/// Where spans are sent.
pub(super) const OTLP_PORT: Endpoint = Endpoint {
    name: "the port of OTLP over HTTP",
    default: "http://localhost:4318",
    option: "--to",
    server: Server { address: "--to", ..VIVACE },
    has_logins: false,
};
/// The admin port.
pub(super) const ADMIN_PORT: Endpoint = Endpoint {
    name: "the admin port",
    default: "http://localhost:3210",
    option: "--endpoint",
    server: VIVACE,
    has_logins: false,
};

const VIVACE: Server = Server { name: "Vivace", address: "--endpoint", ca: "--ca", token: TOKEN_VARIABLE };
const TEMPO: Server =
    Server { name: "Tempo", address: "the first argument", ca: "--tempo-ca", token: "TEMPO_TOKEN" };

/// The media type of most answers.
pub(super) const JSON: &str = "application/json";

/// Longest query string of a link. The web UI reads a longer one from the fragment, which no server has to accept.
const LINK_QUERY_BYTES_MAX: usize = 4000;

const TRUNCATED: &str =
    "the answer is partial, as it reached a limit of the server: narrow the query or its time range";

/// What commands ask, and how people give its address.
#[derive(Clone, Copy, Debug)]
pub struct Endpoint {
    name: &'static str,
    default: &'static str,
    option: &'static str,
    server: Server,
    /// Whether `vivace login` signs in there.
    has_logins: bool,
}

/// What advice calls a server, and the options for its address, its CA and its token.
#[derive(Clone, Copy, Debug)]
struct Server {
    name: &'static str,
    address: &'static str,
    ca: &'static str,
    token: &'static str,
}

impl Endpoint {
    /// The URL that was given. An empty string means the default, like an empty setting.
    pub fn address(self, given: &str) -> Result<Url> {
        let text = if given.trim().is_empty() { self.default } else { given.trim() };
        parse_address(text, self.default, self.option)
    }
}

/// An endpoint of a server.
#[derive(Debug)]
pub(super) struct Api {
    pub(super) client: Client,
    endpoint: Endpoint,
    /// The server's URL, for messages.
    pub(super) name: String,
    /// Whether answers are to be printed as they are.
    pub(super) json: bool,
    /// The options by which another command reaches the same server and tenant, but for secrets.
    pub(super) options: Parameters,
    /// Whether any answer so far has lacked something.
    is_partial: AtomicBool,
    /// Whether notes were printed. The further requests of a command would repeat them.
    has_notes: AtomicBool,
}

/// The error of a request that got a 404.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct UnknownRoute(String);

/// What the terminal itself reads of a trace in JSON.
#[derive(Default, Deserialize)]
#[serde(default)]
struct TraceHead {
    trace: Option<Resources>,
    status: Value,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Resources {
    resource_spans: Option<Vec<IgnoredAny>>,
}

/// Query parameters.
pub(super) type Parameters = Vec<(&'static str, String)>;

impl Api {
    pub(super) fn new(endpoint: Endpoint, options: &Options) -> Result<Self> {
        let address = endpoint.address(options.endpoint.as_deref().unwrap_or_default())?;
        let http = options.certificates.for_http(reqwest::Client::builder())?;
        let http = http.build().context("failed to set up HTTP")?;
        let mut client = Client::with_http(http, address.as_str())?;
        client.tenant.clone_from(&options.tenant);
        client.body_bytes_max = memory::budget();
        let name = server_name(address.clone());

        if endpoint.has_logins
            && options.certificates.token().is_none()
            && let Some(file) = LoginFile::of(&name)
        {
            client.login =
                Some(Arc::new(Session { file, address, certificates: options.certificates.clone() }));
        }

        let mut repeated = options.certificates.file_options();
        repeated.extend(options.endpoint.as_ref().map(|_| ("--endpoint", name.clone())));
        repeated.extend(options.tenant.clone().map(|tenant| ("--tenant", tenant)));

        let is_partial = AtomicBool::new(false);
        let has_notes = AtomicBool::new(false);
        Ok(Self { client, endpoint, name, json: options.json, options: repeated, is_partial, has_notes })
    }

    /// The output that was rendered from the answers so far. It is partial if any of them was.
    pub(super) fn output(&self, text: String, page: Option<Url>) -> Output {
        Output { text, page, is_partial: self.is_partial() }
    }

    /// Whether any answer so far has lacked something.
    pub(super) fn is_partial(&self) -> bool {
        self.is_partial.load(Relaxed)
    }

    /// Notes a gap that no header names. The caller says what is missing.
    pub(super) fn note_partial(&self) {
        self.is_partial.store(true, Relaxed);
    }

    /// The URL of a view of the web UI; none if the output is JSON.
    pub(super) fn page(&self, path: &[&str], parameters: &Parameters) -> Option<Url> {
        let tenant = self.client.tenant.as_ref().map(|tenant| ("tenant", tenant));
        let request = self.client.get_segments(path).query(parameters).query(tenant.as_slice());
        let mut url = without_credentials(request.url().clone());
        if let Some(query) = request.url().query().filter(|query| query.len() > LINK_QUERY_BYTES_MAX) {
            url.set_query(None);
            url.set_fragment(Some(&format!("?{query}")));
        }
        (!self.json).then_some(url)
    }

    /// Requests a message in JSON.
    pub(super) async fn json<T: DeserializeOwned>(
        &self,
        path: &[&str],
        parameters: &[(&str, String)],
    ) -> Result<T> {
        memory::decode_json(&self.get(path, parameters, JSON).await?)
    }

    /// The same for a message that the command can do without. Neither a failure nor a warning is reported.
    pub(super) async fn optional_json<T: DeserializeOwned>(
        &self,
        path: &[&str],
        parameters: &Parameters,
    ) -> Option<T> {
        let response = self.request(path, parameters, JSON).send_unchecked().await.ok()?;
        memory::decode_json(&response.error_for_status().ok()?).ok()
    }

    /// Sends a message in JSON.
    pub(super) async fn post(&self, path: &[&str], message: &impl Serialize) -> Result<Response> {
        let request = self.request(path, &[], JSON).header("content-type", JSON);
        let response = request.post_unchecked(serde_json::to_vec(message)?.into()).await;

        // An unknown route has the same status, but no code.
        if let Ok(refusal) = &response
            && refusal.header(ErrorCode::HEADER).as_deref() == Some(ErrorCode::NotFound.name())
        {
            bail!("{}", printable(&refusal.text()));
        }
        self.checked(response)
    }

    /// Prints the server's response for `--json`, with the fields that no type has.
    pub(super) async fn print_json(&self, path: &[&str], parameters: &Parameters) -> Result<()> {
        print_indented(&self.get(path, parameters, JSON).await?)
    }

    /// The request for a trace in protobuf.
    pub(super) fn trace_request(&self, id: TraceId) -> Request {
        self.client.get(&format!("/api/v2/traces/{id}")).header("accept", PROTOBUF)
    }

    /// Prints a trace for `--json`. Without any span, it prints the response, which says why, and fails.
    pub(super) async fn print_trace_json(&self, id: TraceId) -> Result<()> {
        let answer = self.get(&["api", "v2", "traces", &id.to_string()], &[], JSON).await?;
        let TraceHead { trace, status } = answer.json()?;
        print_indented(&answer)?;

        if trace.and_then(|trace| trace.resource_spans).is_none_or(|resources| resources.is_empty()) {
            bail!("there is no trace {id}");
        }

        // Tempo says only here that it has cut a trace.
        if status == "PARTIAL" {
            self.note_partial();
        }

        Ok(())
    }

    /// The last line of a streamed search, the only kind that has exact durations. `watch` gets those before it.
    pub(super) async fn search(
        &self,
        parameters: &Parameters,
        mut watch: impl FnMut(&[u8]) + Send,
    ) -> Result<Response> {
        let accept = "application/x-ndjson;refusals=inline;timeouts=inline, application/json";
        let request = self.request(&["api", "search"], parameters, accept);
        Ok(self.checked(request.send_watching(&mut watch).await)?.last_line())
    }

    /// Sends a request, and prints the warnings of its response.
    pub(super) async fn get(
        &self,
        path: &[&str],
        parameters: &[(&str, String)],
        accept: &str,
    ) -> Result<Response> {
        self.checked(self.request(path, parameters, accept).send_unchecked().await)
    }

    fn request(&self, path: &[&str], parameters: &[(&str, String)], accept: &str) -> Request {
        self.client.get_segments(path).query(parameters).header("accept", accept)
    }

    /// Prints the warnings of a response, and turns a refusal into an error.
    fn checked(&self, response: Result<Response, ApiError>) -> Result<Response> {
        let response = response.map_err(|error| self.explain(error))?;

        for gap in gaps(&response) {
            crate::print_error(&format!("vivace: {}", printable(&gap)));
            self.note_partial();
        }

        let notes: Vec<_> = response.notes().collect();
        if !notes.is_empty() && !self.has_notes.swap(true, Relaxed) {
            crate::print_error(&format!("note: {}", printable(&notes.join("; "))));
        }

        response.error_for_status().map_err(|error| self.explain(error))
    }

    /// Adds advice to an error of the client.
    pub(super) fn explain(&self, error: ApiError) -> anyhow::Error {
        match error {
            ApiError::Transport { source, .. } => self.unreached(&source),
            ApiError::Refused { status: StatusCode::NOT_FOUND, .. } => anyhow!(UnknownRoute(format!(
                "{} does not know this request. Is it {}? Set {}.",
                self.name, self.endpoint.name, self.endpoint.option
            ))),
            ApiError::Refused { status: StatusCode::FORBIDDEN, path, .. }
                if path.contains("/api/status/overview") =>
            {
                anyhow!("the status needs a credential with the verb `admin` and all tenants")
            }
            ApiError::Refused { status, code, text, .. } => {
                anyhow!(self.refused(status, code.as_deref(), &text))
            }
            ApiError::TooLarge { .. } => memory::exceeded_by("the answer"),
            other => other.into(),
        }
    }

    /// The error if there is no response, with advice.
    fn unreached(&self, error: &reqwest::Error) -> anyhow::Error {
        let (endpoint, option, reason) = (&self.name, self.endpoint.option, innermost(error));
        let Server { name: server, address, ca, .. } = self.endpoint.server;

        if error.is_connect() && endpoint.starts_with("https") {
            anyhow!(
                "cannot connect to {endpoint} ({reason}). Does {server} run there with TLS? Set {ca} to the CA of its certificate, and {address} to a host name in that certificate."
            )
        } else if error.is_connect() {
            anyhow!("cannot connect to {endpoint} ({reason}). Is {server} running? Set {option}.")
        } else if error.is_timeout() {
            anyhow!(
                "{endpoint} did not answer within {} s. Narrow the query or its time range.",
                self.client.timeout.as_secs()
            )
        } else {
            let tls = if endpoint.starts_with("https") {
                String::new()
            } else {
                format!(", or begin {address} with https:// if it uses TLS")
            };
            anyhow!("{endpoint} returned an incomplete response ({reason}). Try again{tls}.")
        }
    }

    /// The error for a refused request, with advice.
    fn refused(&self, status: StatusCode, code: Option<&str>, text: &str) -> String {
        let endpoint = &self.name;
        // A person who may not enter gets their claims, one on each line.
        let text = if status == StatusCode::FORBIDDEN {
            printable_lines(text).into()
        } else {
            printable(text.trim())
        };
        let token = self.endpoint.server.token;

        match status {
            StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY if !text.is_empty() => {
                text.into_owned()
            }
            StatusCode::UNAUTHORIZED if code == Some(ErrorCode::TenantMissing.name()) => {
                format!("{endpoint} requires a tenant (header X-Scope-OrgID). Set --tenant.")
            }
            // Tempo and proxies do not say which of the two they lack.
            StatusCode::UNAUTHORIZED if code.is_none() => {
                format!("{endpoint} refuses: {text}. Set {token} or --tenant.")
            }
            StatusCode::UNAUTHORIZED => format!("{endpoint} refuses: {text}. Set {token}."),
            _ if text.is_empty() => format!("{endpoint} answered {status}"),
            StatusCode::GATEWAY_TIMEOUT if code == Some(ErrorCode::Timeout.name()) => {
                format!("{endpoint} answered {status}: {}", timeout_message(&text))
            }
            _ => format!("{endpoint} answered {status}: {text}"),
        }
    }
}

/// The server's message for a timeout, with advice.
pub(super) fn timeout_message(text: &str) -> String {
    format!("{}. Shorten the time range, or narrow the query", text.trim_end_matches('.'))
}

/// What a response lacks, by its headers. An estimate from a sample lacks nothing: the query has asked for it.
pub(super) fn gaps(response: &Response) -> impl Iterator<Item = String> {
    let truncated = response.header("x-vivace-truncated").map(|_| TRUNCATED.to_owned());
    response.warnings().chain(truncated)
}

/// Prints an answer in JSON with line breaks.
pub(super) fn print_indented(response: &Response) -> Result<()> {
    let json = response.json()?;
    print_with(|out| indented::write(out, json))
}

/// An address with or without `http://`. The error has an example, and names the option.
pub fn parse_address(text: &str, example: &str, option: &str) -> Result<Url> {
    let scheme = if text.contains("://") { "" } else { "http://" };
    match Url::parse(&format!("{scheme}{text}")) {
        Ok(url) if ["http", "https"].contains(&url.scheme()) => Ok(url),
        _ => bail!("{text:?} is not the URL of a server, such as {example}: set {option}"),
    }
}

/// The URL by which messages and logins name a server.
pub(super) fn server_name(address: Url) -> String {
    without_credentials(address).as_str().trim_end_matches('/').to_owned()
}

/// Messages and links get copied to other people.
fn without_credentials(mut url: Url) -> Url {
    url.set_password(None).and_then(|()| url.set_username("")).expect("an HTTP URL has a host");
    url
}

/// The innermost cause, which is the most specific.
fn innermost(error: &(dyn Error + 'static)) -> String {
    let cause = std::iter::successors(Some(error), |&cause| cause.source()).last().unwrap_or(error);
    match cause.downcast_ref::<io::Error>() {
        Some(error) if error.raw_os_error().is_some() => error.kind().to_string(),
        _ => cause.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_need_no_scheme() {
        let parsed =
            |text| QUERY_API.address(text).map(|url| url.to_string()).map_err(|error| error.to_string());
        assert_eq!(parsed("localhost:3200").unwrap(), "http://localhost:3200/");
        assert_eq!(parsed(" ").unwrap(), "http://localhost:3200/");
        assert_eq!(parsed("https://traces.example/tempo").unwrap(), "https://traces.example/tempo");
        for wrong in ["http://", "ftp://host", "a b"] {
            assert!(parsed(wrong).unwrap_err().contains("VIVACE_ENDPOINT"), "{wrong}");
        }
    }

    #[test]
    fn the_page_is_below_the_endpoint_and_has_no_credentials() {
        let page = |json| {
            let endpoint = Some("https://me:secret@traces.example/tempo/".into());
            let options = Options { endpoint, json, tenant: Some("shop".into()), ..Options::default() };
            let api = Api::new(QUERY_API, &options).unwrap();
            api.page(&["search"], &vec![("q", "{ a && b }".into())]).map(String::from)
        };
        assert_eq!(
            page(false).unwrap(),
            "https://traces.example/tempo/search?q=%7B+a+%26%26+b+%7D&tenant=shop"
        );
        assert_eq!(page(true), None);
    }

    #[tokio::test]
    async fn errors_are_one_line_that_says_what_to_do() {
        let not_listening = tokio::net::TcpSocket::new_v4().unwrap();
        not_listening.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let nobody = not_listening.local_addr().unwrap();
        let endpoint = Some(format!("http://me:secret@{nobody}"));
        let options = Options { endpoint, ..Options::default() };
        let api = Api::new(QUERY_API, &options).unwrap();
        let error = api.print_json(&["api", "echo"], &Vec::new()).await.unwrap_err();
        assert_eq!(
            format!("{error:#}"),
            format!(
                "cannot connect to http://{nobody} (connection refused). Is Vivace running? Set --endpoint or VIVACE_ENDPOINT."
            )
        );
        let status = Api::new(ADMIN_PORT, &options).unwrap().print_json(&[], &Vec::new()).await.unwrap_err();
        assert!(status.to_string().ends_with("Is Vivace running? Set --endpoint."), "{status}");
        let refused = |status, text| api.refused(status, None, text);
        let missing = api.refused(StatusCode::UNAUTHORIZED, Some("tenant_missing"), "");
        assert!(missing.ends_with("(header X-Scope-OrgID). Set --tenant."), "{missing}");
        let missing =
            api.refused(StatusCode::UNAUTHORIZED, Some("unauthenticated"), "credentials are missing\n");
        assert!(missing.ends_with("credentials are missing. Set VIVACE_TOKEN."), "{missing}");
        assert_eq!(refused(StatusCode::BAD_REQUEST, "invalid\x1b query\n"), "invalid\\u{1b} query");
        assert!(
            refused(StatusCode::SERVICE_UNAVAILABLE, "starting")
                .ends_with("answered 503 Service Unavailable: starting")
        );
    }
}

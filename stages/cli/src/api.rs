//! Requests to the query API, and to the port for operators.

use std::error::Error;
use std::io;

use anyhow::{Context, Result, anyhow, bail};
use reqwest::{Client, StatusCode, Url, header};
use serde_json::Value;
use vivace_model::TenantId;

use super::certificates::TOKEN_VARIABLE;
use super::terminal::printable;
use super::{ENDPOINT_DEFAULT, Options};

/// Timeout of a request.
const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(120);

/// Header that names the files that a response lacks.
const DAMAGED_BLOCKS: &str = "x-vivace-damaged-blocks";
/// Header that says why a response lacks spans of the old Tempo.
const HISTORY_GAP: &str = "x-vivace-history-gap";
/// Says why else an answer is partial.
const WARNING: &str = "x-vivace-warning";
/// How a server begins its answer to a request without a tenant.
const NO_TENANT: &str = "no org id";

/// The query API.
pub const QUERY_API: Endpoint =
    Endpoint { name: "the query API", default: ENDPOINT_DEFAULT, option: "--endpoint or VIVACE_ENDPOINT" };
/// What a process tells its operators.
pub(super) const OPERATORS: Endpoint =
    Endpoint { name: "operators", default: "http://localhost:3210", option: "--endpoint" };

/// What commands ask, and how people give its address.
#[derive(Clone, Copy, Debug)]
pub struct Endpoint {
    name: &'static str,
    default: &'static str,
    option: &'static str,
}

impl Endpoint {
    /// The address that was given. An empty text means the default, like an empty setting.
    pub fn address(self, given: &str) -> Result<Url> {
        let text = if given.trim().is_empty() { self.default } else { given.trim() };
        parse_address(text, self.default, self.option)
    }
}

/// An endpoint of a server.
#[derive(Debug)]
pub(super) struct Api {
    client: Client,
    endpoint: Endpoint,
    address: Url,
    pub(super) tenant: Option<String>,
    /// Whether answers may have parts of the old Tempo.
    history: bool,
    /// Whether answers are to be printed as they are.
    pub(super) json: bool,
}

/// Query parameters.
pub(super) type Parameters = Vec<(&'static str, String)>;

impl Api {
    pub(super) fn new(endpoint: Endpoint, options: &Options) -> Result<Self> {
        let address = endpoint.address(options.endpoint.as_deref().unwrap_or_default())?;
        let client = options.certificates.for_http(Client::builder().timeout(TIMEOUT))?;
        let client = client.build().context("failed to set up HTTP")?;
        Ok(Self {
            client,
            endpoint,
            address,
            tenant: options.tenant.clone(),
            history: true,
            json: options.json,
        })
    }

    /// Makes the server answer with its own spans alone.
    pub(super) fn without_history(self) -> Self {
        Self { history: false, ..self }
    }

    /// The server's name in error messages.
    fn name(&self) -> &str {
        self.address.as_str().trim_end_matches('/')
    }

    fn url(&self, path: &[&str], parameters: &Parameters) -> Url {
        let mut url = self.address.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().extend(path);
        }
        if !parameters.is_empty() {
            url.query_pairs_mut().extend_pairs(parameters);
        }
        url
    }

    /// The address of a view of the web page, without credentials, as it is passed on; none for output as JSON.
    pub(super) fn page(&self, path: &[&str], parameters: &Parameters) -> Option<Url> {
        let tenant = self.tenant.iter().map(|tenant| ("tenant", tenant.clone()));
        let mut url = self.url(path, &parameters.iter().cloned().chain(tenant).collect());
        url.set_password(None).and_then(|()| url.set_username("")).ok()?;
        (!self.json).then_some(url)
    }

    /// A JSON answer.
    pub(super) async fn json(&self, path: &[&str], parameters: &Parameters) -> Result<Value> {
        let body = self.get(path, parameters, "application/json").await?;
        serde_json::from_slice(&body).context("the server's answer is no JSON")
    }

    /// The last of the lines of JSON that a search sends while it runs.
    pub(super) async fn last_line(&self, path: &[&str], parameters: &Parameters) -> Result<Value> {
        let body = self.get(path, parameters, "application/x-ndjson, application/json").await?;
        let line = body.trim_ascii_end().rsplit(|byte| *byte == b'\n').next().unwrap_or_default();
        let answer: Value = serde_json::from_slice(line).context("the server's answer is no JSON")?;
        if let Some(message) = answer["error"]["message"].as_str() {
            bail!("{}", printable(message));
        }
        Ok(answer)
    }

    /// An answer of any type. The path is given by its segments, so that any of them may hold a slash.
    pub(super) async fn get(&self, path: &[&str], parameters: &Parameters, accept: &str) -> Result<Vec<u8>> {
        let mut request = self.client.get(self.url(path, parameters)).header(header::ACCEPT, accept);
        if let Some(tenant) = &self.tenant {
            request = request.header(TenantId::HEADER, tenant);
        }
        if !self.history {
            request = request.header("x-vivace-history", "off");
        }
        let answer = request.send().await.map_err(|error| self.unreached(&error))?;
        let status = answer.status();
        if let Some(files) = answer.headers().get(DAMAGED_BLOCKS) {
            let files = String::from_utf8_lossy(files.as_bytes());
            crate::print_error(&format!(
                "vivace: the answer is partial, these files are damaged: {}",
                printable(&files)
            ));
        }
        for note in
            [HISTORY_GAP, WARNING].into_iter().filter_map(|name| answer.headers().get(name)?.to_str().ok())
        {
            crate::print_error(&format!("vivace: {note}"));
        }
        let body = answer.bytes().await.map_err(|error| self.unreached(&error))?;
        if status != StatusCode::OK {
            bail!("{}", self.refused(status, &String::from_utf8_lossy(&body)));
        }
        Ok(body.into())
    }

    /// The error if there is no response, with advice.
    fn unreached(&self, error: &reqwest::Error) -> anyhow::Error {
        let (endpoint, option, reason) = (self.name(), self.endpoint.option, innermost(error));
        if error.is_connect() && endpoint.starts_with("https") {
            anyhow!(
                "cannot connect to {endpoint} ({reason}). Does Vivace run there with TLS? Set --ca to the authority of its certificate, and --endpoint to a name that is in it."
            )
        } else if error.is_connect() {
            anyhow!("cannot connect to {endpoint} ({reason}). Is Vivace running? Set {option}.")
        } else if error.is_timeout() {
            anyhow!(
                "{endpoint} did not answer within {} s. Ask for less, or for a shorter time.",
                TIMEOUT.as_secs()
            )
        } else {
            let tls = if endpoint.starts_with("https") {
                ""
            } else {
                ", or begin --endpoint with https:// if it uses TLS"
            };
            anyhow!("{endpoint} returned an incomplete response ({reason}). Try again{tls}.")
        }
    }

    /// The error for a refused request, with advice.
    fn refused(&self, status: StatusCode, text: &str) -> String {
        let (endpoint, text) = (self.name(), printable(text.trim()));
        match status {
            StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY if !text.is_empty() => {
                text.into_owned()
            }
            StatusCode::UNAUTHORIZED if text.starts_with(NO_TENANT) => {
                format!("{endpoint} requires a tenant (header X-Scope-OrgID). Set --tenant.")
            }
            StatusCode::UNAUTHORIZED => format!("{endpoint} refuses: {text}. Set {TOKEN_VARIABLE}."),
            StatusCode::NOT_FOUND => {
                let Endpoint { name, option, .. } = self.endpoint;
                format!("{endpoint} does not know this request. Is it the port of {name}? Set {option}.")
            }
            _ if text.is_empty() => format!("{endpoint} answered {status}"),
            _ => format!("{endpoint} answered {status}: {text}"),
        }
    }
}

/// An address with or without `http://`. The error has an example, and names the option.
pub fn parse_address(text: &str, example: &str, option: &str) -> Result<Url> {
    let scheme = if text.contains("://") { "" } else { "http://" };
    match Url::parse(&format!("{scheme}{text}")) {
        Ok(url) if ["http", "https"].contains(&url.scheme()) => Ok(url),
        _ => bail!("{text:?} is no address of a server, such as {example}: set {option}"),
    }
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
    use vivace_model::TenantError;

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
        let nobody = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let endpoint = Some(format!("http://{nobody}"));
        let options = Options { endpoint, ..Options::default() };
        let api = Api::new(QUERY_API, &options).unwrap();
        let error = api.json(&["api", "echo"], &Vec::new()).await.unwrap_err();
        assert_eq!(
            format!("{error:#}"),
            format!(
                "cannot connect to http://{nobody} (connection refused). Is Vivace running? Set --endpoint or VIVACE_ENDPOINT."
            )
        );
        let status = Api::new(OPERATORS, &options).unwrap().json(&[], &Vec::new()).await.unwrap_err();
        assert!(status.to_string().ends_with("Is Vivace running? Set --endpoint."), "{status}");
        let refused = |status, text| api.refused(status, text);
        let no_tenant = TenantError::Missing.to_string();
        let missing = refused(StatusCode::UNAUTHORIZED, &no_tenant);
        assert!(missing.ends_with("(header X-Scope-OrgID). Set --tenant."), "{missing}");
        let missing = refused(StatusCode::UNAUTHORIZED, "credentials are missing\n");
        assert!(missing.ends_with("credentials are missing. Set VIVACE_TOKEN."), "{missing}");
        assert_eq!(refused(StatusCode::BAD_REQUEST, "invalid\x1b query\n"), "invalid\\u{1b} query");
        assert!(
            refused(StatusCode::SERVICE_UNAVAILABLE, "starting")
                .ends_with("answered 503 Service Unavailable: starting")
        );
    }
}

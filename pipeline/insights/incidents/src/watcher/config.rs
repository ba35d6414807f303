//! Settings of the watch for incidents.

use std::collections::BTreeMap;

use reqwest::Url;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};
use vivace_model::{Secret, SettingError, TenantId, settings};
use vivace_runtime::configured_header;
use vivace_traceql_evaluation::VisibleSpans;
use vivace_traceql_syntax::ast::FieldExpr;

const ALERTS_PATH: &str = "/api/v2/alerts";
/// The labels that identify an incident. Settings cannot replace them.
const OWN_LABELS: [&str; 9] = [
    "alertname",
    "incident",
    "instance",
    "service",
    "service_namespace",
    "dependency",
    "kind",
    "severity",
    "tenant",
];
/// The labels that come from resource attributes by default, each with its attribute.
const LABEL_ATTRIBUTES: [(&str, &str); 2] = [("namespace", "k8s.namespace.name"), ("team", "team")];

/// The form in which a destination takes messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    Alertmanager,
    Webhook,
    Slack,
}

impl Format {
    /// Its name in records and metrics.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Alertmanager => "alertmanager",
            Self::Webhook => "webhook",
            Self::Slack => "slack",
        }
    }
}

settings! {
    /// Settings of the watch for incidents, which query-frontends keep.
    pub struct IncidentsConfig: "VIVACE_INCIDENTS_" {
        /// Alertmanager that gets urgent incidents, such as `http://alertmanager:9093`; all replicas, with commas.
        alertmanager_url: Secret = Secret::default(),
        /// Headers of requests to Alertmanager, as `NAME=VALUE`, such as `X-Scope-OrgID=shop`.
        alertmanager_headers: Vec<Secret> = Vec::new(),
        /// Name each alert after its tenant, environment, service and dependency or rule, so that no inhibit rule lets
        /// it suppress an unrelated one. Otherwise all are named `VivaceIncident`.
        service_in_alert_name: bool = true,
        /// Labels of all alerts, as `LABEL=VALUE`. A value from the spans takes precedence.
        labels: Vec<String> = Vec::new(),
        /// Labels from resource attributes, as `LABEL=ATTRIBUTE`. They add to `namespace=k8s.namespace.name` and
        /// `team=team`, or replace them.
        label_attributes: Vec<String> = Vec::new(),
        /// URL that gets urgent incidents as JSON.
        webhook_url: Secret = Secret::default(),
        /// Headers of requests to that URL, as `NAME=VALUE`, such as `Authorization=Bearer TOKEN`.
        webhook_headers: Vec<Secret> = Vec::new(),
        /// Incoming webhook of Slack, or of a chat that takes its format.
        slack_url: Secret = Secret::default(),
        /// URL at which people open the web page, for messages and agents. Empty: this host and its HTTP port.
        page_url: String = String::new(),
        /// Send only the incidents of these deployment environments. Empty: all.
        environments: Vec<String> = Vec::new(),
        /// Spans that cause no incident, as a TraceQL filter on counted attributes: `{ span.http.route = "/export" }`.
        ignored_spans: String = String::new(),
        /// Watch only these tenants. Empty: all.
        tenants: Vec<String> = Vec::new(),
        /// Look for incidents in the background, for messages, stable ids and `vivace_incidents_open`.
        watch: bool = true,
    }
}

impl IncidentsConfig {
    /// Checks the settings.
    ///
    /// # Errors
    /// What is wrong, beginning with the name of the setting. It has no secret.
    pub fn validate(&self) -> Result<(), SettingError> {
        let has_destination = !self.destination_urls()?.is_empty();
        if has_destination && !self.watch {
            return Err("WATCH is false, so the destinations would get nothing".into());
        }

        if !self.page_url.is_empty() {
            http_url("PAGE_URL", &self.page_url)?;
        }
        for tenant in &self.tenants {
            tenant.trim().parse::<TenantId>().map_err(|error| format!("TENANTS has {tenant:?}: {error}"))?;
        }

        self.headers(Format::Alertmanager)?;
        self.headers(Format::Webhook)?;
        check_labels("LABELS", &self.labels)?;
        check_labels("LABEL_ATTRIBUTES", &self.label_attributes)?;
        self.ignored()?;
        Ok(())
    }

    /// The condition of the spans that detection leaves out.
    pub(crate) fn ignored(&self) -> Result<Option<FieldExpr>, String> {
        if self.ignored_spans.trim().is_empty() {
            return Ok(None);
        }

        // Like a mask, it must be decided by each span alone.
        vivace_traceql_syntax::parse(&self.ignored_spans)
            .map_err(|error| format!("IGNORED_SPANS: {error}"))?;
        let filter =
            VisibleSpans::parse(&self.ignored_spans).ok().and_then(|spans| spans.limit_filter(None).ok());
        filter.map(Some).ok_or_else(|| {
            "IGNORED_SPANS must be a single { … } on resource.…, span.…, name, kind or status".into()
        })
    }

    /// The resource attributes that labels come from.
    pub(super) fn attributes(&self) -> Vec<String> {
        self.attributes_by_label().into_values().map(str::to_owned).collect()
    }

    pub(super) fn attributes_by_label(&self) -> BTreeMap<&str, &str> {
        let mut attributes = BTreeMap::from(LABEL_ATTRIBUTES);
        for (label, attribute) in self.label_attributes.iter().filter_map(|text| pair(text)) {
            attributes.insert(label, attribute.strip_prefix("resource.").unwrap_or(attribute));
        }
        attributes
    }

    pub(super) fn fixed_labels(&self) -> impl Iterator<Item = (&str, &str)> {
        self.labels.iter().filter_map(|text| pair(text))
    }

    /// Each destination has its own, so that none gets the token of another.
    pub(super) fn headers(&self, format: Format) -> Result<HeaderMap, String> {
        let (setting, texts) = match format {
            Format::Alertmanager => ("ALERTMANAGER_HEADERS", &self.alertmanager_headers),
            Format::Webhook => ("WEBHOOK_HEADERS", &self.webhook_headers),
            Format::Slack => return Ok(HeaderMap::new()),
        };
        let headers: Option<_> = texts.iter().map(|text| header(text.reveal())).collect();
        headers.ok_or_else(|| format!("{setting} must be a list of NAME=VALUE"))
    }

    /// Whether the incidents of this environment are sent.
    pub(super) fn sends(&self, environment: Option<&str>) -> bool {
        self.environments.is_empty() || self.environments.iter().any(|name| Some(name.trim()) == environment)
    }

    /// The URL of each destination, with its format.
    pub(super) fn destination_urls(&self) -> Result<Vec<(Format, Url)>, String> {
        let mut urls = Vec::new();
        for text in self.alertmanager_url.reveal().split(',').filter(|text| !text.trim().is_empty()) {
            let mut url = http_url("ALERTMANAGER_URL", text)?;
            let prefix = url.path().trim_end_matches('/').trim_end_matches(ALERTS_PATH);
            url.set_path(&format!("{prefix}{ALERTS_PATH}"));
            urls.push((Format::Alertmanager, url));
        }

        let webhooks = [
            (Format::Webhook, "WEBHOOK_URL", &self.webhook_url),
            (Format::Slack, "SLACK_URL", &self.slack_url),
        ];
        for (format, setting, text) in webhooks.into_iter().filter(|(.., text)| !text.is_empty()) {
            urls.push((format, http_url(setting, text.reveal())?));
        }
        Ok(urls)
    }

    /// Why nobody would hear of a tenant's alerts, by the settings of this process.
    pub fn unheard(&self, tenant: &TenantId) -> Option<String> {
        let reason = if !self.watch || !self.watches(tenant) {
            "alerts are not evaluated, because VIVACE_INCIDENTS_WATCH or VIVACE_INCIDENTS_TENANTS leaves this tenant \
             unwatched"
        } else if self.destination_urls().is_ok_and(|urls| urls.is_empty()) {
            "alerts show on the start page, but nobody gets a message until the server has \
             VIVACE_INCIDENTS_ALERTMANAGER_URL, VIVACE_INCIDENTS_SLACK_URL or VIVACE_INCIDENTS_WEBHOOK_URL"
        } else {
            return None;
        };
        Some(reason.to_owned())
    }

    pub(super) fn watches(&self, tenant: &TenantId) -> bool {
        self.tenants.is_empty() || self.tenants.iter().any(|name| name.trim() == tenant.as_str())
    }
}

fn http_url(setting: &str, text: &str) -> Result<Url, String> {
    let url = Url::parse(text.trim()).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    url.ok_or_else(|| format!("{setting} must be a URL that begins with http:// or https://"))
}

fn pair(text: &str) -> Option<(&str, &str)> {
    let (name, value) = text.split_once('=')?;
    (!value.trim().is_empty()).then(|| (name.trim(), value.trim()))
}

fn header(text: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = pair(text)?;
    configured_header(name, value)
}

/// Alertmanager would refuse every alert for one invalid name.
fn check_labels(setting: &str, texts: &[String]) -> Result<(), String> {
    for text in texts {
        let (name, _) = pair(text).unwrap_or_default();
        if !name.starts_with(|first: char| first.is_ascii_alphabetic())
            || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
        {
            return Err(format!(
                "{setting} has {text:?}: write LABEL=…, with letters, digits and _ in LABEL"
            ));
        }
        if OWN_LABELS.contains(&name) {
            return Err(format!("{setting} has the label {name}, which Vivace sets itself"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_value_of_a_header_need_not_be_ascii() {
        let (_, value) = header("x-team=Zürich").unwrap();
        assert_eq!(value.as_bytes(), "Zürich".as_bytes());
    }

    #[test]
    fn settings_are_checked_without_showing_a_secret() {
        let valid = IncidentsConfig::default;
        let secret = |text: &str| Secret::from(text.to_owned());
        for (config, expected) in [
            (IncidentsConfig { slack_url: secret("hooks.example/SECRET"), ..valid() }, "SLACK_URL must be"),
            (
                IncidentsConfig { slack_url: secret("https://hooks.example/"), watch: false, ..valid() },
                "WATCH",
            ),
            (IncidentsConfig { webhook_headers: vec![secret("Key: SECRET")], ..valid() }, "WEBHOOK_HEADERS"),
            (IncidentsConfig { labels: vec!["severity=page".into()], ..valid() }, "LABELS has the label"),
            (IncidentsConfig { label_attributes: vec!["a.b=c".into()], ..valid() }, "LABEL_ATTRIBUTES has"),
            (IncidentsConfig { ignored_spans: "{ name = ".into(), ..valid() }, "IGNORED_SPANS:"),
            (IncidentsConfig { ignored_spans: "{ } >> { }".into(), ..valid() }, "IGNORED_SPANS must be"),
        ] {
            let problem = config.validate().unwrap_err().to_string();
            assert!(problem.starts_with(expected) && !problem.contains("SECRET"), "{problem}");
        }
    }

    #[test]
    fn all_alertmanagers_get_their_path_and_only_they_get_their_headers() {
        let config = IncidentsConfig {
            alertmanager_url: "http://a:9093/, http://b/prefix/api/v2/alerts".to_owned().into(),
            alertmanager_headers: vec!["Authorization=Basic YQ==".to_owned().into()],
            ..IncidentsConfig::default()
        };
        let urls = config.destination_urls().unwrap();
        let urls: Vec<_> = urls.iter().map(|(_, url)| url.as_str()).collect();
        assert_eq!(urls, ["http://a:9093/api/v2/alerts", "http://b/prefix/api/v2/alerts"]);

        assert_eq!(config.headers(Format::Alertmanager).unwrap()["authorization"], "Basic YQ==");
        assert!(config.headers(Format::Webhook).unwrap().is_empty());
    }
}

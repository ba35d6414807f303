//! Settings of the watch for incidents.

use reqwest::Url;
use vivace_model::{Secret, TenantId, settings};

const ALERTS_PATH: &str = "/api/v2/alerts";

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
        /// URL that gets urgent incidents as JSON.
        webhook_url: Secret = Secret::default(),
        /// Incoming webhook of Slack, or of a chat that takes its format.
        slack_url: Secret = Secret::default(),
        /// URL at which people open the web page, for links in messages. Empty: this host and its HTTP port.
        page_url: String = String::new(),
        /// Watch each of these deployment environments apart. Empty: all spans together.
        environments: Vec<String> = Vec::new(),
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
    pub fn validate(&self) -> Result<(), String> {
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
        Ok(())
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

    pub(super) fn watches(&self, tenant: &TenantId) -> bool {
        self.tenants.is_empty() || self.tenants.iter().any(|name| name.trim() == tenant.as_str())
    }
}

fn http_url(setting: &str, text: &str) -> Result<Url, String> {
    let url = Url::parse(text.trim()).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    url.ok_or_else(|| format!("{setting} must be a URL that begins with http:// or https://"))
}

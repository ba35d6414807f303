//! The environment variables of the three clouds.
//! Owns: which of them reach the client library, and refusing values that it would panic or hang on.

use reqwest::Url;

/// Name and value.
pub(crate) type Variable = (String, String);

/// How messages name the endpoint in the key of a Google service account.
const GCS_BASE_URL: &str = "the service account's gcs_base_url";

/// The variables of one cloud.
pub(crate) struct Cloud {
    prefix: &'static str,
    /// URLs of the store.
    endpoints: &'static [&'static str],
    /// URLs of services that give credentials. They may be plain HTTP.
    services: &'static [&'static str],
    /// Switches that allow an endpoint with plain HTTP.
    allow_http: &'static [&'static str],
}

pub(crate) const AWS: Cloud = Cloud {
    prefix: "AWS_",
    endpoints: &["AWS_ENDPOINT", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"],
    services: &["AWS_ENDPOINT_URL_STS", "AWS_METADATA_ENDPOINT", "AWS_CONTAINER_CREDENTIALS_FULL_URI"],
    allow_http: &["AWS_ALLOW_HTTP"],
};

pub(crate) const GOOGLE: Cloud = Cloud {
    prefix: "GOOGLE_",
    endpoints: &["GOOGLE_BASE_URL"],
    services: &[GCS_BASE_URL],
    allow_http: &["GOOGLE_ALLOW_HTTP"],
};

pub(crate) const AZURE: Cloud = Cloud {
    prefix: "AZURE_",
    endpoints: &["AZURE_STORAGE_ENDPOINT", "AZURE_ENDPOINT"],
    // Container Apps and App Service set the first.
    services: &["IDENTITY_ENDPOINT", "AZURE_IDENTITY_ENDPOINT", "AZURE_MSI_ENDPOINT"],
    allow_http: &["AZURE_ALLOW_HTTP", "AZURE_STORAGE_USE_EMULATOR"],
};

/// All variables of the process.
pub(crate) fn of_process() -> Vec<Variable> {
    let all = std::env::vars_os();
    all.filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?))).collect()
}

impl Cloud {
    /// The variables of this cloud; a later one overrides an earlier one with the same meaning.
    pub(crate) fn select(&self, all: &[Variable]) -> Result<Vec<Variable>, String> {
        let has_prefix = |name: &str| name.to_ascii_uppercase().starts_with(self.prefix);
        // Secrets and `.env` files bring line ends and spaces along, on which the library panics.
        let trimmed = all.iter().map(|(name, value)| (name.clone(), value.trim().to_owned()));
        // An empty variable is like none: the library would take it for an empty URL.
        let ours = |(name, value): &Variable| {
            !value.is_empty() && (has_prefix(name) || is_one_of(name, self.services))
        };
        let mut variables: Vec<_> = trimmed.filter(ours).collect();
        variables.sort_by_key(|(name, _)| has_prefix(name));
        self.check_urls(&variables)?;
        Ok(variables)
    }

    /// The library panics at a URL without a scheme, and refuses plain HTTP at each request unless it is allowed.
    fn check_urls(&self, variables: &[Variable]) -> Result<(), String> {
        let allows_http =
            variables.iter().any(|(name, value)| is_one_of(name, self.allow_http) && is_on(value));
        let of_keys: Vec<_> = variables.iter().filter_map(url_in_service_account).collect();
        for (name, value) in variables.iter().chain(&of_keys) {
            let is_endpoint = is_one_of(name, self.endpoints);
            if !is_endpoint && !is_one_of(name, self.services) {
                continue;
            }
            // Refuse credentials in a URL without a scheme, too: the message about the scheme would show them.
            if value.contains('@') {
                return Err(format!("{name} must not have credentials in it"));
            }
            if let Some(wrong) = value.chars().find(|c| !c.is_ascii_graphic() || "<>`{}\"\\".contains(*c)) {
                return Err(format!("{name} {value:?} is not a URL: it has the character {wrong:?}"));
            }
            match Url::parse(value).as_ref().map(Url::scheme) {
                Ok("http") if is_endpoint && !allows_http => {
                    return Err(format!(
                        "{name} {value:?} is plain HTTP, so blocks would be sent without encryption: use https://, or \
                         allow that with {}=true",
                        self.allow_http[0]
                    ));
                }
                Ok("http" | "https") if value.contains("://") && !value.contains(":///") => {}
                Err(error) if value.contains("://") => {
                    return Err(format!("{name} {value:?} is not a URL: {error}"));
                }
                _ => return Err(format!("{name} {value:?} must begin with https:// or http://")),
            }
        }
        Ok(())
    }
}

/// The endpoint that a key for an emulator names. The library reports a key that cannot be read.
fn url_in_service_account((name, value): &Variable) -> Option<Variable> {
    let key = match name.to_ascii_uppercase().as_str() {
        "GOOGLE_SERVICE_ACCOUNT_KEY" => value.clone(),
        "GOOGLE_SERVICE_ACCOUNT" | "GOOGLE_SERVICE_ACCOUNT_PATH" => std::fs::read_to_string(value).ok()?,
        _ => return None,
    };
    let key: serde_json::Value = serde_json::from_str(&key).ok()?;
    Some((GCS_BASE_URL.to_owned(), key["gcs_base_url"].as_str()?.to_owned()))
}

/// Whether the library takes the value of a switch for true.
pub(crate) fn is_on(value: &str) -> bool {
    is_one_of(value, &["1", "true", "on", "yes", "y"])
}

fn is_one_of(text: &str, known: &[&str]) -> bool {
    known.iter().any(|known| known.eq_ignore_ascii_case(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_url_reaches_the_library_that_it_would_panic_on() {
        let select = |name: &str, value: &str| GOOGLE.select(&[(name.into(), value.into())]);
        assert_eq!(
            select("GOOGLE_BASE_URL", " https://localhost:1 \r\n").unwrap()[0].1,
            "https://localhost:1"
        );
        for wrong in ["https://localhost/a b", "https://${HOST}", "https:/localhost", "https:///localhost"] {
            assert!(select("GOOGLE_BASE_URL", wrong).unwrap_err().starts_with("GOOGLE_BASE_URL"), "{wrong}");
        }
        assert!(select("GOOGLE_BASE_URL", "https://localhost:1x").unwrap_err().contains("port"));
        let key = select("GOOGLE_SERVICE_ACCOUNT_KEY", r#"{"gcs_base_url":"localhost:1"}"#);
        assert!(key.unwrap_err().contains(r#"gcs_base_url "localhost:1" must begin"#));
    }

    #[test]
    fn endpoints_of_all_clouds_need_a_scheme_and_plain_http_a_switch() {
        for (cloud, name, switch) in [
            (AWS, "AWS_ENDPOINT_URL", "AWS_ALLOW_HTTP"),
            (GOOGLE, "GOOGLE_BASE_URL", "GOOGLE_ALLOW_HTTP"),
            (AZURE, "AZURE_STORAGE_ENDPOINT", "AZURE_ALLOW_HTTP"),
        ] {
            let problem = |address: &str, allowed: &str| {
                cloud.select(&[(name.into(), address.into()), (switch.into(), allowed.into())]).err()
            };
            let expected = format!("{name} \"localhost:1/a\" must begin with https:// or http://");
            assert_eq!(problem("localhost:1/a", "true"), Some(expected));
            assert!(problem("http://localhost:1", "").unwrap().ends_with(&format!("{switch}=true")));
            assert_eq!(
                (problem("http://localhost:1", "true"), problem("https://localhost:1", "")),
                (None, None)
            );
        }
    }
}

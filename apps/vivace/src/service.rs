//! Reads the settings of all stages for `vivace service`, `vivace access` and `vivace health`.
//! Does not own: these commands (`vivace_service`).

use std::path::Path;

use anyhow::Result;
use vivace_runtime::{ConfigError, Environment};
use vivace_service::{DeletionRules, ServiceSettings, SettingNames, SettingsReader, Variables};

use crate::settings::Settings;
use crate::tls::TlsConfig;
use crate::{disk, overrides};

/// Reads variables with the code of a start.
#[derive(Debug)]
pub(crate) struct StartReader;

impl SettingsReader for StartReader {
    fn names(&self) -> Result<SettingNames> {
        let (_, settings) = Settings::load(Environment::new([]))?;
        Ok(SettingNames {
            all: settings.into_iter().map(|setting| setting.variable).collect(),
            refuse_unknown,
        })
    }

    fn read(&self, variables: &Variables) -> Result<ServiceSettings> {
        Ok(for_service(load(variables)?))
    }

    fn read_checked(&self, variables: &Variables) -> Result<ServiceSettings> {
        let mut settings = load(variables)?;
        disk::fit_settings(&mut settings)?;
        Ok(for_service(settings))
    }

    fn warnings(&self, variables: &Variables, working_folder: &Path) -> Result<Vec<String>> {
        overrides::warnings(&load(variables)?, working_folder)
    }

    fn check_key_pair(&self, certificate: &Path, key: &Path) -> Result<()> {
        let tls = TlsConfig {
            certificate_file: Some(certificate.to_owned()),
            key_file: Some(key.to_owned()),
            ..TlsConfig::default()
        };
        tls.open(false).map(drop)
    }
}

fn load(variables: &Variables) -> Result<Settings> {
    let (settings, _) = Settings::load(Environment::new(variables.clone()))?;
    Ok(settings)
}

fn refuse_unknown(name: &str) -> Result<()> {
    match Settings::load(Environment::new([(name.to_owned(), "1".to_owned())])) {
        Err(error @ ConfigError::Unknown { .. }) => Err(error.into()),
        // The value is made up, so it may be invalid.
        Ok(_) | Err(_) => Ok(()),
    }
}

/// The settings that the commands look at.
pub(crate) fn for_service(settings: Settings) -> ServiceSettings {
    let Settings { process, tls, access, topics, distributor, query_frontend, compactor, .. } = settings;
    ServiceSettings {
        data_dir: process.data_dir,
        storage_url: process.storage_url,
        spans_topic: topics.spans,
        deletion: DeletionRules {
            retention: compactor.retention,
            retention_errors: compactor.retention_errors,
            retention_slow: compactor.retention_slow,
            retention_matching: compactor.retention_matching,
            slow_min: compactor.slow_min,
            matching: compactor.matching,
            overrides_file: process.overrides_file,
            disk_limit: process.disk_limit,
        },
        multitenancy_enabled: process.multitenancy_enabled,
        listen_ip: process.listen_ip,
        http_listen: process.http_listen,
        http_api_prefix: query_frontend.http_api_prefix,
        otlp_grpc_port: distributor.grpc_listen.port(),
        otlp_http_port: distributor.http_listen.port(),
        certificate_file: tls.certificate_file,
        has_access_control: access.is_on(),
        credentials_file: access.credentials_file,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RETENTION: &str = "VIVACE_COMPACTOR_RETENTION";

    fn rules(name: &str, value: &str) -> DeletionRules {
        StartReader.read(&Variables::from([(name.to_owned(), value.to_owned())])).unwrap().deletion
    }

    #[test]
    fn only_settings_that_may_delete_more_need_a_count() {
        for (name, old, new, expected) in [
            (RETENTION, "14d", "30d", true),
            (RETENTION, "14d", "0s", true),
            (RETENTION, "14d", "3m", false),
            (RETENTION, "0s", "10y", false),
            ("VIVACE_COMPACTOR_RETENTION_ERRORS", "90d", "", false),
            ("VIVACE_COMPACTOR_SLOW_MIN", "1s", "1m", false),
            ("VIVACE_OVERRIDES_FILE", "overrides.yaml", "", false),
            ("VIVACE_DISK_LIMIT", "", "50GB", false),
            ("VIVACE_DISK_LIMIT", "50GB", "", true),
            ("VIVACE_LOG_LEVEL", "info", "warn", true),
        ] {
            assert_eq!(rules(name, new).keep_as_much_as(&rules(name, old)), expected, "{name}={new}");
        }
    }

    #[test]
    fn only_unknown_names_with_the_prefix_are_refused() {
        let error = refuse_unknown("VIVACE_DISK_LIMT").unwrap_err().to_string();
        assert!(error.contains("did you mean VIVACE_DISK_LIMIT?"), "{error}");

        for name in ["VIVACE_DISK_LIMIT", "AWS_REGION", "DEPLOY_ID"] {
            assert!(refuse_unknown(name).is_ok(), "{name}");
        }
    }
}

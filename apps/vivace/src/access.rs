//! Access control of the process.
//! Owns: which other settings it needs. Does not own: who may do what (vivace-access), its commands (`logins`).

use anyhow::{Context, Result};
use vivace_access::{Access, Config, Mode, Surroundings};

use crate::tls::TlsConfig;

/// Reads credentials and keys.
pub(crate) async fn open(
    config: &Config,
    tls: &TlsConfig,
    multitenancy_enabled: bool,
    api_prefix: &str,
) -> Result<Access> {
    let stage_name = tls.shows_certificates().then(|| tls.stage_name.clone());
    let surroundings = Surroundings { multitenancy_enabled, api_prefix: api_prefix.to_owned(), stage_name };
    Access::open(config.clone(), surroundings).await.context("access control cannot start")
}

/// Checks what access control needs of other settings, or these of it. `several`: there are stages in other processes.
pub(crate) fn check(
    config: &Config,
    tls: &TlsConfig,
    multitenancy_enabled: bool,
    several: bool,
) -> Result<(), String> {
    if !config.is_on() {
        if multitenancy_enabled && !config.tenant_header_trusted {
            return Err("VIVACE_MULTITENANCY_ENABLED=true without access control would let everyone read and write \
                        the traces of every tenant: set VIVACE_ACCESS_MODES or, if a proxy checks callers and sets \
                        X-Scope-OrgID, VIVACE_ACCESS_TENANT_HEADER_TRUSTED=true"
                .into());
        }
        if !config.credentials_file.as_os_str().is_empty() {
            return Err("VIVACE_ACCESS_CREDENTIALS_FILE protects nothing without VIVACE_ACCESS_MODES: set \
                        VIVACE_ACCESS_MODES=tokens,basic"
                .into());
        }
        if !config.jwt_keys.is_empty() {
            return Err(
                "VIVACE_ACCESS_JWT_KEYS protects nothing without VIVACE_ACCESS_MODES: set VIVACE_ACCESS_MODES=jwt"
                    .into(),
            );
        }
        return Ok(());
    }
    if config.modes.contains(&Mode::Mtls) && !tls.shows_certificates() {
        return Err(
            "VIVACE_ACCESS_MODES with mtls needs VIVACE_TLS_CLIENT_CERTIFICATE=optional or required".into()
        );
    }
    if several && !tls.shows_certificates() && config.internal_token.is_empty() {
        return Err("with access control, stages must know each other: set the same VIVACE_ACCESS_INTERNAL_TOKEN for \
                    all of them, or VIVACE_TLS_CLIENT_CERTIFICATE"
            .into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use vivace_model::Secret;

    use super::*;

    const MODES: [Mode; 2] = [Mode::Tokens, Mode::Basic];

    fn problem(config: &Config, multitenancy_enabled: bool, several: bool) -> String {
        check(config, &TlsConfig::default(), multitenancy_enabled, several).err().unwrap_or_default()
    }

    #[test]
    fn several_tenants_need_access_control() {
        let off = Config::default();
        assert_eq!(problem(&off, false, true), "");
        assert!(problem(&off, true, false).contains("VIVACE_ACCESS_TENANT_HEADER_TRUSTED"));
        assert_eq!(problem(&Config { tenant_header_trusted: true, ..off }, true, true), "");
        assert_eq!(problem(&Config { modes: MODES.into(), ..Config::default() }, true, false), "");
    }

    #[test]
    fn credentials_need_a_mode() {
        let unused = Config { credentials_file: "credentials.yaml".into(), ..Config::default() };
        assert!(problem(&unused, false, false).contains("VIVACE_ACCESS_MODES"));
        assert_eq!(problem(&Config { modes: MODES.into(), ..unused }, false, false), "");

        let keys = Config { jwt_keys: "keys.json".into(), ..Config::default() };
        assert!(problem(&keys, false, false).contains("VIVACE_ACCESS_MODES=jwt"));
    }

    #[test]
    fn access_control_needs_certificates_or_a_secret_between_stages() {
        let on = Config { modes: MODES.into(), ..Config::default() };
        assert!(problem(&on, false, true).contains("VIVACE_ACCESS_INTERNAL_TOKEN"));
        let token = Secret::from("0123456789abcdef0123456789abcdef".to_owned());
        assert_eq!(problem(&Config { internal_token: token, ..on }, false, true), "");
        let mtls = Config { modes: vec![Mode::Mtls], ..Config::default() };
        assert!(problem(&mtls, false, false).contains("VIVACE_TLS_CLIENT_CERTIFICATE"));
    }
}

//! Access control of the process, and the command that makes credentials for it.
//! Owns: which other settings it needs. Does not own: who may do what (vivace-access).

use anyhow::{Context, Result, anyhow};
use clap::Subcommand;
use vivace_access::{Access, Config, Mode, Surroundings, Verb, new_entry};
use vivace_model::TenantId;

use crate::tls::TlsConfig;
use crate::{print, print_error};

/// Commands for credentials.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum AccessCommand {
    /// Creates a token for a caller. Prints it once on stderr, and on stdout the entry for the credentials file,
    /// which has only its hash.
    New {
        /// Name of the caller, also the user name of basic authentication.
        name: String,
        /// Tenants that the caller may use, or `all`. Default: all.
        #[arg(long, value_delimiter = ',')]
        tenants: Vec<TenantId>,
        /// What the caller may do: `write` spans, `read` them, or `admin` for metrics, settings and limits.
        #[arg(long, value_delimiter = ',', required = true)]
        verbs: Vec<Verb>,
        /// TraceQL filter, such as `{ resource.k8s.namespace.name = "shop" }`: of all other spans, the caller sees only
        /// ids, times, service and structure.
        #[arg(long)]
        mask: Option<String>,
    },
}

/// Runs a command.
pub(crate) fn run(command: AccessCommand) -> Result<()> {
    let AccessCommand::New { name, tenants, verbs, mask } = command;
    let (secret, entry) =
        new_entry(&name, &tenants, &verbs, mask.as_deref()).map_err(|problem| anyhow!(problem))?;
    // The secret goes to stderr, so that `>>` does not write it into the file.
    print_error(&format!("The secret, which is shown only now: {secret}"));
    print_error("The entry for the file that VIVACE_ACCESS_CREDENTIALS_FILE names:");
    print(&entry)
}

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

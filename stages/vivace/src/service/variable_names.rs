//! Tells the variables that Vivace reads from those that only look like settings.
//! Does not own: unknown names that begin with `VIVACE_`. Reading the settings refuses them.

use anyhow::Result;
use vivace_runtime::Environment;

use crate::settings::Settings;

const PREFIX: &str = "VIVACE_";
/// The variables of the clouds. A backup reads them after `BACKUP_`, too.
const CLOUD_PREFIXES: [&str; 4] = ["AWS_", "GOOGLE_", "AZURE_", "IDENTITY_"];
/// Variables that the unit, the system and libraries read.
const OTHER_PREFIXES: [&str; 9] =
    ["RUST_", "TOKIO_", "SSL_", "OPENSSL_", "KRB5", "LD_", "LC_", "MALLOC_", "_RJEM_"];
const OTHER_NAMES: [&str; 9] = ["STAGE", "TZ", "TZDIR", "TMPDIR", "HOME", "PATH", "LANG", "TERM", "NO_COLOR"];

/// The names of all settings.
#[derive(Debug)]
pub(super) struct SettingNames(Vec<String>);

impl SettingNames {
    pub(super) fn load() -> Result<Self> {
        let (_, settings) = Settings::load(Environment::new([]))?;
        Ok(Self(settings.into_iter().map(|setting| setting.variable).collect()))
    }

    /// The setting that a name probably means, if it is in lower case, or its prefix is missing or mistyped. Several
    /// are joined by `or`.
    pub(super) fn meant_by(&self, name: &str) -> Option<String> {
        if is_read(name) {
            return None;
        }

        let name = name.to_ascii_uppercase().replace(['-', '.'], "_");
        let without_prefix =
            name.split_once('_').filter(|(prefix, _)| prefix.starts_with('V')).map(|(_, rest)| rest);
        let ending = format!("_{}", without_prefix.unwrap_or(&name));

        let mut candidates: Vec<_> =
            self.0.iter().filter(|setting| setting.ends_with(&ending)).cloned().collect();
        let exact = format!("VIVACE{ending}");
        if candidates.contains(&exact) {
            candidates = vec![exact];
        }
        (!candidates.is_empty()).then(|| candidates.join(" or "))
    }
}

/// Whether the service reads a variable of this name.
pub(super) fn is_read(name: &str) -> bool {
    let upper_case = name.to_ascii_uppercase();
    let of_cloud = upper_case.strip_prefix("BACKUP_").unwrap_or(&upper_case);

    name.starts_with(PREFIX)
        || CLOUD_PREFIXES.iter().any(|prefix| of_cloud.starts_with(prefix))
        || OTHER_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        || OTHER_NAMES.contains(&name)
        || upper_case.ends_with("_PROXY")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_name_leads_to_its_setting() {
        let names = SettingNames::load().unwrap();
        for name in ["vivace_disk_limit", "DISK_LIMIT", "VIVCAE_DISK_LIMIT", "disk-limit"] {
            assert_eq!(names.meant_by(name), Some("VIVACE_DISK_LIMIT".to_owned()), "{name}");
        }
        for name in
            ["VIVACE_DISK_LIMIT", "BACKUP_AWS_ENDPOINT", "BACKUP_GOOGLE_BASE_URL", "https_proxy", "STAGE"]
        {
            assert!(is_read(name) && names.meant_by(name).is_none(), "{name}");
        }
        assert!(!is_read("BACKUP_ACCESS_KEY_ID") && !is_read("stage"));
    }
}

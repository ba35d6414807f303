//! Tells the variables that Vivace reads from those that only look like settings.
//! Does not own: which names that begin with `VIVACE_` are known. Reading the settings refuses the others.

use anyhow::{Result, bail};
use vivace_runtime::nearest;

const PREFIX: &str = "VIVACE_";
/// The variables of the clouds. A backup reads them after `BACKUP_`, too.
const CLOUD_PREFIXES: [&str; 4] = ["AWS_", "GOOGLE_", "AZURE_", "IDENTITY_"];
/// Variables that the unit, the system and libraries read.
const OTHER_PREFIXES: [&str; 9] =
    ["RUST_", "TOKIO_", "SSL_", "OPENSSL_", "KRB5", "LD_", "LC_", "MALLOC_", "_RJEM_"];
const OTHER_NAMES: [&str; 9] = ["STAGE", "TZ", "TZDIR", "TMPDIR", "HOME", "PATH", "LANG", "TERM", "NO_COLOR"];
/// A name with one of these words is a guess at its setting. Believing it to be set costs traces.
const KEYWORDS: [(&str, &str); 3] = [
    ("RETENTION", "VIVACE_COMPACTOR_RETENTION"),
    ("DISK", "VIVACE_DISK_LIMIT"),
    ("MEMORY", "VIVACE_MEMORY_LIMIT"),
];

/// The names of all settings.
#[derive(Debug)]
pub struct SettingNames {
    /// Their variables.
    pub all: Vec<String>,
    /// Fails if the server would refuse to start with a variable of this name, whatever its value.
    pub refuse_unknown: fn(&str) -> Result<()>,
}

impl SettingNames {
    /// Fails if a name is no setting, but is meant to be one. Other variables may serve a drop-in of the unit.
    pub(crate) fn refuse_mistyped(&self, name: &str) -> Result<()> {
        if let Some(setting) = self.meant_by(name) {
            bail!("{name} is no setting: did you mean {setting}?");
        }

        (self.refuse_unknown)(name)
    }

    /// The setting that a name without the right prefix probably means. Several are joined by `or`.
    pub(crate) fn meant_by(&self, name: &str) -> Option<String> {
        if is_read(name) {
            return None;
        }

        let name = name.to_ascii_uppercase().replace(['-', '.'], "_");
        let without_prefix =
            name.split_once('_').filter(|(prefix, _)| prefix.starts_with('V')).map(|(_, rest)| rest);
        let ending = format!("_{}", without_prefix.unwrap_or(&name));

        let mut candidates: Vec<_> =
            self.all.iter().filter(|setting| setting.ends_with(&ending)).cloned().collect();
        let exact = format!("VIVACE{ending}");
        if candidates.contains(&exact) {
            candidates = vec![exact];
        }
        if candidates.is_empty() {
            return self.similar_to(without_prefix.unwrap_or(&name));
        }
        Some(candidates.join(" or "))
    }

    /// The name is in upper case, and has no prefix.
    fn similar_to(&self, name: &str) -> Option<String> {
        let known: Vec<_> = self.all.iter().filter_map(|setting| setting.strip_prefix(PREFIX)).collect();
        if let Some(setting) = nearest(name, &known) {
            return Some(format!("{PREFIX}{setting}"));
        }

        let has_word = |keyword: &str| name.split('_').any(|word| word == keyword);
        KEYWORDS.iter().find(|(keyword, _)| has_word(keyword)).map(|(_, setting)| (*setting).to_owned())
    }
}

/// Whether the service reads a variable of this name.
pub(crate) fn is_read(name: &str) -> bool {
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
    use anyhow::ensure;

    use super::*;

    impl SettingNames {
        /// The real names: a test of the binary compares this page with its settings.
        pub(crate) fn of_manual() -> Self {
            let page = include_str!("../../../docs/reference/settings.md");
            let names = page.lines().filter_map(|line| line.strip_prefix("- `")?.split_once('='));
            Self { all: names.map(|(name, _)| name.to_owned()).collect(), refuse_unknown: refuse_one_typo }
        }
    }

    fn refuse_one_typo(name: &str) -> Result<()> {
        ensure!(name != "VIVACE_DISK_LIMT", "did you mean VIVACE_DISK_LIMIT?");
        Ok(())
    }

    #[test]
    fn a_mistyped_name_leads_to_its_setting() {
        let names = SettingNames::of_manual();
        for name in [
            "vivace_disk_limit",
            "DISK_LIMIT",
            "VIVCAE_DISK_LIMIT",
            "disk-limit",
            "VIVCE_DISK_LIMT",
            "MAX_DISK",
        ] {
            assert_eq!(names.meant_by(name), Some("VIVACE_DISK_LIMIT".to_owned()), "{name}");
        }
        for name in
            ["VIVACE_DISK_LIMIT", "BACKUP_AWS_ENDPOINT", "BACKUP_GOOGLE_BASE_URL", "https_proxy", "STAGE"]
        {
            assert!(is_read(name) && names.meant_by(name).is_none(), "{name}");
        }
        assert!(!is_read("BACKUP_ACCESS_KEY_ID") && !is_read("stage"));
    }

    #[test]
    fn keywords_lead_to_settings() {
        let names = SettingNames::of_manual();
        assert!(KEYWORDS.iter().all(|(_, setting)| names.all.iter().any(|name| name == setting)));
    }
}

//! The credentials file: who may do what.
//! Guarantee: no secret is in it, only hashes of random ones.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::{SecureRandom, SystemRandom};
use serde::Deserialize;
use serde_json::json;
use vivace_model::TenantId;
use vivace_runtime::from_yaml;
use vivace_traceql::VisibleSpans;

use crate::permissions::{ALL, Mask, Permissions, Tenants, Verb};
use crate::secret_hash::SecretHash;

/// Random bytes of a secret.
const SECRET_BYTES: usize = 32;

/// The file:
///
/// ```yaml
/// collectors:
///   secrets: [sha256:5f0c…]
///   tenants: [shop, bank]
///   verbs: [write]
/// grafana-shop:
///   secrets: [sha256:93ab…]
///   tenants: [shop]
///   verbs: [read]
///   mask: '{ resource.k8s.namespace.name = "checkout" }'
/// prometheus:
///   certificates: [prometheus.example]
///   tenants: all
///   verbs: [admin]
/// ```
type CredentialsFile = BTreeMap<String, Entry>;

/// One caller.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    /// Hashes. Any of them will do, so that a secret can be replaced without an interruption. They are read later,
    /// because errors of YAML repeat wrong values, and this may be a secret.
    #[serde(default)]
    secrets: Vec<String>,
    /// Subjects or alternative names of certificates.
    #[serde(default)]
    certificates: Vec<String>,
    tenants: WrittenTenants,
    verbs: BTreeSet<Verb>,
    mask: Option<String>,
}

/// `all`, or a list.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum WrittenTenants {
    Word(String),
    Names(Vec<String>),
}

/// All callers of the file.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Credentials {
    /// Names, for basic authentication, and what they permit.
    by_secret: HashMap<SecretHash, (String, Arc<Permissions>)>,
    by_certificate: HashMap<String, Arc<Permissions>>,
}

impl Credentials {
    /// Reads the text of the file.
    pub(crate) fn read(text: &str) -> Result<Self, String> {
        let file: CredentialsFile = from_yaml(text)?;
        if file.is_empty() {
            // An empty file is most likely half written. Accepting it would make senders drop their spans.
            return Err("it names no caller".into());
        }
        let mut credentials = Self::default();
        for (name, entry) in file {
            credentials.add(&name, entry).map_err(|problem| format!("{name}: {problem}"))?;
        }
        Ok(credentials)
    }

    fn add(&mut self, name: &str, entry: Entry) -> Result<(), String> {
        let Entry { secrets, certificates, tenants, verbs, mask } = entry;
        if secrets.is_empty() && certificates.is_empty() {
            return Err("it needs secrets or certificates".into());
        }
        if name.contains(':') {
            return Err("a name with a colon cannot be used for basic authentication".into());
        }
        if mask.is_some() && verbs.contains(&Verb::Admin) {
            return Err("whoever has the verb admin sees everything, so a mask has no effect".into());
        }
        let mask = mask.map(|mask| match VisibleSpans::parse(&mask) {
            Ok(visible) => Ok(Mask(Arc::new(visible))),
            Err(error) => Err(format!("mask: {error}")),
        });
        let permissions = Arc::new(Permissions { tenants: tenants.read()?, verbs, mask: mask.transpose()? });
        for secret in secrets {
            let secret: SecretHash = secret.parse()?;
            if self.by_secret.insert(secret, (name.to_owned(), Arc::clone(&permissions))).is_some() {
                return Err("another entry has the same secret".into());
            }
        }
        for certificate in certificates {
            if self.by_certificate.insert(certificate, Arc::clone(&permissions)).is_some() {
                return Err("another entry has the same certificate".into());
            }
        }
        Ok(())
    }

    pub(crate) fn of_token(&self, secret: &str) -> Option<Arc<Permissions>> {
        self.by_secret.get(&SecretHash::of(secret)).map(|(_, permissions)| Arc::clone(permissions))
    }

    pub(crate) fn of_name(&self, name: &str, secret: &str) -> Option<Arc<Permissions>> {
        let (owner, permissions) = self.by_secret.get(&SecretHash::of(secret))?;
        (owner == name).then(|| Arc::clone(permissions))
    }

    /// The first of these names that is listed counts.
    pub(crate) fn of_certificate<'a>(
        &self,
        mut names: impl Iterator<Item = &'a str>,
    ) -> Option<Arc<Permissions>> {
        names.find_map(|name| self.by_certificate.get(name)).cloned()
    }
}

impl WrittenTenants {
    fn read(self) -> Result<Tenants, String> {
        let names = match self {
            Self::Word(word) if word == ALL => return Ok(Tenants::All),
            Self::Word(word) => return Err(format!("tenants must be a list or {ALL}, not {word:?}")),
            Self::Names(names) => names,
        };
        let tenant =
            |name: String| name.parse::<TenantId>().map_err(|error| format!("tenant {name:?}: {error}"));
        Ok(Tenants::Named(names.into_iter().map(tenant).collect::<Result<_, _>>()?))
    }
}

/// Makes a random secret, and the entry of the credentials file with its hash. Without tenants, or with `all` in
/// their place, the entry is for every tenant.
///
/// # Errors
/// If the entry would not be valid, or the system has no random numbers.
pub fn new_entry(
    name: &str,
    tenants: &[TenantId],
    verbs: &[Verb],
    mask: Option<&str>,
) -> Result<(String, String), String> {
    let is_plain = |char: char| char.is_ascii_alphanumeric() || "-_.".contains(char);
    if !name.starts_with(|char: char| char.is_ascii_alphabetic()) || !name.chars().all(is_plain) {
        return Err("a name begins with a letter, followed by letters, digits and -_.".into());
    }
    let says_all = tenants.iter().any(|tenant| tenant.as_str() == ALL);
    if says_all && tenants.len() > 1 {
        return Err(format!("{ALL} means every tenant, so name no others"));
    }
    let mut bytes = [0; SECRET_BYTES];
    SystemRandom::new().fill(&mut bytes).map_err(|_| "the system has no random numbers")?;
    let secret = URL_SAFE_NO_PAD.encode(bytes);
    // Arrays and strings of JSON are valid YAML.
    let tenants = if tenants.is_empty() || says_all { ALL.to_owned() } else { json!(tenants).to_string() };
    let hash = json!([SecretHash::of(&secret).to_string()]);
    let mut entry = format!("{name}:\n  secrets: {hash}\n  tenants: {tenants}\n  verbs: {}\n", json!(verbs));
    if let Some(mask) = mask {
        entry.push_str(&format!("  mask: {}\n", json!(mask)));
    }
    Credentials::read(&entry)?;
    Ok((secret, entry))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_entry_lets_its_secret_in() {
        let tenants = ["1".parse().unwrap(), "shop".parse().unwrap()];
        let mask = r#"{ resource.team = "it's" }"#;
        let (secret, entry) = new_entry("grafana", &tenants, &[Verb::Read], Some(mask)).unwrap();
        assert!(secret.len() >= 43 && !entry.contains(&secret));
        let credentials = Credentials::read(&entry).unwrap();
        let permissions = credentials.of_token(&secret).unwrap();
        assert_eq!(permissions.tenants, Tenants::Named(tenants.into()));
        assert_eq!(permissions.verbs, BTreeSet::from([Verb::Read]));
        assert_eq!(permissions.mask.as_ref().map(|Mask(mask)| mask.to_string()).as_deref(), Some(mask));
        assert_eq!(credentials.of_name("grafana", &secret), Some(permissions));
        assert_eq!(credentials.of_name("other", &secret), None);
        assert_eq!(credentials.of_token("other"), None);
        let (other, entry) = new_entry("admin", &[], &Verb::ALL, None).unwrap();
        assert_eq!(Credentials::read(&entry).unwrap().of_token(&other).unwrap().tenants, Tenants::All);
        assert_ne!(secret, other);
    }

    #[test]
    fn the_text_all_means_every_tenant_and_a_list_names_tenants() {
        let all: TenantId = ALL.parse().unwrap();
        let (_, entry) = new_entry("ops", std::slice::from_ref(&all), &[Verb::Read], None).unwrap();
        assert!(entry.contains("\n  tenants: all\n"), "{entry}");
        assert!(new_entry("ops", &[all.clone(), "shop".parse().unwrap()], &[Verb::Read], None).is_err());
        let tenants = |written: &str| {
            let file = format!("ops: {{ certificates: [ops], tenants: {written}, verbs: [read] }}");
            let credentials = Credentials::read(&file).unwrap();
            credentials.of_certificate(["ops"].into_iter()).unwrap().tenants.clone()
        };
        assert_eq!(tenants("all"), Tenants::All);
        assert_eq!(tenants("[all]"), Tenants::Named([all].into()));
    }

    #[test]
    fn certificates_are_found_by_any_of_their_names() {
        let file = "a: { certificates: [a.example, 'CN=a,O=Shop'], tenants: all, verbs: [admin] }";
        let credentials = Credentials::read(file).unwrap();
        assert!(credentials.of_certificate(["x", "CN=a,O=Shop"].into_iter()).is_some());
        assert!(credentials.of_certificate(["x", "CN=a"].into_iter()).is_none());
    }

    #[test]
    fn wrong_files_are_refused_without_telling_secrets() {
        let hash = SecretHash::of("x");
        for (file, problem) in [
            ("{}".to_owned(), "no caller"),
            ("a: { secrets: [hunter2], tenants: all, verbs: [read] }".to_owned(), "64 hex digits"),
            ("a: { secrets: hunter2, tenants: all, verbs: [read] }".to_owned(), "sequence"),
            ("a: { tenants: all, verbs: [read] }".into(), "a: it needs secrets or certificates"),
            (format!("a: {{ secrets: ['{hash}'], tenants: shop, verbs: [read] }}"), "must be a list or all"),
            (format!("a: {{ secrets: ['{hash}'], tenants: [a/b], verbs: [read] }}"), "tenant \"a/b\""),
            (format!("a: {{ secrets: ['{hash}'], tenants: all, verbs: [delete] }}"), "delete"),
            (
                format!("a: {{ secrets: ['{hash}'], tenants: all, verbs: [read], mask: '{{' }}"),
                "a: mask: parse",
            ),
            (
                format!(
                    "a: {{ secrets: ['{hash}'], tenants: all, verbs: [admin], mask: '{{ name = \"x\" }}' }}"
                ),
                "sees everything",
            ),
            (format!("a: {{ secrets: ['{hash}', '{hash}'], tenants: all, verbs: [read] }}"), "same secret"),
        ] {
            let error = Credentials::read(&file).unwrap_err();
            assert!(error.contains(problem) && !error.contains("hunter2"), "{file}: {error}");
        }
    }
}

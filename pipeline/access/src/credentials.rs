//! The callers of the credentials file, and what each may do.
//! Guarantee: no secret is in the file, only hashes of random ones. A mistake refuses the callers that it concerns, and
//! no others.

use std::collections::HashMap;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::json;
use vivace_model::TenantId;
use vivace_traceql_evaluation::VisibleSpans;

use crate::edit_error::EditError;
use crate::entries::{self, Entries, Entry, WrittenTenants};
use crate::permissions::{ALL, Mask, Permissions, Tenants, Verb};
use crate::random::random_bytes;
use crate::secret_hash::SecretHash;

/// All callers of the file.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Credentials {
    by_secret: HashMap<SecretHash, Arc<Permissions>>,
    by_certificate: HashMap<String, Arc<Permissions>>,
    /// The entries that count.
    pub(crate) entries: Entries,
    /// Why the others do not.
    pub(crate) mistakes: Vec<String>,
}

impl Credentials {
    /// Reads the text of the file.
    pub(crate) fn read(text: &str) -> Self {
        let (entries, mistakes) = entries::read(text);
        let mut credentials = Self { mistakes, ..Self::default() };

        let mut uses = HashMap::<Proof, usize>::new();
        for proof in entries.values().flat_map(proofs) {
            *uses.entry(proof).or_default() += 1;
        }

        for (name, entry) in entries {
            let added = match proofs(&entry).find(|proof| uses[proof] > 1) {
                Some(Proof::Secret(_)) => Err("another entry has the same secret".into()),
                Some(Proof::Certificate(_)) => Err("another entry has the same certificate".into()),
                None => credentials.add(&name, &entry),
            };
            match added {
                Ok(()) => drop(credentials.entries.insert(name, entry)),
                Err(mistake) => credentials.mistakes.push(format!("{name}: {mistake}")),
            }
        }
        credentials
    }

    /// No callers, because the file cannot be read.
    pub(crate) fn unreadable(reason: String) -> Self {
        Self { mistakes: vec![reason], ..Self::default() }
    }

    /// All that is wrong with the file, in one line.
    pub(crate) fn problem(&self) -> Option<String> {
        if !self.mistakes.is_empty() {
            return Some(self.mistakes.join("; "));
        }
        self.entries.is_empty().then(|| "it names no caller".to_owned())
    }

    /// Adds all secrets and certificates of an entry, or none.
    fn add(&mut self, name: &str, entry: &Entry) -> Result<(), String> {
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
        if mask.is_some() && verbs.contains(&Verb::Answer) {
            return Err("an answer holds for all spans of a tenant, so the verb answer allows no mask".into());
        }

        let visible = mask.as_deref().map(VisibleSpans::parse).transpose();
        let mask = visible.map_err(|error| format!("mask: {error}"))?.map(|visible| Mask(Arc::new(visible)));
        let permissions = Arc::new(Permissions {
            account: name.to_owned(),
            tenants: read_tenants(tenants)?,
            verbs: verbs.clone(),
            mask,
        });
        let hashes = secrets.iter().map(|secret| secret.parse()).collect::<Result<Vec<SecretHash>, _>>()?;

        for hash in hashes {
            self.by_secret.insert(hash, Arc::clone(&permissions));
        }
        for certificate in certificates {
            self.by_certificate.insert(certificate.clone(), Arc::clone(&permissions));
        }
        Ok(())
    }

    pub(crate) fn of_token(&self, secret: &str) -> Option<Arc<Permissions>> {
        self.by_secret.get(&SecretHash::of(secret)).cloned()
    }

    pub(crate) fn of_name(&self, name: &str, secret: &str) -> Option<Arc<Permissions>> {
        self.of_token(secret).filter(|permissions| permissions.account == name)
    }

    /// The first of these names that is listed counts.
    pub(crate) fn of_certificate<'a>(
        &self,
        mut names: impl Iterator<Item = &'a str>,
    ) -> Option<Arc<Permissions>> {
        names.find_map(|name| self.by_certificate.get(name)).cloned()
    }
}

/// What a caller authenticates with. Only one entry may have it.
#[derive(PartialEq, Eq, Hash)]
enum Proof {
    Secret(SecretHash),
    Certificate(String),
}

fn proofs(entry: &Entry) -> impl Iterator<Item = Proof> {
    let hashes = entry.secrets.iter().filter_map(|secret| secret.parse().ok());
    hashes.map(Proof::Secret).chain(entry.certificates.iter().cloned().map(Proof::Certificate))
}

fn read_tenants(tenants: &WrittenTenants) -> Result<Tenants, String> {
    let names = match tenants {
        WrittenTenants::Word(word) if word == ALL => return Ok(Tenants::All),
        WrittenTenants::Word(word) => return Err(format!("tenants must be a list or {ALL}, not {word:?}")),
        WrittenTenants::Names(names) => names,
    };
    let tenant =
        |name: &String| name.parse::<TenantId>().map_err(|error| format!("tenant {name:?}: {error}"));
    Ok(Tenants::Named(names.iter().map(tenant).collect::<Result<_, _>>()?))
}

pub(crate) fn new_secret() -> String {
    URL_SAFE_NO_PAD.encode(random_bytes())
}

/// Makes a random secret, and the entry of the credentials file with its hash. With `all` in place of the tenants,
/// the entry is for every tenant. Without any, it is for the one that a server without multi-tenancy has.
///
/// # Errors
/// If the entry would not be valid.
pub fn new_entry(
    name: &str,
    tenants: &[TenantId],
    verbs: &[Verb],
    mask: Option<&str>,
) -> Result<(String, String), EditError> {
    let is_plain = |char: char| char.is_ascii_alphanumeric() || "-_.".contains(char);
    if !name.starts_with(|char: char| char.is_ascii_alphabetic()) || !name.chars().all(is_plain) {
        return Err(EditError::InvalidName);
    }
    let says_all = tenants.iter().any(|tenant| tenant.as_str() == ALL);
    if says_all && tenants.len() > 1 {
        return Err(EditError::TenantsBesideAll);
    }
    let secret = new_secret();
    // Arrays and strings of JSON are valid YAML.
    let tenants = match tenants {
        [] => json!([TenantId::DEFAULT]).to_string(),
        _ if says_all => ALL.to_owned(),
        named => json!(named).to_string(),
    };
    let hash = json!([SecretHash::of(&secret).to_string()]);
    let mut entry = format!("{name}:\n  secrets: {hash}\n  tenants: {tenants}\n  verbs: {}\n", json!(verbs));
    if let Some(mask) = mask {
        entry.push_str(&format!("  mask: {}\n", json!(mask)));
    }
    Credentials::read(&entry)
        .problem()
        .map_or(Ok((secret, entry)), |problem| Err(EditError::InvalidEntry(problem)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_new_entry_lets_its_secret_in() {
        let tenants = ["1".parse().unwrap(), "shop".parse().unwrap()];
        let mask = r#"{ resource.team = "it's" }"#;
        let (secret, entry) = new_entry("grafana", &tenants, &[Verb::Read], Some(mask)).unwrap();
        assert!(secret.len() >= 43 && !entry.contains(&secret));
        let credentials = Credentials::read(&entry);
        let permissions = credentials.of_token(&secret).unwrap();
        assert_eq!(permissions.tenants, Tenants::Named(tenants.into()));
        assert_eq!(permissions.verbs, BTreeSet::from([Verb::Read]));
        assert_eq!(permissions.mask.as_ref().map(|Mask(mask)| mask.to_string()).as_deref(), Some(mask));
        assert_eq!(credentials.of_name("grafana", &secret), Some(permissions));
        assert_eq!(credentials.of_name("other", &secret), None);
        assert_eq!(credentials.of_token("other"), None);
        let (other, entry) = new_entry("admin", &[], &Verb::ALL, None).unwrap();
        let only_tenant = Tenants::Named([TenantId::default()].into());
        assert_eq!(Credentials::read(&entry).of_token(&other).unwrap().tenants, only_tenant);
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
            let credentials = Credentials::read(&file);
            credentials.of_certificate(["ops"].into_iter()).unwrap().tenants.clone()
        };
        assert_eq!(tenants("all"), Tenants::All);
        assert_eq!(tenants("[all]"), Tenants::Named([all].into()));

        for name in ["12345", "007", "0x4bf92f3577b34da6a3ce929d0e0e4736"] {
            assert_eq!(tenants(&format!("[{name}]")), Tenants::Named([name.parse().unwrap()].into()));
        }
    }

    #[test]
    fn certificates_are_found_by_any_of_their_names() {
        let file = "a: { certificates: [a.example, 'CN=a,O=Shop'], tenants: all, verbs: [admin] }";
        let credentials = Credentials::read(file);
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
            (format!("a: {{ secrets: ['{hash}'], verbs: [read] }}"), "tenants"),
            (format!("a: {{ secrets: ['{hash}'], tenants: null, verbs: [read] }}"), "a: "),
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
            let error = Credentials::read(&file).problem().unwrap();
            assert!(error.contains(problem) && !error.contains("hunter2"), "{file}: {error}");
        }
    }

    fn entry(name: &str) -> String {
        format!("{name}:\n  secrets: ['{}']\n  tenants: all\n  verbs: [read]\n", SecretHash::of(name))
    }

    #[test]
    fn a_mistake_refuses_only_the_callers_that_it_concerns() {
        let [ann, bob, cy] = ["ann", "bob", "cy"].map(entry);
        let mask = "mask: '{ name = \"x\" }'\n";
        let one_bad_secret = bob.replace("']", "', hunter2]");

        for (middle, expected, mistake) in [
            (format!("{bob}{bob}"), "ann cy", "bob: duplicate key, in lines 5 and 9"),
            (format!("{bob}bob: revoked\n"), "ann cy", "bob: duplicate key"),
            (format!("{bob}  disabled: true\n"), "ann cy", "line 9"),
            (bob.replace("[read]", "[read"), "ann cy", "bob: "),
            (bob.replace("[read]", "[raed]"), "ann cy", "raed"),
            (bob.replace("bob:", "bob") + "  " + mask, "ann cy", "line 5 belongs to no entry"),
            (one_bad_secret, "ann cy", "bob: a secret is written as"),
            (format!("{bob}The secret: hunter2\n"), "ann bob cy", "line 9 belongs to no entry"),
            (format!("{bob}{}", bob.replace("bob:", "other:")), "ann cy", "same secret"),
            (format!("{bob}{mask}"), "ann cy", "bob: "),
            (format!("{bob}msk: '{{ name = \"x\" }}'\n"), "ann cy", "bob: "),
            (format!("{bob}msk: {{ name = \"x\" }}\n"), "ann cy", "bob: "),
            (format!("{bob}filter:\n  '{{ name != \"secrets\" }}'\n"), "ann cy", "bob: "),
            (format!("{bob}tenants: [shop]\n"), "ann cy", "bob: "),
            (format!("{bob}ann:\n  {mask}"), "bob cy", "ann: duplicate key"),
            (format!("{bob}ann: {{}}\n"), "bob cy", "ann: duplicate key"),
            (format!("{bob}dan: {{ verbs: [read] }}\n"), "ann bob cy", "dan: "),
            (format!("{bob}junk\n  {mask}"), "ann cy", "bob: "),
            (format!("disabled:\n  {}\n", bob.replace('\n', "\n  ")), "ann cy", "disabled: "),
            (format!("#{bob}"), "cy", "ann: duplicate key"),
        ] {
            let credentials = Credentials::read(&format!("{ann}{middle}{cy}"));

            let mut admitted = vec!["ann", "bob", "cy"];
            admitted.retain(|secret| credentials.of_token(secret).is_some());
            assert_eq!(admitted.join(" "), expected, "{middle}");

            let problem = credentials.problem().unwrap();
            assert!(problem.contains(mistake) && !problem.contains("hunter2"), "{middle}: {problem}");
        }
    }
}

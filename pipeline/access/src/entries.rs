//! The YAML of the credentials file.
//! Owns: reading the entries that are well-formed, also if others are not. Does not own: what they permit.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::de::value::SeqAccessDeserializer;
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use vivace_runtime::from_yaml;

use crate::permissions::Verb;
use crate::sections::{Section, has_content, sections};

/// A file with more mistakes is of another kind.
const MISTAKES_MAX: usize = 100;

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
pub(crate) type Entries = BTreeMap<String, Entry>;

/// One caller, as the file has it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Entry {
    /// Hashes. Any of them will do, so that a secret can be replaced without an interruption. They are read later,
    /// because errors of YAML repeat wrong values, and this may be a secret.
    #[serde(default)]
    pub secrets: Vec<String>,
    /// Subjects or alternative names of certificates.
    #[serde(default)]
    pub certificates: Vec<String>,
    /// The tenants that the caller may use.
    pub tenants: WrittenTenants,
    /// What the caller may do.
    pub verbs: BTreeSet<Verb>,
    /// A TraceQL filter of the spans that the caller sees.
    pub mask: Option<String>,
}

/// `all`, or a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WrittenTenants {
    /// Valid only as `all`.
    Word(String),
    /// Names of tenants.
    Names(Vec<String>),
}

/// An untagged enum would guess the type of each name, and so refuse one that looks like a number.
impl<'de> Deserialize<'de> for WrittenTenants {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(TenantsVisitor)
    }
}

struct TenantsVisitor;

impl<'de> Visitor<'de> for TenantsVisitor {
    type Value = WrittenTenants;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a list of tenants, or all")
    }

    fn visit_str<E>(self, word: &str) -> Result<WrittenTenants, E> {
        Ok(WrittenTenants::Word(word.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, names: A) -> Result<WrittenTenants, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(names)).map(WrittenTenants::Names)
    }
}

/// The well-formed entries, and the mistakes of all others.
pub(crate) fn read(text: &str) -> (Entries, Vec<String>) {
    let mistake_of_file = match from_yaml(text) {
        Ok(entries) => return (entries, Vec::new()),
        Err(_) if !has_content(text) => return (Entries::new(), Vec::new()),
        Err(mistake) => mistake.to_string(),
    };

    let mut entries = Entries::new();
    let mut mistakes = Vec::new();
    let mut lines_by_name = BTreeMap::<String, Vec<usize>>::new();

    for section in sections(text).iter().filter(|section| has_content(&text[section.range.clone()])) {
        let names: Vec<String> = match from_yaml::<Entries>(&text[section.range.clone()]) {
            Ok(found) => {
                let names = found.keys().cloned().collect();
                entries.extend(found);
                names
            }
            Err(_) if mistakes.len() == MISTAKES_MAX => {
                return (Entries::new(), vec![format!("it has more than {MISTAKES_MAX} mistakes")]);
            }
            Err(_) => {
                mistakes.push(describe_mistake(text, section));
                section.key.map(str::to_owned).into_iter().collect()
            }
        };
        for name in names {
            lines_by_name.entry(name).or_default().push(section.line);
        }
    }

    // One of two entries is probably meant to replace the other, but nothing says which.
    for (name, lines) in lines_by_name {
        if let [first, second, ..] = lines[..]
            && entries.remove(&name).is_some()
        {
            mistakes.push(format!("{name}: duplicate key, in lines {first} and {second}: remove one"));
        }
    }

    if mistakes.is_empty() {
        mistakes.push(mistake_of_file);
    }
    (entries, mistakes)
}

fn describe_mistake(text: &str, section: &Section<'_>) -> String {
    // Blank lines make the parser count as the file does.
    let in_place = "\n".repeat(section.line - 1) + &text[section.range.clone()];

    match (section.key, from_yaml::<Entries>(&in_place)) {
        (Some(name), Err(mistake)) if section.is_entry => format!("{name}: {mistake}"),
        _ => format!("line {} belongs to no entry: an entry begins with a name and a colon", section.line),
    }
}

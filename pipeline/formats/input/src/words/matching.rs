//! Which service or attribute a word names, in spite of its case, its punctuation and small typos.

use std::sync::LazyLock;

use vivace_traceql::ast::{Attribute, Intrinsic, Target};

use super::known::Names;

/// A shorter word names a service only if it is the whole name.
const PART_BYTES_MIN: usize = 3;
/// Longer words are not compared letter by letter.
const SPELLED_BYTES_MAX: usize = 64;
const SCOPES: [&str; 6] = ["span.", "resource.", "event.", "link.", "instrumentation.", "."];

/// What other tools call them, as [`letters`].
const ALIASES: [(&str, &str); 11] = [
    ("service", "resource.service.name"),
    ("servicename", "resource.service.name"),
    ("svc", "resource.service.name"),
    ("operation", "name"),
    ("spanname", "name"),
    ("latency", "duration"),
    ("selftime", "span:selfTime"),
    ("criticaltime", "span:criticalTime"),
    ("message", "statusMessage"),
    ("traceid", "trace:id"),
    ("spanid", "span:id"),
];

/// Short names, and the resource attributes that they stand for.
const ABBREVIATIONS: [(&[&str], &[&str]); 3] = [
    (&["env", "environment"], &["deployment.environment.name", "deployment.environment"]),
    (&["version", "release"], &["service.version"]),
    (&["namespace"], &["service.namespace", "k8s.namespace.name"]),
];

/// What all spans have, in each spelling.
static BUILT_IN: LazyLock<Vec<Attribute>> = LazyLock::new(|| {
    let intrinsics = Intrinsic::spellings().filter_map(|name| Attribute::parse(name).ok());
    intrinsics.chain([Attribute::service()]).collect()
});

/// The services that a word names: by their whole name, else by a part of it, else by its start.
pub(super) fn services_for(word: &str, names: &Names<'_>) -> Vec<String> {
    let word = word.to_lowercase();
    let is_word = |part: &str| part == word || Some(part) == word.strip_suffix('s');
    let distance = |name: &str| match name {
        _ if name == word => Some(0),
        _ if is_word(without_service_suffix(name)) => Some(1),
        _ if word.len() < PART_BYTES_MIN => None,
        _ if name.split(['-', '_', '.', ':', '/', ' ']).any(is_word) => Some(1),
        _ => name.starts_with(&word).then_some(2),
    };

    let services = names.values(&Attribute::service());
    let Some(least) = services.iter().filter_map(|service| distance(&service.lower_case)).min() else {
        return Vec::new();
    };
    let nearest = services.iter().filter(|service| distance(&service.lower_case) == Some(least));
    nearest.map(|service| service.text.clone()).collect()
}

fn without_service_suffix(name: &str) -> &str {
    match name.strip_suffix("service").or_else(|| name.strip_suffix("svc")) {
        Some(start) => start.strip_suffix(['-', '_', '.', ' ']).unwrap_or(start),
        None => name,
    }
}

/// The attribute that has this name, but for its scope, case and punctuation.
pub(super) fn attribute_named(typed: &str, names: &Names<'_>) -> Option<Attribute> {
    let is_typed = |attribute: &&Attribute| *attribute.written == *typed;
    if let Some(exact) = BUILT_IN.iter().find(is_typed).or_else(|| names.attributes().iter().find(is_typed)) {
        return Some(exact.clone());
    }

    let sought = without_scope(typed);
    let mut all = BUILT_IN.iter().chain(names.attributes());
    if let Some(alike) = all.find(|attribute| letters(key(attribute)).eq(letters(sought))) {
        return Some(alike.clone());
    }

    let (_, name) = ALIASES.iter().find(|(alias, _)| alias.chars().eq(letters(sought)))?;
    Attribute::parse(name).ok()
}

/// The known attributes that a short name such as `env` stands for.
pub(super) fn abbreviated(typed: &str, names: &Names<'_>) -> Vec<Attribute> {
    let typed = typed.to_lowercase();
    let rows = ABBREVIATIONS.iter().filter(|(short_names, _)| short_names.contains(&typed.as_str()));
    let attributes = rows.flat_map(|(_, keys)| *keys).map(|key| Attribute::resource(key));
    attributes.filter(|attribute| names.attributes().contains(attribute)).collect()
}

/// `customer.id` or `app.customer_id` for `customer`.
pub(super) fn id_of<'a>(owner: &str, names: &Names<'a>) -> Option<&'a Attribute> {
    let owner = owner.to_lowercase();
    let endings = ["id", ".id", "_id"].map(|suffix| format!(".{owner}{suffix}"));

    names.attributes().iter().find(|attribute| {
        let name = attribute.written.to_lowercase();
        endings.iter().any(|ending| name.ends_with(ending))
    })
}

/// The attribute that somebody may have meant: the same, one with more parts, or one with a typo.
pub(super) fn attribute_like(typed: &str, names: &Names<'_>) -> Option<Attribute> {
    if let Some(named) =
        attribute_named(typed, names).or_else(|| abbreviated(typed, names).into_iter().next())
    {
        return Some(named);
    }

    let sought = without_scope(typed);
    let longer = names.attributes().iter().filter(|attribute| has_parts(key(attribute), sought));
    if let Some(shortest) =
        longer.min_by_key(|attribute| attribute.written.len()).or_else(|| id_of(sought, names))
    {
        return Some(shortest.clone());
    }

    let all = BUILT_IN.iter().chain(names.attributes());
    if let Some(misspelt) = closest(sought, all, |attribute| key(attribute)) {
        return Some(misspelt.clone());
    }

    let (_, name) = closest(sought, &ALIASES, |(alias, _)| alias)?;
    Attribute::parse(name).ok()
}

/// Whether a key has all parts of the sought one, and ends like it or in `name`: `db.system.name` for `db.system`.
fn has_parts(key: &str, sought: &str) -> bool {
    let has_part = |part: &str| key.split('.').any(|own| own.eq_ignore_ascii_case(part));
    let last = last_part(key);
    sought.split('.').all(has_part) && (last == "name" || last.eq_ignore_ascii_case(last_part(sought)))
}

fn last_part(key: &str) -> &str {
    key.rsplit_once('.').map_or(key, |(_, last)| last)
}

/// The first of the candidates that are nearest to a word, if the word is a small misspelling of it in any case.
pub(super) fn closest<'a, T>(
    typed: &str,
    candidates: impl IntoIterator<Item = &'a T>,
    spelling: impl Fn(&'a T) -> &'a str,
) -> Option<&'a T> {
    if typed.len() > SPELLED_BYTES_MAX {
        return None;
    }

    let typed = typed.to_lowercase();
    let length = typed.chars().count();
    let edits_max = match length {
        0..3 => 0,
        3..8 => 1,
        _ => 2,
    };

    let with_edits = |candidate: &'a T| {
        let written = spelling(candidate);
        if written.chars().count().abs_diff(length) > edits_max {
            return None;
        }
        let edits = strsim::osa_distance(&typed, &written.to_lowercase());
        (edits <= edits_max).then_some((edits, candidate))
    };
    let (_, nearest) = candidates.into_iter().filter_map(with_edits).min_by_key(|(edits, _)| *edits)?;
    Some(nearest)
}

/// The name of an attribute without its scope.
pub(super) fn key(attribute: &Attribute) -> &str {
    match &attribute.target {
        Target::Intrinsic(_) => &attribute.written,
        Target::Scoped(_, key) | Target::Event(key) | Target::Link(key) | Target::Unscoped(key) => key,
    }
}

fn without_scope(typed: &str) -> &str {
    SCOPES.iter().find_map(|scope| typed.strip_prefix(scope)).unwrap_or(typed)
}

/// In lower case, and without punctuation.
fn letters(key: &str) -> impl Iterator<Item = char> {
    key.chars().filter(|char| !"._-".contains(*char)).flat_map(char::to_lowercase)
}

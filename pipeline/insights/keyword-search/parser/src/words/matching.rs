//! Fuzzy matching of a word to a service or attribute, in spite of its case, its punctuation and small typos.

use std::iter::successors;
use std::sync::LazyLock;

use vivace_input::ENVIRONMENT_KEYS;
use vivace_model::conventions::spellings::{EXCEPTION_TYPE, HTTP_STATUS, ROUTE, STATEMENTS, URL};
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Target};

use super::known::Names;

/// A shorter word names a service only if it is the whole name.
const PART_BYTES_MIN: usize = 3;
/// Longer words are not compared letter by letter.
const SPELLED_BYTES_MAX: usize = 64;
/// What languages put before the key of an attribute.
const SCOPES: [&str; 11] = [
    ".",
    "@",
    "span.",
    "resource.",
    "event.",
    "link.",
    "instrumentation.",
    "attributes.",
    "attr.",
    "tags.",
    "tag.",
];
/// The attributes that describe what a service calls, or its process. `db.user` is not the user of a request.
const BEYOND_REQUESTS: [&str; 3] = ["db.", "messaging.", "process."];
/// The attributes that locate source code. `code.function.name` is not what `errors by code` asks for.
const SOURCE_CODE: &str = "code.";

/// What all spans have, and what other tools call it, as [`letters`].
const ALIASES: [(&str, &[&str]); 11] = [
    ("resource.service.name", &["service", "svc"]),
    ("name", &["operation", "operationname", "resourcename"]),
    ("duration", &["latency", "responsetime"]),
    ("status", &["otelstatuscode"]),
    ("statusMessage", &["message", "errormessage", "statusdescription"]),
    ("rootServiceName", &["rootservice"]),
    ("span:selfTime", &["selftime"]),
    ("span:criticalTime", &["criticaltime"]),
    ("span:parentID", &["parentid", "parentspanid"]),
    ("trace:id", &["traceid"]),
    ("span:id", &["spanid"]),
];
/// The same for everyday words. They name an attribute only where a name must stand, and if nothing else fits.
const VAGUE_ALIASES: [(&str, &[&str]); 5] = [
    ("resource.service.name", &["app", "application", "job"]),
    ("name", &["op", "endpoint"]),
    ("duration", &["elapsed", "took"]),
    ("status", &["error", "errors", "failed"]),
    ("trace:id", &["id", "trace"]),
];

/// Short names, and the resource attributes that they stand for.
const ABBREVIATIONS: [(&[&str], &[&str]); 3] = [
    (&["env", "environment"], &["deployment.environment.name", "deployment.environment"]),
    (&["version", "release"], &["service.version"]),
    (&["namespace"], &["service.namespace", "k8s.namespace.name"]),
];

/// What people call a fact, and its keys in the versions of the conventions.
type Synonyms = (Vec<&'static str>, Vec<&'static str>);

static SYNONYMS: LazyLock<[Synonyms; 8]> = LazyLock::new(|| {
    let [url, former_url, paths @ ..] = URL;
    [
        (vec!["http.status", "status_code", "code"], HTTP_STATUS.to_vec()),
        (vec!["method"], vec!["http.request.method", "http.method"]),
        (vec!["url"], vec![url, former_url]),
        (vec!["path", "uri"], [&paths[..], &ROUTE].concat()),
        (vec!["db.query", "sql"], STATEMENTS.to_vec()),
        (vec!["exception"], EXCEPTION_TYPE.to_vec()),
        (vec!["env", "environment"], ENVIRONMENT_KEYS.to_vec()),
        (Vec::new(), vec!["user.id", "enduser.id"]),
    ]
});

/// What all spans have, in each spelling.
static BUILT_IN: LazyLock<Vec<Attribute>> = LazyLock::new(|| {
    let intrinsics = Intrinsic::spellings().filter_map(|name| Attribute::parse(name).ok());
    intrinsics.chain([Attribute::service()]).collect()
});

pub(super) fn is_service(text: &str, names: &Names<'_>) -> bool {
    names.values(&Attribute::service()).iter().any(|service| service.text == text)
}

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

    let all = || BUILT_IN.iter().chain(names.attributes());
    let alike = without_scopes(typed).find_map(|sought| {
        let with_key = all().find(|attribute| key(attribute) == sought);
        with_key.or_else(|| all().find(|attribute| letters(key(attribute)).eq(letters(sought))))
    });

    match alike {
        Some(Attribute { target: Target::Intrinsic(intrinsic), .. }) => Some((*intrinsic).into()),
        Some(attribute) => Some(attribute.clone()),
        None => with_alias(without_scope(typed), &ALIASES),
    }
}

fn with_alias(sought: &str, aliases: &[(&str, &[&str])]) -> Option<Attribute> {
    let is_sought = |alias: &&str| alias.chars().eq(letters(sought));
    let (name, _) = aliases.iter().find(|(_, aliases)| aliases.iter().any(is_sought))?;
    Attribute::parse(name).ok()
}

/// The attribute that has this name, a short name such as `env`, or the name in another version of the conventions.
pub(super) fn attribute_spelled(typed: &str, names: &Names<'_>) -> Option<Attribute> {
    attribute_named(typed, names)
        .or_else(|| abbreviated(typed, names).into_iter().next())
        .or_else(|| synonym(typed, names).cloned())
}

/// The first known attribute for the same fact: `db.query.text` for `db.statement` or `sql`.
pub(super) fn synonym<'a>(typed: &str, names: &Names<'a>) -> Option<&'a Attribute> {
    let is_sought = |name: &&str| letters(name).eq(letters(without_scope(typed)));
    let (_, keys) = SYNONYMS.iter().find(|(words, keys)| words.iter().chain(keys).any(is_sought))?;
    keys.iter().find_map(|sought| names.attributes().iter().find(|known| key(known) == *sought))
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

    let ids = names.attributes().iter().filter(|attribute| {
        let name = attribute.written.to_lowercase();
        endings.iter().any(|ending| name.ends_with(ending))
    });
    ids.chain(synonym(&format!("{owner}.id"), names)).min_by_key(|attribute| distance(attribute, &owner))
}

/// The attribute that somebody may have meant: the same, one with more parts, a synonym, or one with a typo.
pub(super) fn attribute_like(typed: &str, names: &Names<'_>) -> Option<Attribute> {
    let sought = without_scope(typed);
    attribute_named(typed, names)
        .or_else(|| abbreviated(typed, names).into_iter().next())
        .or_else(|| request_attribute_with_parts(sought, names))
        .or_else(|| synonym(typed, names).cloned())
        .or_else(|| with_more_parts(sought, names))
        .or_else(|| misspelt(sought, names))
}

/// `error.code` for `code`. A key that has the word comes before a synonym, which only guesses what it means.
/// A name of several words, such as `status_code`, is specific enough for its synonym.
fn request_attribute_with_parts(sought: &str, names: &Names<'_>) -> Option<Attribute> {
    if words(sought).count() > 1 {
        return None;
    }

    let longer = names.attributes().iter().filter(|attribute| {
        has_parts(key(attribute), sought)
            && !describes_no_request(attribute)
            && !key(attribute).starts_with(SOURCE_CODE)
    });
    longer.min_by_key(|attribute| attribute.written.len()).cloned()
}

/// `db.system.name` for `system`, and `user.id` for `user`.
fn with_more_parts(sought: &str, names: &Names<'_>) -> Option<Attribute> {
    let longer = names.attributes().iter().filter(|attribute| has_parts(key(attribute), sought));
    let nearest = longer.min_by_key(|attribute| distance(attribute, sought));

    // Of `host.name` and `host.id`, which are equally near, the first is taken.
    let candidates = nearest.into_iter().chain(id_of(sought, names));
    candidates.min_by_key(|attribute| distance(attribute, sought).0).cloned()
}

/// Orders the attributes that have a word: those of requests first, then those that begin with it, then short ones.
fn distance(attribute: &Attribute, word: &str) -> ([bool; 2], usize) {
    let has_prefix = !key(attribute).to_lowercase().starts_with(&word.to_lowercase());
    ([describes_no_request(attribute), has_prefix], attribute.written.len())
}

pub(super) fn describes_no_request(attribute: &Attribute) -> bool {
    BEYOND_REQUESTS.iter().any(|namespace| key(attribute).starts_with(namespace))
}

fn misspelt(sought: &str, names: &Names<'_>) -> Option<Attribute> {
    let all = BUILT_IN.iter().chain(names.attributes());
    if let Some(attribute) = closest(sought, all, |attribute| key(attribute)) {
        return Some(attribute.clone());
    }

    let aliases = ALIASES.iter().flat_map(|(_, aliases)| *aliases);
    let synonyms = SYNONYMS.iter().flat_map(|(_, keys)| keys);
    let meant = closest(sought, aliases.chain(synonyms), |name| name)?;
    attribute_spelled(meant, names)
}

/// A last guess for a word that must be a name: an everyday word for it, or the shortest key that has all its words.
pub(super) fn attribute_guessed(typed: &str, names: &Names<'_>) -> Option<Attribute> {
    let sought = without_scope(typed);
    let has_all_words = |known: &&Attribute| {
        // Each search goes on where the one before has ended.
        let mut known_words = words(key(known));
        words(sought).all(|sought| known_words.any(|word| word.eq_ignore_ascii_case(sought)))
    };

    words(sought).next()?;
    with_alias(sought, &VAGUE_ALIASES).or_else(|| {
        let longer = names.attributes().iter().filter(has_all_words);
        longer.min_by_key(|known| distance(known, sought)).cloned()
    })
}

/// The attribute for a name in invalid TraceQL. If no span is known to have it, it may still be a key.
pub(super) fn attribute_written(name: &str, names: &Names<'_>) -> Option<Attribute> {
    let key = without_scope(name);
    let looks_like_key = key.starts_with(char::is_alphabetic) && !key.contains(' ');

    Attribute::parse(name)
        .ok()
        .or_else(|| attribute_like(name, names))
        .or_else(|| attribute_guessed(name, names))
        .or_else(|| looks_like_key.then(|| Attribute::new(Target::Unscoped(key.into()))))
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
/// Other digits are no misspelling: they name something else.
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
        if written.chars().count().abs_diff(length) > edits_max || !digits(written).eq(digits(&typed)) {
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

/// A name, and what is left of it after each of its [`SCOPES`].
fn without_scopes(typed: &str) -> impl Iterator<Item = &str> {
    successors(Some(typed), |name| SCOPES.iter().find_map(|scope| name.strip_prefix(scope)))
}

fn without_scope(typed: &str) -> &str {
    without_scopes(typed).last().unwrap_or(typed)
}

/// Letters and digits alone, in lower case.
fn letters(key: &str) -> impl Iterator<Item = char> {
    key.chars().filter(|char| char.is_alphanumeric()).flat_map(char::to_lowercase)
}

fn digits(text: &str) -> impl Iterator<Item = char> {
    text.chars().filter(char::is_ascii_digit)
}

/// The words of a key, whatever separates them.
fn words(key: &str) -> impl Iterator<Item = &str> {
    key.split(|char: char| !char.is_alphanumeric()).filter(|word| !word.is_empty())
}

//! The names of attributes that exist, and which of them somebody meant.

use std::sync::Arc;

use vivace_model::schema::AttributeScope;
use vivace_proto::internal::FoundTagScope;
use vivace_runtime::nearest;
use vivace_traceql::ast::{Attribute, Intrinsic, Target};

/// Longer strings are not compared letter by letter.
const SPELLED_BYTES_MAX: usize = 100;

/// What languages put before the key of an attribute.
const PREFIXES: [&str; 11] = [
    ".",
    "@",
    "resource.",
    "span.",
    "event.",
    "link.",
    "instrumentation.",
    "attributes.",
    "attr.",
    "tags.",
    "tag.",
];

/// What other tools call intrinsics, as [`letters`].
const INTRINSICS: [(Intrinsic, &[&str]); 7] = [
    (Intrinsic::Name, &["operation", "operationname", "op", "resourcename", "endpoint"]),
    (Intrinsic::Duration, &["latency", "elapsed", "took", "responsetime"]),
    (Intrinsic::Status, &["error", "errors", "failed", "otelstatuscode"]),
    (Intrinsic::StatusMessage, &["message", "errormessage", "statusdescription"]),
    (Intrinsic::RootServiceName, &["rootservice"]),
    (Intrinsic::TraceId, &["id", "trace"]),
    (Intrinsic::ParentId, &["parentid", "parentspanid"]),
];

/// Keys for the same thing, in short and in versions of OpenTelemetry's conventions.
const SYNONYMS: [&[&str]; 7] = [
    &["service.name", "service", "app", "application", "job", "svc"],
    &["http.response.status_code", "http.status_code", "http.status", "status_code", "code"],
    &["http.request.method", "http.method", "method"],
    &["url.full", "http.url", "url"],
    &["url.path", "http.target", "http.route", "http.path", "path", "uri"],
    &["db.query.text", "db.statement", "db.query", "sql"],
    &["deployment.environment.name", "deployment.environment", "environment", "env"],
];

/// The attributes that spans have.
#[derive(Debug)]
pub(super) struct Names(Vec<Attribute>);

impl Names {
    pub(super) fn of(scopes: &[FoundTagScope]) -> Self {
        let mut all = vec![Attribute::service()];
        for FoundTagScope { name, tags } in scopes {
            let target: fn(Arc<str>) -> Target = match name.as_str() {
                "resource" => |key| Target::Scoped(AttributeScope::Resource, key),
                "span" => |key| Target::Scoped(AttributeScope::Span, key),
                "instrumentation" => |key| Target::Scoped(AttributeScope::Instrumentation, key),
                "event" => Target::Event,
                "link" => Target::Link,
                _ => continue,
            };
            let short = tags.iter().filter(|key| (1..=SPELLED_BYTES_MAX).contains(&key.len()));
            all.extend(short.map(|key| Attribute::new(target(key.as_str().into()))));
        }
        Self(all)
    }

    pub(super) fn has(&self, attribute: &Attribute) -> bool {
        match &attribute.target {
            Target::Intrinsic(_) => true,
            Target::Unscoped(sought) => self.with_key(sought).is_some(),
            target => self.0.iter().any(|own| own.target == *target),
        }
    }

    pub(super) fn with_key(&self, sought: &str) -> Option<Attribute> {
        self.0.iter().find(|own| key(own) == sought).cloned()
    }

    /// The attribute or intrinsic that a name stands for, whatever its spelling, scope and version.
    pub(super) fn like(&self, written: &str) -> Option<Attribute> {
        let sought = without_scope(written);
        let spelled = letters(sought);
        if spelled.is_empty() {
            return None;
        }
        let same_letters = || self.0.iter().find(|own| letters(key(own)) == spelled).cloned();
        self.with_key(sought)
            .or_else(|| intrinsic(&letters(written)))
            .or_else(same_letters)
            .or_else(|| intrinsic(&spelled))
            .or_else(|| self.synonym(|word| letters(word) == spelled))
            .or_else(|| self.with_words(sought))
            .or_else(|| self.misspelt(sought))
    }

    fn synonym(&self, matches: impl Fn(&str) -> bool) -> Option<Attribute> {
        let group = SYNONYMS.iter().find(|group| group.iter().any(|word| matches(word)))?;
        group.iter().find_map(|word| self.with_key(word))
    }

    /// The shortest name that has all words of this one, in their order.
    fn with_words(&self, sought: &str) -> Option<Attribute> {
        let sought = words(sought);
        let has_all = |own: &&Attribute| {
            let mut own = words(key(own)).into_iter();
            sought.iter().all(|word| own.any(|own| own == *word))
        };
        self.0.iter().filter(has_all).min_by_key(|own| words(key(own)).len()).cloned()
    }

    fn misspelt(&self, sought: &str) -> Option<Attribute> {
        let keys = self.0.iter().map(key).chain(Intrinsic::tag_names()).chain(SYNONYMS.concat());
        // `similar` allows no typo in three letters.
        let lacks_letter =
            |name: &&str| (0..name.len()).any(|at| [&name[..at], &name[at + 1..]].concat() == sought);
        let near = similar(sought, &keys.collect::<Vec<_>>())
            .or_else(|| ["kind", "name"].into_iter().find(lacks_letter))?;
        self.with_key(near)
            .or_else(|| intrinsic(&letters(near)))
            .or_else(|| self.synonym(|word| word == near))
    }
}

/// The name without its scope.
pub(crate) fn key(attribute: &Attribute) -> &str {
    match &attribute.target {
        Target::Intrinsic(intrinsic) => intrinsic.name(),
        Target::Scoped(_, key) | Target::Event(key) | Target::Link(key) | Target::Unscoped(key) => key,
    }
}

pub(super) fn without_scope(written: &str) -> &str {
    PREFIXES.iter().find_map(|prefix| written.strip_prefix(prefix)).map_or(written, without_scope)
}

/// The one of `known` that `typed` is a typo of. Other digits are no typo: they name something else.
pub fn similar<'k>(typed: &str, known: &[&'k str]) -> Option<&'k str> {
    let digits = |text: &str| text.chars().filter(char::is_ascii_digit).collect::<String>();
    let sorted = |text: &str| {
        let mut all: Vec<_> = letters(text).chars().collect();
        all.sort_unstable();
        all
    };
    if typed.len() > SPELLED_BYTES_MAX || letters(typed).is_empty() {
        return None;
    }
    let is_close = |other: &&str| other.len().abs_diff(typed.len()) <= 3 && digits(other) == digits(typed);
    let close: Vec<_> = known.iter().copied().filter(is_close).collect();
    let by = |same: &dyn Fn(&str) -> bool| close.iter().copied().find(|other| same(other));
    by(&|other| letters(other) == letters(typed))
        .or_else(|| nearest(typed, &close))
        .or_else(|| nearest(&typed.to_lowercase(), &close))
        .or_else(|| by(&|other| sorted(other) == sorted(typed)))
}

fn intrinsic(spelled: &str) -> Option<Attribute> {
    let named = Intrinsic::tag_names().into_iter().find(|name| letters(name) == spelled);
    let alias = || INTRINSICS.iter().find(|(_, names)| names.contains(&spelled)).map(|(it, _)| *it);
    named.and_then(Intrinsic::from_name).or_else(alias).map(Attribute::from)
}

/// Letters and digits alone, in lower case.
fn letters(text: &str) -> String {
    text.chars().filter(|char| char.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

fn words(text: &str) -> Vec<String> {
    let words = text.split(|char: char| !char.is_alphanumeric());
    words.filter(|word| !word.is_empty()).map(str::to_lowercase).collect()
}

//! The names of attributes that exist, and typos of values, functions and parameters.
//! Does not own: which attribute a name stands for (vivace-keyword-parser).

use std::sync::Arc;

use vivace_keyword_parser::KnownNames;
use vivace_model::schema::AttributeScope;
use vivace_proto::internal::FoundTagScope;
use vivace_runtime::nearest;
use vivace_traceql_syntax::ast::{Attribute, Target};

/// Longer strings are not compared letter by letter.
const SPELLED_BYTES_MAX: usize = 100;
/// A typo makes a string at most so many bytes longer or shorter.
const LENGTH_DIFFERENCE_MAX: usize = 3;

/// The attributes that a lookup has found. Those of spans come first, as a word most likely means them.
pub fn found_attributes(scopes: &[FoundTagScope]) -> Vec<Attribute> {
    let of_scope = |name: &str, target: fn(Arc<str>) -> Target| -> Vec<Attribute> {
        let keys = scopes.iter().filter(|scope| scope.name == name).flat_map(|scope| &scope.tags);
        keys.filter(|key| !key.is_empty()).map(|key| Attribute::new(target(key.as_str().into()))).collect()
    };

    let by_scope = [
        of_scope("span", |key| Target::Scoped(AttributeScope::Span, key)),
        of_scope("resource", |key| Target::Scoped(AttributeScope::Resource, key)),
        of_scope("event", Target::Event),
        of_scope("link", Target::Link),
        of_scope("instrumentation", |key| Target::Scoped(AttributeScope::Instrumentation, key)),
    ];
    by_scope.into_iter().flatten().collect()
}

/// The names from which suggestions choose. `resource.service.name` is always among them.
pub(super) fn known_names(attributes: impl IntoIterator<Item = Attribute>) -> KnownNames {
    let short = attributes.into_iter().filter(|attribute| key(attribute).len() <= SPELLED_BYTES_MAX);

    let mut names = KnownNames::default();
    names.set_attributes([Attribute::service()].into_iter().chain(short).collect(), true);
    names
}

/// Whether some span has the attribute.
pub(super) fn is_known(attribute: &Attribute, names: &KnownNames) -> bool {
    match &attribute.target {
        Target::Unscoped(sought) => with_key(sought, names).is_some(),
        target => names.attributes().iter().any(|known| known.target == *target),
    }
}

/// The first attribute with this key, in any scope.
pub(super) fn with_key<'a>(sought: &str, names: &'a KnownNames) -> Option<&'a Attribute> {
    names.attributes().iter().find(|known| key(known) == sought)
}

/// The name without its scope.
pub fn key(attribute: &Attribute) -> &str {
    match &attribute.target {
        Target::Intrinsic(intrinsic) => intrinsic.name(),
        Target::Scoped(_, key) | Target::Event(key) | Target::Link(key) | Target::Unscoped(key) => key,
    }
}

/// Whether it is `service.name`, in any scope.
pub(super) fn is_service_name(attribute: &Attribute) -> bool {
    key(attribute) == "service.name"
}

/// The one of `known` that `typed` is a typo of. Other digits are no typo: they name something else.
pub fn similar<'k>(typed: &str, known: &[&'k str]) -> Option<&'k str> {
    if typed.len() > SPELLED_BYTES_MAX || letters(typed).is_empty() {
        return None;
    }

    let is_close = |name: &&str| {
        name.len().abs_diff(typed.len()) <= LENGTH_DIFFERENCE_MAX && digits(name) == digits(typed)
    };
    let close: Vec<_> = known.iter().copied().filter(is_close).collect();

    let same_letters = close.iter().copied().find(|name| letters(name) == letters(typed));
    same_letters
        .or_else(|| nearest(typed, &close))
        .or_else(|| nearest(&typed.to_lowercase(), &close))
        .or_else(|| close.iter().copied().find(|name| sorted_letters(name) == sorted_letters(typed)))
}

/// Letters and digits alone, in lower case.
fn letters(text: &str) -> String {
    text.chars().filter(|character| character.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// They are the same for strings in which letters are swapped.
fn sorted_letters(text: &str) -> Vec<char> {
    let mut sorted: Vec<_> = letters(text).chars().collect();
    sorted.sort_unstable();
    sorted
}

fn digits(text: &str) -> String {
    text.chars().filter(char::is_ascii_digit).collect()
}

//! A word that no other rule takes: a service, a database, a span, an exception, a host, a typo, an id, or just text.

use std::sync::LazyLock;

use regex::Regex;
use vivace_model::conventions::spellings::{BROKER, DATABASE, HOST as HOST_KEYS};
use vivace_model::schema::AttributeScope;
use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr, Intrinsic, Target};

use super::conditions::{equals_or_mentions, exception_types, is_mentioned, mentions};
use super::known::{Names, Value};
use super::matching::{closest, services_for};
use super::reading::{Reading, Term};
use super::syntax::{literals, regex};
use super::values::{equalities, is_value};

/// Shorter words are too much alike to be typos or abbreviations: `card` is not `cart`.
const INEXACT_LETTERS_MIN: usize = 5;
/// Maximum number of attributes that an id is compared with.
const ID_ATTRIBUTES_MAX: usize = 12;

static HOST: LazyLock<Regex> = LazyLock::new(|| regex(r"(?-u)^[\w-]+(?:\.[\w-]+)+$"));
static ID: LazyLock<Regex> = LazyLock::new(|| regex(r"(?-u)^[\w-]*\d\d[\w-]*$"));
/// Shorter numbers are too likely something else.
const ID_BYTES_MIN: usize = 4;

/// The most certain meaning comes first.
pub(super) fn single_word(word: &str, reading: &Reading<'_>) -> Term {
    let names = &reading.names;
    let services = services_for(word, names);
    if !services.is_empty() {
        return Term::Services(services);
    }

    let condition = service_in_namespace(word, names)
        .or_else(|| system(word, names))
        .or_else(|| span_name(word, names))
        .or_else(|| exception(word, names))
        .or_else(|| host(word, names));

    condition
        .map(Term::Condition)
        .or_else(|| misspelt_service(word, names))
        .or_else(|| id(word, reading).map(Term::Condition))
        .unwrap_or_else(|| Term::Unknown(word.to_owned()))
}

/// `shop/api`, as the service map names a service that has namesakes.
fn service_in_namespace(word: &str, names: &Names<'_>) -> Option<FieldExpr> {
    let (namespace, service) = word.split_once('/')?;
    let known = |attribute: Attribute, text: &str| {
        names.values(&attribute).iter().any(|value| value.text == text).then(|| attribute.equals(text))
    };

    let of_service = known(Attribute::service(), service)?;
    Some(FieldExpr::all([of_service, known(Attribute::resource("service.namespace"), namespace)?]))
}

/// `redis`, or `postgres` for `postgresql`.
fn system(word: &str, names: &Names<'_>) -> Option<FieldExpr> {
    let lower_case = word.to_lowercase();
    let is_named = |system: &&Value| {
        system.lower_case == lower_case
            || (may_be_inexact(word) && system.lower_case.starts_with(&lower_case))
    };

    let mut alternatives = Vec::new();
    for attribute in DATABASE.into_iter().chain(BROKER).map(Attribute::span) {
        let systems = names.values(&attribute).iter().filter(is_named);
        alternatives.extend(systems.map(|system| attribute.equals(system.text.as_str())));
    }
    if alternatives.is_empty() {
        return None;
    }

    if is_mentioned(word, None, names) {
        alternatives.push(mentions(&[word], names));
    }
    Some(FieldExpr::any(alternatives))
}

/// `placeorder` for `CheckoutService/PlaceOrder`.
fn span_name(word: &str, names: &Names<'_>) -> Option<FieldExpr> {
    by_last_part(&Intrinsic::Name.into(), word, names)
}

/// `CardDeclined` for `shop.CardDeclined`.
fn exception(word: &str, names: &Names<'_>) -> Option<FieldExpr> {
    exception_types().find_map(|attribute| by_last_part(&attribute, word, names))
}

fn by_last_part(attribute: &Attribute, word: &str, names: &Names<'_>) -> Option<FieldExpr> {
    let lower_case = word.to_lowercase();
    let is_named = |value: &&Value| {
        value.lower_case == lower_case || value.lower_case.rsplit(['.', '/']).next() == Some(&lower_case)
    };

    let value = names.values(attribute).iter().find(is_named)?;
    Some(equals_or_mentions(attribute, &value.text, word, names))
}

fn host(word: &str, names: &Names<'_>) -> Option<FieldExpr> {
    if !HOST.is_match(word) {
        return None;
    }

    let peers = names.possible(HOST_KEYS.map(Attribute::span));
    let is_peer = peers.iter().map(|peer| peer.equals(word)).collect();
    (!peers.is_empty()).then(|| or_elsewhere(is_peer, word, names))
}

/// One of the guesses holds, or the word is in another attribute or in a message.
fn or_elsewhere(mut guesses: Vec<FieldExpr>, word: &str, names: &Names<'_>) -> FieldExpr {
    let mut alternatives = equalities(word, names);
    guesses.retain(|guess| !alternatives.contains(guess));
    alternatives.extend(guesses);
    alternatives.push(mentions(&[word], names));
    FieldExpr::any(alternatives)
}

fn misspelt_service(word: &str, names: &Names<'_>) -> Option<Term> {
    if !may_be_inexact(word) || is_in_span_name(word, names) {
        return None;
    }
    let service = closest(word, names.values(&Attribute::service()), |service| &service.text)?;
    if is_value(word, names) {
        return None;
    }

    // A word that some message has may be no typo.
    if is_mentioned(word, None, names) {
        let is_service = Attribute::service().equals(service.text.as_str());
        return Some(Term::Condition(FieldExpr::any([is_service, mentions(&[word], names)])));
    }
    Some(Term::Services(vec![service.text.clone()]))
}

/// `u-17` may be the value of any attribute that is called an id. After other text, it is a part of a message.
fn id(word: &str, reading: &Reading<'_>) -> Option<FieldExpr> {
    let names = &reading.names;
    let looks_like_id = word.len() >= ID_BYTES_MIN && ID.is_match(word);
    if !looks_like_id || !reading.unknown_words.is_empty() || is_in_span_name(word, names) {
        return None;
    }

    let mut attributes: Vec<_> = names.attributes().iter().filter(|attribute| is_id(attribute)).collect();
    attributes.sort_by_key(|attribute| attribute.written.len());
    attributes.truncate(ID_ATTRIBUTES_MAX);
    if attributes.is_empty() {
        return None;
    }

    let mut alternatives = Vec::new();
    for attribute in attributes {
        alternatives.extend(literals(word).into_iter().map(|value| attribute.equals(value)));
    }
    Some(or_elsewhere(alternatives, word, names))
}

fn is_id(attribute: &Attribute) -> bool {
    let Target::Scoped(AttributeScope::Span, key) = &attribute.target else { return false };
    [".id", "_id", "Id"].iter().any(|suffix| key.ends_with(suffix))
}

fn is_in_span_name(word: &str, names: &Names<'_>) -> bool {
    let lower_case = word.to_lowercase();
    names.values(&Intrinsic::Name.into()).iter().any(|name| name.lower_case.contains(&lower_case))
}

fn may_be_inexact(word: &str) -> bool {
    word.chars().count() >= INEXACT_LETTERS_MIN
}

//! Words that are values of attributes, as in `acme` and `customer acme`.

use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr};

use super::conditions::{is_in_known_text, is_mentioned, mentions};
use super::known::{HeldValue, Names};
use super::matching::{abbreviated, key};

pub(super) fn is_value(word: &str, names: &Names<'_>) -> bool {
    !names.holders(word).is_empty()
}

/// `Acme Corp` without its quotes, unless each word is a value by itself.
pub(super) fn joined_value(words: &[&str], names: &Names<'_>) -> Option<String> {
    let are_values = words.iter().all(|word| is_value(word, names));
    Some(words.join(" ")).filter(|joined| !are_values && is_value(joined, names))
}

/// A condition for each attribute that has the word as its value.
pub(super) fn equalities(word: &str, names: &Names<'_>) -> Vec<FieldExpr> {
    names.holders(word).iter().map(equality).collect()
}

/// The span has the word as a value, or in its name or a message.
pub(super) fn value_or_text(word: &str, names: &Names<'_>) -> FieldExpr {
    let mut alternatives = equalities(word, names);
    if alternatives.is_empty() || is_mentioned(word, None, names) {
        alternatives.push(mentions(&[word], names));
    }
    FieldExpr::any(alternatives)
}

/// `customer acme`, if the first word names an attribute that has the second, and no message has both.
pub(super) fn labelled_value(label: &str, word: &str, names: &Names<'_>) -> Option<FieldExpr> {
    let abbreviated = abbreviated(label, names);
    let has_label = |attribute: &Attribute| {
        let mut spellings = key(attribute).split(['.', '_']).chain([key(attribute)]);
        abbreviated.contains(attribute) || spellings.any(|spelling| spelling.eq_ignore_ascii_case(label))
    };
    if !names.attributes().iter().any(has_label) || is_in_known_text(&format!("{label} {word}"), names) {
        return None;
    }

    let holders = names.holders(word).iter().filter(|held| has_label(&held.attribute));
    let alternatives: Vec<_> = holders.map(equality).collect();
    (!alternatives.is_empty()).then(|| FieldExpr::any(alternatives))
}

fn equality(held: &HeldValue) -> FieldExpr {
    held.attribute.equals(held.value.clone())
}

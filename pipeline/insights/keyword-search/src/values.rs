//! Finds the attributes that have a word as their value. It searches for the word under each key, so it also finds one
//! customer of a million, which no list of values would hold.

use std::ops::Range;
use std::time::Duration;

use tokio::time::{Instant, timeout};
use vivace_keyword_parser::{HeldValue, Words};
use vivace_model::UnixNanos;
use vivace_model::scan::is_id_key;
use vivace_model::schema::AttributeScope;
use vivace_proto::internal::Label;
use vivace_proto::internal::label_value::Value;
use vivace_query::QueryError;
use vivace_summaries::Scope;
use vivace_traceql_syntax::ast::{
    Attribute, Field, FieldExpr, Literal, Pipeline, Relative, SpansetOp, Target, Visit,
};

use super::newest::newest_spans;

/// Maximum number of keys in one search. The index of values takes 512 alternatives, and a word has four spellings.
const KEYS_PER_SEARCH: usize = 128;
/// Longer keys are left out, so that a search stays below the limit of a query's text.
const KEY_BYTES_MAX: usize = 100;
/// Time for the values of all words. A word that is only text makes its search read the whole range.
const TIME_BUDGET: Duration = Duration::from_secs(4);

/// The lookups of values for one string.
pub(super) struct ValueSearch {
    range: Option<Range<UnixNanos>>,
    /// The condition that the client adds to the words.
    filter: Option<FieldExpr>,
    time_left: Duration,
    /// The attributes in which words were found.
    holders: Vec<Attribute>,
    /// The words for which the time ran out.
    unfinished: Vec<String>,
}

impl ValueSearch {
    pub(super) const fn new(range: Option<Range<UnixNanos>>, filter: Option<FieldExpr>) -> Self {
        Self { range, filter, time_left: TIME_BUDGET, holders: Vec::new(), unfinished: Vec::new() }
    }

    /// Those of the attributes that have the word in its newest traces.
    pub(super) async fn holders_of(
        &mut self,
        scope: &Scope,
        word: &str,
        attributes: &[Attribute],
    ) -> Result<Vec<HeldValue>, QueryError> {
        let started = Instant::now();
        let result = timeout(self.time_left, self.search(scope, word, attributes)).await;
        self.time_left = self.time_left.saturating_sub(started.elapsed());

        let Ok(held) = result else {
            self.unfinished.push(word.to_owned());
            return Ok(Vec::new());
        };
        let held = held?;
        self.holders.extend(held.iter().map(|held| held.attribute.clone()));
        Ok(held)
    }

    async fn search(
        &self,
        scope: &Scope,
        word: &str,
        attributes: &[Attribute],
    ) -> Result<Vec<HeldValue>, QueryError> {
        let spellings = spellings(word);
        let mut candidates: Vec<_> = attributes.iter().filter(|attribute| is_candidate(attribute)).collect();
        candidates.sort_by_key(|attribute| !is_id_key(attribute.answer_key()));

        for keys in candidates.chunks(KEYS_PER_SEARCH) {
            let mut guesses = Vec::new();
            for &attribute in keys {
                guesses.extend(
                    spellings
                        .iter()
                        .map(|value| HeldValue { attribute: attribute.clone(), value: value.clone() }),
                );
            }

            let any_guess =
                FieldExpr::any(guesses.iter().map(|guess| guess.attribute.equals(guess.value.clone())));
            let spans = newest_spans(scope, Pipeline::filter([any_guess]), self.range.clone()).await?;

            guesses.retain(|guess| {
                spans.iter().flat_map(|span| &span.attributes).any(|label| confirms(label, guess))
            });
            if !guesses.is_empty() {
                return Ok(guesses);
            }
        }
        Ok(Vec::new())
    }

    /// Names the words that may be values, although none was found.
    pub(super) fn note(&self) -> Option<String> {
        let first = self.unfinished.first()?;
        let all = self.unfinished.join("\", \"");
        Some(format!("looking for \"{all}\" among values took too long: for a value, write key={first}"))
    }

    /// Often only the gateway knows the customer. If `billing acme` finds nothing, this asks the root for the value,
    /// and then any span of the trace.
    pub(super) async fn try_other_spans(
        &self,
        scope: &Scope,
        text: &str,
        words: &mut Words,
    ) -> Result<(), QueryError> {
        let is_narrowed = scope.resources.has_attributes() || self.filter.is_some();
        let conditions = words.conditions.len() + usize::from(is_narrowed);
        // A mask may hide the root.
        if conditions < 2 || scope.caller.is_masked() {
            return Ok(());
        }

        let with_values = self.of_root(&words.conditions, "");
        let with_typed_keys = self.of_root(&words.conditions, text);
        if with_typed_keys == words.conditions {
            return Ok(());
        }
        if self.finds(scope, &words.conditions).await? {
            return self.note_spans_below_roots(scope, with_values, words).await;
        }

        // A key that the spans have themselves, such as their status code, is never that of the root.
        let has_own_keys = with_typed_keys == with_values
            || self.finds(scope, &with_any_value(&with_values, &with_typed_keys)).await?;
        let reading = if has_own_keys { with_values } else { with_typed_keys };

        if reading != words.conditions && self.finds(scope, &reading).await? {
            words.conditions = reading;
            words
                .notes
                .push("no span meets all words, so some were searched on the root of its trace".into());
            return Ok(());
        }
        self.try_any_span(scope, words).await
    }

    /// The gateway is not the root if a browser or a proxy sends spans, too.
    async fn try_any_span(&self, scope: &Scope, words: &mut Words) -> Result<(), QueryError> {
        let mut own = Vec::new();
        let mut elsewhere = Vec::new();
        let mut traces = Pipeline::filter([]);
        for (condition, moved) in words.conditions.iter().zip(self.of_root(&words.conditions, "")) {
            if *condition == moved {
                own.push(moved);
            } else {
                traces = Pipeline::filter([condition.clone()]).join(SpansetOp::And, &traces);
                elsewhere.push(condition.clone());
            }
        }

        if !elsewhere.is_empty() && self.finds_any(scope, traces.then(&Pipeline::filter(own.clone()))).await?
        {
            words.conditions = own;
            words.elsewhere = elsewhere;
            words
                .notes
                .push("no span meets all words, so some were searched on all spans of its trace".into());
        }
        Ok(())
    }

    /// `acme errors` finds the failures of the gateway. Those of spans that lack the customer must not go unmentioned.
    async fn note_spans_below_roots(
        &self,
        scope: &Scope,
        of_root: Vec<FieldExpr>,
        words: &mut Words,
    ) -> Result<(), QueryError> {
        if of_root == words.conditions {
            return Ok(());
        }

        let mut without_own = of_root.clone();
        for attribute in of_root.iter().flat_map(Visit::attributes) {
            if attribute.of == Relative::Root && !matches!(attribute.target, Target::Intrinsic(_)) {
                without_own.push(attribute.own().is_absent());
            }
        }

        if self.finds(scope, &without_own).await? {
            let wider = Words { conditions: of_root, ..words.clone() };
            words
                .notes
                .push(format!("more spans match if the value may be on the root of their trace: {wider}"));
        }
        Ok(())
    }

    async fn finds(&self, scope: &Scope, conditions: &[FieldExpr]) -> Result<bool, QueryError> {
        self.finds_any(scope, Pipeline::filter(conditions.to_vec())).await
    }

    async fn finds_any(&self, scope: &Scope, spans: Pipeline) -> Result<bool, QueryError> {
        let spans = scope.narrow(self.filter.iter().cloned().fold(spans, Pipeline::and));
        Ok(!newest_spans(&scope.without_remote(), spans, Some(scope.range.clone())).await?.is_empty())
    }

    /// The same conditions, which ask the root for values that were found, for ids, and for the keys in `text`.
    fn of_root(&self, conditions: &[FieldExpr], text: &str) -> Vec<FieldExpr> {
        let mut conditions = conditions.to_vec();
        for attribute in conditions.iter_mut().flat_map(Visit::attributes_mut) {
            let key = attribute.answer_key();
            let is_of_span = attribute.is_own()
                && matches!(attribute.target, Target::Scoped(AttributeScope::Span, _) | Target::Unscoped(_));
            if is_of_span && (self.holders.contains(attribute) || is_id_key(key) || text.contains(key)) {
                *attribute = attribute.clone().of_root();
            }
        }
        conditions
    }
}

/// Those of the conditions that differ from the `moved` ones ask only whether the span has their keys.
fn with_any_value(conditions: &[FieldExpr], moved: &[FieldExpr]) -> Vec<FieldExpr> {
    let mut relaxed = conditions.to_vec();
    for (condition, moved) in relaxed.iter_mut().zip(moved) {
        if *condition != *moved {
            let has_key: Vec<_> = condition.attributes().map(Field::is_present).collect();
            *condition = FieldExpr::any(has_key);
        }
    }
    relaxed
}

fn is_candidate(attribute: &Attribute) -> bool {
    matches!(attribute.target, Target::Scoped(AttributeScope::Span | AttributeScope::Resource, _))
        && attribute.written.len() <= KEY_BYTES_MAX
}

/// The usual cases of a word, and its number. A pattern for any case could use no index.
fn spellings(word: &str) -> Vec<Literal> {
    let lower_case = word.to_lowercase();
    let title_case = lower_case.split_inclusive(' ').map(capitalized).collect();
    let mut texts = vec![word.to_owned(), word.to_uppercase(), title_case, lower_case];
    texts.sort_unstable();
    texts.dedup();

    let number = word.parse().ok().map(Literal::Int);
    number.into_iter().chain(texts.into_iter().map(|text| Literal::Text(text.into()))).collect()
}

fn capitalized(word: &str) -> String {
    let mut letters = word.chars();
    letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect()
}

/// Whether an attribute of a found span is the one that was guessed.
fn confirms(label: &Label, guess: &HeldValue) -> bool {
    if label.name != guess.attribute.answer_key() {
        return false;
    }

    match (label.value.as_ref().and_then(|value| value.value.as_ref()), &guess.value) {
        (Some(Value::Int(found)), Literal::Int(sought)) => found == sought,
        (Some(Value::Text(found)), Literal::Text(sought)) => {
            let is_in_list = found.starts_with('[') && found.contains(&format!("\"{sought}\""));
            **found == **sought || is_in_list
        }
        _ => false,
    }
}

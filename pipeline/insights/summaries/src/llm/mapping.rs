//! What the attributes of language models are called, and what their tokens cost.
//! Owns: the built-in names, and the file that adds names and prices. Does not own: what is counted (`calls`).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::Deserialize;
use vivace_endpoint::api::Api;
use vivace_model::causes;
use vivace_runtime::{from_yaml, read_file};
use vivace_traceql_syntax::ast::{Attribute, Relative, Target};

/// A file may add so many names to one list. Each becomes a part of queries, which have limits.
const ADDED_MAX: usize = 16;

/// Names of attributes, and prices. The default has the built-in names, and no prices.
#[derive(Clone, Debug)]
pub struct LlmMapping {
    attributes: BTreeMap<Meaning, Vec<Attribute>>,
    prices: BTreeMap<String, Price>,
}

/// What an attribute says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "their names say it")]
pub enum Meaning {
    Session,
    User,
    Model,
    /// That the span is a call, although it names no model.
    Call,
    /// Including those that were read from a cache or written to it.
    InputTokens,
    CachedInputTokens,
    CacheWriteTokens,
    OutputTokens,
    Cost,
    /// A prompt or an answer.
    Text,
}

/// Prices of a million tokens.
#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Price {
    pub(crate) input: Option<f64>,
    /// None: the price of other input.
    pub(crate) cached_input: Option<f64>,
    /// None: the price of other input.
    pub(crate) cache_write: Option<f64>,
    pub(crate) output: Option<f64>,
}

/// Attributes as queries have them.
type Lists = BTreeMap<Meaning, Vec<String>>;

/// What an operator adds to the built-in mapping.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    attributes: Option<Lists>,
    prices: Option<BTreeMap<String, Price>>,
}

/// Why the file of a mapping cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("VIVACE_QUERY_FRONTEND_LLM_FILE={}: {problem}", .path.display())]
pub struct LlmFileError {
    path: PathBuf,
    problem: String,
}

impl Default for LlmMapping {
    fn default() -> Self {
        let lists: Lists = from_yaml(include_str!("attributes.yaml")).expect("tests read the built-in names");

        let mut attributes = BTreeMap::new();
        for (meaning, names) in lists {
            attributes.insert(meaning, names.iter().map(|name| attribute(name)).collect());
        }
        Self { attributes, prices: BTreeMap::new() }
    }
}

impl LlmMapping {
    /// The mapping among the extensions of an API.
    pub fn of(api: &Api) -> Arc<Self> {
        Arc::clone(api.extension())
    }

    /// The built-in names, and what a file adds. An empty path is no file.
    ///
    /// # Errors
    /// One line that names the setting, and what is wrong with the file.
    pub fn load(path: &Path) -> Result<Self, LlmFileError> {
        if path.as_os_str().is_empty() {
            return Ok(Self::default());
        }

        let mapping = read_file(path).map_err(|error| causes(&error)).and_then(|text| Self::parse(&text));
        mapping.map_err(|problem| LlmFileError { path: path.to_owned(), problem })
    }

    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let File { attributes, prices } =
            from_yaml::<Option<File>>(text).map_err(|error| error.to_string())?.unwrap_or_default();
        let mut mapping = Self { prices: prices.unwrap_or_default(), ..Self::default() };

        for (model, price) in &mapping.prices {
            price.validate(model)?;
        }

        for (meaning, names) in attributes.unwrap_or_default() {
            if names.len() > ADDED_MAX || names.iter().any(|name| name.trim().is_empty()) {
                return Err(format!("a list of attributes must have at most {ADDED_MAX} names, none empty"));
            }
            mapping.prepend(meaning, &names);
        }
        Ok(mapping)
    }

    /// Puts names before the built-in ones. Each attribute stays in the list once.
    fn prepend(&mut self, meaning: Meaning, names: &[String]) {
        let list = self.attributes.entry(meaning).or_default();
        let built_in = std::mem::take(list);

        for attribute in names.iter().map(|name| attribute(name)).chain(built_in) {
            if !list.contains(&attribute) {
                list.push(attribute);
            }
        }
    }

    /// The attributes that say something. The first that a span has counts.
    pub fn attributes(&self, meaning: Meaning) -> &[Attribute] {
        self.attributes.get(&meaning).map_or(&[], Vec::as_slice)
    }

    /// The price of a model: that of its name, or else of the longest prefix of it that is followed by `*`.
    pub(crate) fn price(&self, model: &str) -> Option<Price> {
        if let Some(price) = self.prices.get(model) {
            return Some(*price);
        }

        let by_prefix = self.prices.iter().filter_map(|(name, price)| Some((name.strip_suffix('*')?, price)));
        let matching = by_prefix.filter(|(prefix, _)| model.starts_with(prefix));
        let (_, price) = matching.max_by_key(|(prefix, _)| prefix.len())?;
        Some(*price)
    }
}

impl Price {
    fn validate(&self, model: &str) -> Result<(), String> {
        let prices = [self.input, self.cached_input, self.cache_write, self.output];
        if prices.iter().flatten().any(|price| !(0.0..f64::INFINITY).contains(price)) {
            return Err(format!("the prices of {model} must be numbers of at least 0"));
        }

        for (name, price) in [("cached_input", self.cached_input), ("cache_write", self.cache_write)] {
            if price.is_some() && self.input.is_none() {
                return Err(format!("{model} has a price for {name}, so it needs one for input"));
            }
        }
        Ok(())
    }
}

/// A name without a scope is a key of spans.
fn attribute(name: &str) -> Attribute {
    match Attribute::parse(name) {
        Ok(Attribute { of: Relative::Own, target, .. }) if !matches!(target, Target::Intrinsic(_)) => {
            Attribute::new(target)
        }
        _ => Attribute::span(name.trim()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_the_file_come_first_and_once() {
        let file = "attributes: { session: [thread id, resource.chat, session.id] }";
        let mapping = LlmMapping::parse(file).unwrap();
        let names: Vec<_> = mapping.attributes(Meaning::Session).iter().map(ToString::to_string).collect();

        let first = ["span.\"thread id\"", "resource.chat", "span.session.id", "span.gen_ai.conversation.id"];
        assert_eq!(names[..4], first);
        assert_eq!(names.len(), LlmMapping::default().attributes(Meaning::Session).len() + 2);
    }

    #[test]
    fn a_file_may_be_empty() {
        assert!(LlmMapping::parse("# nothing yet\n").is_ok());
        assert!(LlmMapping::parse("prices:\n").is_ok());
    }

    #[test]
    fn the_most_exact_name_has_the_price() {
        let file =
            "prices: { a*: { input: 1 }, a-mini*: { input: 2 }, a-mini-1: { input: 3 }, b: { input: 4 } }";
        let mapping = LlmMapping::parse(file).unwrap();
        let prices = ["a-1", "a-mini-2", "a-mini-1", "b-mini"].map(|model| mapping.price(model)?.input);
        assert_eq!(prices, [Some(1.0), Some(2.0), Some(3.0), None]);
    }

    #[test]
    fn mistakes_are_named() {
        for (file, problem) in [
            ("prices: { a: { inputs: 1 } }", "inputs"),
            ("prices: { a: { input: -1 } }", "at least 0"),
            ("prices: { a: { cached_input: 1 } }", "needs one for input"),
            ("attributes: { sessions: [a] }", "sessions"),
            ("attributes: { user: [''] }", "none empty"),
        ] {
            let error = LlmMapping::parse(file).unwrap_err();
            assert!(error.contains(problem), "{file}: {error}");
        }

        let error = LlmMapping::load(Path::new("missing.yaml")).unwrap_err().to_string();
        assert!(error.starts_with("VIVACE_QUERY_FRONTEND_LLM_FILE=missing.yaml: "), "{error}");
    }
}

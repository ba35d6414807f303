//! The parameters of tools, and the arguments of a call.
//! Owns: which spellings are understood. Models quote numbers, send null for nothing, and write `traceId`.
//! Proxies fill in what a model has left out with `""`, `0`, `[]` or `{}`.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use vivace_query::QueryError;

/// A parameter of a tool.
#[derive(Clone, Copy)]
pub(super) struct Parameter {
    pub(super) name: &'static str,
    pub(super) required: bool,
    description: &'static str,
    values: Values,
}

#[derive(Clone, Copy)]
enum Values {
    Text,
    /// TraceQL, words or ids.
    Query,
    OneOf(&'static [&'static str]),
    Number {
        least: u32,
        most: u32,
        default: Option<u32>,
    },
}

impl Parameter {
    pub(super) const fn text(name: &'static str, description: &'static str) -> Self {
        Self { name, required: false, description, values: Values::Text }
    }

    pub(super) const fn query(name: &'static str, description: &'static str) -> Self {
        Self { values: Values::Query, ..Self::text(name, description) }
    }

    pub(super) const fn one_of(
        name: &'static str,
        words: &'static [&'static str],
        description: &'static str,
    ) -> Self {
        Self { values: Values::OneOf(words), ..Self::text(name, description) }
    }

    /// How many of something: at least 1.
    pub(super) const fn count(
        name: &'static str,
        default: u32,
        most: u32,
        description: &'static str,
    ) -> Self {
        Self {
            values: Values::Number { least: 1, most, default: Some(default) },
            ..Self::text(name, description)
        }
    }

    /// A place in a list or a text, from 0.
    pub(super) const fn position(name: &'static str, description: &'static str) -> Self {
        Self {
            values: Values::Number { least: 0, most: u32::MAX, default: None },
            ..Self::text(name, description)
        }
    }

    pub(super) const fn required(self) -> Self {
        Self { required: true, ..self }
    }

    pub(super) const fn takes_words(self) -> bool {
        matches!(self.values, Values::Query)
    }

    /// Its JSON Schema.
    pub(super) fn schema(&self) -> Value {
        let mut schema = match self.values {
            Values::Text | Values::Query => json!({"type": "string"}),
            Values::OneOf(words) => json!({"type": "string", "enum": words}),
            Values::Number { least, default: None, .. } => json!({"type": "integer", "minimum": least}),
            Values::Number { least, most, default } => {
                json!({"type": "integer", "minimum": least, "maximum": most, "default": default})
            }
        };
        schema["description"] = self.description.into();
        schema
    }

    /// The value in its plain spelling; none if it is absent and has no default.
    fn checked(&self, given: Option<String>) -> Result<Option<String>, QueryError> {
        let wrong = |rule: String| QueryError::Invalid(format!("{} {rule}", self.name));
        match (given, self.values) {
            (None, _) if self.required => Err(wrong(format!("is missing: {}", self.description))),
            (None, Values::Number { default, .. }) => Ok(default.map(|number| number.to_string())),
            (None, _) => Ok(None),
            (Some(text), Values::Text | Values::Query) => Ok(Some(text)),
            (Some(text), Values::OneOf(words)) => match words.iter().find(|word| plain(word) == plain(&text))
            {
                Some(word) => Ok(Some((*word).to_owned())),
                None => Err(wrong(format!("must be one of {}, not {text:?}", words.join(", ")))),
            },
            (Some(text), Values::Number { least, most, .. }) => {
                let number = text.strip_suffix(".0").unwrap_or(&text).parse::<u32>().ok();
                match number {
                    Some(number) if (least..=most).contains(&number) => Ok(Some(number.to_string())),
                    Some(0) => self.checked(None),
                    _ => Err(wrong(format!("must be a whole number from {least} to {most}, not {text}"))),
                }
            }
        }
    }
}

/// Arguments that fit their parameters, with the defaults.
#[derive(Clone)]
pub(super) struct Arguments(BTreeMap<&'static str, String>);

impl Arguments {
    /// An unknown argument is an error: to ignore it would answer another question than was asked.
    pub(super) fn new(parameters: &[Parameter], arguments: Map<String, Value>) -> Result<Self, QueryError> {
        let mut given = BTreeMap::new();
        for (name, value) in arguments.into_iter().filter(|(_, value)| !is_empty(value)) {
            let Some(parameter) = parameters.iter().find(|it| plain(it.name) == plain(&name)) else {
                let known = parameters.iter().map(|it| it.name).collect::<Vec<_>>().join(", ");
                return Err(QueryError::Invalid(format!("this tool takes {known}, but not {name:?}")));
            };
            let text = match value {
                Value::String(text) => text.trim().to_owned(),
                Value::Array(_) | Value::Object(_) => {
                    return Err(QueryError::Invalid(format!(
                        "{name} must be one value: {}",
                        parameter.description
                    )));
                }
                other => other.to_string(),
            };
            given.insert(parameter.name, text);
        }
        let mut checked = BTreeMap::new();
        for parameter in parameters {
            checked
                .extend(parameter.checked(given.remove(parameter.name))?.map(|text| (parameter.name, text)));
        }
        Ok(Self(checked))
    }

    pub(super) fn text(&self, parameter: Parameter) -> Option<&str> {
        self.named(parameter.name)
    }

    pub(super) fn named(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(super) fn set(&mut self, parameter: Parameter, text: String) {
        self.0.insert(parameter.name, text);
    }

    /// 0 for a position that is not given.
    pub(super) fn number(&self, parameter: Parameter) -> usize {
        self.text(parameter).and_then(|text| text.parse().ok()).unwrap_or(0)
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.trim().is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(entries) => entries.is_empty(),
        Value::Bool(_) | Value::Number(_) => false,
    }
}

fn plain(word: &str) -> String {
    word.replace(['_', '-'], "").to_ascii_lowercase()
}

//! A column by which spans are grouped or listed: an attribute, or a word such as `pod` that stands for several.

use vivace_query::{Group, QueryError};
use vivace_suggestions::SentQuery;
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr, Intrinsic, Pipeline, Relation};

use crate::Scope;
use crate::roles::POD_KEYS;

/// A column. Its value is that of the first of its attributes that a span has.
#[derive(Clone, Debug)]
pub struct By {
    /// As the caller has written it.
    pub name: String,
    /// In the order of preference.
    pub attributes: Vec<Attribute>,
    /// Whether the caller has spelled the attribute, and so may have misspelt it.
    pub is_spelled: bool,
}

/// A value in a column, and the index of the attribute that has it. None if the spans have none of them.
pub(crate) type ColumnValue<'a> = Option<(usize, &'a LabelKey)>;

impl By {
    /// Reads `service`, `operation`, `version`, `pod`, `caller`, or an attribute with or without its scope.
    pub fn parse(text: &str) -> Result<Self, QueryError> {
        Ok(match text {
            "service" => Self::built_in(text, [Attribute::service()]),
            "operation" => Self::built_in(text, [Intrinsic::Operation.into()]),
            "version" => Self::built_in(text, [Attribute::resource("service.version")]),
            "resource.service.namespace" => Self::built_in(text, [Attribute::resource("service.namespace")]),
            "caller" => Self::built_in(text, [Attribute::parent_service()]),
            "pod" => Self::built_in(text, POD_KEYS.map(Attribute::resource)),
            _ => Self { name: text.to_owned(), attributes: vec![parse_attribute(text)?], is_spelled: true },
        })
    }

    pub(crate) fn spelled(attribute: Attribute) -> Self {
        Self { name: attribute.to_string(), attributes: vec![attribute], is_spelled: true }
    }

    pub(crate) fn built_in<const N: usize>(name: &str, attributes: [Attribute; N]) -> Self {
        Self { name: name.to_owned(), attributes: attributes.into(), is_spelled: false }
    }

    /// The value of spans that were grouped by this column.
    pub fn value<'a>(&self, group: Group<'a>) -> ColumnValue<'a> {
        first_value(self.attributes.iter().map(|attribute| group.label(attribute)))
    }

    /// The conditions that a span has this value.
    pub fn conditions(&self, value: ColumnValue<'_>) -> Vec<FieldExpr> {
        let preferred = value.map_or(self.attributes.len(), |(index, _)| index);
        let absent = self.attributes[..preferred].iter().map(Field::is_absent);
        absent.chain(value.map(|(index, value)| self.attributes[index].equals(value.literal()))).collect()
    }

    /// Those of the spans that have this value.
    pub fn select(&self, spans: Pipeline, value: ColumnValue<'_>, is_masked: bool) -> Pipeline {
        match value {
            // The queries of a caller with a mask may not use `parent.`.
            Some((_, caller)) if is_masked && self.attributes == [Attribute::parent_service()] => {
                let callers = Pipeline::filter([Attribute::service().equals(caller.literal())]);
                spans.that_are(Relation::Child, &callers)
            }
            _ => self.conditions(value).into_iter().fold(spans, Pipeline::and),
        }
    }

    /// Names a similar attribute, if no span has this one.
    pub async fn hint(&self, scope: &Scope) -> Option<String> {
        let text = format!("{{ }} | select({})", self.attributes[0]);
        let query = SentQuery {
            engine: &scope.engine,
            caller: &scope.caller,
            text: &text,
            range: Some(scope.range.clone()),
        };

        let check = scope.optional("similar attributes were not looked for", query.check()).await?;
        check.problem
    }
}

/// The value of a column, given those of its attributes.
pub(crate) fn first_value<'a>(values: impl IntoIterator<Item = &'a LabelKey>) -> ColumnValue<'a> {
    values.into_iter().enumerate().find(|(_, value)| **value != LabelKey::Nil)
}

fn parse_attribute(text: &str) -> Result<Attribute, QueryError> {
    Attribute::parse_name(text).map_err(|error| {
        QueryError::Invalid(format!(
            "by must be service, operation, version, pod, caller or an attribute: {error}"
        ))
    })
}

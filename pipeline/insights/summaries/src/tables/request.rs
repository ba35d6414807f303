//! The request for a table, and its limits.

use std::sync::Arc;
use std::time::Duration;

use vivace_api::table::Column;
use vivace_input::{ENVIRONMENT_KEYS, NAMESPACE_KEYS};
use vivace_model::conventions::spellings::STATEMENTS;
use vivace_query::QueryError;
use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr, Pipeline, Relative, Stage, Target};

use crate::by::By;
use crate::llm::{LlmMapping, Meaning};

/// Maximum number of columns that spans are grouped by. Each multiplies the groups.
pub const BY_MAX: u32 = 3;
/// Maximum number of chosen columns. Each sum is a grouping of its own.
pub const COLUMNS_MAX: u32 = 10;
/// The columns that groups have only on request, because scripts read the others by their position.
pub const OPTIONAL_MEASURES: [&str; 3] = ["mean", "p90", "max"];

/// What a row is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "their names say it")]
pub enum View {
    Groups,
    Spans,
    Traces,
}

/// The choices of a table.
#[derive(Clone, Debug)]
pub struct TableRequest {
    /// What a row is.
    pub view: View,
    /// The matches.
    pub spans: Pipeline,
    /// What divides the spans into groups.
    pub by: Vec<By>,
    /// Further columns. Groups have their sums.
    pub columns: Vec<By>,
    /// Those of the [`OPTIONAL_MEASURES`] that groups have, besides the sorted one.
    pub measures: Vec<String>,
    /// A span of a group is good if it has not failed, and took at most this long.
    pub target: Option<Duration>,
    /// The key of the sorted column; none: the default of the view.
    pub sort: Option<String>,
    /// Whether the least values come first.
    pub ascending: bool,
    /// The maximum number of rows.
    pub limit: u32,
    /// The attributes and prices of language models.
    pub llm_mapping: Arc<LlmMapping>,
}

impl TableRequest {
    /// Checks its limits. In a list, what the query selects becomes columns, too.
    pub(super) fn prepare(&mut self) -> Result<(), QueryError> {
        if self.by.len() > BY_MAX as usize || self.columns.len() > COLUMNS_MAX as usize {
            return Err(QueryError::Invalid(format!(
                "a table is grouped by at most {BY_MAX} attributes, and has at most {COLUMNS_MAX} further columns"
            )));
        }
        if let Some(unknown) = self.measures.iter().find(|key| !OPTIONAL_MEASURES.contains(&key.as_str())) {
            let known = OPTIONAL_MEASURES.join(", ");
            return Err(QueryError::Invalid(format!("measure must be one of {known}, not {unknown:?}")));
        }
        if self.view == View::Groups {
            for model in self.by.iter_mut().filter(|column| column.name == "model") {
                model.attributes = self.llm_mapping.attributes(Meaning::Model).to_vec();
                model.is_spelled = false;
            }
            return Ok(());
        }
        if !self.by.is_empty() || self.target.is_some() {
            return Err(QueryError::Invalid("only groups have by and target".into()));
        }

        if let Some(Stage::Select(selected)) =
            self.spans.stages.pop_if(|stage| matches!(stage, Stage::Select(_)))
        {
            for attribute in selected {
                if self.columns.iter().all(|column| column.name != *attribute.written) {
                    self.columns.push(By::spelled(attribute));
                }
            }
            return self.prepare();
        }
        Ok(())
    }

    /// Whether groups have one of the [`OPTIONAL_MEASURES`]. A chosen column of the same name keeps its order.
    pub(super) fn has_measure(&self, key: &str) -> bool {
        let is_chosen = self.by.iter().chain(&self.columns).any(|column| column.name == key);
        self.measures.iter().any(|measure| measure == key)
            || (self.sort.as_deref() == Some(key) && !is_chosen)
    }

    /// The spans that are grouped. Statements and models are asked of calls, and all other spans would be one group.
    pub(super) fn grouped_spans(&self) -> Pipeline {
        let of_calls = self.by.iter().filter(|column| matches!(column.name.as_str(), "statement" | "model"));
        let conditions =
            of_calls.map(|column| FieldExpr::any(column.attributes.iter().map(Field::is_present)));
        conditions.fold(self.spans.clone(), Pipeline::and)
    }

    /// The chosen columns that show values, not sums.
    pub(super) fn value_columns(&self) -> &[By] {
        if self.view == View::Groups { &self.by } else { &self.columns }
    }

    /// Replaces one of them by the same attribute of the root, and returns that.
    pub(super) fn take_from_root(&mut self, column: &By) -> By {
        let of_root = By::spelled(column.attributes[0].clone().of_root());

        let columns = if self.view == View::Groups { &mut self.by } else { &mut self.columns };
        for own in columns.iter_mut().filter(|own| own.name == column.name) {
            own.clone_from(&of_root);
        }
        if self.sort.as_ref() == Some(&column.name) {
            self.sort = Some(of_root.name.clone());
        }
        of_root
    }

    /// The index of the sorted column. A sum may be named by its attribute alone.
    pub(super) fn sorted_column(&self, columns: &[Column], default: &str) -> Result<usize, QueryError> {
        let key = self.sort.as_deref().unwrap_or(default);
        let position = |key: &str| columns.iter().rposition(|column| column.sortable && column.key == key);

        position(key).or_else(|| position(&format!("sum({key})"))).ok_or_else(|| {
            let sortable = columns.iter().filter(|column| column.sortable);
            let mut keys: Vec<_> = sortable.map(|column| column.key.as_str()).collect();
            if self.view == View::Groups {
                keys.extend(OPTIONAL_MEASURES.into_iter().filter(|key| position(key).is_none()));
            }
            QueryError::Invalid(format!("sort must be one of {}, not {key:?}", keys.join(", ")))
        })
    }
}

/// A column that has the attribute of its own name, or else one of these resource attributes.
fn of_conventions(name: &str, keys: &[&str]) -> By {
    let mut column = By::built_in(name, [Attribute::new(Target::Unscoped(name.into()))]);
    column.attributes.extend(keys.iter().map(|key| Attribute::resource(key)));
    column
}

/// Reads the names of columns, and drops blank and repeated ones.
pub fn parse_columns<'a>(names: impl IntoIterator<Item = &'a str>) -> Result<Vec<By>, QueryError> {
    let mut columns: Vec<By> = Vec::new();
    for name in names.into_iter().map(str::trim) {
        if name.is_empty() || columns.iter().any(|column| column.name == name) {
            continue;
        }

        columns.push(match name {
            "statement" => By::built_in(name, STATEMENTS.map(Attribute::span)),
            "environment" | "env" => of_conventions(name, &ENVIRONMENT_KEYS),
            "namespace" => of_conventions(name, &NAMESPACE_KEYS),
            _ => match Attribute::parse(name) {
                Ok(attribute) if attribute.of == Relative::Root => By::spelled(attribute),
                _ => By::parse(name)?,
            },
        });
    }
    Ok(columns)
}

//! The response of `/api/tables/groups`, `/api/tables/spans` and `/api/tables/traces`, and its CSV.
//! Guarantee: no string of a span becomes a formula in a spreadsheet.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::suggestion::Suggestion;

/// Spreadsheets evaluate a cell that begins with one of these. Some also take the full-width forms.
const FORMULA_STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];
/// Depending on its locale, a spreadsheet begins a new cell after these, even within the quotes of a later field.
const OTHER_SEPARATORS: [char; 4] = [';', '\t', '\r', '\n'];

/// The first rows of all matches.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Table {
    /// From left to right.
    pub columns: Vec<Column>,
    /// In the requested order. Rows without a value in the sorted column come last.
    pub rows: Vec<Row>,
    /// The key of the sorted column.
    pub sort: String,
    /// Whether there are more rows than the limit.
    pub more: bool,
    /// The number of all groups. An estimate has only those of its sample.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total: Option<u64>,
    /// The TraceQL behind the table. For groups, it computes the sorted column.
    pub query: String,
    /// The same metrics query for the first five groups alone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub chart: Option<String>,
    /// Names a similar attribute for a column that no span has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
    /// Suggestions for the query, if they were requested.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub suggestions: Vec<Suggestion>,
}

/// A column of a table.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "TableColumn")]
pub struct Column {
    /// Its name in parameters. It begins with `root.` if the values were taken from root spans.
    pub key: String,
    /// What its cells have.
    pub kind: ColumnKind,
    /// Whether `sort` may name it.
    pub sortable: bool,
}

/// What the cells of a column have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum ColumnKind {
    /// Counts or sums.
    Number,
    /// Nanoseconds.
    Duration,
    /// Numbers from 0 to 1.
    Share,
    /// Unix milliseconds. The text is RFC 3339.
    Time,
    /// Values of an attribute, of any type.
    #[default]
    #[serde(other)]
    Value,
}

/// A group, a span or a trace.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default, rename = "TableRow")]
pub struct Row {
    /// One for each column.
    pub cells: Vec<Cell>,
    /// TraceQL for the spans of a group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub query: Option<String>,
    /// The trace, in 32 hexadecimal digits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace_id: Option<String>,
    /// The span, or the first match of the trace, in 16 hexadecimal digits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub span_id: Option<String>,
}

/// The value of a row in one column.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "TableCell")]
pub struct Cell {
    /// The value for display; absent if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// The value, if it is a finite number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub number: Option<f64>,
    /// The attribute that has the value, in TraceQL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attribute: Option<String>,
    /// Its value in TraceQL; absent if the text is shortened.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub literal: Option<String>,
}

impl Table {
    /// The table as RFC 4180 has it. A file outlives its response, so it gets the `warning` as a last column.
    pub fn csv(&self, warning: Option<&str>) -> String {
        let mut headings: Vec<_> = self.columns.iter().map(Column::csv_heading).collect();
        if self.rows.iter().any(|row| row.trace_id.is_some()) {
            headings.extend(["trace_id", "span_id"].map(str::to_owned));
        }
        headings.extend(warning.map(|_| "warning".to_owned()));

        let mut csv = headings.join(",") + "\r\n";
        for row in &self.rows {
            let cells = row.cells.iter().zip(&self.columns);
            let mut fields: Vec<_> = cells.map(|(cell, column)| cell.csv_field(column.kind)).collect();
            if let Some(trace_id) = &row.trace_id {
                fields.extend([trace_id.clone(), row.span_id.clone().unwrap_or_default()]);
            }
            fields.extend(warning.map(csv_text));

            csv += &fields.join(",");
            csv += "\r\n";
        }
        csv
    }
}

impl Column {
    fn csv_heading(&self) -> String {
        let unit = if self.kind == ColumnKind::Duration { "_ms" } else { "" };
        csv_text(&format!("{}{unit}", self.key))
    }
}

impl Cell {
    fn csv_field(&self, kind: ColumnKind) -> String {
        let text = self.text.as_deref().unwrap_or_default();
        match (kind, self.number) {
            (_, None) => csv_text(text),
            (ColumnKind::Duration, Some(nanos)) => (nanos.round() / 1e6).to_string(),
            (ColumnKind::Number | ColumnKind::Share, Some(number)) => number.to_string(),
            // A float would lose the last digits of a long id.
            (ColumnKind::Time | ColumnKind::Value, Some(_)) => text.to_owned(),
        }
    }
}

/// A string as a field. An apostrophe comes before whatever a spreadsheet could take for a formula.
fn csv_text(text: &str) -> String {
    let is_skipped =
        |character: char| character.is_whitespace() || character.is_control() || character == '"';

    let mut defused = String::with_capacity(text.len());
    for part in text.split_inclusive(OTHER_SEPARATORS) {
        let is_blank_start = defused.is_empty() && part.starts_with(['\t', '\r', '\n']);
        if is_blank_start || part.trim_start_matches(is_skipped).starts_with(FORMULA_STARTS) {
            defused.push('\'');
        }
        defused += part;
    }

    if defused.contains([',', '"']) || defused.contains(OTHER_SEPARATORS) {
        format!("\"{}\"", defused.replace('"', "\"\""))
    } else {
        defused
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_string_becomes_a_formula() {
        for (text, field) in [
            ("acme-1", "acme-1"),
            ("=1+1", "'=1+1"),
            (" @SUM(A1)", "' @SUM(A1)"),
            ("-2+3", "'-2+3"),
            ("\t=1", "\"'\t'=1\""),
            ("a;=1", "\"a;'=1\""),
            ("a,\"b\"\n+c", "\"a,\"\"b\"\"\n'+c\""),
        ] {
            assert_eq!(csv_text(text), field);
        }
    }

    #[test]
    fn numbers_stay_numbers_and_a_warning_is_a_column() {
        let column = |key: &str, kind| Column { key: key.into(), kind, sortable: true };
        let cell =
            |text: &str, number| Cell { text: Some(text.into()), number: Some(number), ..Cell::default() };
        let table = Table {
            columns: vec![column("=a", ColumnKind::Value), column("p95", ColumnKind::Duration)],
            rows: vec![Row { cells: vec![cell("-7", -7.0), cell("1.50 ms", 1.5e6)], ..Row::default() }],
            ..Table::default()
        };

        assert_eq!(table.csv(None), "'=a,p95_ms\r\n-7,1.5\r\n");
        assert_eq!(table.csv(Some("partial")), "'=a,p95_ms,warning\r\n-7,1.5,partial\r\n");
    }
}

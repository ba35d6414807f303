//! The results as Markdown tables, with ratios to the first binary.

use std::collections::HashMap;
use std::fmt;

use serde_json::Value;

use super::options::Binary;

/// In the note of a query without an answer. Its figures are not compared.
pub(super) const FAILED: &str = "FAILED";

/// The relative difference of sums that were added in another order.
const ROUNDING: f64 = 1e-9;

/// A figure: its column, its value, and the decimals to print.
pub(super) type Cell = (&'static str, f64, usize);

/// One measurement of one binary.
#[derive(Debug)]
pub(super) struct Row {
    /// The title of its table.
    pub(super) table: &'static str,
    pub(super) name: String,
    pub(super) cells: Vec<Cell>,
    pub(super) note: String,
}

/// All measurements.
#[derive(Debug, Default)]
pub(super) struct Tables {
    /// With the names of their binaries.
    rows: Vec<(String, Row)>,
    /// The first answer to each query.
    answers: HashMap<String, Value>,
    pub(super) answers_differ: bool,
}

impl Tables {
    pub(super) fn add(&mut self, binary: &Binary, row: Row) {
        eprintln!("{}", row.line(&binary.name, None, row.cells.len()));
        self.rows.push((binary.name.clone(), row));
    }

    /// Compares an answer with the first one to that query, and returns the note for its row.
    pub(super) fn compare(&mut self, query: &str, answer: Value) -> &'static str {
        let Some(first) = self.answers.get(query) else {
            self.answers.insert(query.to_owned(), answer);
            return "";
        };
        let is_same = extends(&answer, first);
        self.answers_differ |= !is_same;
        if is_same { "same answer" } else { "DIFFERENT ANSWER" }
    }
}

/// Whether two answers are equal, apart from rounding and from fields that only the later one has.
pub(super) fn extends(later: &Value, first: &Value) -> bool {
    match (later, first) {
        (Value::Object(_), Value::Object(first)) => {
            first.iter().all(|(name, value)| extends(&later[name], value))
        }
        (Value::Array(later), Value::Array(first)) => {
            later.len() == first.len() && later.iter().zip(first).all(|(later, first)| extends(later, first))
        }
        _ => match (later.as_f64(), first.as_f64()) {
            (Some(one), Some(other)) if later.is_f64() || first.is_f64() => {
                (one - other).abs() <= ROUNDING * other.abs()
            }
            _ => later == first,
        },
    }
}

impl Row {
    fn line(&self, binary: &str, first: Option<&Self>, columns: usize) -> String {
        let first = first.filter(|first| !first.note.contains(FAILED) && !self.note.contains(FAILED));
        let cells = self.cells.iter().enumerate().map(|(index, (_, value, decimals))| {
            let ratio = first.map(|first| value / first.cells[index].1).filter(|ratio| ratio.is_finite());
            let ratio = ratio.map(|ratio| format!(" ({ratio:.2}×)")).unwrap_or_default();
            format!("{value:.decimals$}{ratio}")
        });
        let cells: Vec<_> = cells.chain(std::iter::repeat(String::new())).take(columns).collect();
        format!("| {} | {binary} | {} | {} |", self.name, cells.join(" | "), self.note)
    }
}

impl fmt::Display for Tables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rows: Vec<_> = self.rows.iter().collect();
        rows.sort_by_key(|(_, row)| {
            let all = || self.rows.iter().map(|(_, other)| other);
            let table = all().position(|other| other.table == row.table);
            (table, all().position(|other| other.table == row.table && other.name == row.name))
        });
        for table in rows.chunk_by(|a, b| a.1.table == b.1.table) {
            let columns: Vec<_> = table[0].1.cells.iter().map(|cell| cell.0).collect();
            writeln!(f, "\n{}:\n\n| | binary | {} | |", table[0].1.table, columns.join(" | "))?;
            writeln!(f, "| --- | --- |{} --- |", " ---: |".repeat(columns.len()))?;
            for same in table.chunk_by(|a, b| a.1.name == b.1.name) {
                for (index, (binary, row)) in same.iter().enumerate() {
                    writeln!(f, "{}", row.line(binary, (index > 0).then_some(&same[0].1), columns.len()))?;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_later_release_may_add_fields_and_nothing_else() {
        let later = [json!([{"a": 1, "b": 2}]), json!([{"a": 2}]), json!([{}]), json!([{"a": 1}, {"a": 1}])];
        assert_eq!(later.map(|later| extends(&later, &json!([{"a": 1}]))), [true, false, false, false]);
    }

    #[test]
    fn later_binaries_are_compared_with_the_first() {
        let mut tables = Tables::default();
        let runs = [("old", "a", 4.0, 1), ("old", "b", 0.0, 2), ("new", "a", 1.0, 1), ("new", "b", 3.0, 3)];
        for (binary, query, seconds, answer) in runs {
            assert!(!tables.answers_differ);
            let note = tables.compare(query, answer.into()).into();
            let row = Row { table: "Times", name: query.into(), cells: vec![("s", seconds, 1)], note };
            tables.add(&Binary { name: binary.into(), path: binary.into() }, row);
        }
        assert!(tables.answers_differ);
        let expected = "
Times:

| | binary | s | |
| --- | --- | ---: | --- |
| a | old | 4.0 |  |
| a | new | 1.0 (0.25×) | same answer |
| b | old | 0.0 |  |
| b | new | 3.0 | DIFFERENT ANSWER |
";
        assert_eq!(tables.to_string(), expected);
    }
}

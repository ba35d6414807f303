//! The schema of block files. Other Parquet readers treat many files as one table, so it differs from the columns in
//! memory:
//! - The name of an attribute column tells its type, so that a name has one type in all files: `span.code` is text,
//!   `span.code:int`, `span.code:float` and `span.code:bool` are the others. If the key of a text attribute ends like
//!   one of these, its column gets the suffix `:text`.
//! - Strings are plain columns; the encoding takes care of repeated values.
//! - Kinds and statuses have an additional column with their names, which Vivace does not read.
//! - The columns that most queries read come first, so that one request reads them without a gap.
//!
//! Owns: mapping between the two schemas. Does not own: encodings (`write`), which attributes have columns.

use std::sync::Arc;

use arrow::array::{Array, AsArray, StringArray};
use arrow::datatypes::{DataType, Field, FieldRef, Fields, Int32Type, Schema};
use arrow::error::ArrowError;
use vivace_model::schema::{self, AttributeScope, KIND, STATUS_CODE, dictionary};
use vivace_parquet::{Column, EncodedColumn};
use vivace_spans::{with_views, without_views};

/// Suffixes of column names by type. Text columns have one only if their key ends like a suffix.
const INT: &str = ":int";
const FLOAT: &str = ":float";
const BOOL: &str = ":bool";
const TEXT: &str = ":text";

/// The first columns of a file. Lists of traces begin with ids, rates with starts, and latencies end with durations.
const LEADING: [&str; 12] = [
    schema::TRACE_ID,
    schema::START_TIME,
    "resource.service.name",
    schema::TRACE_STATE,
    STATUS_CODE,
    schema::STATUS_MESSAGE,
    KIND,
    schema::NAME,
    schema::NESTED_SET_PARENT,
    schema::DURATION_NANOS,
    schema::NESTED_SET_LEFT,
    schema::NESTED_SET_RIGHT,
];
/// The last columns of a file. They hardly compress, and few searches read them.
const TRAILING: [&str; 2] = [schema::PARENT_SPAN_ID, schema::SPAN_ID];

/// A column of numbers with an additional column of names in files. The last name stands for all unknown numbers.
struct EnumColumn {
    numbers: &'static str,
    column: &'static str,
    names: &'static [&'static str],
}

static ENUM_COLUMNS: [EnumColumn; 2] = [
    EnumColumn {
        numbers: KIND,
        column: "kind_name",
        names: &["unspecified", "internal", "server", "client", "producer", "consumer", "other"],
    },
    EnumColumn { numbers: STATUS_CODE, column: "status_name", names: &["unset", "ok", "error", "other"] },
];

/// Whether a file column only repeats another column in a readable form.
pub(crate) fn is_derived(column: &str) -> bool {
    ENUM_COLUMNS.iter().any(|named| named.column == column)
}

/// The additional name column that follows the column `name` in files, with its field; none for most columns.
pub(crate) fn derived(name: &str, column: &Column) -> Result<Option<(Field, Column)>, ArrowError> {
    let Some(named) = ENUM_COLUMNS.iter().find(|named| named.numbers == name) else { return Ok(None) };
    let other = named.names.len() as u32 - 1;
    // As unsigned integers, negative numbers are large as well.
    let name_of = |number: &i32| number.cast_unsigned().min(other).cast_signed();
    let names_of = |numbers: &dyn Array| -> Vec<i32> {
        numbers.as_primitive::<Int32Type>().values().iter().map(name_of).collect()
    };
    let names = match column {
        Column::Array(array) => names_of(array),
        Column::Encoded(encoded) => {
            let names = names_of(encoded.values());
            encoded.numbers().iter().map(|number| names[*number as usize]).collect()
        }
    };
    let values = Arc::new(StringArray::from(named.names.to_vec()));
    let names = Column::Encoded(EncodedColumn::try_new(names, None, values, true)?);
    Ok(Some((named.field(), names)))
}

impl EnumColumn {
    fn field(&self) -> Field {
        Field::new(self.column, DataType::Utf8, false)
    }
}

/// The numbers of a schema's columns, in their order in a file.
pub(crate) fn file_order(schema: &Schema) -> Vec<usize> {
    let mut order: Vec<usize> = (0..schema.fields().len()).collect();
    order.sort_by_cached_key(|column| {
        let place = |names: &[&str]| names.iter().position(|name| name == schema.field(*column).name());
        (place(&LEADING).unwrap_or(usize::MAX), place(&TRAILING))
    });
    order
}

/// The file schema for a schema in memory.
pub(crate) fn of_file(schema: &Schema) -> Schema {
    let mut fields: Vec<FieldRef> = Vec::with_capacity(schema.fields().len() + ENUM_COLUMNS.len());
    for field in without_views(schema).fields() {
        let name = file_name(field.name(), field.data_type());
        let is_text = *field.data_type() == dictionary();
        let data_type = if is_text { DataType::Utf8 } else { field.data_type().clone() };
        fields.push(Arc::new(Field::new(name, data_type, field.is_nullable())));
        let named = ENUM_COLUMNS.iter().find(|named| named.numbers == field.name());
        fields.extend(named.map(|named| Arc::new(named.field())));
    }
    Schema::new(fields)
}

/// The schema with the types that columns have in memory, but the names of the file.
pub(crate) fn in_memory(schema: &Schema) -> Schema {
    let typed = |field: &FieldRef| match field.data_type() {
        DataType::Utf8 => Arc::new(Field::clone(field).with_data_type(dictionary())),
        _ => Arc::clone(field),
    };
    Schema::new(with_views(schema).fields().iter().map(typed).collect::<Fields>())
}

/// The schema with the names that columns have in memory.
pub(crate) fn named_as_in_memory(schema: &Schema) -> Schema {
    let named = |field: &FieldRef| match column_name(field.name(), field.data_type()) {
        name if name == field.name() => Arc::clone(field),
        name => Arc::new(Field::clone(field).with_name(name)),
    };
    Schema::new(schema.fields().iter().map(named).collect::<Fields>())
}

/// Name of a column in a file.
pub fn file_name(column: &str, data_type: &DataType) -> String {
    let end = end_of(data_type);
    let typed = column.rsplit_once(':').is_some_and(|(_, last)| {
        // Some readers ignore the case of names.
        [INT, FLOAT, BOOL, TEXT].iter().any(|end| end[1..].eq_ignore_ascii_case(last))
    });
    if AttributeScope::parse_column(column).is_none() || (end == TEXT && !typed) {
        return column.to_owned();
    }
    format!("{column}{end}")
}

/// Name in memory of a file's column.
fn column_name<'a>(name: &'a str, data_type: &DataType) -> &'a str {
    let attribute = AttributeScope::parse_column(name);
    attribute.and_then(|_| name.strip_suffix(end_of(data_type))).unwrap_or(name)
}

const fn end_of(data_type: &DataType) -> &'static str {
    match data_type {
        DataType::Int64 => INT,
        DataType::Float64 => FLOAT,
        DataType::Boolean => BOOL,
        _ => TEXT,
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::{ArrayRef, Int32Array};

    use super::*;

    #[test]
    fn a_name_has_one_type_and_leads_back_to_its_key() {
        let types = [dictionary(), DataType::Int64, DataType::Float64, DataType::Boolean];
        let keys = ["code", "code:int", "code:INT", "code:text", "code:text:text", "a:b", ":bool", "", ":"];
        let mut names: Vec<String> = Vec::new();
        for (key, data_type) in keys.iter().flat_map(|key| types.iter().map(move |of| (key, of))) {
            let column = AttributeScope::Span.column(key);
            let name = file_name(&column, data_type);
            assert_eq!(column_name(&name, data_type), column);
            names.push(name.to_ascii_lowercase());
        }
        assert_eq!(names[..4], ["span.code", "span.code:int", "span.code:float", "span.code:bool"]);
        names.sort_unstable();
        let all = names.len();
        names.dedup();
        // `code:int` and `code:INT` are one key to readers that ignore case.
        assert_eq!(names.len(), all - types.len());
        assert_eq!(file_name("duration_nanos", &DataType::Int64), "duration_nanos");
    }

    #[test]
    fn files_begin_with_the_columns_of_most_queries() {
        let attributes = ["resource.host.name", "resource.service.name"];
        let attributes = attributes.map(|name| Field::new(name, dictionary(), true));
        let schema = Schema::new([schema::fixed_fields(), attributes.into()].concat());
        let mut order = file_order(&schema);
        let names: Vec<_> = order.iter().map(|column| schema.field(*column).name()).collect();
        assert_eq!(names[..LEADING.len()], LEADING);
        assert_eq!([names[0], names[names.len() - 1]], [schema::TRACE_ID, schema::SPAN_ID]);
        order.sort_unstable();
        assert_eq!(order, Vec::from_iter(0..schema.fields().len()));
    }

    #[test]
    fn numbers_have_names() {
        let codes: ArrayRef = Arc::new(Int32Array::from(vec![2, 0, 1, 3, -1, i32::MAX]));
        let encoded = EncodedColumn::try_new(vec![0, 5, 0], None, Arc::clone(&codes), false).unwrap();
        let names = |column| {
            let (field, names) = derived(STATUS_CODE, &column).unwrap().unwrap();
            assert!(is_derived(field.name()) && !field.is_nullable());
            let names = names.into_array().unwrap();
            let names = names.as_dictionary::<Int32Type>().downcast_dict::<StringArray>().unwrap();
            names.into_iter().flatten().map(str::to_owned).collect::<Vec<_>>()
        };
        assert_eq!(names(Column::Array(codes)), ["error", "unset", "ok", "other", "other", "other"]);
        assert_eq!(names(Column::Encoded(encoded)), ["error", "other", "error"]);
        assert!(derived("flags", &Column::Array(Arc::new(Int32Array::from(vec![1])))).unwrap().is_none());
    }
}

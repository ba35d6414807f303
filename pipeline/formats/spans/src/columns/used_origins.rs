//! Columns from the resources or scopes of some rows. A value is looked up once per origin, and repeated for its rows.
//! A key is looked up once for all origins of one layout.

use std::cell::RefCell;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, StringArray};
use arrow::buffer::NullBuffer;
use hashbrown::HashMap;
use vivace_otlp::value::AnyValue;
use vivace_parquet::{NULL, nulls_by};

use super::dictionaries::{dictionary_column, renumber};
use super::origins::{Origin, Origins};

/// The resources or scopes that some rows have.
#[derive(Debug)]
pub(super) struct UsedOrigins<'a> {
    pub(super) list: Vec<&'a Origin>,
    /// Position in `list` of each row's origin; [`NULL`] if it has none.
    of_row: Vec<i32>,
    /// The first origin of each layout.
    pub(super) layouts: Vec<&'a Origin>,
    /// For each origin of `list`, the position of its layout.
    layout_of: Vec<usize>,
    /// The columns of texts so far, by the number of each origin's text.
    texts: RefCell<HashMap<Vec<i32>, ArrayRef>>,
}

impl<'a> UsedOrigins<'a> {
    /// `numbers` has the number in `origins` for each row.
    pub(super) fn new(origins: &'a Origins, numbers: impl Iterator<Item = Option<u32>>) -> Self {
        let mut of_row: Vec<i32> = numbers.map(|number| number.map_or(NULL, u32::cast_signed)).collect();
        let mut list = Vec::new();
        renumber(&mut of_row, origins.list.len(), |number| list.push(&*origins.list[number as usize]));

        let mut layouts = Vec::new();
        let mut known = HashMap::new();
        let mut layout_of = Vec::with_capacity(list.len());
        for origin in &list {
            layout_of.push(*known.entry(origin.layout).or_insert_with(|| {
                layouts.push(*origin);
                layouts.len() - 1
            }));
        }
        Self { list, of_row, layouts, layout_of, texts: RefCell::default() }
    }

    /// The number of rows for each layout. Every row must have an origin.
    pub(super) fn rows_by_layout(&self) -> Vec<usize> {
        let mut rows = vec![0; self.layouts.len()];
        for position in self.positions() {
            rows[self.layout_of[position]] += 1;
        }
        rows
    }

    /// The first value of a key in each origin.
    pub(super) fn attribute(&self, key: &str) -> Vec<Option<AnyValue<'a>>> {
        let by_layout =
            self.layouts.iter().map(|origin| origin.attributes.iter().position(|own| *own.key == *key));
        let by_layout = Vec::from_iter(by_layout);

        let origins = self.list.iter().zip(&self.layout_of);
        origins
            .map(|(origin, layout)| Some(origin.attributes.get(by_layout[*layout]?)?.value.as_any()))
            .collect()
    }

    /// The position in `list` for each row. Every row must have an origin.
    pub(super) fn positions(&self) -> impl Iterator<Item = usize> + Clone {
        self.of_row.iter().map(|&position| position as usize)
    }

    /// The value of each row. `absent` is the value of rows without an origin.
    pub(super) fn per_row<T: Copy>(&self, absent: T, value: impl FnMut(&'a Origin) -> T) -> Vec<T> {
        self.repeated(absent, &self.list.iter().copied().map(value).collect::<Vec<T>>())
    }

    /// The value of each row, from that of each origin.
    fn repeated<T: Copy>(&self, absent: T, values: &[T]) -> Vec<T> {
        // As an index, `NULL` is too large.
        self.of_row.iter().map(|&at| values.get(at as usize).copied().unwrap_or(absent)).collect()
    }

    /// A column of numbers or booleans from the value of each origin, made by `new` from values and nulls.
    pub(super) fn values<T: Copy + Default, V: From<Vec<T>>, A: Array + 'static>(
        &self,
        values: impl Iterator<Item = Option<T>>,
        new: impl Fn(V, Option<NullBuffer>) -> A,
    ) -> ArrayRef {
        let (values, valid): (Vec<T>, Vec<bool>) =
            values.map(|value| (value.unwrap_or_default(), value.is_some())).unzip();
        let nulls = nulls_by(&self.repeated(false, &valid), |valid| valid);
        Arc::new(new(self.repeated(T::default(), &values).into(), nulls))
    }

    /// A dictionary column from the UTF-8 text of each origin, in which each text is once. Columns that divide the
    /// origins alike share their keys: those that are constant, or name the same service or process.
    pub(super) fn texts(&self, of_origins: impl Iterator<Item = Option<&'a [u8]>>) -> ArrayRef {
        let (mut texts, mut known) = (Vec::new(), HashMap::new());
        let numbers = of_origins.map(|text| {
            let Some(text) = text else { return NULL };
            *known.entry(text).or_insert_with(|| {
                texts.push(text);
                texts.len() as i32 - 1
            })
        });
        let numbers: Vec<i32> = numbers.collect();
        let texts = StringArray::try_from_binary(BinaryArray::from_vec(texts));
        let texts: ArrayRef = Arc::new(texts.expect("checked when they were decoded"));
        let mut columns = self.texts.borrow_mut();
        let alike = columns.entry(numbers).or_insert_with_key(|numbers| {
            dictionary_column(self.repeated(NULL, numbers), Arc::clone(&texts))
        });
        alike.as_any_dictionary().with_values(texts)
    }
}

/// The bytes of a string value.
pub(super) const fn text_of(value: AnyValue<'_>) -> Option<&[u8]> {
    if let AnyValue::String(text) = value { Some(text) } else { None }
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::Int32Type;
    use vivace_model::TenantId;

    use super::*;
    use crate::columns::origins::OriginKind;
    use crate::duplicates::Context;

    #[test]
    fn columns_that_divide_origins_alike_share_their_keys() {
        let mut scopes = Origins::new(TenantId::default(), OriginKind::Scope);
        for (scope, url) in [(b"\x0a\x01a\x12\x011", b"u"), (b"\x0a\x01b\x12\x012", b"u")] {
            scopes.intern(Context::of([scope, url]), [scope, url]).unwrap();
        }
        let used = UsedOrigins::new(&scopes, [Some(1), None, Some(0), Some(1)].into_iter());
        let columns = [
            used.texts(used.list.iter().map(|scope| Some(scope.name.as_bytes()))),
            used.texts(used.list.iter().map(|scope| Some(scope.version.as_bytes()))),
            used.texts(used.list.iter().map(|scope| Some(scope.schema_url.as_bytes()))),
        ];
        let columns = columns.each_ref().map(|column| column.as_dictionary::<Int32Type>());
        let texts = columns.map(|column| {
            column
                .downcast_dict::<StringArray>()
                .unwrap()
                .into_iter()
                .map(|text| text.unwrap_or("-"))
                .collect::<String>()
        });
        assert_eq!(texts, ["b-ab", "2-12", "u-uu"]);
        let [name, version, url] = columns.map(|column| column.keys().values().as_ptr());
        assert!(name == version && name != url);
    }
}

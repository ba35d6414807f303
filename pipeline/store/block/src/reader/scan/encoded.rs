//! Reads attribute columns as dictionaries and numbers. Most are sparse, and an array takes time for every row.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{RecordBatch, RecordBatchOptions};
use arrow::datatypes::{FieldRef, Schema};
use vivace_compute::ANY_SIZE;
use vivace_model::scan::Projection;
use vivace_model::schema::AttributeScope;
use vivace_parquet::{Column, EncodedColumn};

use super::BlockScan;
use super::column_decoder::Decoder;
use super::group::Group;
use super::projection::needed_columns;
use crate::BlockError;
use crate::reader::file_source::blocking;

impl BlockScan {
    /// As [`Self::columns`] for a range of rows. But attribute columns that are stored with a dictionary, and that the
    /// projection includes only by their scope, are returned beside the batch.
    ///
    /// # Errors
    /// See [`Self::may_contain`].
    pub async fn encoded_columns(
        &self,
        group: usize,
        projection: &Projection,
        rows: Range<usize>,
    ) -> Result<(RecordBatch, Vec<(FieldRef, EncodedColumn)>), BlockError> {
        let group = Group::load(&self.block, group).await?;
        let rows = vec![rows];
        let is_unnamed = |column: &usize| {
            AttributeScope::parse_column(self.block.fields()[*column].name())
                .is_some_and(|(scope, key)| !projection.names(scope, key))
        };
        let (unnamed, named): (Vec<_>, Vec<_>) =
            needed_columns(&group, projection, &rows).await?.into_iter().partition(is_unnamed);
        let (schema, mut arrays, count) = self.batch(&group, projection, &named, &rows).await?.into_parts();
        let leaves: Vec<_> = unnamed.iter().flat_map(|column| self.block.leaves(*column)).collect();
        let fetched = group.fetch(leaves, &rows).await?;
        let decode = move || {
            let mut decoder = Decoder::new(&group, rows, &fetched, &[]);
            let (mut fields, mut encoded) = (schema.fields().to_vec(), Vec::new());
            for column in unnamed {
                match decoder.column(column)? {
                    Some((field, Column::Encoded(column))) => encoded.push((field, column)),
                    Some((field, Column::Array(array))) => {
                        fields.push(field);
                        arrays.push(array);
                    }
                    None => {}
                }
            }
            let options = RecordBatchOptions::new().with_row_count(Some(count));
            Ok((RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), arrays, &options)?, encoded))
        };
        blocking(&self.block.source(), ANY_SIZE, decode).await
    }
}

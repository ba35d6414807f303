//! Compares our Parquet encoders and decoders with the library's, by the CPU time that both take for one block.
//! Both get the same arrays, settings and pages. Opening the file is not measured.

use std::fmt::Write as _;
use std::hint::black_box;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow};
use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, Field, Schema};
use bytes::Bytes;
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReaderBuilder, RowSelection,
};
use parquet::arrow::{ArrowWriter, ProjectionMask};
use parquet::basic::{Compression, Encoding, ZstdLevel};
use parquet::file::metadata::{PageIndexPolicy, ParquetMetaDataReader};
use parquet::file::properties::WriterProperties;
use vivace_parquet::{
    ColumnDecoder, EncodedRowGroup, Fetched, FileColumns, FileWriter, RowGroup, footer_within, walk_footer,
};

use crate::process::CpuSeconds;

/// Each measurement is repeated for this long, because CPU time is counted in hundredths of a second.
const CPU_SECONDS_MIN: f64 = 1.0;
const PAGE_ROWS: usize = 8192;
/// The rows of a usual trace.
const TRACE_ROWS: usize = 15;

/// The name of a read, its columns (all, if none are named), and the one trace in N that it selects.
const READS: [(&str, &[&str], usize); 4] = [
    ("decode all columns", &[], 1),
    ("decode the columns of a p95 by service", &["start_time", "duration_nanos", "resource.service.name"], 1),
    ("decode the events", &["events"], 1),
    ("decode all columns of one trace in 100", &[], 100),
];

/// A block that is open for both decoders.
struct Block {
    bytes: Bytes,
    metadata: ArrowReaderMetadata,
    fetched: Arc<Fetched>,
    groups: Vec<RowGroup>,
}

/// Measures both codecs on the file of a block, and returns a table.
///
/// # Errors
/// When the file is no block.
pub fn compare_codecs(file: &Path) -> Result<String> {
    let block = Block::open(std::fs::read(file)?.into())?;
    let spans: usize = block.groups.iter().map(RowGroup::rows).sum();
    let million = spans as f64 / 1e6;
    let mut table =
        "| CPU-seconds per million spans | ours | the library |\n| --- | ---: | ---: |\n".to_owned();

    for (name, names, one_in) in READS {
        let columns = block.columns(names);
        let ours = cpu_seconds(|| block.decode(&columns, one_in))?;
        let library = cpu_seconds(|| block.decode_by_library(&block.leaves_with_values(&columns), one_in))?;
        writeln!(table, "| {name} | {:.3} | {:.3} |", ours / million, library / million)?;
    }

    let batches = block.decode_by_library(&ProjectionMask::all(), 1)?;
    let ours = cpu_seconds(|| encode(&batches))?;
    let library = cpu_seconds(|| encode_by_library(&batches))?;
    writeln!(table, "| encode | {:.3} | {:.3} |", ours / million, library / million)?;

    let ours = encode(&batches)?.len();
    let library = encode_by_library(&batches)?.len();
    writeln!(table, "\nOf {spans} spans, ours write {ours} bytes, and the library {library}.")?;
    Ok(table)
}

impl Block {
    fn open(bytes: Bytes) -> Result<Self> {
        let options = ArrowReaderOptions::new().with_page_index_policy(PageIndexPolicy::Optional);
        let stored = ArrowReaderMetadata::load(&bytes, options.clone())?;
        let schema = Arc::new(with_dictionaries(&stored));
        let metadata = ArrowReaderMetadata::load(&bytes, options.with_schema(Arc::clone(&schema)))?;

        let fetched = Fetched::new(bytes.len() as u64, vec![(0, bytes.clone())]);
        let footer = bytes.slice(footer_within(&bytes).map_err(|error| anyhow!(error))?);
        let mut encoded = Vec::new();
        let head = walk_footer(
            &footer,
            |_| true,
            |group| {
                encoded.push(EncodedRowGroup::new(group.rows, footer.slice(group.range), fetched.clone()))
            },
        );

        let head = ParquetMetaDataReader::decode_metadata(&head.map_err(|error| anyhow!(error))?)?;
        let columns = FileColumns::new(head, schema.fields().clone(), |_| false);
        let columns = Arc::new(columns.context("the two schemas of the file differ")?);
        let groups =
            encoded.into_iter().map(|group| RowGroup::new(Arc::clone(&columns), Arc::new(group))).collect();
        Ok(Self { bytes, metadata, fetched: Arc::new(fetched), groups })
    }

    /// The numbers of the named columns, or of all.
    fn columns(&self, names: &[&str]) -> Vec<usize> {
        let fields = self.metadata.schema().fields();
        (0..fields.len())
            .filter(|column| names.is_empty() || names.contains(&fields[*column].name().as_str()))
            .collect()
    }

    /// Our decoders skip leaves that have only nulls, so the library is not asked for them either.
    fn leaves_with_values(&self, columns: &[usize]) -> ProjectionMask {
        let schema = self.metadata.parquet_schema();
        let leaves = (0..schema.num_columns())
            .filter(|leaf| columns.contains(&schema.get_column_root_idx(*leaf)) && self.has_values(*leaf));
        ProjectionMask::leaves(schema, leaves)
    }

    fn has_values(&self, leaf: usize) -> bool {
        self.metadata.metadata().row_groups().iter().any(|group| {
            let chunk = group.column(leaf);
            let nulls = chunk.statistics().and_then(|statistics| statistics.null_count_opt());
            nulls != Some(chunk.num_values() as u64)
        })
    }

    fn decode(&self, columns: &[usize], one_in: usize) -> Result<()> {
        for group in &self.groups {
            let mut decoder = ColumnDecoder::new(group, &self.fetched, selected(group.rows(), one_in), &[]);
            for column in columns {
                if let Some(decoded) = decoder.column(*column).map_err(|error| anyhow!(error))? {
                    black_box(decoded.column.into_array()?);
                }
            }
        }
        Ok(())
    }

    /// One batch for each row group.
    fn decode_by_library(&self, leaves: &ProjectionMask, one_in: usize) -> Result<Vec<RecordBatch>> {
        let mut batches = Vec::new();
        for (number, group) in self.groups.iter().enumerate() {
            let mut reader =
                ParquetRecordBatchReaderBuilder::new_with_metadata(self.bytes.clone(), self.metadata.clone())
                    .with_row_groups(vec![number])
                    .with_projection(leaves.clone())
                    .with_batch_size(group.rows());
            if one_in > 1 {
                let rows = selected(group.rows(), one_in).into_iter();
                reader = reader.with_row_selection(RowSelection::from_consecutive_ranges(rows, group.rows()));
            }

            for batch in reader.build()? {
                batches.push(batch?);
            }
        }
        Ok(batches)
    }
}

/// The schema of a file, with dictionaries for the strings that it stores as such. Queries decode them into these.
fn with_dictionaries(file: &ArrowReaderMetadata) -> Schema {
    let dictionary = DataType::Dictionary(Box::new(DataType::Int32), Box::new(DataType::Utf8));
    let chunks = file.metadata().row_group(0).columns();

    let mut fields = Vec::new();
    for field in file.schema().fields() {
        let chunk = chunks.iter().find(|chunk| chunk.column_path().parts() == [field.name().as_str()]);
        let has_dictionary = chunk.is_some_and(|chunk| chunk.dictionary_page_offset().is_some());

        let mut field = Field::clone(field);
        if has_dictionary && *field.data_type() == DataType::Utf8 {
            field = field.with_data_type(dictionary.clone());
        }
        fields.push(field);
    }
    Schema::new(fields)
}

fn selected(rows: usize, one_in: usize) -> Vec<Range<usize>> {
    let length = if one_in == 1 { rows } else { TRACE_ROWS };
    (0..rows).step_by(length * one_in).map(|start| start..rows.min(start + length)).collect()
}

/// About those of a block, without Bloom filters.
fn properties() -> WriterProperties {
    let mut builder = WriterProperties::builder()
        .set_compression(Compression::ZSTD(ZstdLevel::default()))
        .set_data_page_row_count_limit(PAGE_ROWS);
    for name in ["trace_id", "span_id", "parent_span_id"] {
        builder = builder.set_column_dictionary_enabled(name.into(), false);
    }
    for name in ["start_time", "duration_nanos"] {
        builder = builder
            .set_column_dictionary_enabled(name.into(), false)
            .set_column_encoding(name.into(), Encoding::DELTA_BINARY_PACKED);
    }
    builder.build()
}

fn encode(batches: &[RecordBatch]) -> Result<Vec<u8>> {
    let mut writer = FileWriter::new(Vec::new(), batches[0].schema(), properties())?;
    for batch in batches {
        writer.row_group()?.batch(batch)?;
    }
    Ok(writer.finish(Vec::new())?)
}

fn encode_by_library(batches: &[RecordBatch]) -> Result<Vec<u8>> {
    let mut writer = ArrowWriter::try_new(Vec::new(), batches[0].schema(), Some(properties()))?;
    for batch in batches {
        writer.write(batch)?;
        writer.flush()?;
    }
    Ok(writer.into_inner()?)
}

/// The mean of one run.
fn cpu_seconds<T>(work: impl Fn() -> Result<T>) -> Result<f64> {
    let before = CpuSeconds::of("self")?.total();
    let mut runs = 0.0;
    loop {
        black_box(work()?);
        runs += 1.0;

        let used = CpuSeconds::of("self")?.total() - before;
        if used >= CPU_SECONDS_MIN {
            return Ok(used / runs);
        }
    }
}

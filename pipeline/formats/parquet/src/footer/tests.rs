//! Compares what is read of a footer with what the Parquet library reads, also after the footer was changed.

use std::sync::Arc;

use bytes::Bytes;
use parquet::basic::Encoding;
use parquet::file::metadata::{
    KeyValue, PageIndexPolicy, ParquetMetaData, ParquetMetaDataOptions, ParquetMetaDataReader,
};
use parquet::file::properties::{BloomFilterPosition, WriterPropertiesBuilder};

use super::{
    Chunk, Extension, flat_leaf, footer_within, gather_filters, key_values, schema_footer, walk_footer,
};
use crate::read::{EncodedRowGroup, Fetched, FileColumns, RowGroup};
use crate::write::FileWriter;
use crate::write::tests::{batch, properties};

const EXTENSION: Extension = Extension(*b"0123456789abcdef");

/// Three row groups, with a bloom filter for each column.
fn file() -> Vec<u8> {
    let rows = |count: u16| -> Vec<_> {
        let row = |row: u16| ((row > 2).then_some(row as u8), (row > 70).then_some(i64::from(row) - 90), row);
        (0..count).map(row).collect()
    };
    let properties = WriterPropertiesBuilder::from(properties())
        .set_bloom_filter_enabled(true)
        .set_bloom_filter_max_ndv(200)
        .set_bloom_filter_position(BloomFilterPosition::End);
    let mut file = FileWriter::new(Vec::new(), batch(&rows(1), 0).schema(), properties.build()).unwrap();
    for count in [200, 2, 100] {
        file.row_group().unwrap().batch(&batch(&rows(count), 0)).unwrap();
    }
    file.finish(vec![KeyValue::new("key".into(), "value".to_owned())]).unwrap()
}

fn by_library(file: &[u8], as_mask: bool) -> ParquetMetaData {
    let options = ParquetMetaDataOptions::new().with_encoding_stats_as_mask(as_mask);
    let reader = ParquetMetaDataReader::new().with_metadata_options(Some(options));
    let reader = reader.with_page_index_policy(PageIndexPolicy::Optional);
    reader.parse_and_finish(&Bytes::copy_from_slice(file)).unwrap()
}

/// The footer without row groups, and the chunks of each row group.
fn walk(file: &[u8]) -> (Vec<u8>, Vec<Vec<Chunk>>) {
    let (footer, mut groups) = (Bytes::copy_from_slice(&file[footer_within(file).unwrap()]), Vec::new());
    (walk_footer(&footer, |_| true, |group| groups.push(group.chunks.to_vec())).unwrap(), groups)
}

#[test]
fn a_walk_finds_what_the_library_finds() {
    let file = file();
    let ((head, groups), expected) = (walk(&file), by_library(&file, true));
    let head = ParquetMetaDataReader::decode_metadata(&head).unwrap();
    assert_eq!((head.file_metadata(), head.num_row_groups()), (expected.file_metadata(), 0));
    assert_eq!(groups.concat().len(), 3 * expected.row_group(0).num_columns());
    for (chunk, column) in
        groups.concat().iter().zip(expected.row_groups().iter().flat_map(|it| it.columns()))
    {
        let (start, bytes) = column.byte_range();
        assert_eq!(chunk.range, start..start + bytes);
        assert_eq!(chunk.uncompressed_bytes, column.uncompressed_size().unsigned_abs());
        let statistics = column.statistics().unwrap();
        assert_eq!(chunk.min.as_deref(), statistics.min_bytes_opt());
        assert_eq!(chunk.max.as_deref(), statistics.max_bytes_opt());
        assert_eq!(chunk.nulls, statistics.null_count_opt());
        let encodings = column.page_encoding_stats_mask().unwrap();
        assert_eq!(chunk.all_in_dictionary(), encodings.is_only(Encoding::RLE_DICTIONARY));
        assert_eq!(chunk.filter.start, column.bloom_filter_offset().unwrap_or(0).unsigned_abs());
        assert_eq!(chunk.filter.clone().count(), column.bloom_filter_length().unwrap_or(0) as usize);
    }
}

#[test]
fn chunks_that_are_not_described_have_their_page_indexes() {
    let file = file();
    let (footer, mut chunks) = (Bytes::copy_from_slice(&file[footer_within(&file).unwrap()]), Vec::new());
    walk_footer(&footer, |_| false, |group| chunks.extend_from_slice(group.chunks)).unwrap();
    let indexes = |chunks: Vec<Chunk>| -> Vec<_> {
        chunks.into_iter().map(|chunk| (chunk.column_index, chunk.offset_index)).collect()
    };
    assert_eq!(indexes(chunks), indexes(walk(&file).1.concat()));
}

#[test]
fn schema_and_key_values_are_those_that_the_library_finds() {
    let file = file();
    let (footer, expected) = (&file[footer_within(&file).unwrap()], by_library(&file, true));
    let alone = schema_footer(footer).unwrap();
    assert_eq!(alone, schema_footer(&walk(&file).0).unwrap());
    let schema = expected.file_metadata().schema_descr();
    assert_eq!(
        ParquetMetaDataReader::decode_metadata(&alone).unwrap().file_metadata().schema_descr(),
        schema
    );
    assert_eq!(Some(&key_values(footer, "").unwrap()), expected.file_metadata().key_value_metadata());
    assert_eq!(key_values(footer, "k").unwrap(), [KeyValue::new("key".into(), "value".to_owned())]);
    // "list" and "time" are in the schema, but are no flat columns.
    let leaves = ["trace", "bool", "double", "list", "time", "absent"].map(|name| flat_leaf(footer, name));
    assert_eq!(leaves, [Some(0), Some(7), Some(8), None, None, None]);
    for end in 0..alone.len() {
        assert!(schema_footer(&alone[..end]).is_err() && key_values(&alone[..end], "").is_err(), "{end}");
    }
}

#[test]
fn a_row_group_has_the_metadata_and_page_indexes_that_the_library_reads() {
    let file = Bytes::from(file());
    let (footer, expected) = (file.slice(footer_within(&file).unwrap()), by_library(&file, false));
    let (fetched, mut encoded) = (Fetched::new(file.len() as u64, vec![(0, file)]), Vec::new());
    let head = walk_footer(
        &footer,
        |_| true,
        |group| {
            encoded.push(EncodedRowGroup::new(group.rows, footer.slice(group.range), fetched.clone()));
        },
    );
    let head = ParquetMetaDataReader::decode_metadata(&head.unwrap()).unwrap();
    let fields = batch(&[(None, None, 0)], 0).schema_ref().fields().clone();
    let columns = Arc::new(FileColumns::new(head, fields, |_| false).unwrap());
    assert_eq!(encoded.len(), 3);
    for (number, encoded) in encoded.into_iter().enumerate() {
        let found = RowGroup::new(Arc::clone(&columns), Arc::new(encoded)).metadata().unwrap();
        assert_eq!(found.row_groups(), &expected.row_groups()[number..=number]);
        let (found, expected) = (found.page_index().unwrap(), expected.page_index().unwrap());
        for leaf in 0..columns.schema().num_columns() {
            assert_eq!(found.column_index(0, leaf), expected.column_index(number, leaf));
            assert_eq!(found.offset_index(0, leaf), expected.offset_index(number, leaf));
        }
    }
}

#[test]
fn an_extension_is_found_from_the_end_and_skipped_by_the_library() {
    let plain = file();
    let mut file = plain.clone();
    EXTENSION.append(&mut file, &[7; 300]).unwrap();
    assert_eq!(by_library(&file, true).row_groups(), by_library(&plain, true).row_groups());
    assert_eq!(walk(&file).0, walk(&plain).0);
    let needed = EXTENSION.tail_bytes(&file[file.len() - 40..]).unwrap() as usize;
    let tail = &file[file.len() - needed..];
    assert_eq!(EXTENSION.find(tail), Some(&[7; 300][..]));
    assert_eq!((EXTENSION.find(&tail[1..]), EXTENSION.find(&plain)), (None, None));
    assert_eq!(Extension([1; 16]).find(tail), None);
    for position in 0..needed - super::TRAILER_BYTES {
        let mut damaged = tail.to_vec();
        damaged[position] ^= 4;
        assert_eq!(EXTENSION.find(&damaged), None, "{position}");
    }
}

#[test]
fn gathered_filters_are_neighbours_and_the_same() {
    let before = file();
    let chunks = walk(&before).1.concat();
    let mut after = before.clone();
    // The first bytes of a file may have been released.
    let mut tail = after.split_off(100);
    gather_filters(&mut tail, 1, 2).unwrap();
    after.extend(tail);
    let groups = walk(&after).1;
    assert!(groups.windows(2).all(|pair| pair[0][1].filter.end == pair[1][1].filter.start));
    let filter =
        |file: &[u8], chunk: &Chunk| file[chunk.filter.start as usize..chunk.filter.end as usize].to_vec();
    assert!(!filter(&after, &groups[0][1]).is_empty());
    for (old, new) in chunks.iter().zip(groups.concat()) {
        assert_eq!(filter(&before, old), filter(&after, &new));
    }
    assert_eq!(by_library(&after, true).num_row_groups(), 3);
    let mut only_footer = before[footer_within(&before).unwrap().start..].to_vec();
    assert!(gather_filters(&mut only_footer, 1, 2).is_err());
}

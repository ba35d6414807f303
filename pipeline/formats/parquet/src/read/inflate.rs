//! Decompresses pages.
//! The Parquet library creates a compressor and a decompressor per column. For a lookup, which reads a page of each of
//! a hundred columns, that costs as much as everything else. So the library only reads the compressed pages.

use std::cell::RefCell;

use bytes::Bytes;
use parquet::column::page::Page;
use parquet::errors::Result;
use zstd::bulk::Decompressor;
use zstd::zstd_safe::get_frame_content_size;

use super::leaf_index::LeafIndex;
use super::wrong;

/// Maximum size of a page: the format has 31 bits for it.
const PAGE_BYTES_MAX: u64 = i32::MAX as u64;

thread_local! {
    /// A decompressor takes about 100 KiB, and longer to set up than a small page takes to decompress.
    static ZSTD: RefCell<Option<Decompressor<'static>>> = const { RefCell::new(None) };
}

/// Decompresses a page of the leaf.
pub(super) fn inflate(leaf: &LeafIndex, mut page: Page) -> Result<Page> {
    let levels = match &page {
        _ if !leaf.compressed => return Ok(page),
        Page::DataPageV2 { is_compressed: false, .. } => return Ok(page),
        Page::DataPageV2 { def_levels_byte_len, rep_levels_byte_len, .. } => {
            *def_levels_byte_len as usize + *rep_levels_byte_len as usize
        }
        Page::DataPage { .. } | Page::DictionaryPage { .. } => 0,
    };
    if let Page::DataPage { buf, .. } = &mut page
        && let Some(start) = stored_from(buf)
    {
        *buf = buf.slice(start..);
        return Ok(page);
    }
    let (Page::DataPage { buf, .. } | Page::DataPageV2 { buf, .. } | Page::DictionaryPage { buf, .. }) =
        &mut page;
    let (levels, values) = buf.split_at_checked(levels).ok_or_else(|| wrong("levels are cut off"))?;
    *buf = bytes(levels, values)?;
    Ok(page)
}

/// Where the content of a frame begins, if it is stored uncompressed: ids, times and durations do not compress.
/// Source: <https://www.rfc-editor.org/rfc/rfc8878#name-zstandard-frames>.
fn stored_from(frame: &[u8]) -> Option<usize> {
    /// Flags of a frame with a checksum or a dictionary.
    const UNUSUAL: u8 = 0b111;
    let size = usize::try_from(get_frame_content_size(frame).ok()??).ok()?;
    let flags = *frame.get(4).filter(|flags| **flags & UNUSUAL == 0)?;
    let has_window = flags & 0b10_0000 == 0;
    let header = 5 + usize::from(has_window) + [1, 2, 4, 8][usize::from(flags >> 6)];
    let (&[low, middle, high], content) = frame.get(header..)?.split_first_chunk()?;
    // The last block, of the type "raw", with all of the content.
    let is_stored =
        content.len() == size && u32::from_le_bytes([low, middle, high, 0]) as usize == size << 3 | 1;
    is_stored.then_some(header + 3)
}

fn bytes(levels: &[u8], values: &[u8]) -> Result<Bytes> {
    if values.is_empty() {
        return Ok(Bytes::copy_from_slice(levels));
    }
    let size = get_frame_content_size(values).ok().flatten();
    let size = size.filter(|&size| size <= PAGE_BYTES_MAX);
    let size = size.ok_or_else(|| wrong("the size of a page is unknown"))? as usize;
    let values = ZSTD.with_borrow_mut(|zstd| match zstd {
        Some(zstd) => zstd.decompress(values, size),
        none => none.insert(Decompressor::new()?).decompress(values, size),
    })?;
    Ok(if levels.is_empty() { values.into() } else { [levels, &values].concat().into() })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use xxhash_rust::xxh64::xxh64;

    use super::*;

    fn noise(bytes: usize) -> Vec<u8> {
        (0_u64..).flat_map(|seed| xxh64(b"", seed).to_le_bytes()).take(bytes).collect()
    }

    #[test]
    fn only_frames_of_one_stored_block_are_not_decompressed() {
        for (content, is_stored) in [
            (noise(1), true),
            (noise(300), true),
            (noise(70_000), true),
            (noise(200_000), false),
            (vec![7; 300], false),
        ] {
            let frame = zstd::bulk::compress(&content, 1).unwrap();
            assert_eq!(stored_from(&frame).map(|start| &frame[start..]), is_stored.then_some(&content[..]));
            assert_eq!(stored_from(&frame[..frame.len() - 1]), None);
        }
    }

    proptest! {
        #[test]
        fn a_stored_frame_has_what_zstd_finds(content: Vec<u8>, level in 1..4) {
            let frame = zstd::bulk::compress(&content, level).unwrap();
            prop_assert!(stored_from(&frame).is_none_or(|start| frame[start..] == content));
        }
    }
}

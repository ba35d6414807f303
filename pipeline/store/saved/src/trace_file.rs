//! The file of a kept trace: a skippable Zstandard frame with its description, then a frame with its spans as OTLP.
//! So a list reads only the start of each file, and `zstd -d` gives the spans.

use std::io::Read;

use bytes::Bytes;
use object_store::ObjectStore;
use vivace_api::saved::KeptTrace;
use vivace_model::checked_json;

use crate::error::{Result, SavedError};
use crate::file::SavedFile;

/// The magic number of a skippable frame.
const SKIPPABLE: [u8; 4] = 0x184D_2A50_u32.to_le_bytes();
/// Maximum size of the first frame.
pub(crate) const HEAD_BYTES_MAX: usize = 16 << 10;

/// The content of a file.
///
/// # Errors
/// If the description is too long.
pub fn encode(description: &KeptTrace, otlp: &[u8]) -> Result<Bytes> {
    let description = KeptTrace { bytes: otlp.len() as u64, ..description.clone() };
    let json = checked_json::to_vec(&description).expect("it has only strings and numbers");

    let mut content = SKIPPABLE.to_vec();
    content.extend((json.len() as u32).to_le_bytes());
    content.extend(json);
    if content.len() > HEAD_BYTES_MAX {
        return Err(SavedError::Limit("this trace has no room for another comment".into()));
    }

    content.extend(zstd::bulk::compress(otlp, 0).expect("any bytes can be compressed"));
    Ok(content.into())
}

/// The description at the start of a file, and the rest; none if it is damaged.
pub(crate) fn split(content: &[u8]) -> Option<(KeptTrace, &[u8])> {
    let (length, frames) = content.strip_prefix(&SKIPPABLE)?.split_first_chunk::<4>()?;
    let (json, rest) = frames.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    Some((checked_json::from_slice(json).ok()?, rest))
}

/// The spans of a copy, as an encoded `TracesData`.
///
/// # Errors
/// As [`SavedFile::read`].
pub async fn read_spans(store: &dyn ObjectStore, file: &SavedFile) -> Result<Bytes> {
    let content = file.read(store).await?;
    let (description, rest) =
        split(&content).ok_or_else(|| SavedError::damaged(&file.path(), "it has no description"))?;
    let compressed = content.slice_ref(rest);
    let bytes = description.bytes;

    let otlp = vivace_compute::run_over(bytes as usize, move || decompress(&compressed, bytes)).await;
    otlp.map_err(|error| SavedError::damaged(&file.path(), error))
}

fn decompress(compressed: &[u8], bytes: u64) -> std::io::Result<Bytes> {
    let mut otlp = Vec::new();
    otlp.try_reserve_exact(bytes as usize)?;
    zstd::Decoder::with_buffer(compressed)?.take(bytes).read_to_end(&mut otlp)?;
    Ok(otlp.into())
}

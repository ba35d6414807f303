//! Pages that are one protobuf message in a zstd frame.

use std::io;

use prost::Message;

const ZSTD_LEVEL: i32 = 1;
/// No page has a larger message.
const MESSAGE_BYTES_MAX: u64 = 64 << 20;

/// The page is never empty, so it is not taken for a missing one.
pub(super) fn encode(message: &impl Message) -> io::Result<Vec<u8>> {
    zstd::bulk::compress(&message.encode_to_vec(), ZSTD_LEVEL)
}

/// None if the page is invalid or missing.
pub(super) fn decode<M: Message + Default>(page: &[u8]) -> Option<M> {
    let bytes = zstd::zstd_safe::get_frame_content_size(page).ok().flatten()?;
    let encoded = zstd::bulk::decompress(page, bytes.min(MESSAGE_BYTES_MAX) as usize).ok()?;
    M::decode(encoded.as_slice()).ok()
}

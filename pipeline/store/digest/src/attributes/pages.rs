//! Writes and reads the section of names. Its header has the end of each page as a u32, and is empty if some names are
//! unknown.

use bytes::Bytes;
use prost::Message;

use super::names::{Names, PAGE_BYTES_MAX, PAGES, Page, VALUE_PAGES};
use crate::{DigestError, DigestWriter, JoinInput, SectionKind, SectionReader};

const ZSTD_LEVEL: i32 = 1;

/// The compressed pages.
pub(super) fn encode(names: Names) -> Result<Vec<Vec<u8>>, DigestError> {
    let mut compressor = zstd::bulk::Compressor::new(ZSTD_LEVEL).map_err(DigestError::build)?;
    let compress = |page: Page| compressor.compress(&page.encode_to_vec()).map_err(DigestError::build);
    names.into_pages().into_iter().map(compress).collect()
}

/// Writes the compressed pages, and ends the section.
pub(super) fn write(pages: &[Vec<u8>], writer: &mut DigestWriter) {
    let mut header = Vec::new();
    for page in pages {
        let end = writer.append(page).end as u32;
        header.extend(end.to_le_bytes());
    }
    writer.end_section(SectionKind::Names, header);
}

/// The pages with these numbers, ascending; none if the section says that names are unknown.
pub(super) async fn read(
    section: &SectionReader,
    numbers: &[usize],
) -> Result<Option<Vec<Page>>, DigestError> {
    let (ends, _) = section.header().as_chunks::<{ size_of::<u32>() }>();
    match ends.len() {
        0 => return Ok(None),
        PAGES => {}
        pages => return Err(section.damaged(format!("it has {pages} pages of names"))),
    }

    let end_of = |page: usize| u64::from(u32::from_le_bytes(ends[page]));
    let start_of = |page: usize| if page == 0 { 0 } else { end_of(page - 1) };
    let ranges: Vec<_> = numbers.iter().map(|&page| start_of(page)..end_of(page)).collect();
    let parts = section.parts(&ranges).await?;

    let decode_all = move || parts.iter().map(|part| decode(part)).collect::<Option<Vec<Page>>>();
    match vivace_compute::run(decode_all).await {
        Some(pages) => Ok(Some(pages)),
        None => Err(section.damaged("a page of names cannot be decoded")),
    }
}

fn decode(part: &[u8]) -> Option<Page> {
    let size = zstd::zstd_safe::get_frame_content_size(part).ok().flatten()?;
    let capacity = usize::try_from(size).ok()?.min(PAGE_BYTES_MAX);
    let decompressed = zstd::bulk::decompress(part, capacity).ok()?;

    // From `Bytes`, the values of each attribute are decoded as slices instead of copies.
    Page::decode(Bytes::from(decompressed)).ok()
}

/// Joins sections of names, one at a time.
pub(crate) async fn join_names(inputs: &[JoinInput], writer: &mut DigestWriter) -> Result<(), DigestError> {
    // Every name is also in a page of values, so the page of names is not read.
    let numbers = Vec::from_iter(VALUE_PAGES);

    let mut names = Names::default();
    for JoinInput { section, .. } in inputs {
        let Some(pages) = read(section, &numbers).await? else {
            names.set_incomplete();
            break;
        };
        let add_pages = move || -> Result<Names, prost::DecodeError> {
            for page in pages {
                names.add_page(page)?;
            }
            Ok(names)
        };
        names = vivace_compute::run(add_pages).await.map_err(|error| section.damaged(error))?;
    }

    let pages = vivace_compute::run(move || encode(names)).await?;
    write(&pages, writer);
    Ok(())
}

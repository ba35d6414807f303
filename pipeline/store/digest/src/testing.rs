//! Makes sections of digests in memory, for tests.

use vivace_model::UnixNanos;

use crate::{DigestError, DigestFolder, DigestId, DigestWriter, SectionKind, SectionReader};

/// Writes a digest to memory, and opens one of its sections.
pub(crate) async fn section(
    kind: SectionKind,
    write: impl AsyncFnOnce(&mut DigestWriter) -> Result<(), DigestError>,
) -> Result<SectionReader, DigestError> {
    let (folder, reader) = DigestFolder::in_memory();
    let mut writer = folder.writer(DigestId::new(UnixNanos(0), [0; 10]), Vec::new());
    write(&mut writer).await?;
    let digest = writer.finish().await?;

    let section = folder.section(&digest, kind).ok_or_else(|| DigestError::build("no such section"))?;
    SectionReader::open(&reader, &section, kind)
}

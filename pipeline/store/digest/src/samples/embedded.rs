//! Presents a file of a tier as a store with one object, so that the reader of blocks reads it like any other.
//! Guarantee: it returns only bytes whose checksums it has verified.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use object_store::path::Path;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMultipartOptions, PutOptions, PutPayload, PutResult,
};
use vivace_block::BlockError;
use vivace_compute::ReadCosts;

use super::header::{PART_BYTES, TierFile};
use crate::{DigestError, SectionReader};

const NAME: &str = "a tier of samples";

type StoreResult<T> = object_store::Result<T>;

/// A file of a tier. It answers requests for ranges, whatever their path.
#[derive(Debug)]
pub(super) enum EmbeddedFile {
    /// It was read with its whole tier, or was just written.
    InMemory(Bytes),
    Stored(Box<SectionReader>, TierFile),
}

impl EmbeddedFile {
    async fn read(&self, ranges: &[Range<u64>]) -> Result<Vec<Bytes>, DigestError> {
        let (section, file) = match self {
            Self::Stored(section, file) => (section, file),
            Self::InMemory(file) => {
                // Without this, the reader of blocks would count a request.
                ReadCosts::default().add_to_current();
                return Ok(ranges.iter().map(|range| slice(file, range.clone())).collect());
            }
        };

        let part_ranges: Vec<Vec<_>> = ranges.iter().map(|range| file.parts(range).collect()).collect();
        let runs_of_parts = section.uncached_runs(&part_ranges).await?;

        let requested = |(range, run): (&Range<u64>, Bytes)| {
            let run_start = range.start - range.start % PART_BYTES;
            slice(&run, range.start - run_start..range.end - run_start)
        };
        Ok(ranges.iter().zip(runs_of_parts).map(requested).collect())
    }
}

/// As much of the range as there is. The reader of blocks notices if that is too little.
fn slice(bytes: &Bytes, range: Range<u64>) -> Bytes {
    let end = range.end.min(bytes.len() as u64);
    bytes.slice(range.start.min(end) as usize..end as usize)
}

impl DigestError {
    /// The error of a digest that has made reading one of its tiers fail, or else the error itself.
    #[must_use]
    pub fn of_tier(error: BlockError) -> Self {
        if let BlockError::Read { source, .. } = &error
            && let object_store::Error::Generic { source, .. } = Arc::as_ref(source)
            && let Some(cause) = source.downcast_ref::<Self>()
        {
            return cause.clone();
        }
        Self::Block(error)
    }
}

fn unsupported<T>() -> StoreResult<T> {
    Err(object_store::Error::NotSupported { source: format!("{NAME} is only read by ranges").into() })
}

#[async_trait]
impl ObjectStore for EmbeddedFile {
    async fn get_ranges(&self, _: &Path, ranges: &[Range<u64>]) -> StoreResult<Vec<Bytes>> {
        let read = self.read(ranges).await;
        read.map_err(|error| object_store::Error::Generic { store: NAME, source: Box::new(error) })
    }

    async fn get_opts(&self, _: &Path, _: GetOptions) -> StoreResult<GetResult> {
        unsupported()
    }

    async fn put_opts(&self, _: &Path, _: PutPayload, _: PutOptions) -> StoreResult<PutResult> {
        unsupported()
    }

    async fn put_multipart_opts(
        &self,
        _: &Path,
        _: PutMultipartOptions,
    ) -> StoreResult<Box<dyn MultipartUpload>> {
        unsupported()
    }

    fn delete_stream(
        &self,
        _: BoxStream<'static, StoreResult<Path>>,
    ) -> BoxStream<'static, StoreResult<Path>> {
        stream::iter([unsupported()]).boxed()
    }

    fn list(&self, _: Option<&Path>) -> BoxStream<'static, StoreResult<ObjectMeta>> {
        stream::iter([unsupported()]).boxed()
    }

    async fn list_with_delimiter(&self, _: Option<&Path>) -> StoreResult<ListResult> {
        unsupported()
    }

    async fn copy_opts(&self, _: &Path, _: &Path, _: CopyOptions) -> StoreResult<()> {
        unsupported()
    }
}

impl fmt::Display for EmbeddedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(NAME)
    }
}

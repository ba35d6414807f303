//! Kept traces. People who keep one at the same moment leave several copies, and readers join them.
//! Guarantee: no copy of a trace is listed, read or written once the journal of redactions names it.

use std::cmp::Reverse;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::ObjectStoreExt;
use tracing::info;
use vivace_api::saved::KeptTrace;
use vivace_model::{ByteSize, TenantId, TraceId};

use crate::error::{Result, SavedError};
use crate::file::{FILES_AT_ONCE, Kind, SavedFile, answered};
use crate::store::SavedStore;
use crate::trace_file::{self, HEAD_BYTES_MAX};

/// Maximum size of a kept trace as OTLP. Each lookup decodes all of it.
pub const TRACE_BYTES_MAX: ByteSize = ByteSize::mib(16);
/// Maximum number of a tenant's kept traces.
pub(crate) const TRACES_MAX: usize = 1000;
/// Maximum size of their files. It is half of the smallest disk limit, which cannot delete them.
const FILES_BYTES_MAX: ByteSize = ByteSize::mib(128);
const COMMENT_SEPARATOR: &str = "; ";

impl SavedStore {
    /// Describes the kept traces of a tenant, or one of them. The most recently kept comes first.
    ///
    /// # Errors
    /// As [`Self::copies`].
    pub async fn traces(&self, tenant: &TenantId, only: Option<TraceId>) -> Result<Vec<KeptTrace>> {
        let copies = self.unredacted_copies(&self.files(tenant).await?, only).await?;
        let descriptions = self.describe_all(&copies).await?;

        let mut traces: Vec<KeptTrace> =
            descriptions.chunk_by(|first, second| first.id == second.id).map(joined).collect();
        traces.sort_by_key(|trace| Reverse(trace.kept_ms));
        Ok(traces)
    }

    /// Whether a trace was kept a minute ago. It rarely costs a request.
    pub async fn was_kept(&self, tenant: &TenantId, id: TraceId) -> bool {
        self.recent_files(tenant).await.iter().any(|file| file.kind == Kind::Trace(id))
    }

    /// The copies of a trace.
    ///
    /// # Errors
    /// If the bucket does not answer, or the journal of redactions cannot be read.
    pub async fn copies(&self, tenant: &TenantId, id: TraceId) -> Result<Vec<SavedFile>> {
        self.unredacted_copies(&self.files(tenant).await?, Some(id)).await
    }

    /// The description of a copy; none if it was deleted meanwhile.
    ///
    /// # Errors
    /// If the bucket does not answer.
    pub async fn describe(&self, copy: &SavedFile) -> Result<Option<KeptTrace>> {
        if let Some(description) = self.descriptions.get(copy).await {
            return Ok(Some(description));
        }

        let head = match self.read_head(copy).await {
            Err(error) if error.is_gone() => return Ok(None),
            head => head?,
        };
        let Some((description, _)) = trace_file::split(&head) else {
            self.damaged.insert(copy).await;
            return Ok(copy.trace_id().map(|id| KeptTrace {
                id: id.to_string(),
                damaged: true,
                ..KeptTrace::default()
            }));
        };
        self.descriptions.insert(copy.clone(), description.clone()).await;
        Ok(Some(description))
    }

    /// The spans of a copy, as an encoded `TracesData`.
    ///
    /// # Errors
    /// As [`SavedFile::read`].
    pub async fn spans(&self, copy: &SavedFile) -> Result<Bytes> {
        let spans = answered(trace_file::read_spans(&*self.bucket, copy)).await;
        if matches!(spans, Err(SavedError::Damaged { .. })) {
            self.damaged.insert(copy).await;
        }
        spans
    }

    /// Stores a copy, and then deletes the `included` ones. `otlp` must have all their spans.
    ///
    /// # Errors
    /// If a limit is reached, or the trace was redacted; or as [`Self::copies`].
    pub async fn keep(
        &self,
        tenant: &TenantId,
        id: TraceId,
        new: KeptTrace,
        otlp: Vec<u8>,
        included: &[SavedFile],
    ) -> Result<KeptTrace> {
        let mut descriptions = self.describe_all(included).await?;
        descriptions.push(new);
        let description = KeptTrace { id: id.to_string(), bytes: otlp.len() as u64, ..joined(&descriptions) };

        let head = description.clone();
        let content = vivace_compute::run_over(otlp.len(), move || trace_file::encode(&head, &otlp)).await?;
        let file = SavedFile::of_content(tenant, Kind::Trace(id), &content);

        let _turn = self.turn(tenant).await;
        check_limits(&file, &self.files(tenant).await?, included)?;
        if !self.redacted.among(&*self.bucket, std::slice::from_ref(&file)).await?.is_empty() {
            return Err(SavedError::Redacted);
        }
        self.put(&file, content).await?;

        // A redaction writes its journal before it lists the copies. So it finds this file, or this finds its journal.
        if self.copies(tenant, id).await?.is_empty() {
            return Err(SavedError::Redacted);
        }
        for old in included {
            if *old != file {
                self.delete(old).await?;
            }
        }
        Ok(description)
    }

    /// Deletes the copies of a trace, and describes it; none if it was not kept.
    ///
    /// # Errors
    /// As [`Self::copies`].
    pub async fn delete_trace(&self, tenant: &TenantId, id: TraceId) -> Result<Option<KeptTrace>> {
        let _turn = self.turn(tenant).await;
        let copies = self.copies(tenant, id).await?;
        let descriptions = self.describe_all(&copies).await?;

        for copy in &copies {
            self.delete(copy).await?;
        }
        Ok((!descriptions.is_empty()).then(|| joined(&descriptions)))
    }

    /// It deletes the copies that a redaction has missed.
    async fn unredacted_copies(&self, files: &[SavedFile], only: Option<TraceId>) -> Result<Vec<SavedFile>> {
        let mut copies = files.to_vec();
        copies.retain(|file| file.trace_id().is_some_and(|id| only.is_none_or(|only| only == id)));

        let redacted = self.redacted.among(&*self.bucket, &copies).await?;
        for copy in &redacted {
            self.delete(copy).await?;
            info!(path = %copy.path(), "the kept copy of a redacted trace was deleted");
        }
        copies.retain(|copy| !redacted.contains(copy));
        Ok(copies)
    }

    async fn describe_all(&self, copies: &[SavedFile]) -> Result<Vec<KeptTrace>> {
        let reads: Vec<_> = copies.iter().map(|copy| self.describe(copy)).collect();
        let all: Vec<Option<KeptTrace>> = stream::iter(reads).buffered(FILES_AT_ONCE).try_collect().await?;
        Ok(all.into_iter().flatten().collect())
    }

    async fn read_head(&self, copy: &SavedFile) -> Result<Bytes> {
        // Stores refuse an empty range.
        if copy.bytes == 0 {
            return Ok(Bytes::new());
        }
        answered(self.bucket.get_range(&copy.path(), 0..copy.bytes.min(HEAD_BYTES_MAX as u64))).await
    }
}

fn check_limits(new: &SavedFile, files: &[SavedFile], replaced: &[SavedFile]) -> Result<()> {
    let staying: Vec<_> =
        files.iter().filter(|file| file.trace_id().is_some() && !replaced.contains(file)).collect();
    let bytes = new.bytes + staying.iter().map(|file| file.bytes).sum::<u64>();

    if staying.len() >= TRACES_MAX || bytes > FILES_BYTES_MAX.0 {
        return Err(SavedError::Limit(format!(
            "at most {TRACES_MAX} traces can be kept, with {FILES_BYTES_MAX} in all: stop keeping some"
        )));
    }
    Ok(())
}

/// One description for the copies of a trace: the fullest copy, the first author, and all comments.
fn joined(copies: &[KeptTrace]) -> KeptTrace {
    let mut by_age: Vec<&KeptTrace> = copies.iter().collect();
    by_age.sort_by_key(|copy| (copy.damaged, copy.kept_ms));

    let mut comments = Vec::new();
    for comment in by_age.iter().flat_map(|copy| copy.comment.split(COMMENT_SEPARATOR)) {
        if !comment.is_empty() && !comments.contains(&comment) {
            comments.push(comment);
        }
    }

    let fullest = copies.iter().max_by_key(|copy| copy.spans).expect("a kept trace has a copy");
    let first = by_age[0];
    KeptTrace {
        author: first.author.clone(),
        kept_ms: first.kept_ms,
        comment: comments.join(COMMENT_SEPARATOR),
        ..fullest.clone()
    }
}

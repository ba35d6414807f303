//! Merges rollup files into one, page by page. Every stored file is made this way, also from rollups in memory.
//! Owns: the order of the file: by the length of periods, by table, by time and by shard.
//! Does not own: adding up pages (`sum`), which files are merged (`schedule`).
//! Guarantee: nothing remains of the spans that are left out, and a file exists completely or not at all.

mod sum;
mod upload;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::try_join_all;
use object_store::ObjectStore;
use object_store::path::Path;
use vivace_digest::DigestError;

pub(crate) use self::sum::Listing;
use self::sum::{Sum, Summand};
use self::upload::Upload;
use crate::file::footer::{UsedPage, page_time};
use crate::file::page::EncodedPage;
use crate::file::shards::Shards;
use crate::file::writer::FileWriter;
use crate::file::{FileMeta, Input, OpenFile};
use crate::partial_roles::PartialRoles;
use crate::table::{FileKind, PERIODS, Table};
use crate::times::Times;

/// An input is read in requests of this size, if the memory allows that.
const REQUEST_BYTES_MAX: usize = 8 << 20;

/// The sum of some spans of some files.
#[derive(Debug)]
pub(crate) struct RollupMerge {
    inputs: Vec<Input>,
    attributes: Vec<String>,
    memory_bytes: usize,
    kind: FileKind,
}

struct OpenInputs {
    /// Each with the times of its spans that are kept.
    files: Vec<(OpenFile, Times)>,
    request_bytes: u64,
}

/// The pages that make up an hour or a day of a layer, by their shards. Each has the index of its input.
type Sources = BTreeMap<Shards, Vec<(usize, UsedPage)>>;

impl RollupMerge {
    /// The times of the inputs must be whole windows, and whole hours for a coarse one. The caller reserves the memory.
    pub(crate) fn new(
        inputs: Vec<Input>,
        kind: FileKind,
        attributes: &[String],
        memory_bytes: usize,
    ) -> Self {
        Self { inputs, attributes: attributes.to_vec(), memory_bytes, kind }
    }

    /// Uploads the result while it grows. It fails if an input is missing or damaged, or the store fails.
    pub(crate) async fn write(
        self,
        store: &Arc<dyn ObjectStore>,
        path: &Path,
    ) -> Result<FileMeta, DigestError> {
        let mut upload = Upload::new(store, path);
        match Box::pin(self.run(path.clone(), &mut upload)).await {
            Ok((rest, meta)) => upload.finish(rest).await.map(|()| meta),
            Err(error) => {
                upload.abort().await;
                Err(error)
            }
        }
    }

    /// Returns the bytes that were not uploaded.
    async fn run(self, path: Path, upload: &mut Upload) -> Result<(Bytes, FileMeta), DigestError> {
        let mut inputs = OpenInputs::open(self.inputs, self.memory_bytes).await?;
        let mut writer = FileWriter::new(path, &inputs.times(), inputs.partial_roles(), &self.attributes);

        for period in PERIODS {
            for table in Table::all() {
                let Some(shortest) = table.shortest_period_in(self.kind) else { continue };
                let may_add = period > shortest && table != Table::Provisional;
                if period != shortest && !(may_add && writer.is_worth_adding(table, period)) {
                    continue;
                }

                let sum = Arc::new(Sum::new(table, period, &self.attributes, self.memory_bytes));
                for (start, sources) in inputs.sources(table, period)? {
                    for page in inputs.add_up(&sum, sources).await? {
                        writer.add_page(table, period, start, &page);
                        upload.take_from(&mut writer).await?;
                    }
                }
                writer.end_layer(table, period);
            }
        }
        writer.finish().map_err(DigestError::build)
    }
}

impl OpenInputs {
    async fn open(inputs: Vec<Input>, memory_bytes: usize) -> Result<Self, DigestError> {
        let request_bytes = (memory_bytes / 4 / inputs.len().max(1)).min(REQUEST_BYTES_MAX) as u64;

        let opening = inputs.into_iter().map(|Input { file, times }| async move {
            let file = file.open(request_bytes).await?;
            let times = file.footer.times.intersection(&times);
            Ok::<_, DigestError>((file, times))
        });
        Ok(Self { files: try_join_all(opening).await?, request_bytes })
    }

    fn times(&self) -> Times {
        self.files.iter().flat_map(|(_, times)| times.ranges()).cloned().collect()
    }

    fn partial_roles(&self) -> PartialRoles {
        let mut all = PartialRoles::default();
        for (file, times) in &self.files {
            all.add(&file.footer.partial_roles, times);
        }
        all
    }

    /// What a layer is made from, by the start of its pages.
    fn sources(&self, table: Table, period: u64) -> Result<BTreeMap<u64, Sources>, DigestError> {
        let mut by_start: BTreeMap<u64, Sources> = BTreeMap::new();
        for (input, (file, times)) in self.files.iter().enumerate() {
            let (pages, rest) = file.footer.cover(table, times, &|own_period, _| own_period <= period);
            if !rest.is_empty() {
                return Err(file.file.damaged("it lacks the periods that a merge needs"));
            }

            for used in pages {
                let sources = by_start.entry(page_time(used.page.time.start, period).start).or_default();
                sources.entry(used.page.shards).or_default().push((input, used));
            }
        }
        Ok(by_start)
    }

    /// The pages of an hour or a day. Only one shard at a time is decoded.
    async fn add_up(
        &mut self,
        sum: &Arc<Sum>,
        mut sources: Sources,
    ) -> Result<Vec<EncodedPage>, DigestError> {
        let undivided = self.read(sources.remove(&Shards::ALL).unwrap_or_default()).await?;
        let own_sum = Arc::clone(sum);
        if sources.is_empty() {
            return vivace_compute::run(move || own_sum.of_all_shards(&undivided)).await;
        }

        let mut parts = vivace_compute::run(move || own_sum.divided(&undivided)).await?;
        for shard in parts.keys() {
            sources.entry(*shard).or_default();
        }

        let mut pages = Vec::new();
        for (shard, of_shard) in sources {
            let summands = self.read(of_shard).await?;
            let part = parts.remove(&shard);
            let sum = Arc::clone(sum);
            pages.extend(vivace_compute::run(move || sum.of_shard(shard, part, &summands)).await?);
        }
        Ok(pages)
    }

    async fn read(&mut self, pages: Vec<(usize, UsedPage)>) -> Result<Vec<Summand>, DigestError> {
        let mut summands = Vec::with_capacity(pages.len());
        for (input, used) in pages {
            let (file, _) = &mut self.files[input];
            let stored = file.next_page(&used.page.range, self.request_bytes).await?;
            summands.push(Summand { file: file.clone(), used, stored });
        }
        Ok(summands)
    }
}

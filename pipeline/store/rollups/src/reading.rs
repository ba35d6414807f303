//! Answers a query from rollup files: `footers ─► pages and gaps ─► runs of pages ─► answer`.
//! Owns: the gaps. A scan of a gap finds the spans of all files, so a time that one file or table cannot answer is left
//! out of all of them.
//! Does not own: what is made of a page (`metrics`, `errors`, `slowest`), and permits for memory (the caller).
//! Guarantee: each span that started in the given times is either in the answer or in a gap.
//!
//! Unknown values show only when a page is decoded. They are rare, so the reading then simply begins again, without the
//! periods that have them.

mod page_collector;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::try_join_all;
use vivace_block::ReadStats;
use vivace_digest::DigestError;
use vivace_traceql_results::rollup::Detail;

pub use self::page_collector::{Need, Page, PageCollector, ReadError};
use crate::file::footer::UsedPage;
use crate::file::{Input, OpenFile, add_stats};
use crate::partial_roles::PartialRoles;
use crate::table::Table;
use crate::times::Times;

/// Pages are fetched together until they have this size.
const RUN_BYTES: u64 = 16 << 20;
/// About how much the sketches of a page grow when they are decompressed.
const DECOMPRESSED_FACTOR: u64 = 3;
const FOOTERS_AT_ONCE: usize = 32;

/// A query that is being answered.
#[derive(Debug)]
pub struct Reading<A> {
    answer: A,
    times: Times,
    /// The summarized files, and then the others.
    files: Vec<ReadFile>,
    summarized_files: usize,
    /// Whether `unread` and `gaps` allow for all unknown values that were found.
    is_planned: bool,
    unread: VecDeque<PlannedPage>,
    gaps: Times,
}

#[derive(Debug)]
struct ReadFile {
    input: Input,
    /// None until the file is needed.
    open: Option<Arc<OpenFile>>,
    /// By table and length of periods: the times in which unknown values matter.
    unknown: BTreeMap<(Table, u64), Times>,
}

#[derive(Debug)]
struct PlannedPage {
    /// The index of its file.
    index: usize,
    file: Arc<OpenFile>,
    table: Table,
    used: UsedPage,
    /// The bytes of the page, or of its brief copy.
    range: Range<u64>,
}

/// Pages that are fetched together.
#[derive(Debug)]
pub struct PageRun(Vec<PlannedPage>);

/// The pages of a run, with their bytes.
#[derive(Debug)]
pub struct Pages(Vec<(PlannedPage, Bytes)>);

impl<A: PageCollector> Reading<A> {
    /// Answers for the spans of `files` that started in `times`. `summarized` is empty, or has the same spans in fewer
    /// files, some of which lack short periods. Then `files` are opened only for what those cannot answer.
    pub fn new(answer: A, times: Times, summarized: Vec<Input>, files: Vec<Input>) -> Self {
        Self {
            answer,
            times,
            summarized_files: summarized.len(),
            files: summarized.into_iter().chain(files).map(ReadFile::new).collect(),
            is_planned: false,
            unread: VecDeque::new(),
            gaps: Times::default(),
        }
    }

    /// Reads and adds all pages.
    ///
    /// # Errors
    /// If a file cannot be read, or the query fails.
    pub async fn run(mut self) -> Result<(A, Times), ReadError> {
        while let Some(run) = self.next_run().await? {
            let bytes = run.memory_bytes();
            let pages = run.read().await?;
            self = vivace_compute::run_over(bytes, move || self.add(pages).map(|()| self)).await?;
        }
        Ok(self.finish())
    }

    /// The next pages to read; none if the answer is complete. Those of the run before must have been added.
    ///
    /// # Errors
    /// If a footer cannot be read.
    pub async fn next_run(&mut self) -> Result<Option<PageRun>, ReadError> {
        if !self.is_planned && self.unread.is_empty() {
            self.answer.clear();
            self.plan().await?;
        }

        let mut pages = Vec::new();
        let mut bytes = 0;
        while bytes < RUN_BYTES
            && let Some(page) = self.unread.pop_front()
        {
            bytes += page.bytes();
            pages.push(page);
        }
        Ok((!pages.is_empty()).then_some(PageRun(pages)))
    }

    /// Adds pages to the answer. CPU-bound.
    ///
    /// # Errors
    /// If a page is damaged, or the query fails.
    pub fn add(&mut self, pages: Pages) -> Result<(), ReadError> {
        for (PlannedPage { index, file, table, used, range }, stored) in pages.0 {
            let bytes = file.verify(&stored, range.start).map_err(|error| file.file.reported(error))?;
            let unknown = self.answer.add(&Page { file: &file, table, used: &used, bytes })?;

            let periods = unknown.periods(used.period);
            let extents: Times =
                periods.iter().filter_map(|period| used.extent_at(period.start)).cloned().collect();
            if !extents.is_empty() {
                let of_layer = self.files[index].unknown.entry((table, used.period)).or_default();
                *of_layer = of_layer.union(&extents);
                self.is_planned = false;
            }
        }
        Ok(())
    }

    /// The answer so far.
    pub const fn answer(&self) -> &A {
        &self.answer
    }

    /// What reading has cost so far.
    pub fn stats(&self) -> ReadStats {
        let mut total = ReadStats::default();
        for file in &self.files {
            add_stats(&mut total, file.input.file.stats());
        }
        total
    }

    /// When the spans of the answer started whose roles may be incomplete, once there is no next run.
    pub fn partial_roles(&self) -> PartialRoles {
        let answered = self.times.difference(&self.gaps);

        let mut all = PartialRoles::default();
        for ReadFile { input, open, .. } in &self.files {
            if let Some(open) = open {
                all.add(&open.footer.partial_roles, &input.times.intersection(&answered));
            }
        }
        all
    }

    /// The answer and its gaps, once there is no next run.
    pub fn finish(self) -> (A, Times) {
        (self.answer, self.gaps)
    }

    async fn plan(&mut self) -> Result<(), DigestError> {
        let mut rest = self.times.clone();
        let mut counted = Times::default();

        if self.summarized_files > 0 {
            rest = self.plan_files(0..self.summarized_files, &rest, &mut counted).await?;
        }
        rest = self.plan_files(self.summarized_files..self.files.len(), &rest, &mut counted).await?;

        // Gaps with no counted span between them are joined, so that they take one scan.
        let uncounted = self.times.difference(&counted);
        self.gaps = uncounted.ranges().iter().filter_map(|time| rest.extent_within(time)).collect();
        self.is_planned = true;
        Ok(())
    }

    /// Queues the pages of files that add up, and adds the times of their spans to `counted`. Returns the times that
    /// they cannot answer.
    async fn plan_files(
        &mut self,
        files: Range<usize>,
        times: &Times,
        counted: &mut Times,
    ) -> Result<Times, DigestError> {
        for some_files in self.files[files.clone()].chunks_mut(FOOTERS_AT_ONCE) {
            let opening: Vec<_> = some_files.iter_mut().map(|file| file.open_for(times)).collect();
            try_join_all(opening).await?;
        }

        // A gap of one file or table may cut a period of another, which then becomes a gap, too.
        let needs = self.answer.needs();
        let mut answered = times.clone();
        loop {
            let mut pages = Vec::new();
            let mut gaps = Times::default();
            for index in files.clone() {
                gaps = gaps.union(&self.plan_file(index, &needs, &answered, &mut pages));
            }

            if gaps.is_empty() {
                self.unread.extend(pages);
                break;
            }
            answered = answered.difference(&gaps);
        }

        for ReadFile { input, open, .. } in &self.files[files] {
            if let Some(open) = open {
                *counted =
                    counted.union(&open.footer.times.intersection(&input.times).intersection(&answered));
            }
        }
        Ok(times.difference(&answered))
    }

    /// Appends the pages of a file. Returns the times that one of its tables cannot answer.
    fn plan_file(&self, index: usize, needs: &[Need], times: &Times, pages: &mut Vec<PlannedPage>) -> Times {
        let ReadFile { input, open: Some(file), unknown } = &self.files[index] else {
            return Times::default();
        };
        let times = times.intersection(&input.times);

        let mut gaps = Times::default();
        for table in needs.iter().map(|need| need.table).collect::<BTreeSet<_>>() {
            let (used_pages, rest) = file.footer.cover(table, &times, &|period, extent| {
                let has_unknown = unknown.get(&(table, period)).is_some_and(|times| times.overlaps(extent));
                !has_unknown && self.answer.can_use(extent)
            });
            gaps = gaps.union(&rest);

            for used in used_pages {
                let of_page = needs.iter().filter(|need| need.includes(table, &used));
                let range = match of_page.map(|need| need.detail).max() {
                    Some(Detail::Sketches) => used.page.range.clone(),
                    Some(Detail::Counts | Detail::Durations) => used.page.brief.clone(),
                    None => continue,
                };
                pages.push(PlannedPage { index, file: Arc::clone(file), table, used, range });
            }
        }
        gaps
    }
}

impl ReadFile {
    fn new(Input { file, times }: Input) -> Self {
        Self { input: Input { file: file.with_own_stats(), times }, open: None, unknown: BTreeMap::new() }
    }

    /// Reads the footer, if the file may have spans of these times.
    async fn open_for(&mut self, times: &Times) -> Result<(), DigestError> {
        if self.open.is_none() && !self.input.times.intersection(times).is_empty() {
            let file = &self.input.file;
            let open = file.clone().open_cached().await.map_err(|error| file.reported(error))?;
            self.open = Some(Arc::new(open));
        }
        Ok(())
    }
}

impl PlannedPage {
    const fn bytes(&self) -> u64 {
        self.range.end - self.range.start
    }
}

impl PageRun {
    /// About the memory that reading it takes: all pages are fetched, and one at a time is decoded.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        let fetched_bytes: u64 = self.0.iter().map(PlannedPage::bytes).sum();
        let decoded =
            self.0.iter().map(|page| page.used.page.size.memory_bytes() + DECOMPRESSED_FACTOR * page.bytes());
        (fetched_bytes + decoded.max().unwrap_or(0)) as usize
    }

    /// Fetches the pages of all files at once.
    ///
    /// # Errors
    /// If a file is missing or too short, or the store fails.
    pub async fn read(self) -> Result<Pages, ReadError> {
        let reads: Vec<_> =
            self.0.chunk_by(|one, next| one.index == next.index).map(read_of_one_file).collect();
        let stored = try_join_all(reads).await?;
        Ok(Pages(self.0.into_iter().zip(stored.into_iter().flatten()).collect()))
    }
}

async fn read_of_one_file(pages: &[PlannedPage]) -> Result<Vec<Bytes>, DigestError> {
    let file = &pages[0].file;
    let ranges: Vec<_> = pages.iter().map(|page| page.range.clone()).collect();
    file.pages(&ranges).await.map_err(|error| file.file.reported(error))
}

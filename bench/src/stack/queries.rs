//! Measures the read path: time, CPU time, and requests and bytes as the store and as `Server-Timing` count them.

use std::fs;
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::Result;
use tokio::sync::Semaphore;
use vivace_api::Response;
use vivace_integration_tests::Stage;

use super::data_set::{DataSet, END, TEAM_RATE};
use super::installation::{Installation, Pod};
use super::readers::Readers;
use super::requests::{Query, comparable};
use super::table::{Cell, FAILED, Row, Tables};
use crate::traffic::Traffic;

const FIRST_ANSWERS: &str = "First answers of a new querier";
/// The start page shows this many seconds, and refreshes at this interval.
const PAGE_SECONDS: u64 = 900;
const REFRESH_SECONDS: u64 = 10;
const REFRESHES: u64 = 3;
/// Longer than the timeout of any query.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(600);

/// An installation that has the blocks of a data set.
pub(super) struct Queries<'a> {
    installation: &'a Installation<'a>,
    data: &'a DataSet,
    tables: &'a mut Tables,
    ingester: Pod,
}

impl<'a> Queries<'a> {
    pub(super) async fn start(
        installation: &'a Installation<'a>,
        data: &'a DataSet,
        tables: &'a mut Tables,
    ) -> Result<Self> {
        data.upload(&installation.store()?).await?;
        let ingester = installation.start_stage(Stage::Ingester, &[]).await?;
        Ok(Self { installation, data, tables, ingester })
    }

    pub(super) async fn first_answers(&mut self) -> Result<()> {
        for query in self.selected(Query::kinds(&self.data.request_id)) {
            self.first_answer(&query, &self.range()).await?;
        }
        Ok(())
    }

    pub(super) async fn day(&mut self) -> Result<()> {
        self.first_answer(&Query::rate_of_day(), &(END - 24 * 3600..END)).await
    }

    async fn first_answer(&mut self, query: &Query, range: &Range<u64>) -> Result<()> {
        let mut readers = self.readers(1, Semaphore::MAX_PERMITS).await?;
        let (mut cells, response) = self.measure(&mut readers, query, range).await?;
        let peak = readers.queriers[0].peak_bytes()?;
        cells.push(("querier, peak MiB", (peak >> 20) as f64, 0));
        let hedged = readers.queriers[0].metric("vivace_store_hedged_reads_total").await?;
        cells.push(("hedged", hedged as f64, 0));
        self.report(FIRST_ANSWERS, query, cells, &[response])
    }

    pub(super) async fn scale_out(&mut self) -> Result<()> {
        for query in self.selected(Query::kinds(&self.data.request_id)) {
            let ask = async |queriers| {
                let readers = self.readers(queriers, self.installation.options.scale_requests.into()).await?;
                query.send(&readers.frontend.vivace.client(), &self.range()).await
            };
            let (one, four) = (ask(1).await?, ask(4).await?);
            let cells = vec![
                ("one querier, s", one.millis / 1e3, 2),
                ("four, s", four.millis / 1e3, 2),
                ("four / one", four.millis / one.millis, 2),
            ];
            self.report("Scaling out, with waiting as the limit", &query, cells, &[one, four])?;
        }
        Ok(())
    }

    /// Opens the start page, and measures the last of some refreshes. New spans arrive before each.
    pub(super) async fn refresh(&mut self) -> Result<()> {
        let distributor = self.installation.start_stage(Stage::Distributor, &[]).await?;
        let mut readers = self.readers(1, Semaphore::MAX_PERMITS).await?;
        let new_spans = (TEAM_RATE * REFRESH_SECONDS).min(self.data.spans());
        let mut sent = 0;
        for round in 0..=REFRESHES {
            let now = END + (round + 1) * REFRESH_SECONDS;
            let traffic = Traffic::seeded(now, new_spans, TEAM_RATE, now * 1_000_000_000);
            sent += traffic.send(distributor.vivace.otlp_grpc()).await?.spans;
            self.ingester.wait_for("vivace_ingester_spans_total", sent).await?;
            for query in self.selected(Query::start_page()) {
                let (cells, response) =
                    self.measure(&mut readers, &query, &(now - PAGE_SECONDS..now)).await?;
                if round == REFRESHES {
                    self.report("A refresh of the start page", &query, cells, &[response])?;
                }
            }
        }
        Ok(())
    }

    fn selected(&self, queries: impl IntoIterator<Item = Query>) -> Vec<Query> {
        queries.into_iter().filter(|query| self.installation.options.runs_query(query.name)).collect()
    }

    /// Whole hours that cover the spans.
    fn range(&self) -> Range<u64> {
        END - self.data.spans().div_ceil(TEAM_RATE * 3600) * 3600..END
    }

    /// Starts new processes. The store serves `requests_max` of each querier at once.
    async fn readers(&self, count: usize, requests_max: usize) -> Result<Readers> {
        Readers::start(self.installation, &self.data.local_files, count, requests_max, &[]).await
    }

    async fn measure(
        &mut self,
        readers: &mut Readers,
        query: &Query,
        range: &Range<u64>,
    ) -> Result<(Vec<Cell>, Response)> {
        let mut api = readers.frontend.vivace.client();
        api.timeout = ANSWER_TIMEOUT;
        let before = self.usage(readers)?;
        let response = query.send(&api, range).await?;
        // Reads that the query began and did not need are still in their delay.
        tokio::time::sleep(2 * self.installation.options.delay).await;
        let after = self.usage(readers)?;
        let [gets, bytes, querier, others, store] = std::array::from_fn(|index| after[index] - before[index]);
        let claimed = |name| if response.status.is_success() { response.cost(name) } else { Ok(0.0) };
        let cells = vec![
            ("s", response.millis / 1e3, 2),
            ("GET", gets, 0),
            ("MB", bytes / 1e6, 2),
            ("Server-Timing: GET", claimed("store_requests")?, 0),
            ("MB", claimed("store_bytes")? / 1e6, 2),
            ("CPU-s: querier", querier, 2),
            ("other stages", others, 2),
            ("store", store, 2),
        ];
        Ok((cells, response))
    }

    fn usage(&mut self, readers: &mut Readers) -> Result<[f64; 5]> {
        let counts = &self.installation.counts;
        Ok([
            counts.gets.load(Relaxed) as f64,
            counts.get_bytes.load(Relaxed) as f64,
            readers.queriers.iter_mut().map(Pod::cpu).sum::<Result<f64>>()?,
            readers.frontend.cpu()? + self.ingester.cpu()?,
            self.installation.store_cpu()?,
        ])
    }

    /// Adds a row, compares the answers with earlier ones, and writes them to a file.
    fn report(
        &mut self,
        table: &'static str,
        query: &Query,
        cells: Vec<Cell>,
        responses: &[Response],
    ) -> Result<()> {
        let Installation { options, binary, .. } = self.installation;
        let folder = options.folder_of(binary).join("answers");
        fs::create_dir_all(&folder)?;
        let words: Vec<_> =
            query.name.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()).collect();
        let mut notes = Vec::new();
        for response in responses {
            if !response.status.is_success() {
                eprintln!("{}: {:.1000}", query.name, response.text());
                notes.push(format!("{FAILED} with {}", response.status.as_u16()));
            } else {
                let answer = comparable(response.json()?);
                fs::write(folder.join(words.join("-") + ".json"), format!("{answer:#}\n"))?;
                notes.push(self.tables.compare(query.name, answer).to_owned());
            }
        }
        notes.retain(|note| !note.is_empty());
        notes.dedup();
        self.tables.add(binary, Row { table, name: query.name.into(), cells, note: notes.join(", ") });
        Ok(())
    }
}

//! What first answers cost for five minutes of any age, and lookups by id, in merged blocks of many spans.

use std::fmt::Write;
use std::ops::Range;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::Args;
use vivace_api::messages::SearchResponse;
use vivace_model::{Clock, SystemClock};

use crate::stored::{Live, wait_merged};
use crate::traffic::{TRACE_SPANS, Traffic};
use crate::{Lookups, SearchCase, Server, fresh, unchanging, wait_stored};

/// Spans per second of span time.
const RATE: u64 = 10_000;
/// Seconds that each query covers.
const RANGE_SECONDS: u64 = 300;
/// Seconds of a step of `rate()`. Ranges end at multiples of it, so that all have equally many steps.
const STEP_SECONDS: u64 = 10;
/// Lookups that count as the first of a process, and those after them.
const LOOKUPS: (usize, usize) = (200, 1000);

/// The benchmark.
#[derive(Args, Debug)]
pub struct LookBack {
    /// The binary to measure.
    #[arg(long, default_value = "target/dist/vivace")]
    binary: PathBuf,
    /// Folder for the server's data; emptied first, unless it is to be kept.
    #[arg(long, default_value = "target/bench-look-back")]
    data: PathBuf,
    /// Use the existing blocks of the folder.
    #[arg(long)]
    keep: bool,
    /// Spans to store, 10,000 for each second.
    #[arg(long, default_value_t = 27_000_000)]
    spans: u64,
    /// Minutes from the end of each older range to the end of the data. By default 40, and the oldest range of data
    /// that covers more than an hour.
    #[arg(long, value_delimiter = ',')]
    ago: Vec<u64>,
    /// New processes for each query and range; the table has the medians.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
}

fn queries() -> [SearchCase; 7] {
    let search = SearchCase::search;
    [
        search("service", r#"{ resource.service.name = "checkout" }"#),
        search("error", "{ status = error }"),
        search("regex on a route", r#"{ span.http.route =~ "/(cart|checkout).*" }"#),
        search("event attribute", r#"{ event.exception.type = "StoreTimeout" }"#),
        search(
            "descendant",
            r#"{ resource.service.name = "frontend" } >> { span.db.system.name = "postgresql" && status = error }"#,
        ),
        SearchCase::instant("compare of roots", "{ nestedSetParent < 0 } | compare({ status = error })"),
        SearchCase::series(
            "rate by service",
            "{ } | rate() by (resource.service.name)",
            &format!("{STEP_SECONDS}s"),
        ),
    ]
}

impl LookBack {
    /// Runs it, and passes each part of the result to `print` as soon as it is measured.
    ///
    /// # Errors
    /// When the server does not start, store the spans or answer, or the data is too short for `--ago`.
    pub async fn run(&self, print: impl Fn(&str)) -> Result<()> {
        if !self.keep {
            print(&self.fill().await?);
        }
        let live = Live::of(&self.data)?;
        let Live { blocks, rows, bytes, range: Range { start, end } } = live;
        let (minutes, per_span) = ((end - start) / 60, bytes as f64 / rows as f64);
        print(&format!(
            "{rows} spans of {minutes} minutes in {blocks} live blocks, {per_span:.2} bytes a span\n"
        ));
        let ranges = ranges(start..end, &self.ago)?;
        print("| query | minutes ago | ms | CPU ms | ms / newest | CPU / newest | requests | MB | found |");
        print("| --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: |");
        for case in queries() {
            print(self.first_answers(&case, &ranges).await?.trim_end());
        }
        print(&self.lookups(live).await?);
        Ok(())
    }

    /// Stores the spans with the default settings, and returns what that cost.
    async fn fill(&self) -> Result<String> {
        fresh(&self.data)?;
        let server = Server::start(&self.binary, &self.data, &[]).await?;
        let spans = Traffic::new(self.spans, RATE, SystemClock.now().0).send(server.otlp()).await?.spans;
        let per_million = || anyhow::Ok(server.cpu()?.total() / (spans as f64 / 1e6));
        let acked = per_million()?;
        wait_stored(&self.data, spans).await?;
        wait_merged(server.client()).await?;
        Ok(format!(
            "CPU-seconds per million spans: {acked:.2} to the last acknowledgement, {:.2} with blocks and merges\n\
             peak memory: {} MiB",
            per_million()?,
            server.peak_bytes()? >> 20
        ))
    }

    /// The rows of a query, one for each range; the first range is the newest.
    async fn first_answers(&self, case: &SearchCase, ranges: &[(u64, Range<u64>)]) -> Result<String> {
        let (mut rows, mut newest) = (String::new(), None);
        for (ago, range) in ranges {
            let cost = case.first_cost(&self.binary, &self.data, range, self.rounds.into()).await?;
            let newest = *newest.get_or_insert(cost);
            writeln!(
                rows,
                "| {} | {ago} | {:.1} | {:.1} | {:.2} | {:.2} | {} | {:.2} | {} |",
                case.name,
                cost.millis,
                cost.cpu_millis,
                cost.millis / newest.millis,
                cost.cpu_millis / newest.cpu_millis,
                cost.requests,
                cost.bytes as f64 / 1e6,
                cost.found
            )?;
        }
        Ok(rows)
    }

    async fn lookups(&self, live: Live) -> Result<String> {
        let ids = self.trace_ids(live).await?;
        let (first, later) = ids.split_at(LOOKUPS.0.min(ids.len() / 2));
        let server = Server::start(&self.binary, &self.data, &unchanging()).await?;
        server.prime().await?;
        let mut table = "\n| trace by id | p50 ms | p99 ms |\n| --- | ---: | ---: |".to_owned();
        for (name, trace_ids) in [("first", first), ("next", later)] {
            let count = trace_ids.len().min(LOOKUPS.1);
            let found = Lookups { api: server.client(), trace_ids, count }.run().await?;
            write!(table, "\n| the {name} {count} | {:.2} | {:.2} |", found.p50_ms, found.p99_ms)?;
        }
        Ok(table)
    }

    /// Ids of traces of all ages in random order, from a process of their own. The shop's request ids are random, so
    /// those below a bound are an even sample.
    async fn trace_ids(&self, live: Live) -> Result<Vec<[u8; 16]>> {
        let requested = (LOOKUPS.0 + LOOKUPS.1) as u64 * 5 / 4;
        let bound = (u64::MAX / (live.rows / TRACE_SPANS).max(1)).saturating_mul(requested);
        let query = format!(r#"{{ span.request.id < "req-{bound:016x}" }}"#);
        let server = Server::start(&self.binary, &self.data, &unchanging()).await?;
        let request =
            server.client().get("/api/search").query(&[("q", query), ("limit", (2 * requested).to_string())]);
        let answer: SearchResponse = request.during(&live.range).send().await?.json()?;
        let ids =
            answer.traces.iter().map(|trace| u128::from_str_radix(&trace.id, 16).map(u128::to_be_bytes));
        let mut ids = ids.collect::<Result<Vec<_>, _>>()?;
        // Sort ids by their last bytes, or consecutive lookups would share the pages of blocks.
        ids.sort_unstable_by_key(|id| u128::from_le_bytes(*id));
        Ok(ids)
    }
}

/// The newest range of the data and the older ones, in seconds, each with its minutes ago.
fn ranges(Range { start, end }: Range<u64>, ago: &[u64]) -> Result<Vec<(u64, Range<u64>)>> {
    let end = if end - start > RANGE_SECONDS { end - end % STEP_SECONDS } else { end };
    let oldest = end.saturating_sub(start + RANGE_SECONDS) / 60;
    let older = match (ago, oldest) {
        ([], 0) => vec![],
        ([], 1..=55) => vec![oldest.min(40)],
        ([], _) => vec![40, oldest],
        _ => ago.to_vec(),
    };
    ensure!(older.iter().all(|ago| *ago <= oldest), "the data allows at most --ago {oldest}");
    let range = |ago: u64| (ago, end - ago * 60 - RANGE_SECONDS..end - ago * 60);
    Ok([0].into_iter().chain(older).map(range).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_ranges_lie_within_the_data() {
        let ago = |minutes: u64, ago: &[u64]| {
            let ranges = ranges(6000..6003 + minutes * 60, ago).ok()?;
            assert!(
                ranges.iter().skip(1).all(|(_, Range { start, end })| *start >= 6000 && end - start == 300)
            );
            Some(ranges.iter().map(|(ago, _)| *ago).collect::<Vec<_>>())
        };
        assert_eq!(ago(2, &[]), Some(vec![0]));
        assert_eq!(ago(20, &[]), Some(vec![0, 15]));
        assert_eq!(ago(45, &[]), Some(vec![0, 40]));
        assert_eq!(ago(166, &[]), Some(vec![0, 40, 161]));
        assert_eq!(ago(45, &[10, 20]), Some(vec![0, 10, 20]));
        assert_eq!(ago(45, &[41]), None);
    }
}

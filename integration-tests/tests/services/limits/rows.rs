//! The loads: steps that run one after another while queries of every kind are sent.

use std::time::Duration;

/// One load, on a cluster of its own.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Row {
    pub(crate) name: &'static str,
    pub(crate) partitions: u32,
    /// Settings of all processes that differ from the defaults.
    pub(crate) settings: &'static [(&'static str, &'static str)],
    /// How often each of two clients sends a query, if it is answered in time. None: only steps send queries.
    pub(crate) query_every: Option<Duration>,
    /// The stages have the CPU limits of their containers, too. Then no request may be refused, as by overload.
    pub(crate) cpu_limited: bool,
    pub(crate) steps: &'static [Step],
    /// Timeout of all steps together.
    pub(crate) limit: Duration,
    /// Timeout of a step that waits until everything is stored or merged.
    pub(crate) patience: Duration,
}

/// A step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Starts to send this many spans of the sample shop; the next step does not wait.
    Load { spans: usize, per_second: usize },
    /// Waits for this many seconds.
    Pass(u64),
    /// Waits until everything is acknowledged.
    Loaded,
    /// From here to the end, processor time and requests to the store are measured.
    Measure,
    /// The ingester is killed and does not come back by itself.
    KillIngester,
    /// It comes back.
    StartIngester,
    /// A request of 1 MB: 2,600 spans of one trace, of a service that describes itself in 890 KB.
    FatRequest,
    /// Sends this many spans of a service with an attribute of 18 KB.
    FatService(usize),
    /// Sends this many spans with distinct values of one attribute.
    Cardinality(usize),
    /// Queries that group by that attribute, by steps of one second: one, then three at once.
    GroupByAll,
    /// Sends this many traces of one span, all equally long.
    SmallTraces(usize),
    /// Queries that need the ids of all traces, one after another.
    FullTraces,
    /// Sends this many spans of one trace, each with half a million empty events, and asks about them.
    ManyEvents(usize),
    /// Waits until digests were made and no block waits for one.
    Digested,
    /// Runs this many expensive queries at once.
    Heavy(usize),
    /// Waits until blocks were merged and none waits for it.
    Merged,
    /// Waits until all that was acknowledged is in blocks, and is counted.
    Settled,
    /// The operator's commands: a deep audit, a replay of everything, and traces that are redacted. Queries end before.
    Operate,
}

use Step::{
    Cardinality, Digested, FatRequest, FatService, FullTraces, GroupByAll, Heavy, KillIngester, Load, Loaded,
    ManyEvents, Measure, Merged, Operate, Pass, Settled, SmallTraces, StartIngester,
};

const MINUTE: Duration = Duration::from_secs(60);

/// Long timeouts: the test is about memory, and the machine has two cores for everything.
const TIMEOUT: (&str, &str) = ("VIVACE_QUERY_FRONTEND_QUERY_TIMEOUT", "2m");
const SOON_MISSED: (&str, &str) = ("VIVACE_KAFKA_SESSION_TIMEOUT", "6s");
const SMALL_BLOCKS: (&str, &str) = ("VIVACE_INGESTER_BLOCK_AGE_MAX", "5s");
const SOON_MERGED: (&str, &str) = ("VIVACE_COMPACTOR_LOOK_EVERY", "2s");
const FEW_MERGED: (&str, &str) = ("VIVACE_COMPACTOR_INPUTS_MIN", "4");
const SOON_DIGESTED: (&str, &str) = ("VIVACE_COMPACTOR_SETTLE_AFTER", "10s");
/// No merge but of many blocks of the largest size that an ingester makes.
const MANY_MERGED: (&str, &str) = ("VIVACE_COMPACTOR_INPUTS_MIN", "16");

/// By default eight blocks are merged, and ten minutes make six in each partition.
const MERGED_IN_PAIRS: (&str, &str) = ("VIVACE_COMPACTOR_INPUTS_MIN", "2");

/// What `make nightly` runs.
pub(crate) const SHORT: &[Row] = &[
    Row {
        name: "short: load",
        partitions: 4,
        settings: &[TIMEOUT, SOON_MISSED, SMALL_BLOCKS, SOON_MERGED],
        query_every: Some(Duration::ZERO),
        cpu_limited: false,
        steps: &[
            Load { spans: 60_000, per_second: 3_000 },
            Pass(8),
            KillIngester,
            Pass(4),
            StartIngester,
            Loaded,
            Heavy(8),
            Cardinality(30_000),
            GroupByAll,
            Settled,
        ],
        limit: MINUTE.saturating_mul(4),
        patience: MINUTE,
    },
    Row {
        name: "short: fat",
        partitions: 4,
        settings: &[TIMEOUT, SOON_MISSED, SMALL_BLOCKS, SOON_MERGED],
        query_every: Some(Duration::ZERO),
        cpu_limited: false,
        steps: &[FatRequest, Settled],
        limit: MINUTE.saturating_mul(4),
        patience: MINUTE,
    },
];

/// What `make limits` runs about memory.
pub(crate) const LONG: &[Row] = &[
    row("5000 spans/s", 15, &[Load { spans: 600_000, per_second: 5_000 }, Loaded, Settled]),
    row("10000 spans/s", 15, &[Load { spans: 600_000, per_second: 10_000 }, Loaded, Settled]),
    row("20000 spans/s", 15, &[Load { spans: 900_000, per_second: 20_000 }, Loaded, Settled]),
    row(
        "ingester missing",
        15,
        &[
            Load { spans: 300_000, per_second: 3_000 },
            Pass(20),
            KillIngester,
            Pass(60),
            StartIngester,
            Loaded,
            Settled,
        ],
    ),
    row(
        "outage of ten minutes",
        40,
        &[
            Load { spans: 3_000_000, per_second: 5_000 },
            Pass(10),
            KillIngester,
            Pass(600),
            StartIngester,
            Loaded,
            Settled,
        ],
    ),
    row(
        "backlog of 5 M spans",
        60,
        &[KillIngester, Load { spans: 5_000_000, per_second: 1_000_000 }, Loaded, StartIngester, Settled],
    ),
    Row {
        settings: &[TIMEOUT, SMALL_BLOCKS],
        ..row("fat attributes", 20, &[FatRequest, Pass(15), FatService(150_000), Pass(15), Settled])
    },
    row(
        "high cardinality",
        20,
        &[Cardinality(30_000), GroupByAll, Cardinality(300_000), GroupByAll, Settled, GroupByAll],
    ),
    Row {
        settings: &[TIMEOUT, SOON_MERGED, SOON_DIGESTED],
        partitions: 1,
        ..row(
            "5 M traces of one span",
            30,
            &[SmallTraces(5_000_000), FullTraces, Settled, Digested, FullTraces],
        )
    },
    Row {
        settings: &[TIMEOUT, SMALL_BLOCKS, SOON_MERGED, SOON_DIGESTED],
        ..row("20 M events", 20, &[ManyEvents(40), Settled, Merged, Digested, ManyEvents(0)])
    },
    row(
        "200 heavy queries",
        30,
        &[Load { spans: 600_000, per_second: 20_000 }, Loaded, Heavy(200), Settled, Heavy(200)],
    ),
    Row {
        partitions: 1,
        settings: &[TIMEOUT, SOON_MERGED, MANY_MERGED],
        ..row(
            "merges of the largest blocks",
            30,
            &[Load { spans: 2_600_000, per_second: 1_000_000 }, Loaded, Settled, Merged],
        )
    },
    Row {
        settings: &[TIMEOUT, SOON_MERGED, FEW_MERGED],
        ..row(
            "operator",
            30,
            &[Load { spans: 600_000, per_second: 20_000 }, FatRequest, Loaded, Settled, Operate],
        )
    },
];

/// What `make limits` runs beside: how much CPU and how many requests to the store spans take, and the time without
/// them.
pub(crate) const SIZING: &[Row] = &[
    Row {
        settings: &[],
        query_every: None,
        cpu_limited: true,
        ..row(
            IDLE,
            20,
            &[
                Load { spans: 20_000, per_second: 5_000 },
                Loaded,
                Settled,
                // What follows from these spans.
                Pass(60),
                Measure,
                Pass(600),
            ],
        )
    },
    Row {
        settings: &[MERGED_IN_PAIRS],
        // Two clients: one query a second.
        query_every: Some(Duration::from_secs(2)),
        cpu_limited: true,
        ..row(
            STEADY,
            30,
            &[Pass(30), Measure, Load { spans: 3_000_000, per_second: 5_000 }, Loaded, Settled, Merged],
        )
    },
];
pub(crate) const IDLE: &str = "idle";
pub(crate) const STEADY: &str = "steady";

const fn row(name: &'static str, minutes: u32, steps: &'static [Step]) -> Row {
    Row {
        name,
        partitions: 4,
        settings: &[TIMEOUT],
        query_every: Some(Duration::ZERO),
        cpu_limited: false,
        steps,
        limit: MINUTE.saturating_mul(minutes),
        patience: MINUTE.saturating_mul(minutes / 2),
    }
}

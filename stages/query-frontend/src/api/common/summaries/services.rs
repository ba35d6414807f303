//! `/api/metrics/services`: the services and their requests.
//! Owns: what a request of a service is.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};

use axum::response::Response;
use serde::{Deserialize, Serialize};
use vivace_traceql::SeriesMerger;
use vivace_traceql::ast::Literal;

use super::scanner::{Scan, Scanner};
use super::timings::{Numbers, Timer, Timings};
use crate::QueryError;

pub(crate) const SERVICE: &str = "resource.service.name";
/// The spans that are requests. Only roots have a negative parent.
const REQUEST: &str = "kind = server || kind = consumer || nestedSetParent < 0";
const POINTS_DEFAULT: u32 = 30;
const POINTS_MAX: u32 = 500;

#[derive(Serialize)]
pub(crate) struct Services {
    pub(crate) seconds: f64,
    pub(crate) services: Vec<Row>,
}

#[derive(Serialize)]
pub(crate) struct Row {
    pub(crate) name: String,
    #[serde(flatten)]
    pub(crate) numbers: Numbers,
    pub(crate) series: Vec<u64>,
    pub(crate) query: String,
}

/// A value of an attribute that names something. Values of different types differ.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Name {
    pub(crate) text: String,
    /// As in queries.
    pub(super) literal: String,
}

/// A service that has spans.
pub(super) struct Service {
    /// Its name in the answer, which no other has.
    pub(super) name: String,
    pub(super) value: Name,
    pub(super) requests: Timings,
    /// The same by interval.
    intervals: BTreeMap<u32, Timings>,
}

/// The pipelines that find services and time their requests.
#[derive(Clone, Copy)]
pub(super) struct ServiceTimer {
    all: usize,
    requests: Timer,
}

/// The names that an answer has given.
#[derive(Default)]
pub(super) struct UniqueNames(HashSet<String>);

pub(super) async fn services(mut scanner: Scanner) -> Result<Response, QueryError> {
    scanner.extrapolate = scanner.params.flag("extrapolate")?;
    let points = scanner.params.count("points", POINTS_DEFAULT, POINTS_MAX)?;
    scanner.answer("services", Services::of(&scanner, points)).await
}

impl Services {
    /// Those with most requests first, each with its requests in `points` parts of the range.
    pub(crate) async fn of(scanner: &Scanner, points: u32) -> Result<Self, QueryError> {
        let (mut scan, seconds) = (Scan::default(), scanner.seconds());
        scan.grid = Some(scanner.slices(points));
        let timer = ServiceTimer::new(scanner, &mut scan).await?;
        let row = move |service: Service| Row {
            numbers: service.requests.numbers(),
            series: (0..points)
                .map(|point| service.intervals.get(&point).map_or(0, Timings::spans))
                .collect(),
            query: service.query(),
            name: service.name,
        };
        let finish = move |merger: &SeriesMerger| {
            let services = timer.services(merger, &mut UniqueNames::default());
            Self { seconds, services: services.into_iter().map(row).collect() }
        };
        scanner.run(scan, finish).await
    }
}

impl ServiceTimer {
    pub(super) async fn new(scanner: &Scanner, scan: &mut Scan) -> Result<Self, QueryError> {
        let spans = scanner.spans("{ }").await?;
        let all = scan.add(&spans, &format!("count_over_time() by({SERVICE})"));
        let requests = scanner.spans(&format!("{{ {REQUEST} }}")).await?;
        Ok(Self { all, requests: Timer::new(scan, &requests, &[SERVICE]) })
    }

    /// Those with most requests first.
    pub(super) fn services(self, merger: &SeriesMerger, names: &mut UniqueNames) -> Vec<Service> {
        let mut groups = self.requests.by_interval(merger, |labels| labels.first().map(Name::of));
        for tally in merger.tallies(self.all) {
            for name in tally.labels.iter().map(Name::of) {
                groups.entry(name).or_default();
            }
        }
        let service = |(value, requests)| Service::new(value, requests, names);
        let mut services: Vec<_> = groups.into_iter().map(service).collect();
        services.sort_by_cached_key(|service| Reverse(service.requests.spans()));
        services
    }
}

impl Service {
    pub(super) fn new(value: Name, intervals: BTreeMap<u32, Timings>, names: &mut UniqueNames) -> Self {
        Self {
            name: names.give(&value.text, "service"),
            value,
            requests: intervals.values().sum(),
            intervals,
        }
    }

    /// Finds its requests.
    pub(super) fn query(&self) -> String {
        format!("{{ {SERVICE} = {} && ({REQUEST}) }}", self.value.literal)
    }
}

impl Name {
    pub(super) fn of(value: &Literal) -> Self {
        Self { text: value.plain().into_owned(), literal: value.to_string() }
    }
}

impl UniqueNames {
    /// The name if it is still free, otherwise `name (kind)`, `name (kind 2)`, ….
    pub(super) fn give(&mut self, name: &str, kind: &str) -> String {
        let (mut unique, mut tries) = (name.to_owned(), 0);
        while !self.0.insert(unique.clone()) {
            tries += 1;
            unique = if tries == 1 { format!("{name} ({kind})") } else { format!("{name} ({kind} {tries})") };
        }
        unique
    }
}

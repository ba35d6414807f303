//! The series of one environment: the last days by the hour, and the last hours by the minute.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::point::Point;

/// Minutes since 1970 in UTC, or a number of minutes.
pub type Minute = u32;
/// The minutes of an hour.
pub const HOUR: Minute = 60;
/// The minutes of a day.
pub const DAY: Minute = 24 * HOUR;

/// How far the detector reads hours before the start of the hour that it judges, in minutes.
pub const HOURS_BEFORE: Minute = 7 * DAY + 2 * HOUR;
/// How far it reads minutes before the start of that hour.
pub const MINUTES_BEFORE: Minute = 2 * HOUR;

/// A service of one environment.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Service {
    /// Its `service.name`.
    pub name: String,
    /// Its `service.namespace`.
    pub namespace: Option<String>,
}

/// What a service calls.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Callee {
    /// A service with spans, whether or not it answered these calls.
    Service(Service),
    /// A database, queue or host without spans.
    Dependency {
        /// Its host, or else its product.
        name: String,
        /// Its product, such as `postgresql`.
        system: Option<String>,
    },
}

/// Which spans of a service a series has.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Part {
    /// All of them. The detector reads only their number, which tells a silence from a loss of requests.
    Spans,
    /// Its requests, without health checks.
    Requests,
    /// The requests of one operation.
    Operation(String),
    /// Its calls to one callee, as the caller measured them.
    Link(Callee),
    /// The requests of one pod or host. They are evidence for blame, and have no symptoms.
    Instance(String),
    /// The consumers of another service that are children of its spans. They tell who sends to whom.
    Messages(Service),
    /// Its calls of one name that have no address, and in which a failure began. Only blame reads them.
    Unaddressed(String),
    /// The spans of one version. Only blame reads them.
    Version(String),
    /// Its requests, with the failures that began in their inner spans. The requests need not have failed.
    Steps,
    /// Its messages in one queue. The name is empty if its spans give none.
    Queue(String, Flow),
}

/// Which messages of a queue a series has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Flow {
    /// Those that the service sent.
    Sent,
    /// Those that it got for the first time. Their durations are the waits that their spans show.
    Delivered,
    /// Those of them whose sender is not close: they have waited over two minutes, or that span is lost.
    Overdue,
    /// Those of them that stand for several messages.
    Batches,
    /// The same as [`Self::Delivered`], with all waits that are known. [`History::derive_waits`] makes it.
    Waiting,
    /// All its deliveries. Only redeliveries count as failed.
    Repeated,
}

impl Part {
    /// Whether its failures are those of calls or steps, which their requests may survive.
    pub const fn is_within_requests(&self) -> bool {
        matches!(self, Self::Link(_) | Self::Steps)
    }
}

/// The name of a series. Those of a service sort together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(from = "StoredKey")]
pub struct SeriesKey {
    /// The service that sent the spans.
    pub service: Service,
    /// Which of them.
    pub part: Part,
}

/// A key as it is read. In the records of release 0.7, the part of steps and queues is in `exactPart`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct StoredKey {
    service: Service,
    part: Part,
    exact_part: Option<Part>,
}

impl From<StoredKey> for SeriesKey {
    fn from(stored: StoredKey) -> Self {
        Self { service: stored.service, part: stored.exact_part.unwrap_or(stored.part) }
    }
}

/// The periods that have spans, each with its first minute, in order.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Track(Vec<(Minute, Point)>);

/// Some spans over time. Both tracks have the time in which they overlap.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Series {
    /// By the hour. The detector reads only hours that ended before the minute that it judges.
    pub hours: Track,
    /// By the minute.
    pub minutes: Track,
}

/// The series of one environment. It may reach further in both directions than is needed, which changes no result.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct History {
    /// A period without a point had no spans.
    pub series: BTreeMap<SeriesKey, Series>,
    /// For the services whose spans arrive late: the first minute in which missing ones mean nothing yet.
    pub watermarks: BTreeMap<Service, Minute>,
    /// The times whose spans are incomplete. They are not judged, and no series may have a period that overlaps one.
    pub gaps: Gaps,
}

/// Times whose spans are incomplete, after a loss or by retention.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gaps(pub Vec<Range<Minute>>);

impl Gaps {
    /// Whether any of them overlaps a time.
    pub fn overlap(&self, time: Range<Minute>) -> bool {
        self.0.iter().any(|gap| gap.start.max(time.start) < gap.end.min(time.end))
    }
}

impl Track {
    /// The point of the period that starts at a minute, which is added if it is missing. Appending is quickest.
    pub fn entry(&mut self, start: Minute) -> &mut Point {
        let is_newest = self.0.last().is_none_or(|(last, _)| *last < start);
        let position = if is_newest { self.0.len() } else { self.position(start) };
        if self.0.get(position).is_none_or(|(found, _)| *found != start) {
            // Doubling would leave a third of the histories' memory unused.
            if self.0.len() == self.0.capacity() {
                self.0.reserve_exact(self.0.len() / 8 + 1);
            }
            self.0.insert(position, (start, Point::default()));
        }
        &mut self.0[position].1
    }

    /// The point of the period that starts at a minute.
    pub fn at(&self, start: Minute) -> Option<&Point> {
        self.0.get(self.position(start)).filter(|(found, _)| *found == start).map(|(_, point)| point)
    }

    /// All periods.
    pub fn all(&self) -> &[(Minute, Point)] {
        &self.0
    }

    /// The periods that start in a time.
    pub fn during(&self, time: Range<Minute>) -> &[(Minute, Point)] {
        &self.0[self.position(time.start)..self.position(time.end.max(time.start))]
    }

    /// Their sum.
    pub fn sum(&self, time: Range<Minute>) -> Point {
        let mut sum = Point::default();
        for (_, point) in self.during(time) {
            sum.add(point);
        }
        sum
    }

    /// Drops the periods that start outside a time.
    pub fn keep(&mut self, time: Range<Minute>) {
        self.0.retain(|(start, _)| time.contains(start));
    }

    /// Drops the periods that overlap a gap. Each has this many minutes.
    pub fn remove(&mut self, gaps: &Gaps, period: Minute) {
        self.0.retain(|(start, _)| !gaps.overlap(*start..start + period));
    }

    /// The memory that it holds.
    pub fn bytes(&self) -> usize {
        self.0.capacity() * size_of::<(Minute, Point)>()
    }

    fn position(&self, start: Minute) -> usize {
        self.0.partition_point(|(earlier, _)| *earlier < start)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_key_of_release_0_7_is_read_with_its_exact_part() {
        let service = json!({"name": "cart", "namespace": null});
        let stored = json!({"service": service, "part": "requests", "exactPart": "steps"});

        let key: SeriesKey = serde_json::from_value(stored).unwrap();
        assert_eq!(key.part, Part::Steps);
        assert_eq!(json!(key), json!({"service": service, "part": "steps"}));
    }
}

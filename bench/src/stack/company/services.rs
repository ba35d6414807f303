//! The company's services, their operations, and what these call. It is the same in each run.

use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::trace::Span;
use vivace_proto::otlp::trace::span::SpanKind;
use vivace_testkit::attribute;

use crate::stack::dice::Dice;

/// Each team has one service in each tier, and a service calls only deeper tiers.
pub(in crate::stack) const TEAMS: u64 = 20;
pub(super) const SERVICES: u64 = 300;
/// The service whose queries become slow while the watcher is measured.
pub(super) const FAULTY_SERVICE: u64 = 6 * TEAMS;
const OPERATIONS: u64 = 20;
/// The pods of a service. The first is in staging.
pub(super) const PODS: u64 = 10;
/// A service calls up to this many others.
const CALLEES: u64 = 6;
/// A pod exports its ended spans at this interval.
pub(in crate::stack) const EXPORT_SECONDS: u64 = 5;
/// A late export is delayed by up to this many seconds.
pub(in crate::stack) const DELAY_MAX: u64 = 300;

/// An operation of a service.
#[derive(Clone, Copy, Debug)]
pub(super) struct Operation {
    pub(super) service: u64,
    number: u64,
}

/// A process of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::stack) struct Pod {
    pub(in crate::stack) service: u64,
    pub(in crate::stack) number: u64,
}

/// A number below `end`. Its chance falls with its rank, by Zipf's law.
pub(super) fn popular(dice: &mut Dice, end: u64) -> u64 {
    (((end + 1) as f64).powf(dice.fraction()) as u64).clamp(1, end) - 1
}

pub(super) fn service_name(service: u64) -> String {
    format!("team{}-tier{}", service % TEAMS, service / TEAMS)
}

impl Operation {
    /// The consumer of a further service, which runs long jobs.
    pub(super) const JOB: Self = Self { service: SERVICES, number: OPERATIONS - 1 };

    pub(super) fn any_of(service: u64, dice: &mut Dice) -> Self {
        Self { service, number: popular(dice, OPERATIONS) }
    }

    /// An operation that it calls; none if that would be below the deepest tier.
    pub(super) fn callee(self, dice: &mut Dice) -> Option<Self> {
        let mut link = Dice::of(&[self.service, popular(dice, CALLEES)]);
        let tier = self.service / TEAMS + 1 + popular(&mut link, 3);
        let service = tier * TEAMS + link.below(TEAMS);
        (service < SERVICES).then(|| Self::any_of(service, dice))
    }

    /// Whether it is called through a queue.
    pub(super) const fn is_consumer(self) -> bool {
        self.number == OPERATIONS - 1
    }

    /// The span with which it handles a request, without ids and times.
    pub(super) fn request(self, has_failed: bool) -> Span {
        if self.is_consumer() {
            return self.message("process", SpanKind::Consumer);
        }

        let route = format!("/{}/{{id}}", char::from(b'a' + self.number as u8));
        span(format!("POST {route}"), SpanKind::Server, http(attribute("http.route", route), has_failed))
    }

    /// The span with which another service calls it.
    pub(super) fn call(self, has_failed: bool) -> Span {
        if self.is_consumer() {
            return self.message("send", SpanKind::Producer);
        }

        let address = attribute("server.address", service_name(self.service));
        span("POST".to_owned(), SpanKind::Client, http(address, has_failed))
    }

    /// The span of its query to the team's database.
    pub(super) fn query(self) -> Span {
        let table = ["accounts", "orders", "prices", "sessions"][self.number as usize % 4];
        let attributes = vec![
            attribute("db.system.name", "postgresql"),
            attribute("server.address", format!("team{}-database", self.service % TEAMS)),
            attribute("db.query.text", format!("SELECT * FROM {table} WHERE id = $1")),
        ];
        span(format!("SELECT {table}"), SpanKind::Client, attributes)
    }

    fn message(self, action: &str, kind: SpanKind) -> Span {
        let topic = service_name(self.service);
        let attributes = vec![
            attribute("messaging.system", "kafka"),
            attribute("messaging.operation.type", action),
            attribute("messaging.destination.name", &topic),
        ];
        span(format!("{action} {topic}"), kind, attributes)
    }
}

impl Pod {
    /// The second in which its spans arrive that ended in this one. One in `late_one_in` exports is late; 0: none.
    pub(in crate::stack) fn arrival(self, ended: u64, late_one_in: u64) -> u64 {
        let phase = self.service + self.number;
        let exported = (ended + 1 + phase).next_multiple_of(EXPORT_SECONDS) - phase;

        let mut dice = Dice::of(&[self.service, self.number, exported]);
        let is_late = late_one_in > 0 && dice.one_in(late_one_in);
        exported + if is_late { dice.below(DELAY_MAX) } else { 0 }
    }

    /// Its resource. It gets a new name each day.
    pub(in crate::stack) fn attributes(self, day: u64) -> Vec<KeyValue> {
        let mut dice = Dice::of(&[self.service, self.number, day]);
        let service = service_name(self.service);
        vec![
            attribute("service.name", &service),
            attribute("service.version", format!("1.{}", day % 100)),
            attribute("deployment.environment.name", if self.number == 0 { "staging" } else { "production" }),
            attribute("k8s.namespace.name", format!("team{}", self.service % TEAMS)),
            attribute("k8s.pod.name", format!("{service}-{:x}", dice.number() >> 32)),
            attribute("k8s.node.name", format!("node-{}", dice.below(200))),
        ]
    }
}

fn http(target: KeyValue, has_failed: bool) -> Vec<KeyValue> {
    let code: i64 = if has_failed { 500 } else { 200 };
    vec![target, attribute("http.request.method", "POST"), attribute("http.response.status_code", code)]
}

fn span(name: String, kind: SpanKind, attributes: Vec<KeyValue>) -> Span {
    Span { name, kind: kind.into(), attributes, ..Span::default() }
}

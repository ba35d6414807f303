//! Turns groups of counts into the points of the detector's series.
//! Owns: which spans each series has. Guarantee: it groups only by dimensions of counts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use vivace_detector::{Callee, Culprit, HOUR, History, Incident, Minute, Part, Point, SeriesKey, Service};
use vivace_query::{Aggregate, Group, GroupingId, Groups, Measures, Stats};
use vivace_summaries::addresses::{Address, Addresses, Target};
use vivace_summaries::dependencies::{call_attributes, call_of, text_of};
use vivace_summaries::namesakes::Of;
use vivace_summaries::roles::{is_request, is_timed, latency_flags};
use vivace_trace::roles::{Call, Outcome};
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr, Intrinsic, Kind, Pipeline, Status};

use super::counting::{Environment, Sender, label, service_of};
use super::messages;
use super::survey::{SharedNames, Survey, is_of_any};

// They are built once, because each group is asked for them.
static OPERATION: LazyLock<Attribute> = LazyLock::new(|| Intrinsic::Operation.into());
static OUTCOME: LazyLock<Attribute> = LazyLock::new(|| Intrinsic::Outcome.into());
static ORIGIN: LazyLock<Attribute> = LazyLock::new(|| Intrinsic::Origin.into());
static HEALTH_CHECK: LazyLock<Attribute> = LazyLock::new(|| Intrinsic::HealthCheck.into());
static VERSION: LazyLock<Attribute> = LazyLock::new(|| Attribute::resource("service.version"));
static CALL: LazyLock<Attribute> = LazyLock::new(|| Intrinsic::Call.into());
static REQUEST: LazyLock<Attribute> = LazyLock::new(|| Intrinsic::Request.into());
static KIND: LazyLock<Attribute> = LazyLock::new(|| Intrinsic::Kind.into());

/// A grouping of spans.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// All spans, by their version.
    Spans,
    /// Requests by their operation. They add up to those of their service.
    Operations,
    /// The requests of the services whose operations are too many to read.
    Requests,
    /// Calls by their address and callee.
    Calls,
    /// Requests by the service of their parent.
    Arrivals,
    /// The self times and origins of all spans, and of calls by their address and callee.
    SelfTimes,
    /// Failed calls without an address, by their operation.
    Unaddressed,
    /// Requests, and the failures that began in their inner spans.
    Steps,
    /// Sent and delivered messages, by their queue.
    Messages,
}

/// One query for points.
#[derive(Clone, Debug)]
pub(super) struct Pass {
    pub(super) start: Minute,
    pub(super) step: Minute,
    /// Whether it counts only the stored spans behind an extrapolated pass.
    pub(super) is_unweighted: bool,
    pub(super) groupings: Vec<(Source, GroupingId)>,
}

/// What has been read of one environment.
#[derive(Default)]
pub(super) struct Counted {
    pub(super) history: History,
    addresses: Addresses<Service>,
    /// The callers and callees that have spans for their calls. Other links are measured at the callee.
    instrumented: BTreeSet<(Service, Service)>,
}

impl Source {
    /// Those that depend only on the spans of one process, so that counts have them for masked callers, too.
    pub(super) const OF_SERVICES: &[Self] = &[Self::Spans, Self::Operations, Self::Requests];
    /// Those that depend on other processes, and whose counts know operations, so that ignored ones can be left out.
    pub(super) const OF_WORK: &[Self] = &[Self::Steps, Self::Messages];
    /// The others. Calls are first, because they decide what arrivals add.
    pub(super) const OF_GRAPH: &[Self] = &[Self::Calls, Self::Arrivals, Self::SelfTimes, Self::Unaddressed];

    /// Adds its grouping to the aggregate of a pass, if that needs it.
    pub(super) fn group(self, aggregate: &mut Aggregate, pass: &Pass, survey: &Survey) -> Option<GroupingId> {
        let is_only_for_blame = matches!(self, Self::SelfTimes | Self::Unaddressed);
        if is_only_for_blame && (pass.is_unweighted || pass.step == HOUR) {
            return None;
        }

        let measures = match self {
            _ if pass.is_unweighted => Measures::COUNT,
            Self::Spans | Self::Unaddressed | Self::Steps | Self::Messages => Measures::COUNT,
            Self::SelfTimes if !survey.has_self_times => Measures::COUNT,
            Self::SelfTimes => Measures { sum: Some(Intrinsic::SelfTime.into()), ..Measures::COUNT },
            Self::Calls | Self::Arrivals => durations(),
            Self::Operations | Self::Requests => Measures { sketch: true, ..durations() },
        };
        Some(aggregate.group(Pipeline::filter(self.conditions(survey)?), &self.attributes(), measures))
    }

    /// None if it has no spans.
    fn conditions(self, survey: &Survey) -> Option<Vec<FieldExpr>> {
        let undivided = survey.undivided.as_ref().map(|undivided| &undivided.named);
        Some(match self {
            Self::Spans | Self::SelfTimes => Vec::new(),
            Self::Operations if undivided?.is_empty() => vec![is_first_request()],
            Self::Operations => vec![is_first_request(), FieldExpr::Not(Box::new(is_of_any(undivided?)))],
            Self::Requests if undivided.is_some_and(BTreeSet::is_empty) => return None,
            Self::Requests => undivided.map(is_of_any).into_iter().chain([is_first_request()]).collect(),
            Self::Calls => vec![Intrinsic::Call.is_present()],
            Self::Arrivals => vec![is_request(), FieldExpr::Not(Box::new(FieldExpr::is_root()))],
            Self::Steps => {
                let is_own_origin = FieldExpr::all([Intrinsic::Origin.expr(), Intrinsic::Call.is_absent()]);
                vec![FieldExpr::any([is_request(), is_own_origin])]
            }
            Self::Messages => vec![messages::condition()],
            Self::Unaddressed if undivided.is_none() => return None,
            Self::Unaddressed => vec![
                Intrinsic::Origin.expr(),
                Intrinsic::Call.equals(Call::Remote.name()),
                Intrinsic::Peer.is_absent(),
            ],
        })
    }

    fn attributes(self) -> Vec<Attribute> {
        let callee = call_attributes().into_iter().chain(Of::Callee.attributes());
        match self {
            Self::Spans => Sender::attributes_and([VERSION.clone()]),
            Self::Steps => Sender::attributes_and([REQUEST.clone(), HEALTH_CHECK.clone()]),
            Self::Messages => outcome_attributes_and(messages::attributes()),
            Self::Operations => outcome_attributes_and([OPERATION.clone()]),
            Self::Requests => outcome_attributes_and([]),
            Self::Calls => outcome_attributes_and(callee),
            Self::Arrivals => {
                outcome_attributes_and(Of::Parent.attributes().into_iter().chain([KIND.clone()]))
            }
            Self::SelfTimes => Sender::attributes_and(callee.chain(latency_flags()).chain([ORIGIN.clone()])),
            Self::Unaddressed => Sender::attributes_and([OPERATION.clone()]),
        }
    }
}

/// A message is one request, however often it is delivered.
pub(super) fn is_first_request() -> FieldExpr {
    FieldExpr::all([is_request(), FieldExpr::Not(Box::new(Intrinsic::Redelivery.expr()))])
}

/// The measures of a point whose latency is only evidence for blame. The detector needs a sketch, too.
pub(super) fn durations() -> Measures {
    Measures { sum: Some(Intrinsic::Duration.into()), ..Measures::COUNT }
}

/// What spans must be grouped by for [`Traits::of`], and some further attributes.
pub(super) fn outcome_attributes_and(others: impl IntoIterator<Item = Attribute>) -> Vec<Attribute> {
    Sender::attributes_and(others.into_iter().chain(latency_flags()).chain([OUTCOME.clone()]))
}

/// What the spans of a group have in common.
#[derive(Clone, Copy, Default)]
pub(super) struct Traits {
    is_timed: bool,
    has_failed: bool,
    is_refused: bool,
}

impl Traits {
    pub(super) fn of(group: Group<'_>) -> Self {
        let outcome = text_of(group, &OUTCOME);
        // Tempo answers with the status.
        let has_error_status = *group.label(&OUTCOME) == LabelKey::Status(Status::Error);
        Self {
            is_timed: is_timed(group),
            has_failed: has_error_status || outcome == Some(Outcome::Failed.name()),
            is_refused: outcome == Some(Outcome::Refused.name()),
        }
    }

    /// The point of some of the spans, all of which are stored.
    pub(super) fn point(self, stats: &Stats) -> Point {
        let count = stats.count as f32;
        let mut point = Point {
            count,
            stored: count,
            failed: if self.has_failed { count } else { 0.0 },
            refused: if self.is_refused { count } else { 0.0 },
            ..Point::default()
        };
        if self.is_timed {
            point.add_durations(stats.sum, stats.sketch());
            if stats.sketch().next().is_none() {
                point.timed = count;
            }
        }
        point
    }
}

impl Pass {
    /// Adds its result to the histories.
    pub(super) fn add(&self, groups: &Groups, survey: &Survey, all: &mut BTreeMap<Environment, Counted>) {
        let names = &survey.shared_names;

        // No address can be resolved before all are known.
        for &(source, grouping) in &self.groupings {
            for group in groups.of(grouping).filter(|_| matches!(source, Source::Spans | Source::Calls)) {
                let sender = Sender::of(group);
                all.entry(sender.environment.clone()).or_default().learn(source, group, sender, names);
            }
        }

        for &(source, grouping) in &self.groupings {
            for group in groups.of(grouping) {
                let sender = Sender::of(group);
                let counted = all.entry(sender.environment.clone()).or_default();
                let is_undivided =
                    survey.undivided.as_ref().is_some_and(|names| names.all.contains(&sender.service.name));
                let source =
                    if source == Source::Operations && is_undivided { Source::Requests } else { source };

                for key in counted.keys(source, group, sender, names) {
                    let points = points_of(source, &key.part, group);
                    let series = counted.history.series.entry(key).or_default();
                    let track = if self.step == HOUR { &mut series.hours } else { &mut series.minutes };

                    for ((step, _), point) in group.intervals.iter().zip(points) {
                        let own = match (self.is_unweighted, groups.is_extrapolated()) {
                            (true, _) => Point { stored: point.stored, ..Point::default() },
                            (false, true) => Point { stored: 0.0, ..point },
                            (false, false) => point,
                        };
                        track.entry(self.start + step * self.step).add(&own);
                    }
                }
            }
        }
    }
}

/// What each interval of a group adds.
fn points_of(source: Source, part: &Part, group: Group<'_>) -> Vec<Point> {
    let all = group.intervals.iter().map(|(_, stats)| stats);
    if let Part::Queue(_, flow) = part {
        let traits = Traits { is_timed: false, ..Traits::of(group) };
        return all.map(|stats| messages::point(group, *flow, traits.point(stats))).collect();
    }

    let traits = match source {
        Source::SelfTimes => return self_times(group),
        Source::Steps if *group.label(&REQUEST) != LabelKey::Bool(true) => {
            return all.map(|stats| Point { failed: stats.count as f32, ..Point::default() }).collect();
        }
        Source::Spans | Source::Unaddressed | Source::Steps => Traits::default(),
        _ => Traits::of(group),
    };
    all.map(|stats| traits.point(stats)).collect()
}

fn self_times(group: Group<'_>) -> Vec<Point> {
    let is_origin = *group.label(&ORIGIN) == LabelKey::Bool(true);
    let is_timed = is_timed(group);
    let points = group.intervals.iter().map(|(_, stats)| Point {
        origins: if is_origin { stats.count as f32 } else { 0.0 },
        self_nanos: if is_timed { stats.sum as f32 } else { 0.0 },
        ..Point::default()
    });
    points.collect()
}

impl Counted {
    /// Gives an incident the hosts of its culprit.
    pub(super) fn add_hosts(&self, incident: &mut Incident) {
        /// Callers may address each pod of a service, and records must stay small.
        const HOSTS_MAX: usize = 32;

        incident.hosts = match incident.cause.culprits.first() {
            Some(Culprit::Service(service) | Culprit::Link { callee: Callee::Service(service), .. }) => {
                self.addresses.hosts_of(service).take(HOSTS_MAX).map(str::to_owned).collect()
            }
            _ => Vec::new(),
        };
    }

    /// Notes the service of some spans, or who answers at the address of some calls.
    fn learn(&mut self, source: Source, group: Group<'_>, sender: Sender, names: &SharedNames) {
        let Sender { environment, service: full } = sender;
        let service = names.shorten(&environment, full.clone());
        if source == Source::Spans {
            return self.addresses.add_service(service, &full.name, full.namespace.as_deref());
        }

        let callee = service_of(Of::Callee, group).map(|callee| names.shorten(&environment, callee));
        if let Some((_, address)) = call_of(group) {
            self.addresses.add_call(&service, &address, callee.as_ref());
        }
        if let Some(callee) = callee.filter(|_| is_awaited(group)) {
            self.instrumented.insert((service, callee));
        }
    }

    /// The series to which a group belongs.
    fn keys(&self, source: Source, group: Group<'_>, sender: Sender, names: &SharedNames) -> Vec<SeriesKey> {
        let Sender { environment, service } = sender;
        let service = names.shorten(&environment, service);
        let neighbour = |of| service_of(of, group).map(|other| names.shorten(&environment, other));

        let mut parts = Vec::new();
        if source == Source::Operations {
            parts.extend(label(group, &OPERATION).map(Part::Operation));
        }
        match source {
            Source::Spans => {
                parts.push(Part::Spans);
                parts.extend(label(group, &VERSION).map(Part::Version));
            }
            Source::Messages => parts.extend(messages::parts(group)),
            Source::Unaddressed => parts.extend(label(group, &OPERATION).map(Part::Unaddressed)),
            _ if *group.label(&HEALTH_CHECK) == LabelKey::Bool(true) => {}
            Source::Operations | Source::Requests => parts.push(Part::Requests),
            Source::Steps => parts.push(Part::Steps),
            Source::SelfTimes if text_of(group, &CALL).is_none() => parts.push(Part::Spans),
            Source::SelfTimes | Source::Calls => {
                parts.extend(self.callee(&service, neighbour(Of::Callee), group).map(Part::Link));
            }
            Source::Arrivals => {
                return Vec::from_iter(
                    neighbour(Of::Parent).and_then(|caller| self.arrival(caller, service, group)),
                );
            }
        }
        parts.into_iter().map(|part| SeriesKey { service: service.clone(), part }).collect()
    }

    /// The series of the caller to which some requests belong, unless its own spans fill that.
    fn arrival(&self, caller: Service, callee: Service, group: Group<'_>) -> Option<SeriesKey> {
        if *group.label(&KIND) == LabelKey::Kind(Kind::Consumer) {
            return Some(SeriesKey { service: caller, part: Part::Messages(callee) });
        }
        if caller == callee || self.instrumented.contains(&(caller.clone(), callee.clone())) {
            return None;
        }
        Some(SeriesKey { service: caller, part: Part::Link(Callee::Service(callee)) })
    }

    /// Whom some calls were meant for. None for polls, and for calls within a service.
    fn callee(&self, caller: &Service, answering: Option<Service>, group: Group<'_>) -> Option<Callee> {
        if let Some(service) = answering.filter(|_| is_awaited(group)) {
            return (service != *caller).then_some(Callee::Service(service));
        }
        let Some((call, address)) = call_of(group) else {
            let sends = text_of(group, &CALL) != Some(Call::Receive.name());
            return sends.then(|| Callee::Dependency { name: String::new(), system: None });
        };
        if call == Call::Receive {
            return None;
        }

        Some(match self.addresses.resolve(caller, &address) {
            Target::Service(service) => Callee::Service(service),
            Target::Dependency(Address { system, host, .. }) => {
                Callee::Dependency { name: host.or_else(|| system.clone()).unwrap_or_default(), system }
            }
        })
    }
}

/// Whether some calls wait for their callee, which those of queues do not.
fn is_awaited(group: Group<'_>) -> bool {
    matches!(text_of(group, &CALL).and_then(Call::from_name), Some(Call::Remote | Call::Database))
}

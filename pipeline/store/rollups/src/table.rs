//! The rollup tables. There are several, because the cardinality of a single one would be operations times instances
//! times callers.
//! Owns: their dimensions and periods, and which table answers a pipeline.

use serde::{Deserialize, Serialize};
use vivace_model::conventions::spellings::{
    BROKER, DATABASE, HOST, HTTP_STATUS, MESSAGING_OPERATION, QUEUE, ROUTE, RPC_STATUS, is_ambiguous,
};
use vivace_model::schema::AttributeScope;
use vivace_model::time_units::{DAY, HOUR, MINUTE, SECOND};
use vivace_traceql_evaluation::RollupNeeds;
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Target};

/// Traces Drilldown divides a range into 64 steps. For 12 hours, a day or a week, these are multiples of this.
pub(crate) const QUARTER_MINUTE: u64 = 15 * SECOND;
/// The lengths of periods. Each divides the next.
pub(crate) const PERIODS: [u64; 6] = [QUARTER_MINUTE, MINUTE, 5 * MINUTE, HOUR, 6 * HOUR, DAY];

/// A table may have one tuple for this many bytes of memory, and at least enough for hundreds of services.
const BYTES_PER_TUPLE: usize = 1024;
const TUPLES_MIN: usize = 128 << 10;

/// Attributes of the resource that say which service runs where. They add next to no tuples.
const SERVICE_KEYS: [&str; 10] = [
    "service.name",
    "service.version",
    "deployment.environment.name",
    "deployment.environment",
    "service.namespace",
    "k8s.namespace.name",
    "k8s.cluster.name",
    // Grafana's Traces Drilldown offers these, too.
    "cluster",
    "environment",
    "namespace",
];
const SERVICE_INTRINSICS: [Intrinsic; 12] = [
    Intrinsic::Kind,
    Intrinsic::Status,
    Intrinsic::NestedSetParent,
    Intrinsic::Request,
    Intrinsic::HealthCheck,
    Intrinsic::Connection,
    Intrinsic::Outcome,
    Intrinsic::Call,
    Intrinsic::Origin,
    Intrinsic::Redelivery,
    Intrinsic::EndHour,
    Intrinsic::EndMinute,
];

/// Attributes of the span that nearly follow from its name, in all their spellings.
const OPERATION_KEYS: [&[&str]; 5] = [
    // What was asked.
    &ROUTE,
    &["http.request.method", "http.method", "rpc.service", "rpc.method"],
    // How it ended.
    &HTTP_STATUS,
    &RPC_STATUS,
    &["error.type"],
];

/// Attributes of the span that say which dependency it calls.
const DEPENDENCY_KEYS: [&[&str]; 8] = [
    &DATABASE,
    &["db.namespace", "db.name"],
    &BROKER,
    &MESSAGING_OPERATION,
    &QUEUE,
    &["rpc.system.name", "rpc.system"],
    &HOST,
    &["server.port"],
];

/// Attributes of the resource that follow from the process.
const INSTANCE_KEYS: [&str; 8] = [
    "k8s.pod.name",
    "k8s.container.name",
    "k8s.deployment.name",
    "k8s.node.name",
    "host.name",
    "service.instance.id",
    "cloud.availability_zone",
    "cloud.region",
];

/// A table of rollups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Table {
    /// The service and its environment, and the kind, status and flags of the span. The next four begin so, too.
    Services,
    /// Also the operation and the name of the span, its route and status code, and the dependency that it calls.
    Operations,
    /// Also the pod, the host and the zone.
    Instances,
    /// Also the service of the parent, whom the span calls, and its queue.
    Links,
    /// Also the service of the parent, and the operation.
    Callers,
    /// The origins of failures.
    Errors,
    /// The slowest traces.
    Slowest,
    /// The ids of the spans in a provisional file.
    Provisional,
}

/// What a rollup file is for. That decides which tables and periods it has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum FileKind {
    /// It has the shortest periods.
    #[default]
    Fine,
    /// The same for the few spans whose roles may change. It lists them, so that they can be recounted alone.
    Provisional,
    /// It repeats the longer periods of several files.
    Summary,
    /// All that an old day keeps: a summary without the tables of instances and callers.
    Coarse,
}

impl Table {
    /// The tables whose pages are rollups, the smallest first.
    pub const OF_METRICS: [Self; 5] =
        [Self::Services, Self::Links, Self::Operations, Self::Instances, Self::Callers];

    pub(crate) fn all() -> impl Iterator<Item = Self> {
        Self::OF_METRICS.into_iter().chain([Self::Errors, Self::Slowest, Self::Provisional])
    }

    /// Its name in files.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Services => "services",
            Self::Operations => "operations",
            Self::Instances => "instances",
            Self::Links => "links",
            Self::Callers => "callers",
            Self::Errors => "errors",
            Self::Slowest => "slowest",
            Self::Provisional => "provisional",
        }
    }

    /// For each pipeline: the smallest table that has all its attributes. None if one has no such table.
    #[must_use]
    pub fn of_pipelines(needs: &RollupNeeds, attributes: &[String]) -> Option<Vec<Self>> {
        let tables = Self::OF_METRICS.map(|table| (table, table.dimensions(attributes)));

        let mut chosen = Vec::new();
        for indexes in &needs.by_pipeline {
            let (table, _) = tables.iter().find(|(_, dimensions)| {
                indexes.iter().all(|index| needs.attributes[*index].position_in(dimensions).is_some())
            })?;
            chosen.push(*table);
        }
        Some(chosen)
    }

    /// Its dimensions, given the configured resource `attributes`. Where there are too many tuples, the first ones keep
    /// their values longest. Of errors and the slowest traces, only those of the resource are listed.
    #[must_use]
    pub fn dimensions(self, attributes: &[String]) -> Vec<Attribute> {
        let mut dimensions = in_both_spellings(AttributeScope::Resource, &resource_keys(attributes));
        dimensions.extend(SERVICE_INTRINSICS.map(Attribute::from));
        dimensions.push(RollupNeeds::split_keys());

        let operation = [Intrinsic::Operation, Intrinsic::Name].map(Attribute::from);
        let peer = [Intrinsic::PeerSystem, Intrinsic::Peer].map(Attribute::from);
        let caller = [Attribute::parent_service(), Attribute::resource("service.namespace").of_parent()];
        let message = [Intrinsic::Batch, Intrinsic::WaitSeconds, Intrinsic::Queue].map(Attribute::from);
        match self {
            Self::Services => {}
            Self::Operations => {
                dimensions.extend(operation);

                // An application may use an ambiguous key for countless values, which must not displace others.
                let (ambiguous, keys): (Vec<_>, Vec<_>) =
                    OPERATION_KEYS.concat().into_iter().partition(|key| is_ambiguous(key));
                dimensions.extend(in_both_spellings(AttributeScope::Span, &keys));
                dimensions.extend(in_both_spellings(AttributeScope::Span, &DEPENDENCY_KEYS.concat()));
                dimensions.extend(peer);
                dimensions.extend(message);
                dimensions.extend(in_both_spellings(AttributeScope::Span, &ambiguous));
            }
            Self::Instances => dimensions.extend(in_both_spellings(AttributeScope::Resource, &INSTANCE_KEYS)),
            Self::Links => {
                dimensions.extend(caller);
                dimensions.extend([Intrinsic::Callee, Intrinsic::CalleeNamespace].map(Attribute::from));
                dimensions.push(Attribute::from(Intrinsic::PeerSystem).of_parent());
                dimensions.extend(peer);
                dimensions.extend(message);
            }
            Self::Callers => {
                dimensions.extend(caller);
                dimensions.extend(operation);
                dimensions.extend(DEPENDENCY_KEYS.concat().into_iter().map(Attribute::span));
            }
            Self::Errors | Self::Slowest => return resource_dimensions(attributes),
            Self::Provisional => return Vec::new(),
        }
        dimensions
    }

    /// The length of its shortest periods, in nanoseconds.
    #[must_use]
    pub const fn shortest_period(self) -> u64 {
        match self {
            Self::Services => QUARTER_MINUTE,
            Self::Operations | Self::Instances | Self::Links | Self::Errors => MINUTE,
            Self::Callers | Self::Slowest | Self::Provisional => 5 * MINUTE,
        }
    }

    /// The same in a kind of file; none if that lacks the table.
    pub(crate) const fn shortest_period_in(self, kind: FileKind) -> Option<u64> {
        match (self, kind) {
            (_, FileKind::Provisional) => Some(self.shortest_period()),
            (Self::Provisional, _) | (Self::Instances | Self::Callers, FileKind::Coarse) => None,
            (_, FileKind::Fine) => Some(self.shortest_period()),
            // The graphs of a day need the services by less than the hour.
            (Self::Services, _) => Some(5 * MINUTE),
            _ => Some(HOUR),
        }
    }
}

/// The budget of a rollup that is made with this much memory.
pub(crate) fn tuples_max(memory_bytes: usize) -> usize {
    TUPLES_MIN.max(memory_bytes / BYTES_PER_TUPLE)
}

/// The attributes of the resource that all tables have, the service first.
pub(crate) fn resource_dimensions(attributes: &[String]) -> Vec<Attribute> {
    resource_keys(attributes).into_iter().map(Attribute::resource).collect()
}

/// The attributes of the resource that only the table of instances has.
pub(crate) fn instance_dimensions() -> [Attribute; INSTANCE_KEYS.len()] {
    INSTANCE_KEYS.map(Attribute::resource)
}

fn resource_keys(attributes: &[String]) -> Vec<&str> {
    let configured = attributes.iter().map(String::as_str).filter(|key| !SERVICE_KEYS.contains(key));
    SERVICE_KEYS.into_iter().chain(configured).collect()
}

/// The name of a dimension in files. All spellings of an attribute have the same.
pub(crate) fn name_of(attribute: &Attribute) -> String {
    format!("{}{}", attribute.of.prefix(), attribute.target)
}

/// Each key with its scope, and without. The second differs only where another scope has the key, too. Otherwise it
/// repeats the column before it, which costs nothing.
fn in_both_spellings(scope: AttributeScope, keys: &[&str]) -> Vec<Attribute> {
    let spellings = |key: &&str| [scoped(scope, key), Attribute::new(Target::Unscoped((*key).into()))];
    keys.iter().flat_map(spellings).collect()
}

fn scoped(scope: AttributeScope, key: &str) -> Attribute {
    Attribute::new(Target::Scoped(scope, key.into()))
}

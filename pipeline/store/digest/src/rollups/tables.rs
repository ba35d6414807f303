//! The dimensions of rollups. They are in several tables, because one would multiply operations by instances.
//! Owns: which table answers a query.

use std::sync::LazyLock;

use vivace_model::scan::Projection;
use vivace_model::schema::{
    AttributeScope, DURATION_NANOS, EVENTS, KIND, LINKS, NAME, NESTED_SET_PARENT, SPAN_ID, START_TIME,
    STATUS_CODE, TRACE_STATE,
};
use vivace_traceql::ast::{Attribute, Intrinsic, Target};

use crate::SectionKind;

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
/// `rollups/1` has this many of them.
const SERVICE_KEYS_V1: usize = 4;
const SERVICE_INTRINSICS: [Intrinsic; 3] = [Intrinsic::Kind, Intrinsic::Status, Intrinsic::NestedSetParent];

/// Attributes of the span that nearly follow from its name, in the current and the earlier conventions.
const OPERATION_KEYS: [&str; 26] = [
    // What was asked.
    "http.route",
    "http.request.method",
    "http.method",
    "rpc.service",
    "rpc.method",
    "messaging.operation.type",
    "messaging.operation",
    // How it ended.
    "http.response.status_code",
    "http.status_code",
    "rpc.status_code",
    "rpc.response.status_code",
    "rpc.grpc.status_code",
    "error.type",
    // Which dependency was called.
    "db.system.name",
    "db.system",
    "db.namespace",
    "db.name",
    "messaging.system",
    "messaging.destination.name",
    "messaging.destination",
    "rpc.system",
    "service.peer.name",
    "peer.service",
    "server.address",
    "server.port",
    "net.peer.name",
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

static SERVICES: LazyLock<Vec<Attribute>> = LazyLock::new(|| {
    let mut dimensions = in_both_spellings(AttributeScope::Resource, &SERVICE_KEYS);
    dimensions.extend(SERVICE_INTRINSICS.map(Attribute::from));
    dimensions
});

static OPERATIONS: LazyLock<Vec<Attribute>> = LazyLock::new(|| {
    let mut dimensions = SERVICES.clone();
    dimensions.push(Intrinsic::Name.into());
    dimensions.extend(in_both_spellings(AttributeScope::Span, &OPERATION_KEYS));
    dimensions
});

static INSTANCES: LazyLock<Vec<Attribute>> = LazyLock::new(|| {
    let mut dimensions = SERVICES.clone();
    dimensions.extend(in_both_spellings(AttributeScope::Resource, &INSTANCE_KEYS));
    dimensions
});

static OPERATIONS_V1: LazyLock<Vec<Attribute>> = LazyLock::new(|| {
    let keys = &SERVICE_KEYS[..SERVICE_KEYS_V1];
    let mut dimensions: Vec<_> = keys.iter().map(|key| scoped(AttributeScope::Resource, key)).collect();
    dimensions.extend(SERVICE_INTRINSICS.map(Attribute::from));
    dimensions.push(Intrinsic::Name.into());
    dimensions
});

/// A list of dimensions. Changing one changes the format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Table {
    /// The service and its environment, and the kind, status and root flag of the span. The other tables begin so, too.
    Services,
    /// Also the name of the span. It has pages only where those of operations are too large.
    Names,
    /// Also the name of the span, its route and outcome, and the dependency that it calls.
    Operations,
    /// Also the pod, the host and the zone.
    Instances,
    /// The fewer dimensions that `rollups/1` has of services.
    ServicesV1,
    /// Those, and the name of the span.
    OperationsV1,
}

impl Table {
    /// The tables of a kind of section, the smallest first.
    #[must_use]
    pub const fn of_section(kind: SectionKind) -> &'static [Self] {
        match kind {
            SectionKind::Rollups => &[Self::Services, Self::Names, Self::Operations, Self::Instances],
            SectionKind::RollupsV1 => &[Self::ServicesV1, Self::OperationsV1],
            _ => &[],
        }
    }

    /// The smallest table of a kind of section that has all these attributes.
    #[must_use]
    pub fn having(attributes: &[Attribute], kind: SectionKind) -> Option<Self> {
        let has_all = |table: &Self| attributes.iter().all(|attribute| table.has(attribute));
        Self::of_section(kind).iter().copied().find(has_all)
    }

    /// Whether the attribute is one of its dimensions.
    #[must_use]
    pub fn has(self, attribute: &Attribute) -> bool {
        attribute.position_in(self.dimensions()).is_some()
    }

    /// Its dimensions, as queries name them.
    #[must_use]
    pub fn dimensions(self) -> &'static [Attribute] {
        match self {
            Self::Services => &SERVICES,
            Self::Names => &OPERATIONS[..=SERVICES.len()],
            Self::Operations => &OPERATIONS,
            Self::Instances => &INSTANCES,
            Self::ServicesV1 => &OPERATIONS_V1[..OPERATIONS_V1.len() - 1],
            Self::OperationsV1 => &OPERATIONS_V1,
        }
    }

    /// Whether its pages can stand for those of the other. Its dimensions then begin with those of the other.
    pub(super) fn covers(self, other: Self) -> bool {
        let is_extension = matches!(
            (self, other),
            (Self::Operations | Self::Instances, Self::Services)
                | (Self::Operations, Self::Names)
                | (Self::OperationsV1, Self::ServicesV1)
        );
        self == other || is_extension
    }
}

/// The columns from which all tables are made.
pub(super) fn projection() -> Projection {
    let fixed =
        [SPAN_ID, START_TIME, DURATION_NANOS, NAME, KIND, STATUS_CODE, NESTED_SET_PARENT, TRACE_STATE];
    let mut projection = Projection { fixed: fixed.into(), ..Projection::default() };

    // An unscoped attribute is looked for in every scope, and in events and links.
    let keys = || SERVICE_KEYS.into_iter().chain(OPERATION_KEYS).chain(INSTANCE_KEYS).map(str::to_owned);
    for scope in AttributeScope::ALL {
        projection.attributes.extend(keys().map(|key| (scope, key)));
    }
    for list in [EVENTS, LINKS] {
        projection.add_elements(list, Some(keys().collect()));
    }
    projection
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

//! The dimensions of rollups, and the shapes in which they are stored.
//! Owns: which layer answers a query.

use std::sync::LazyLock;

use vivace_model::schema::AttributeScope;
use vivace_model::time_units::{HOUR, MINUTE};
use vivace_traceql::RollupNeeds;
use vivace_traceql::ast::{Attribute, Intrinsic, Target};
use vivace_traceql::rollup::Shape;

/// The attributes of the resource that are dimensions.
pub(super) const RESOURCE_KEYS: [&str; 4] =
    ["service.name", "service.version", "deployment.environment.name", "deployment.environment"];

/// The dimensions of rollups, as queries name them. The name of the span has most values, so it is the last, and most
/// layers leave it out.
pub static DIMENSIONS: LazyLock<Vec<Attribute>> = LazyLock::new(|| {
    let of_resource = |key: &str| Attribute::new(Target::Scoped(AttributeScope::Resource, key.into()));
    let intrinsics = [Intrinsic::Kind, Intrinsic::Status, Intrinsic::NestedSetParent, Intrinsic::Name];

    let mut dimensions = Vec::new();
    dimensions.extend(RESOURCE_KEYS.map(of_resource));
    dimensions.extend(intrinsics.map(Attribute::from));
    dimensions
});

/// The layers of services have all dimensions but the name of the span.
pub(super) const SERVICE_HOURS: Shape = Shape { dimensions: 7, period: HOUR, durations: true };
pub(super) const SERVICE_MINUTES: Shape = Shape { period: MINUTE, ..SERVICE_HOURS };
const SERVICE_FIVE_MINUTES: Shape = Shape { period: 5 * MINUTE, ..SERVICE_HOURS };
const SERVICE_HOUR_COUNTS: Shape = Shape { durations: false, ..SERVICE_HOURS };
const SERVICE_MINUTE_COUNTS: Shape = Shape { durations: false, ..SERVICE_MINUTES };

/// The layers of operations have all dimensions.
pub(super) const OPERATION_HOURS: Shape = Shape { dimensions: 8, ..SERVICE_HOURS };
pub(super) const OPERATION_MINUTES: Shape = Shape { period: MINUTE, ..OPERATION_HOURS };

/// These layers are made from [`SERVICE_MINUTES`]. They have nothing that it lacks, but are faster to read.
pub(super) const SUMMARIES: [Shape; 3] = [SERVICE_HOUR_COUNTS, SERVICE_MINUTE_COUNTS, SERVICE_FIVE_MINUTES];

/// All layers in the order of the file, about from the smallest to the largest.
pub(super) const LAYERS: [Shape; 7] = [
    SERVICE_HOUR_COUNTS,
    SERVICE_HOURS,
    SERVICE_MINUTE_COUNTS,
    SERVICE_FIVE_MINUTES,
    SERVICE_MINUTES,
    OPERATION_HOURS,
    OPERATION_MINUTES,
];

/// The least that a layer must keep for a query of single spans; none if the query names an attribute that is no
/// dimension.
#[must_use]
pub fn shape_for(needs: &RollupNeeds) -> Option<Shape> {
    // A layer keeps the first dimensions, so the last one that the query names decides.
    let mut last_position = 0;
    for attribute in &needs.attributes {
        last_position = last_position.max(attribute.position_in(&DIMENSIONS)?);
    }
    Some(Shape { dimensions: last_position + 1, period: HOUR, durations: needs.durations })
}

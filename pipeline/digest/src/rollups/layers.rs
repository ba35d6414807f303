//! The dimensions of rollups, and the shapes in which they are stored.
//! Owns: which layer answers a query.

use std::sync::LazyLock;

use vivace_model::schema::AttributeScope;
use vivace_traceql::RollupNeeds;
use vivace_traceql::ast::{Attribute, Intrinsic, Target};
use vivace_traceql::rollup::{HOUR, MINUTE, Shape};

/// The attributes of the resource that are dimensions.
pub(super) const RESOURCE_KEYS: [&str; 4] =
    ["service.name", "service.version", "deployment.environment.name", "deployment.environment"];

/// The dimensions. The name has most values, so it is the last, and most layers leave it out.
pub static DIMENSIONS: LazyLock<Vec<Attribute>> = LazyLock::new(|| {
    let resource =
        RESOURCE_KEYS.map(|key| Attribute::new(Target::Scoped(AttributeScope::Resource, key.into())));
    let intrinsics = [Intrinsic::Kind, Intrinsic::Status, Intrinsic::NestedSetParent, Intrinsic::Name];
    [resource, intrinsics.map(Attribute::from)].concat()
});

pub(super) const SERVICE_HOURS: Shape = Shape { dimensions: 7, period: HOUR, durations: true };
pub(super) const SERVICE_MINUTES: Shape = Shape { period: MINUTE, ..SERVICE_HOURS };
pub(super) const OPERATION_HOURS: Shape = Shape { dimensions: 8, ..SERVICE_HOURS };
pub(super) const OPERATION_MINUTES: Shape = Shape { period: MINUTE, ..OPERATION_HOURS };
/// These layers have nothing that [`SERVICE_MINUTES`] lacks, but are faster to read.
pub(super) const SHORTCUTS: [Shape; 3] = [
    Shape { durations: false, ..SERVICE_HOURS },
    Shape { durations: false, ..SERVICE_MINUTES },
    Shape { period: 5 * MINUTE, ..SERVICE_HOURS },
];

/// All layers in the order of the file, about from the smallest to the largest.
pub(super) const LAYERS: [Shape; 7] = [
    SHORTCUTS[0],
    SERVICE_HOURS,
    SHORTCUTS[1],
    SHORTCUTS[2],
    SERVICE_MINUTES,
    OPERATION_HOURS,
    OPERATION_MINUTES,
];

/// The least that a layer must keep for a query of single spans; none if the query names more than dimensions.
#[must_use]
pub fn shape_for(needs: &RollupNeeds) -> Option<Shape> {
    let mut positions = needs.attributes.iter().map(|attribute| attribute.position_in(&DIMENSIONS));
    let last = positions.try_fold(0, |last, position| Some(position?.max(last)))?;
    Some(Shape { dimensions: last + 1, period: HOUR, durations: needs.durations })
}

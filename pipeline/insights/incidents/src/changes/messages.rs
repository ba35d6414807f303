//! Which series of its queue a group of producers or consumers adds to.

use std::sync::LazyLock;

use vivace_detector::{Flow, Part, Point, WAIT_NANOS_MIN};
use vivace_model::time_units::SECOND;
use vivace_query::Group;
use vivace_summaries::dependencies::text_of;
use vivace_summaries::roles::is_request;
use vivace_trace::roles::{Call, OVERDUE_SECONDS};
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr, Intrinsic, Kind};

use super::counting::label;

static CALL: LazyLock<Attribute> = LazyLock::new(|| Intrinsic::Call.into());
static REDELIVERY: LazyLock<Attribute> = LazyLock::new(|| Intrinsic::Redelivery.into());
static QUEUE: LazyLock<Attribute> = LazyLock::new(|| Intrinsic::Queue.into());
static BATCH: LazyLock<Attribute> = LazyLock::new(|| Intrinsic::Batch.into());
static WAIT: LazyLock<Attribute> = LazyLock::new(|| Intrinsic::WaitSeconds.into());

/// The spans that send a message, and the requests that came through a queue.
pub(super) fn condition() -> FieldExpr {
    FieldExpr::any([Intrinsic::Call.equals(Call::Queue.name()), is_delivery()])
}

pub(super) fn is_delivery() -> FieldExpr {
    let has_waited = FieldExpr::any([Intrinsic::Kind.equals(Kind::Consumer), WAIT.is_present()]);
    FieldExpr::all([is_request(), has_waited])
}

/// What they must be grouped by, beside their sender and outcome.
pub(super) fn attributes() -> [Attribute; 5] {
    [&QUEUE, &CALL, &REDELIVERY, &BATCH, &WAIT].map(|attribute| Attribute::clone(attribute))
}

pub(super) fn parts(group: Group<'_>) -> Vec<Part> {
    let mut flows = Vec::new();
    if text_of(group, &CALL) == Some(Call::Queue.name()) {
        flows.push(Flow::Sent);
    } else {
        flows.push(Flow::Repeated);
        if !has(group, &REDELIVERY) {
            flows.push(Flow::Delivered);
            flows.extend((wait_seconds(group) == Some(OVERDUE_SECONDS)).then_some(Flow::Overdue));
            flows.extend(has(group, &BATCH).then_some(Flow::Batches));
        }
    }

    let queue = label(group, &QUEUE).unwrap_or_default();
    flows.into_iter().map(|flow| Part::Queue(queue.clone(), flow)).collect()
}

/// What some spans of a group add to one of its series, given their point without durations.
pub(super) fn point(group: Group<'_>, flow: Flow, mut point: Point) -> Point {
    if flow == Flow::Repeated && !has(group, &REDELIVERY) {
        point.failed = 0.0;
    }

    if let Some(seconds) =
        wait_seconds(group).filter(|seconds| flow == Flow::Delivered && *seconds < OVERDUE_SECONDS)
    {
        let nanos = WAIT_NANOS_MIN.max(u64::from(seconds) * SECOND);
        point.add_durations(nanos as f64 * f64::from(point.count), [(nanos, point.count as u64)]);
    }
    point
}

fn has(group: Group<'_>, flag: &Attribute) -> bool {
    *group.label(flag) == LabelKey::Bool(true)
}

fn wait_seconds(group: Group<'_>) -> Option<u8> {
    label(group, &WAIT)?.parse().ok()
}

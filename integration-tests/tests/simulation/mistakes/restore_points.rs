//! What a backup must have. It is checked by restoring every point.
//!
//! - A point has the spans that its store owed, unless the backup or the restore says that it has left some out.
//! - A span stays in some point for a week after the first point that lacks it.
//! - After a backup, no point and no block of it has a trace that was redacted before.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectStore;
use vivace_model::{Clock, UnixNanos};
use vivace_operate::backup::{Backup, RestorePoint};

use super::machine::{Machine, Spans};

/// The default of `--keep`.
pub(super) const KEEP: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// A point, after it was restored.
pub(super) struct Restored {
    pub(super) point: RestorePoint,
    pub(super) spans: Spans,
    /// Whether the restore has left out damaged files, and said so.
    pub(super) is_partial: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ExpectedPoints {
    /// See `Expected::installation`.
    pub(super) installation: Option<u64>,
    /// Those of the installation at its last backup.
    pub(super) redacting: Spans,
    pub(super) redacted: Spans,
    /// Whether an accident has damaged a file.
    pub(super) is_damaged: bool,
    /// The spans of each point whose backup has succeeded, by its beginning.
    promised: BTreeMap<UnixNanos, Spans>,
    /// The spans that were in the newest point, and since when they are not.
    saved: BTreeMap<u64, Option<UnixNanos>>,
}

impl ExpectedPoints {
    pub(super) fn has_spans(&self) -> bool {
        !self.saved.is_empty()
    }

    pub(super) fn promise(&mut self, point: &RestorePoint, spans: Spans) {
        self.promised.insert(point.begun, spans);
    }

    pub(super) fn promised(&self, point: &RestorePoint) -> Spans {
        self.promised.get(&point.begun).cloned().unwrap_or_default()
    }

    /// These spans may leave all points.
    pub(super) fn release(&mut self, spans: &Spans) {
        self.promised.values_mut().for_each(|promised| promised.retain(|span| !spans.contains(span)));
        self.saved.retain(|span, _| !spans.contains(span));
    }

    /// The spans that only earlier points have may go.
    pub(super) fn release_earlier(&mut self) {
        self.saved.retain(|_, lacking_since| lacking_since.is_none());
    }

    /// Accepts the loss of what none of these points has.
    pub(super) fn release_all_but(&mut self, points: &[Restored]) {
        self.saved.retain(|span, _| points.iter().any(|restored| restored.spans.contains(span)));
    }

    /// A span that damage has taken from one point need not stay in another.
    pub(super) fn release_damaged(&mut self, before: &[Restored], after: &[Restored]) {
        for Restored { point, spans, .. } in before {
            let left = after.iter().find(|restored| restored.point.number == point.number);
            let lost = left.map_or(spans.clone(), |left| spans - &left.spans);
            self.saved.retain(|span, _| !lost.contains(span));
        }
    }

    /// Checks the first two rules. `points` are oldest first.
    pub(super) fn check(&mut self, machine: &Machine, name: &str, points: &[Restored]) {
        for Restored { point, spans, is_partial } in points {
            machine.note(format_args!("    point {} of {} has {spans:?}", point.number, point.begun.date()));
            let missing = &self.promised(point) - spans;
            if !(missing.is_empty() || (*is_partial && self.is_damaged)) {
                let number = point.number;
                machine.fail(format_args!("point {number} of {name} lacks the promised spans {missing:?}"));
            }
        }

        let now = machine.clock.now();
        let newest = points.last().map(|restored| restored.spans.clone()).unwrap_or_default();
        self.saved.values_mut().for_each(|since| *since = since.or(Some(now)));
        self.saved.extend(newest.iter().map(|span| (*span, None)));
        // The product counts from the beginning of a backup, and this from its end.
        self.saved
            .retain(|_, since| since.is_none_or(|since| now.since(since) < KEEP - Duration::from_secs(60)));

        let is_lost = |span: &&u64| points.iter().all(|restored| !restored.spans.contains(span));
        let lost: Vec<_> = self.saved.keys().filter(is_lost).collect();
        if !lost.is_empty() {
            machine.fail(format_args!("spans {lost:?} are in no restore point of {name} any more"));
        }
    }
}

/// Checks the third rule.
pub(super) fn check_redacted(machine: &Machine, name: &str, spans: &Spans, redacted: &Spans) {
    let left = spans & redacted;
    if !left.is_empty() {
        machine.fail(format_args!("{name} still has the redacted traces {left:?}"));
    }
}

/// The points that a backup lists; none if it is missing or cannot be read.
pub(super) async fn list_points(store: &Arc<dyn ObjectStore>) -> Vec<RestorePoint> {
    match Backup::open(Arc::clone(store)).await {
        Ok(Some(backup)) => backup.points().to_vec(),
        Ok(None) | Err(_) => Vec::new(),
    }
}

//! What a store must have. These rules follow the manual, and share no code with the product.
//!
//! A store owes each span that it has had, and each that a start, restore or move has promised by succeeding. A span is
//! condemned by its age, by the disk limit, by a redaction, or by a mistyped setting that was confirmed or left
//! for a day.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectStore;
use object_store::path::Path;

use super::machine::{Machine, Spans};

/// The retention that the operator means.
pub(super) const RETENTION: Duration = Duration::from_secs(14 * 24 * 60 * 60);

#[derive(Clone, Debug)]
pub(super) struct Expected {
    /// Equal for the stores of one installation.
    pub(super) installation: u64,
    /// Whether an accident has emptied the store, so that earlier data folders no longer belong to it.
    pub(super) was_emptied: bool,
    pub(super) owed: Spans,
    pub(super) condemned: Spans,
    /// Those whose redaction has begun, and those whose redaction has succeeded.
    pub(super) redacting: Spans,
    pub(super) redacted: Spans,
    /// The spans of the blocks that an accident has damaged.
    pub(super) damaged: BTreeMap<Path, Spans>,
}

impl Expected {
    pub(super) fn new(machine: &Machine) -> Self {
        Self {
            installation: machine.serial(),
            was_emptied: false,
            owed: Spans::new(),
            condemned: Spans::new(),
            redacting: Spans::new(),
            redacted: Spans::new(),
            damaged: BTreeMap::new(),
        }
    }

    /// Those of `spans` that nothing has condemned.
    pub(super) fn uncondemned(&self, machine: &Machine, spans: &Spans) -> Spans {
        spans.difference(&self.condemned).copied().filter(|span| machine.age(*span) < RETENTION).collect()
    }

    pub(super) fn damaged_spans(&self) -> Spans {
        self.damaged.values().flatten().copied().collect()
    }

    /// The spans that must be readable.
    pub(super) fn required(&self, machine: &Machine) -> Spans {
        &self.uncondemned(machine, &self.owed) - &self.damaged_spans()
    }

    /// Returns whether the store has had the span. If not, it may still come from a log.
    pub(super) fn begin_redaction(&mut self, span: u64) -> bool {
        self.condemned.insert(span);
        self.redacting.insert(span);
        self.owed.contains(&span)
    }

    /// A data folder goes on with this store, and no longer with `previous`.
    pub(super) fn take_over(&mut self, machine: &Machine, previous: &Self) {
        if self.owed.is_empty() {
            self.installation = previous.installation;
            self.redacting.extend(&previous.redacting);
            self.redacted.extend(&previous.redacted);
        }
        self.owed.extend(previous.required(machine));
    }

    /// The invariant.
    pub(super) async fn check(&self, machine: &Machine, name: &str, store: &Arc<dyn ObjectStore>) {
        let required = self.required(machine);
        if required.is_empty() {
            return;
        }

        let missing = &required - &machine.stored(store).await;
        if !missing.is_empty() {
            machine.note_ledger(store).await;
            machine.fail(format_args!("{name} lacks spans that nothing has condemned: {missing:?}"));
        }
    }
}

//! The state machine of the memory governor, without locks and time: who uses how much, and who waits.
//! Owns: what fits, and the order of waiting reservations.
//! Guarantee: guaranteed memory counts as used, so the sum of `max(used, guaranteed)` over all parts stays within the
//! budget. Only work with priority exceeds it, by its allowance.
//! Reservations of one part are served in order. A reservation that waits for the budget goes before later ones of
//! other parts, but not before those that stay within their part's guarantee. A patient reservation that
//! gives way goes only before other patient ones.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use tokio::sync::oneshot;

use super::permit::Owner;
use crate::{Part, Permit, Shares};

/// Whether a reservation fits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fit {
    Fits,
    /// The part would exceed its ceiling.
    Part,
    /// All parts together would exceed the budget by this many bytes.
    Budget(usize),
}

/// Whom a reservation waits behind, and whom it holds back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// Its work has priority, as the watcher's has. It waits behind no other, and may use the allowance.
    First,
    /// Its work has a deadline, as a query has.
    Urgent,
    /// It waits as long as needed, as a merge does.
    Patient,
    /// It is patient, and lets urgent ones pass.
    GivesWay,
}

impl Place {
    fn holds_back(self, later: Self) -> bool {
        later != Self::First && !(self == Self::GivesWay && later == Self::Urgent)
    }
}

/// A waiting reservation. The message says that it was granted.
#[derive(Debug)]
pub(crate) struct Waiter {
    pub(crate) id: u64,
    pub(crate) part: Part,
    pub(crate) bytes: usize,
    pub(crate) place: Place,
    pub(crate) owner: Owner,
    pub(crate) granted: oneshot::Sender<Permit>,
}

/// Bytes by part.
type Usage = [usize; Part::COUNT];

#[derive(Debug, Default)]
pub(crate) struct State {
    used: Usage,
    /// What each query has of `used`.
    used_by_query: BTreeMap<u64, Usage>,
    peak: Usage,
    waiters: VecDeque<Waiter>,
}

impl State {
    pub(crate) const fn used(&self, part: Part) -> usize {
        self.used[part.index()]
    }

    pub(crate) const fn peak(&self, part: Part) -> usize {
        self.peak[part.index()]
    }

    pub(crate) fn total(&self) -> usize {
        self.used.iter().fold(0, |sum, used| sum.saturating_add(*used))
    }

    /// Whether the part may reserve this many bytes.
    pub(crate) fn fit(&self, shares: &Shares, part: Part, bytes: usize) -> Fit {
        fit(&self.used, shares, part, bytes, 0)
    }

    /// Whether work with priority may reserve this many bytes. The allowance makes up for what others have taken, and
    /// is not for a query that would not fit without them.
    pub(crate) fn fit_with_priority(&self, shares: &Shares, part: Part, bytes: usize, owner: Owner) -> Fit {
        let allowance =
            if self.fits_alone(shares, part, bytes, owner) { shares.priority_allowance() } else { 0 };
        fit(&self.used, shares, part, bytes, allowance)
    }

    /// Whether the bytes would fit if all other work had ended. The ledger never returns its memory.
    pub(crate) fn fits_alone(&self, shares: &Shares, part: Part, bytes: usize, owner: Owner) -> bool {
        let mut used = owner.and_then(|query| self.used_by_query.get(&query)).copied().unwrap_or_default();
        if part != Part::Ledger {
            used[Part::Ledger.index()] = self.used(Part::Ledger);
        }
        fit(&used, shares, part, bytes, 0) == Fit::Fits
    }

    /// Whether a new reservation would overtake a waiting one.
    pub(crate) fn must_queue(&self, shares: &Shares, part: Part, bytes: usize, place: Place) -> bool {
        let within = self.used(part).saturating_add(bytes) <= shares.of(part).guaranteed;
        self.waiters.iter().filter(|waiter| waiter.place.holds_back(place)).any(|waiter| {
            let for_budget = matches!(self.fit(shares, waiter.part, waiter.bytes), Fit::Budget(_));
            waiter.part == part || (for_budget && !within)
        })
    }

    pub(crate) fn take(&mut self, part: Part, bytes: usize, owner: Owner) {
        if let Some(query) = owner.filter(|_| bytes > 0) {
            let used = &mut self.used_by_query.entry(query).or_default()[part.index()];
            *used = used.saturating_add(bytes);
        }

        let used = &mut self.used[part.index()];
        *used = used.saturating_add(bytes);
        let peak = &mut self.peak[part.index()];
        *peak = (*peak).max(*used);
    }

    pub(crate) fn release(&mut self, part: Part, bytes: usize, owner: Owner) {
        if let Some(Entry::Occupied(mut usage)) = owner.map(|query| self.used_by_query.entry(query)) {
            usage.get_mut()[part.index()] -= bytes;
            if *usage.get() == Usage::default() {
                usage.remove();
            }
        }

        let used = &mut self.used[part.index()];
        *used = used.checked_sub(bytes).expect("a permit gives back what it took");
    }

    pub(crate) fn wait(&mut self, waiter: Waiter) {
        let is_ahead = |earlier: &Waiter| waiter.place != Place::First || earlier.place == Place::First;
        let position = self.waiters.partition_point(is_ahead);
        self.waiters.insert(position, waiter);
    }

    /// Lets urgent reservations pass this one.
    pub(crate) fn give_way(&mut self, id: u64) {
        if let Some(waiter) = self.waiters.iter_mut().find(|waiter| waiter.id == id) {
            waiter.place = Place::GivesWay;
        }
    }

    /// Removes a reservation from the queue.
    pub(crate) fn leave(&mut self, id: u64) {
        self.waiters.retain(|waiter| waiter.id != id);
    }

    /// Takes the memory for all waiting reservations that fit now, and returns them in order.
    pub(crate) fn grant(&mut self, shares: &Shares) -> Vec<Waiter> {
        let mut granted = Vec::new();
        let mut before_urgent = Waiting::default();
        let mut before_patient = Waiting::default();

        for waiter in std::mem::take(&mut self.waiters) {
            let Waiter { part, bytes, place, owner, .. } = waiter;
            let before = if place == Place::Urgent { &before_urgent } else { &before_patient };
            let within = self.used(part).saturating_add(bytes) <= shares.of(part).guaranteed;
            let is_behind = before.parts[part.index()] || (before.for_budget && !within);
            let fit = match place {
                Place::First => self.fit_with_priority(shares, part, bytes, owner),
                _ => self.fit(shares, part, bytes),
            };
            if fit == Fit::Fits && (place == Place::First || !is_behind) {
                self.take(part, bytes, owner);
                granted.push(waiter);
                continue;
            }

            before_patient.add(part, fit);
            if place.holds_back(Place::Urgent) {
                before_urgent.add(part, fit);
            }
            self.waiters.push_back(waiter);
        }
        granted
    }
}

/// Bytes that all other parts use or are guaranteed.
fn committed_beside(used: &Usage, shares: &Shares, part: Part) -> usize {
    let others = Part::ALL.into_iter().filter(|other| *other != part);
    let committed = others.map(|other| used[other.index()].max(shares.of(other).guaranteed));
    committed.fold(0, usize::saturating_add)
}

/// Whether the bytes fit beside `usage`, if ceiling and budget may be exceeded by the `allowance`.
fn fit(usage: &Usage, shares: &Shares, part: Part, bytes: usize, allowance: usize) -> Fit {
    let share = shares.of(part);
    let used = usage[part.index()].saturating_add(bytes);
    if bytes > 0 && used > share.ceiling.saturating_add(allowance) {
        return Fit::Part;
    }

    let committed = committed_beside(usage, shares, part).saturating_add(used.max(share.guaranteed));
    // Guaranteed memory is granted even while a corrected estimate exceeds the budget.
    match committed.saturating_sub(shares.budget().saturating_add(allowance)) {
        over @ 1.. if bytes > 0 && used > share.guaranteed => Fit::Budget(over),
        _ => Fit::Fits,
    }
}

/// What earlier reservations of the queue wait for.
#[derive(Default)]
struct Waiting {
    parts: [bool; Part::COUNT],
    for_budget: bool,
}

impl Waiting {
    fn add(&mut self, part: Part, fit: Fit) {
        self.parts[part.index()] = true;
        self.for_budget |= matches!(fit, Fit::Budget(_));
    }
}

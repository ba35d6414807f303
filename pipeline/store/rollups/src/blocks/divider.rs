//! Chooses the spans of an add whose roles a late span may change, so that they can be recounted alone.
//! Guarantee: the choice affects only the cost. A late span that changes a lasting one has its whole window recounted.

use ahash::RandomState;
use hashbrown::HashMap;
use vivace_trace::roles::Outcome;
use vivace_traceql_evaluation::{EvalError, Spans, Value};
use vivace_traceql_results::rollup::fingerprints;
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Kind};

use super::trees::Trees;
use crate::table::QUARTER_MINUTE;

/// One span in this many may be provisional. With more, recounting them would save little.
const PROVISIONAL_ONE_IN: u64 = 8;
/// The number of spans that may be provisional in any add, beyond that share.
const PROVISIONAL_SPANS_MIN: u64 = 1000;
/// A kind of gap with fewer examples is not taken for usual.
const USUAL_GAPS_MIN: u32 = 16;

/// Divides the spans of one add.
#[derive(Debug)]
pub(crate) struct Divider {
    /// By the fingerprint of a service, a span kind and a peer.
    links: HashMap<u64, Links, RandomState>,
    /// The number of spans that may still be provisional.
    room: usize,
    /// Whether a span that should be provisional is lasting.
    pub(crate) has_overflowed: bool,
}

/// How often some spans lack the other end of their call. Such a *gap* is usual for a database, or behind a gateway.
#[derive(Clone, Copy, Debug, Default)]
struct Links {
    spans: u32,
    gaps: u32,
}

/// What becomes of a counted span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    Lasting,
    Provisional,
    /// It is provisional, and other spans of its trace may have been counted without it.
    Late,
}

impl Divider {
    /// `spans` is the number of spans that the add counts.
    pub(crate) fn new(spans: u64) -> Self {
        let room = (spans / PROVISIONAL_ONE_IN + PROVISIONAL_SPANS_MIN) as usize;
        Self { links: HashMap::default(), room, has_overflowed: false }
    }

    /// The standing of each counted row. Earlier adds have what starts before the `watermark`, unless it is new.
    pub(super) fn divide(
        &mut self,
        spans: &Spans<'_>,
        trees: &Trees<'_>,
        rows: &[u32],
        watermark: u64,
        is_new: impl Fn(usize) -> bool,
    ) -> Result<Vec<Standing>, EvalError> {
        let has_gap = self.unusual_gaps(spans, trees, rows)?;
        let outcomes = spans.values(&Intrinsic::Outcome.into())?;
        let has_failed =
            |row| matches!(outcomes.first(row), Some(Value::Text(text)) if text == Outcome::Failed.name());

        let mut standings = Vec::with_capacity(rows.len());
        while let Some(first) = rows.get(standings.len()) {
            let all = trees.runs.rows_of(trees.runs.trace_of(*first as usize));
            let rest = rows[standings.len()..].iter().map(|row| *row as usize);
            let counted = rest.take_while(|row| *row < all.end);

            let starts = all.clone().map(|row| trees.start(row));
            let (first_start, last_start) =
                starts.fold((u64::MAX, 0), |(min, max), at| (min.min(at), max.max(at)));
            // Several adds may count a long trace, and each of them sees another part of it.
            let is_long = last_start - first_start > QUARTER_MINUTE;
            let is_late = |row| first_start < watermark && (is_long || is_new(row));
            let is_open = is_long || counted.clone().any(|row| is_late(row) || trees.awaits_parent(row));
            let has_any_gap = counted.clone().any(|row| has_gap[row]);

            let own = standings.len();
            standings.extend(counted.map(|row| {
                if is_late(row) {
                    Standing::Late
                } else if is_open || has_gap[row] || (has_any_gap && has_failed(row)) {
                    Standing::Provisional
                } else {
                    Standing::Lasting
                }
            }));
            self.take_room(&mut standings[own..]);
        }
        Ok(standings)
    }

    fn take_room(&mut self, standings: &mut [Standing]) {
        let provisional = standings.iter().filter(|standing| **standing != Standing::Lasting).count();
        if let Some(left) = self.room.checked_sub(provisional) {
            self.room = left;
        } else {
            standings.fill(Standing::Lasting);
            self.has_overflowed = true;
        }
    }

    /// For each row of the batch: whether it is counted, and lacks an end of its call that such spans usually have.
    fn unusual_gaps(
        &mut self,
        spans: &Spans<'_>,
        trees: &Trees<'_>,
        rows: &[u32],
    ) -> Result<Vec<bool>, EvalError> {
        let dimensions = [Attribute::service(), Intrinsic::Kind.into(), Intrinsic::Peer.into()];
        let keys = fingerprints(spans, &trees.parent_rows, &dimensions)?;
        let have_children = trees.have_children();

        let mut gaps = Vec::new();
        for row in rows.iter().map(|row| *row as usize) {
            let is_gap = if trees.has_kind(row, &[Kind::Client, Kind::Producer]) {
                !have_children[row]
            } else if trees.has_kind(row, &[Kind::Server, Kind::Consumer]) && !trees.is_root(row) {
                trees.is_orphan(row)
            } else {
                continue;
            };

            let links = self.links.entry(keys[row]).or_default();
            links.spans += 1;
            links.gaps += u32::from(is_gap);
            gaps.extend(is_gap.then_some(row));
        }

        let mut is_unusual = vec![false; keys.len()];
        for row in gaps {
            let Links { spans, gaps } = self.links[&keys[row]];
            is_unusual[row] = gaps < USUAL_GAPS_MIN || gaps <= spans / 2;
        }
        Ok(is_unusual)
    }
}

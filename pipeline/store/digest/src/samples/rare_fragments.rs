//! Chooses the fragments whose better chance a query can use.
//! Only the usual chance draws all fragments of a trace. So the traces that it draws show which kinds of fragments have
//! others, as a late consumer and its request do. A rare one of such a kind would pass for a whole trace.

use hashbrown::HashMap;
use vivace_traceql_evaluation::TraceContext;
use vivace_traceql_results::RareFragment;

use super::read::OpenTier;
use super::roster::{Member, OUTCOME_BITS, is_drawn};

/// A kind of fragment counts as whole if at most one in so many has another.
const SPLIT_ONE_IN: usize = 20;

/// The spans of some tiers that had a better chance than the usual one.
#[derive(Debug)]
pub struct RareFragments {
    /// Those that have the context which the query needs.
    pub usable: Vec<RareFragment>,
    /// Whether rare errors may be missing, or any rare traces lack spans that the query needs.
    pub lacks_errors: bool,
}

/// What the usual traces show of each kind of fragment.
#[derive(Default)]
struct Kinds {
    by_operation: HashMap<u32, Tally>,
    by_outcome: HashMap<u32, Tally>,
}

/// Fragments, and those of them whose trace has another.
#[derive(Default)]
struct Tally {
    all: usize,
    split: usize,
}

impl RareFragments {
    /// Those of tiers whose usual weight is `one_in`. CPU-bound.
    #[must_use]
    pub fn of(tiers: &[&OpenTier], one_in: u32, context: TraceContext) -> Self {
        let kinds = if context == TraceContext::Near { Kinds::default() } else { Kinds::of(tiers) };
        let has_context = |member: &&Member| {
            let has_ancestors = context == TraceContext::Ancestors && !member.spans.lacks_root;
            has_ancestors || !kinds.is_split(member.spans.entry)
        };
        let members = || tiers.iter().flat_map(|tier| &tier.roster.rare);

        let lacks_errors = if context == TraceContext::Whole {
            let mut only_rare = members().filter(|member| !is_drawn(&member.id(), one_in));
            only_rare.any(|member| !has_context(&member) || kinds.is_doubtful(member.spans.entry))
        } else {
            let counted = members().filter(|member| has_context(member) || is_drawn(&member.id(), one_in));
            failed_services(counted) != failed_services(members())
        };

        let usable = members().filter(has_context).filter(|member| member.weight < one_in).map(|member| {
            let first_start = member.spans.start_min;
            RareFragment {
                trace_id: member.id(),
                starts: first_start..=first_start.saturating_add_unsigned(member.spans.start_spread),
                weight: member.weight,
                is_drawn_anyway: is_drawn(&member.id(), one_in),
            }
        });
        Self { usable: usable.collect(), lacks_errors }
    }
}

fn failed_services<'a>(members: impl Iterator<Item = &'a Member>) -> u64 {
    members.fold(0, |bits, member| bits | member.spans.failed_services)
}

impl Kinds {
    fn of(tiers: &[&OpenTier]) -> Self {
        let mut usual: Vec<_> = tiers.iter().flat_map(|tier| &tier.roster.usual).copied().collect();
        usual.sort_unstable();

        let mut kinds = Self::default();
        for of_trace in usual.chunk_by(|fragment, next| fragment.trace == next.trace) {
            let is_split = of_trace.len() > 1;
            for fragment in of_trace {
                let by_outcome = kinds.by_outcome.entry(fragment.entry).or_default();
                let by_operation = kinds.by_operation.entry(fragment.entry >> OUTCOME_BITS).or_default();
                for tally in [by_outcome, by_operation] {
                    tally.split += usize::from(is_split);
                    tally.all += 1;
                }
            }
        }
        kinds
    }

    /// Only the failed requests of an operation may go on later, as in a queue of retries.
    fn is_split(&self, entry: u32) -> bool {
        let tallies = [self.by_outcome.get(&entry), self.by_operation.get(&(entry >> OUTCOME_BITS))];
        tallies.into_iter().flatten().any(|tally| tally.split > tally.all / SPLIT_ONE_IN)
    }

    /// Whether too few usual traces are of this kind to tell. Only the few that fail or time out may go on later.
    fn is_doubtful(&self, entry: u32) -> bool {
        self.by_outcome.get(&entry).is_none_or(|tally| tally.all < SPLIT_ONE_IN)
    }
}

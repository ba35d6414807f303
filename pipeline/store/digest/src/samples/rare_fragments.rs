//! Chooses the fragments whose better chance a query can use.
//! Only the usual chance draws all fragments of a trace. So the traces that it draws show which kinds of fragments have
//! others, as a late consumer and its request do. A rare one of such a kind would pass for a whole trace.

use hashbrown::{HashMap, HashSet};
use vivace_traceql::{RareFragment, TraceContext};

use super::read::OpenTier;
use super::roster::{Member, is_drawn};

/// A kind of fragment counts as whole if at most one in so many has another.
const SPLIT_ONE_IN: usize = 20;

/// The spans of some tiers that had a better chance than the usual one.
#[derive(Debug)]
pub struct RareFragments {
    /// Those that have the context which the query needs.
    pub usable: Vec<RareFragment>,
    /// Whether all sampled errors of a service are in the others.
    pub lacks_errors: bool,
}

impl RareFragments {
    /// Those of tiers whose usual weight is `one_in`. CPU-bound.
    #[must_use]
    pub fn of(tiers: &[&OpenTier], one_in: u32, context: TraceContext) -> Self {
        let split = if context == TraceContext::Near { HashSet::new() } else { split_entries(tiers) };
        let has_context = |member: &&Member| {
            let has_ancestors = context == TraceContext::Ancestors && !member.spans.lacks_root;
            has_ancestors || !split.contains(&member.spans.entry)
        };
        let members = || tiers.iter().flat_map(|tier| &tier.roster.rare);

        let counted = members().filter(|member| has_context(member) || is_drawn(&member.id(), one_in));
        let lacks_errors = failed_services(counted) != failed_services(members());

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

/// The kinds of fragments whose traces often have another one.
fn split_entries(tiers: &[&OpenTier]) -> HashSet<u32> {
    let mut usual: Vec<_> = tiers.iter().flat_map(|tier| &tier.roster.usual).copied().collect();
    usual.sort_unstable();

    let mut by_entry = HashMap::<u32, (usize, usize)>::new();
    for of_trace in usual.chunk_by(|fragment, next| fragment.trace == next.trace) {
        for fragment in of_trace {
            let (split, all) = by_entry.entry(fragment.entry).or_default();
            *split += usize::from(of_trace.len() > 1);
            *all += 1;
        }
    }

    by_entry.retain(|_, (split, all)| *split > *all / SPLIT_ONE_IN);
    by_entry.into_keys().collect()
}

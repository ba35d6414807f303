//! Plans the job that completes found traces by the summaries of their other fragments.

use vivace_digest::{Cover, SectionKind};
use vivace_model::UnixNanos;
use vivace_model::reach::{Extent, Reach};
use vivace_model::scan::widened;

use super::planner::Planner;
use super::scope::Window;
use super::work::{Summaries, Work};

impl Planner<'_> {
    /// A job for the summaries of some traces, of which these extents are known.
    pub(crate) fn summaries(&self, traces: &[([u8; 16], Extent)], reach: Reach) -> Work {
        let mut ids: Vec<_> = traces.iter().map(|(id, _)| *id).collect();
        ids.sort_unstable();

        let Some(all) = traces.iter().map(|(_, extent)| *extent).reduce(Extent::merged) else {
            return Work::Summaries(Summaries { ids, reach, blocks: Vec::new(), out_of_range: Vec::new() });
        };

        let near = |extent: Extent| widened(&extent.range(), self.config.trace_slack);
        let mut near_blocks = self.blocks(&Window::Of(near(all)));
        near_blocks.retain(|block| traces.iter().any(|(_, extent)| block.overlaps(&near(*extent))));
        let mut out_of_range = self.other_blocks(&self.window_of(all, reach), &near_blocks);

        // A near block with an index is opened only if it has one of the traces, too.
        let Cover { covered, rest: blocks } = self.partition.cover(SectionKind::TraceIds, near_blocks);
        out_of_range.extend(covered.into_iter().flat_map(|digest| digest.blocks).map(|(_, block)| block));

        Work::Summaries(Summaries { ids, reach, blocks, out_of_range })
    }

    /// The blocks that traces within an extent may reach.
    fn window_of(&self, extent: Extent, reach: Reach) -> Window {
        // Newer blocks of the range cost little: they have an index, or the search has cached their filters.
        let end = match self.query.blocks.widened(self.config.trace_slack) {
            Window::Of(range) => range.end,
            Window::Any | Window::Since(_) => UnixNanos(u64::MAX),
        };

        match reach {
            Reach::Near => Window::Of(extent.range().start..end),
            Reach::SlackWithoutRoot => {
                let wide = self.rule.range_without_root(extent);
                Window::Of(wide.start..wide.end.max(end))
            }
            Reach::Everywhere => Window::Any,
        }
    }
}

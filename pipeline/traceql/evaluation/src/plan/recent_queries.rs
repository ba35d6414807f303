//! Keeps the metrics queries that the process has compiled last. Most jobs of a query differ only in their intervals,
//! and the watcher asks the same for each tenant.

use std::num::NonZeroUsize;
use std::sync::LazyLock;

use lru::LruCache;
use parking_lot::Mutex;
use prost::Message;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{Search, SeriesKind};
use vivace_traceql_syntax::compile_bytes;

use super::{CompiledQuery, Grid, PlanKind};
use crate::EvalError;

const QUERIES_MAX: NonZeroUsize = NonZeroUsize::new(32).unwrap();
/// The most bytes that a kept query may take once compiled. Any with a pattern may take more; patterns have their own
/// cache.
const QUERY_BYTES_MAX: usize = 1 << 20;

/// By the text of the query and its encoded kind, without the intervals.
static RECENT: LazyLock<Mutex<LruCache<Vec<u8>, CompiledQuery>>> =
    LazyLock::new(|| Mutex::new(LruCache::new(QUERIES_MAX)));

/// The compiled query of a search.
pub(super) fn compiled(search: &Search) -> Result<CompiledQuery, EvalError> {
    let Some(Kind::Series(kind)) = &search.kind else { return CompiledQuery::of_search(search) };

    let without_grid = SeriesKind { step: 0, grid_start: 0, intervals: 0, ..kind.clone() };
    let key =
        Search { query: search.query.clone(), kind: Some(Kind::Series(without_grid)), ..Search::default() };
    let key = key.encode_to_vec();

    let known = RECENT.lock().get(&key).cloned();
    if let Some(mut query) = known {
        if let PlanKind::Series { grid, .. } = &mut query.kind {
            *grid = Grid { start: kind.grid_start, step: kind.step, intervals: kind.intervals };
        }
        return Ok(query);
    }

    let query = CompiledQuery::of_search(search)?;
    if compile_bytes(&search.query) <= QUERY_BYTES_MAX {
        RECENT.lock().put(key, query.clone());
    }
    Ok(query)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn of(query: &str, kind: SeriesKind) -> CompiledQuery {
        compiled(&Search { query: query.into(), kind: Some(Kind::Series(kind)), ..Search::default() })
            .unwrap()
    }

    #[test]
    fn jobs_share_a_query_but_not_their_intervals() {
        let text = "{ span.shared = 1 } | rate()";
        let kind = SeriesKind { step: 10, grid_start: 20, intervals: 3, ..SeriesKind::default() };
        let first = of(text, kind.clone());

        let later = of(text, SeriesKind { grid_start: 50, ..kind.clone() });
        assert!(Arc::ptr_eq(&first.selectors, &later.selectors));
        assert!(matches!(
            later.kind,
            PlanKind::Series { grid: Grid { start: 50, step: 10, intervals: 3 }, .. }
        ));

        let with_exemplars = of(text, SeriesKind { exemplars_max: 5, ..kind });
        assert!(first.exemplar_columns.fixed.is_empty() && !with_exemplars.exemplar_columns.fixed.is_empty());
    }

    #[test]
    fn a_query_with_a_pattern_is_not_kept() {
        let [first, second] = [(); 2].map(|()| of(r#"{ name =~ "a.*b" } | rate()"#, SeriesKind::default()));
        assert!(!Arc::ptr_eq(&first.selectors, &second.selectors));
    }
}

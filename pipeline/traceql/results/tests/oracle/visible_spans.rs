//! Checks that limited queries find the same, whatever hidden spans contain.

use proptest::collection::vec;
use proptest::prelude::*;
use vivace_proto::internal::search::Kind as Output;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{FoundTrace, Search, TracesKind};
use vivace_traceql_evaluation::VisibleSpans;
use vivace_traceql_syntax::ast::{Body, Kind, Status};
use vivace_traceql_syntax::parse;

use crate::engine::collect;
use crate::queries::pipeline;
use crate::search_traces::{plan, range, text};
use crate::storage::storage;
use crate::trace::{SentValue, Span, Trace};
use crate::traces::traces;

const TEAM: &str = "team";

/// Ids, times, service and structure are all that remains.
fn blank(span: &mut Span) {
    span.name.clear();
    span.kind = Kind::Unspecified;
    span.status = Status::Unset;
    span.status_message.clear();
    span.resource.retain(|key, _| key == "service.name");
    span.scope_name.clear();
    span.scope_version.clear();
    span.scope.clear();
    span.attributes.clear();
    span.events.clear();
    span.links.clear();
}

fn without_summaries(found: Found) -> Vec<FoundTrace> {
    let Found::Traces(found) = found else { panic!("not traces: {found:?}") };
    let mut traces = found.traces;
    traces.iter_mut().for_each(|trace| trace.summary = None);
    traces
}

proptest! {
    #[test]
    fn what_hidden_spans_contain_changes_nothing(
        dataset in traces(),
        visible in vec(any::<bool>(), 64),
        storage in storage(),
        pipeline in pipeline(),
        (start, end) in range(),
    ) {
        let Ok(query) = parse(&text(Body::Spans(pipeline))) else { return Ok(()) };
        let spans = VisibleSpans::parse("{ resource.team = \"a\" }").unwrap();
        let Ok((_, limited)) = spans.limit(query) else { return Ok(()) };
        let kind = Some(Output::Traces(TracesKind { limit: 100, spans_max: 100 }));
        let search = Search { tenant: "t".into(), query: limited, start, end, kind };
        let Some(plan) = plan(&search) else { return Ok(()) };
        let (mut full, mut blanked): (Vec<Trace>, Vec<Trace>) = (dataset.clone(), dataset);
        let spans = full.iter_mut().flat_map(|trace| &mut trace.spans);
        let same = blanked.iter_mut().flat_map(|trace| &mut trace.spans);
        for ((span, same), visible) in spans.zip(same).zip(visible) {
            if visible {
                for span in [span, same] {
                    span.resource.insert(TEAM.into(), SentValue::Text("a".into()));
                }
            } else {
                span.resource.insert(TEAM.into(), SentValue::Text("b".into()));
                blank(same);
            }
        }
        let found = |dataset: &[Trace]| collect(&plan, &storage.one_block(dataset));
        // A query may fail on the data, such as after `by()` where one spanset must be.
        if let (Ok((full, _)), Ok((blanked, _))) = (found(&full), found(&blanked)) {
            prop_assert_eq!(without_summaries(full), without_summaries(blanked), "{}", search.query);
        }
    }
}

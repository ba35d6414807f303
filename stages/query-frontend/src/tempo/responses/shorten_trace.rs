//! Shortens a found trace so that it fits into one message. A lookup by id still returns all of it.

use prost::Message;
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::tempopb::TraceSearchMetadata;

/// Texts are cut to the first of these lengths with which the trace fits.
const TEXT_BYTES: [usize; 4] = [64 << 10, 16 << 10, 4 << 10, 1 << 10];
/// The length if it fits with none of them.
const TEXT_BYTES_MIN: usize = 128;

/// Shortens the trace to `bytes_max` bytes, in this order, until it fits:
/// - the copy of its first spanset is removed
/// - long texts are cut, each with a note of its length
/// - spans, spansets and services are removed
pub(super) fn shortened(mut trace: TraceSearchMetadata, bytes_max: usize) -> TraceSearchMetadata {
    if trace.encoded_len() <= bytes_max {
        return trace;
    }
    trace.span_set = None;
    let bytes = trace.encoded_len();
    if bytes <= bytes_max {
        return trace;
    }
    let fits = |text_max: &usize| {
        let saved: usize = texts(&mut trace).map(|text| text.len().saturating_sub(*text_max)).sum();
        bytes - saved <= bytes_max
    };
    let text_max = TEXT_BYTES.into_iter().find(fits).unwrap_or(TEXT_BYTES_MIN);
    texts(&mut trace).for_each(|text| cut(text, text_max));
    while trace.encoded_len() > bytes_max && halve(&mut trace) {}
    trace
}

fn texts(trace: &mut TraceSearchMetadata) -> impl Iterator<Item = &mut String> {
    let names = [&mut trace.root_service_name, &mut trace.root_trace_name].into_iter();
    let of_spansets = trace.span_sets.iter_mut().flat_map(|set| {
        let of_spans = set.spans.iter_mut().flat_map(|span| {
            let name = std::iter::once(&mut span.name);
            name.chain(span.attributes.iter_mut().filter_map(text_of))
        });
        of_spans.chain(set.attributes.iter_mut().filter_map(text_of))
    });
    names.chain(of_spansets)
}

fn text_of(attribute: &mut vivace_proto::otlp::common::KeyValue) -> Option<&mut String> {
    match attribute.value.as_mut()?.value.as_mut()? {
        Value::StringValue(text) => Some(text),
        _ => None,
    }
}

fn cut(text: &mut String, bytes_max: usize) {
    /// More than the longest note.
    const NOTE_BYTES: usize = 48;
    let bytes = text.len();
    if bytes <= bytes_max {
        return;
    }
    text.truncate(text.floor_char_boundary(bytes_max - NOTE_BYTES));
    text.push_str(&format!("… (cut, {bytes} bytes)"));
}

/// Removes half of each list; false if all were empty.
fn halve(trace: &mut TraceSearchMetadata) -> bool {
    let mut halved = !trace.service_stats.is_empty() || trace.span_sets.len() > 1;
    let services = trace.service_stats.len() / 2;
    trace.service_stats = std::mem::take(&mut trace.service_stats).into_iter().take(services).collect();
    trace.span_sets.truncate(trace.span_sets.len().div_ceil(2));
    for set in &mut trace.span_sets {
        halved |= !set.spans.is_empty();
        set.spans.truncate(set.spans.len() / 2);
    }
    halved
}

#[cfg(test)]
mod tests {
    use vivace_proto::tempopb::{ServiceStats, Span, SpanSet};
    use vivace_testkit::attribute;

    use super::*;

    const MOST: usize = 1 << 20;

    fn trace(spansets: usize, spans: usize, text: &str) -> TraceSearchMetadata {
        let attributes = vec![attribute("blob", text)];
        let span = |id: usize| Span {
            span_id: format!("{id:016x}"),
            attributes: attributes.clone(),
            ..Span::default()
        };
        let set =
            SpanSet { spans: (0..spans).map(span).collect(), matched: spans as u32, attributes: vec![] };
        TraceSearchMetadata {
            span_set: Some(set.clone()),
            span_sets: vec![set; spansets],
            ..Default::default()
        }
    }

    #[test]
    fn what_fits_stays_as_it_is() {
        let small = trace(1, 60, "é");
        assert_eq!(shortened(small.clone(), MOST), small);
        // It fits without the copy.
        let twice = shortened(trace(1, 9, &"a".repeat(100_000)), MOST);
        assert_eq!(twice, TraceSearchMetadata { span_set: None, ..trace(1, 9, &"a".repeat(100_000)) });
    }

    #[test]
    fn long_values_are_cut_and_say_so() {
        let cut = shortened(trace(1, 60, &"é".repeat(50_000)), MOST);
        assert!(cut.encoded_len() <= MOST);
        let spans = &cut.span_sets[0].spans;
        assert_eq!(spans.len(), 60);
        let Some(Value::StringValue(text)) = &spans[0].attributes[0].value.as_ref().unwrap().value else {
            panic!("{:?}", spans[0]);
        };
        assert!(text.len() > 10_000 && text.ends_with("é… (cut, 100000 bytes)"), "{}", text.len());
    }

    #[test]
    fn lists_without_end_are_cut() {
        let mut large = trace(3000, 20, "abc");
        let stats = ServiceStats { span_count: 1, error_count: 0 };
        large.service_stats = (0..100_000).map(|number| (format!("service {number}"), stats)).collect();
        let cut = shortened(large, MOST);
        assert!(cut.encoded_len() <= MOST && !cut.span_sets[0].spans.is_empty());
        assert_eq!(cut.span_sets[0].matched, 20, "it still says how many there are");
        let endless = TraceSearchMetadata {
            service_stats: [("a".repeat(2 * MOST), stats)].into(),
            root_trace_name: "b".repeat(2 * MOST),
            ..trace(1, 1, "c")
        };
        assert!(shortened(endless, MOST).encoded_len() <= MOST);
    }
}

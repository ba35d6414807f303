//! Splits streamed answers into messages of less than 1 MiB: the default limit of clients is 4 MiB. Instant
//! answers use all of that, because clients do not join their messages.
//! Owns: where an answer is split, and which items are left out because they are larger than a message.
//! Guarantee: at least one message, each with the metrics and, if the answer has them, status and text.

use prost::Message;
use vivace_proto::parts;
use vivace_proto::tempopb::{
    InstantSeries, PartialStatus, QueryInstantResponse, QueryRangeResponse, SearchResponse,
    SearchTagValuesResponse, SearchTagValuesV2Response, SearchTagsResponse, SearchTagsV2Response,
    SearchTagsV2Scope, TimeSeries,
};

use super::shorten_trace::shortened;

const MESSAGE_BYTES: usize = 1 << 20;
/// The largest message that clients accept by default.
const CLIENT_MESSAGE_BYTES: usize = 4 << 20;
/// Bytes for the items of a message; the rest is for metrics, status and text.
const ITEMS_BYTES: usize = MESSAGE_BYTES - (16 << 10);
/// Tag and length of an item.
const ITEM_FRAME_BYTES: usize = 16;

/// Traces; one that is larger than a message is shortened.
pub(crate) fn split_traces(response: SearchResponse) -> Vec<SearchResponse> {
    let SearchResponse { traces, metrics } = response;
    let traces = traces.into_iter().map(|trace| shortened(trace, ITEMS_BYTES - ITEM_FRAME_BYTES));
    let (chunks, _) = chunks(traces, Message::encoded_len);
    chunks.into_iter().map(|traces| SearchResponse { traces, metrics }).collect()
}

/// Series; clients merge their samples again.
pub(crate) fn split_range(response: QueryRangeResponse) -> Vec<QueryRangeResponse> {
    let QueryRangeResponse { series, metrics, mut status, mut message, step } = response;
    let (chunks, left_out) = chunks(series.into_iter().flat_map(split_series), Message::encoded_len);
    if left_out > 0 {
        add_reason(
            &mut status,
            &mut message,
            &format!("{left_out} series are missing: their labels take more than 1 MiB"),
        );
    }
    let chunks = chunks.into_iter();
    chunks
        .map(|series| QueryRangeResponse { series, metrics, status, message: message.clone(), step })
        .collect()
}

/// Values of series. Clients show the last message only, so it has all series if they fit. Otherwise it has the first
/// ones, and all messages are marked as partial.
pub(crate) fn split_instant(mut response: QueryInstantResponse) -> Vec<QueryInstantResponse> {
    if response.encoded_len() <= CLIENT_MESSAGE_BYTES {
        return vec![response];
    }
    let mut series = std::mem::take(&mut response.series);
    let text = format!(
        "these are not all of the {} series, for a message of a stream takes 4 MiB; ask /api/metrics/query for them, or for fewer by topk()",
        series.len()
    );
    add_reason(&mut response.status, &mut response.message, &text);
    let room = CLIENT_MESSAGE_BYTES.saturating_sub(response.encoded_len());
    // With its tag and length.
    let bytes_of = |series: &InstantSeries| {
        let bytes = series.encoded_len();
        1 + prost::length_delimiter_len(bytes) + bytes
    };
    series.retain(|series| bytes_of(series) <= room);
    let chunks = parts::chunks(series, room, bytes_of).into_iter().rev();
    chunks.map(|series| QueryInstantResponse { series, ..response.clone() }).collect()
}

/// Names of tags.
pub(crate) fn split_names_v1(response: SearchTagsResponse) -> Vec<SearchTagsResponse> {
    let SearchTagsResponse { tag_names, metrics } = response;
    let (chunks, _) = chunks(tag_names, String::len);
    chunks.into_iter().map(|tag_names| SearchTagsResponse { tag_names, metrics }).collect()
}

/// Names of tags; a scope may continue in the next message.
pub(crate) fn split_names_v2(response: SearchTagsV2Response) -> Vec<SearchTagsV2Response> {
    let SearchTagsV2Response { scopes, metrics } = response;
    let parts = scopes.into_iter().flat_map(|SearchTagsV2Scope { name, tags }| {
        let (chunks, _) = chunks(tags, String::len);
        chunks.into_iter().map(move |tags| SearchTagsV2Scope { name: name.clone(), tags })
    });
    let (chunks, _) = chunks(parts, Message::encoded_len);
    chunks.into_iter().map(|scopes| SearchTagsV2Response { scopes, metrics }).collect()
}

/// Values of a tag.
pub(crate) fn split_values_v1(response: SearchTagValuesResponse) -> Vec<SearchTagValuesResponse> {
    let SearchTagValuesResponse { tag_values, metrics } = response;
    let (chunks, _) = chunks(tag_values, String::len);
    chunks.into_iter().map(|tag_values| SearchTagValuesResponse { tag_values, metrics }).collect()
}

/// Values of a tag with their types.
pub(crate) fn split_values_v2(response: SearchTagValuesV2Response) -> Vec<SearchTagValuesV2Response> {
    let SearchTagValuesV2Response { tag_values, metrics } = response;
    let (chunks, _) = chunks(tag_values, Message::encoded_len);
    chunks.into_iter().map(|tag_values| SearchTagValuesV2Response { tag_values, metrics }).collect()
}

/// The items of each message, and the number of items that are larger than a message.
fn chunks<T>(items: impl IntoIterator<Item = T>, bytes_of: impl Fn(&T) -> usize) -> (Vec<Vec<T>>, usize) {
    let bytes_of = |item: &T| bytes_of(item) + ITEM_FRAME_BYTES;
    let mut left_out = 0;
    let small = items.into_iter().filter(|item| {
        let fits = bytes_of(item) <= ITEMS_BYTES;
        left_out += usize::from(!fits);
        fits
    });
    let chunks = parts::chunks(small, ITEMS_BYTES, bytes_of);
    (chunks, left_out)
}

/// Splits a series that is larger than a message into several with the same labels, unless the labels alone are too
/// large.
fn split_series(series: TimeSeries) -> Vec<TimeSeries> {
    let most = ITEMS_BYTES - ITEM_FRAME_BYTES;
    if series.encoded_len() <= most {
        return vec![series];
    }
    let TimeSeries { labels, samples, exemplars } = series;
    let labels_bytes: usize = labels.iter().map(|label| label.encoded_len() + ITEM_FRAME_BYTES).sum();
    let items = samples.iter().map(Message::encoded_len).chain(exemplars.iter().map(Message::encoded_len));
    let largest = items.max().unwrap_or(0) + ITEM_FRAME_BYTES;
    let each = most.saturating_sub(labels_bytes) / largest;
    if each == 0 {
        return vec![TimeSeries { labels, samples, exemplars }];
    }
    let samples = samples.chunks(each).map(|samples| (samples.to_vec(), Vec::new()));
    let exemplars = exemplars.chunks(each).map(|exemplars| (Vec::new(), exemplars.to_vec()));
    let parts = samples.chain(exemplars);
    parts.map(|(samples, exemplars)| TimeSeries { labels: labels.clone(), samples, exemplars }).collect()
}

/// Adds a reason why the answer is incomplete.
fn add_reason(status: &mut i32, message: &mut String, why: &str) {
    *status = PartialStatus::Partial.into();
    if !message.is_empty() {
        message.push_str("; ");
    }
    message.push_str(why);
}

#[cfg(test)]
mod tests {
    use vivace_proto::otlp::common::KeyValue;
    use vivace_proto::tempopb::{Exemplar, Sample, TagValue};
    use vivace_testkit::attribute;

    use super::*;

    fn label(text: String) -> Vec<KeyValue> {
        vec![attribute("span.url", text)]
    }

    fn check<M: Message>(messages: &[M], count: usize) {
        assert_eq!(messages.len(), count);
        for message in messages {
            assert!(message.encoded_len() < MESSAGE_BYTES, "{}", message.encoded_len());
        }
    }

    #[test]
    fn tags_go_in_several_messages() {
        let texts: Vec<String> = (0..10_200).map(|number| format!("{number:0>500}")).collect();
        let response = SearchTagsResponse { tag_names: texts.clone(), metrics: None };
        let messages = split_names_v1(response);
        check(&messages, 6);
        assert!(messages.into_iter().flat_map(|message| message.tag_names).eq(texts.clone()));
        let response = SearchTagValuesResponse { tag_values: texts.clone(), metrics: None };
        let messages = split_values_v1(response);
        check(&messages, 6);
        assert!(messages.into_iter().flat_map(|message| message.tag_values).eq(texts.clone()));
        let value = |value: &String| TagValue { r#type: "string".into(), value: value.clone() };
        let tag_values: Vec<_> = texts.iter().map(value).collect();
        let messages = split_values_v2(SearchTagValuesV2Response { tag_values, metrics: None });
        check(&messages, 6);
        assert!(
            messages.into_iter().flat_map(|message| message.tag_values).map(|it| it.value).eq(texts.clone())
        );
        let scope =
            |name: &str, tags: &[String]| SearchTagsV2Scope { name: name.into(), tags: tags.to_vec() };
        let scopes = vec![scope("resource", &texts[..10]), scope("span", &texts[10..])];
        let messages = split_names_v2(SearchTagsV2Response { scopes, metrics: None });
        check(&messages, 6);
        let scopes: Vec<_> = messages.into_iter().flat_map(|message| message.scopes).collect();
        assert!(scopes.iter().map(|scope| &*scope.name).eq(["resource"].into_iter().chain(["span"; 6])));
        assert!(scopes.into_iter().flat_map(|scope| scope.tags).eq(texts));
        check(&split_names_v1(SearchTagsResponse::default()), 1);
    }

    #[test]
    fn the_last_message_of_an_instant_query_has_the_first_series() {
        let series = |number: usize| InstantSeries { labels: label(format!("{number:0>500}")), value: 1.0 };
        let response =
            |count| QueryInstantResponse { series: (0..count).map(series).collect(), ..Default::default() };
        let each = response(1).encoded_len();
        let fitting = CLIENT_MESSAGE_BYTES / each;
        assert_eq!(split_instant(response(fitting)), [response(fitting)]);
        let all = fitting + 1;
        let messages = split_instant(response(all));
        let [rest, last] = &messages[..] else { panic!("{} messages", messages.len()) };
        assert!((CLIENT_MESSAGE_BYTES - each..=CLIENT_MESSAGE_BYTES).contains(&last.encoded_len()));
        assert!(last.series.iter().chain(&rest.series).eq(&response(all).series));
        assert!(messages.iter().all(|message| message.status == PartialStatus::Partial as i32));
        assert!(last.message.contains(&format!("not all of the {all} series")), "{}", last.message);
    }

    #[test]
    fn an_instant_series_that_no_message_holds_is_left_out() {
        let series = |bytes: usize| InstantSeries { labels: label("a".repeat(bytes)), value: 1.0 };
        let all = vec![series(CLIENT_MESSAGE_BYTES), series(2 << 20)];
        let messages = split_instant(QueryInstantResponse { series: all, ..Default::default() });
        let [only] = &messages[..] else { panic!("{} messages", messages.len()) };
        assert!(only.series == [series(2 << 20)] && only.status == PartialStatus::Partial as i32);
    }

    #[test]
    fn a_long_series_goes_on_in_the_next_message() {
        let samples: Vec<_> = (1..=10_000).map(|at| Sample { value: 1.5, timestamp_ms: at }).collect();
        let exemplar = |at| Exemplar { labels: label("e".repeat(90)), value: 1.0, timestamp_ms: at };
        let exemplars: Vec<_> = (1..=10_000).map(exemplar).collect();
        let labels = label("a".repeat(400_000));
        let one =
            TimeSeries { labels: labels.clone(), samples: samples.clone(), exemplars: exemplars.clone() };
        let endless = TimeSeries { labels: label("b".repeat(2 << 20)), ..TimeSeries::default() };
        let response = QueryRangeResponse { series: vec![one, endless], ..Default::default() };
        let messages = split_range(response);
        check(&messages, messages.len());
        assert!(messages.iter().all(|message| message.message.starts_with("1 series are missing")));
        let series: Vec<_> = messages.into_iter().flat_map(|message| message.series).collect();
        assert!(series.len() > 1 && series.iter().all(|series| series.labels == labels));
        assert!(series.iter().flat_map(|series| &series.samples).eq(&samples));
        assert!(series.iter().flat_map(|series| &series.exemplars).eq(&exemplars));
    }
}

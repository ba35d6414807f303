//! Tests of the generated spans.

use std::collections::{BTreeSet, HashSet};

use vivace_model::partition_of;

use super::*;
use crate::stack::month::team::Shape;
use crate::stack::month::untidy::has_failed;

const TEAM: Team = Team { shape: Shape::Shop, rate: 8, hours: 24, days: 30 };
const START: u64 = MIDNIGHT - 10 * 3600;

/// The spans of partition 1 that arrive in these seconds since `START`, with the names of their services.
fn spans_during(arrivals: &Arrivals, seconds: Range<u64>) -> Vec<(String, Span)> {
    let period = Period { seconds: START + seconds.start..START + seconds.end, level: 0, traffic_start: 0 };
    let mut records = Vec::new();
    let count = arrivals.during(&period, Partition(1), |record| records.extend(record));

    let spans = decode(&records).unwrap();
    assert_eq!(count, spans.len() as u64);
    spans
}

#[test]
fn periods_divide_the_same_spans_and_some_of_their_traces() {
    let arrivals = Arrivals::new(TEAM);
    let parts: Vec<_> = (0..30).map(|part| spans_during(&arrivals, 120 * part..120 * (part + 1))).collect();

    assert_eq!(parts.concat(), spans_during(&arrivals, 0..3600));

    let traces = |spans: &[(String, Span)]| -> HashSet<_> {
        spans.iter().map(|(_, span)| span.trace_id.clone()).collect()
    };
    assert!(parts.windows(2).any(|pair| !traces(&pair[0]).is_disjoint(&traces(&pair[1]))));
}

#[test]
fn spans_have_the_rate_and_ids_of_their_own() {
    let spans = spans_during(&Arrivals::new(TEAM), 0..4 * 3600);
    let roots: Vec<_> =
        spans.iter().map(|(_, span)| span).filter(|span| span.parent_span_id.is_empty()).collect();

    assert!((27_000..30_500).contains(&spans.len()), "{} spans", spans.len());
    assert_eq!(spans.iter().map(|(_, span)| &span.span_id).collect::<HashSet<_>>().len(), spans.len());
    for (_, span) in &spans {
        assert_eq!(partition_of(span.trace_id.first_chunk().unwrap(), PARTITIONS), Partition(1));
        assert!(span.events.iter().all(|event| event.time_unix_nano == span.end_time_unix_nano));
    }

    let requests: Vec<_> = roots.iter().filter_map(|root| string(&root.attributes, "request.id")).collect();
    assert!(requests.len() > 1500);
    assert_eq!(requests.iter().collect::<HashSet<_>>().len(), requests.len());

    let failed: HashSet<_> =
        spans.iter().filter(|(_, span)| has_failed(span)).map(|(_, span)| &span.trace_id).collect();
    assert!((roots.len() / 200..roots.len() / 50).contains(&failed.len()), "{} traces failed", failed.len());
}

#[test]
fn the_wide_shape_has_300_services_of_at_most_100_operations() {
    let spans = spans_during(&Arrivals::new(Team { shape: Shape::Wide, ..TEAM }), 0..4 * 3600);

    let mut operations = BTreeMap::<_, BTreeSet<_>>::new();
    for (service, span) in spans {
        operations.entry(service).or_default().insert(span.name);
    }

    // So few templates miss some services.
    assert!((280..=300).contains(&operations.len()), "{} services", operations.len());
    assert!(operations.values().all(|names| names.len() <= 100));
}

//! The records that arrive in a partition during a period.
//! Owns: when traces begin, how long they take, which of their spans are late or lost, and batches.
//! Guarantee: a trace depends only on its partition and number, so each of its spans arrives in exactly one period.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use prost::{DecodeError, Message};
use vivace_model::Partition;
use vivace_model::time_units::{DAY, HOUR, MINUTE, SECOND};
use vivace_proto::otlp::trace::{ResourceSpans, Span, TracesData};

use super::pods::{CLOCK_ERROR, Pod, UPLOAD_DELAY_SECONDS_MAX};
use super::team::{MIDNIGHT, PARTITIONS, Period, Team};
use super::templates::{Ids, Template, TemplateSpan, Templates, put_field};
use super::untidy::string;
use crate::stack::dice::Dice;

const ROOTLESS_ONE_IN: u64 = 200;
/// These traces are slower by a factor with a Pareto distribution.
const SLOW_ONE_IN: u64 = 50;
const SLOW_FACTOR_MAX: f64 = 500.0;
const LONG_ONE_IN: u64 = 100_000;
const LONG_MIN: u64 = 10 * MINUTE;
const LONG_MAX: u64 = 50 * MINUTE;
const LATE_CONSUMERS_ONE_IN: u64 = 20;
const CONSUMER_DELAY_MAX: u64 = 40 * MINUTE;
/// Early today, these traces come from machines whose clocks have started in 1970. The copied day has none: its copies
/// would be scanned for the empty days of the month.
const UNSET_CLOCKS_ONE_IN: u64 = 10_000;
const UNSET_CLOCKS_DURING: Range<u64> = MIDNIGHT * SECOND..MIDNIGHT * SECOND + 30 * MINUTE;
/// Before the copied day, each partition has about one root in this time that claims to have taken hours. So the
/// slowest traces of a month are not in the copies, where a search would read each of them again and again.
const OVERLONG_ROOT_EVERY: u64 = 5 * MINUTE;
const OVERLONG_MIN: u64 = LONG_MAX + CONSUMER_DELAY_MAX;
/// All spans of a trace arrive within this time.
const ARRIVAL_MAX: u64 = LONG_MAX + CONSUMER_DELAY_MAX + UPLOAD_DELAY_SECONDS_MAX * SECOND;

const SCHEMA_URL: &str = "https://opentelemetry.io/schemas/1.37.0";
/// The numbers of fields in OTLP: `TracesData.resource_spans`, `ResourceSpans.scope_spans`, `ScopeSpans.spans`.
const RESOURCE_SPANS_FIELD: u32 = 1;
const SCOPE_SPANS_FIELD: u32 = 2;
const SPANS_FIELD: u32 = 2;

/// The traffic of a team.
#[derive(Debug)]
pub(super) struct Arrivals {
    templates: Templates,
    /// Nanoseconds between two traces of a partition.
    trace_interval: u64,
}

/// A copy of a template. Times are nanoseconds.
struct Trace<'a> {
    template: &'a Template,
    /// Decides its ids and pods.
    seed: u64,
    start: u64,
    /// How many times as long as the template it takes.
    stretch: f64,
    consumer_delay: u64,
    /// How far the clocks of all its pods are behind.
    clock_error: u64,
    is_rootless: bool,
    /// How much later than the true one the reported end of its root is.
    root_excess: u64,
}

/// The spans that SDKs have not delivered yet.
#[derive(Default)]
struct Batches {
    /// Encoded spans by the second of their arrival, their pod and their scope.
    spans: BTreeMap<(u64, Pod, usize), Vec<u8>>,
    /// Encoded `ResourceSpans` without spans.
    resources: HashMap<Pod, Vec<u8>>,
}

impl Arrivals {
    pub(super) fn new(team: Team) -> Self {
        let templates = Templates::new(team);
        let seconds = templates.spans_per_trace() * f64::from(PARTITIONS) / team.rate as f64;
        Self { templates, trace_interval: (seconds * SECOND as f64) as u64 }
    }

    /// Passes each record to `receive`, as encoded `TracesData`. Returns the number of their spans.
    pub(super) fn during(
        &self,
        period: &Period,
        partition: Partition,
        mut receive: impl FnMut(Vec<u8>),
    ) -> u64 {
        let period_start = period.seconds.start * SECOND;
        // Not even a wrong clock dates a span before the traffic, where it would belong to another day.
        let first_start = (period.traffic_start * SECOND + CLOCK_ERROR).max(period_start - ARRIVAL_MAX);
        let numbers = first_start.div_ceil(self.trace_interval)
            ..(period.seconds.end * SECOND).div_ceil(self.trace_interval);

        let mut batches = Batches::default();
        let mut encoded = Vec::new();
        let mut spans = 0;
        for number in numbers {
            let trace = self.trace(partition, number);
            if trace.end() + UPLOAD_DELAY_SECONDS_MAX * SECOND < period_start {
                continue;
            }
            batches.deliver(trace.start / SECOND, &self.templates, &mut receive);

            let mut ids = None;
            for span in trace.template.spans.iter().filter(|span| !(span.is_root() && trace.is_rootless)) {
                let pod = Pod::serving(span.service, trace.seed, trace.start);
                let [start, end] = trace.times_of(span);
                let arrival = pod.arrival_second(end);
                if !period.seconds.contains(&arrival) {
                    continue;
                }

                let ids = ids.get_or_insert_with(|| Ids::new(trace.seed, partition));
                let clock_error = trace.clock_error + pod.clock_error();
                let excess = if span.is_root() { trace.root_excess } else { 0 };
                span.encode(ids, start - clock_error, end + excess - clock_error, &mut encoded);
                put_field(
                    batches.spans.entry((arrival, pod, span.scope)).or_default(),
                    SPANS_FIELD,
                    &[&encoded],
                );
                spans += 1;
            }
        }

        batches.deliver(u64::MAX, &self.templates, &mut receive);
        spans
    }

    fn trace(&self, partition: Partition, number: u64) -> Trace<'_> {
        let mut dice = Dice::of(&[partition.0.into(), number]);
        let template = self.templates.pick(&mut dice);
        let start = number * self.trace_interval + dice.below(self.trace_interval);

        let mut stretch = 0.7 + 0.6 * dice.fraction();
        if dice.one_in(SLOW_ONE_IN) {
            stretch *= dice.fraction().powf(-0.8).min(SLOW_FACTOR_MAX);
        }
        if dice.one_in(LONG_ONE_IN) {
            stretch = (LONG_MIN + dice.below(LONG_MAX - LONG_MIN)) as f64 / template.duration as f64;
        }

        let mut consumer_delay = 0;
        if dice.one_in(LATE_CONSUMERS_ONE_IN) {
            consumer_delay = (CONSUMER_DELAY_MAX as f64 * dice.fraction().powi(4)) as u64;
        }

        let mut clock_error = 0;
        if UNSET_CLOCKS_DURING.contains(&start) && dice.one_in(UNSET_CLOCKS_ONE_IN) {
            let uptime = HOUR + dice.below(1000 * HOUR);
            clock_error = start - uptime;
        }

        let is_rootless = dice.one_in(ROOTLESS_ONE_IN);
        let seed = dice.number();

        let mut root_excess = 0;
        if start < MIDNIGHT * SECOND - 2 * DAY && dice.below(OVERLONG_ROOT_EVERY) < self.trace_interval {
            root_excess = OVERLONG_MIN + dice.below(HOUR);
        }
        Trace { template, seed, start, stretch, consumer_delay, clock_error, is_rootless, root_excess }
    }
}

impl Trace<'_> {
    /// The true start and end of a span.
    fn times_of(&self, span: &TemplateSpan) -> [u64; 2] {
        let delay = if span.is_consumed { self.consumer_delay } else { 0 };
        [span.start, span.end].map(|offset| self.start + delay + (offset as f64 * self.stretch) as u64)
    }

    /// No span ends later.
    fn end(&self) -> u64 {
        self.start + self.consumer_delay + (self.template.duration as f64 * self.stretch) as u64
    }
}

impl Batches {
    /// Passes on the batches that have arrived by this second, each as a record.
    fn deliver(&mut self, second: u64, templates: &Templates, receive: &mut impl FnMut(Vec<u8>)) {
        while let Some(batch) = self.spans.first_entry().filter(|batch| batch.key().0 <= second) {
            let ((_, pod, scope), spans) = batch.remove_entry();
            let resource = self.resources.entry(pod).or_insert_with(|| {
                let schema_url = SCHEMA_URL.to_owned();
                ResourceSpans { resource: Some(pod.resource()), scope_spans: Vec::new(), schema_url }
                    .encode_to_vec()
            });

            let mut scope_spans = Vec::new();
            put_field(&mut scope_spans, SCOPE_SPANS_FIELD, &[&templates.scopes[scope], &spans]);
            let mut record = Vec::new();
            put_field(&mut record, RESOURCE_SPANS_FIELD, &[resource, &scope_spans]);
            receive(record);
        }
    }
}

/// The spans of records, each with the name of its service.
pub(super) fn decode(records: &[u8]) -> Result<Vec<(String, Span)>, DecodeError> {
    let mut spans = Vec::new();
    for resource_spans in TracesData::decode(records)?.resource_spans {
        let resource = resource_spans.resource.unwrap_or_default();
        let service = string(&resource.attributes, "service.name").unwrap_or_default();

        let own = resource_spans.scope_spans.into_iter().flat_map(|scope| scope.spans);
        spans.extend(own.map(|span| (service.clone(), span)));
    }
    Ok(spans)
}

#[cfg(test)]
mod tests;

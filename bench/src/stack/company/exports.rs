//! The company's spans in the order in which they arrive. Each pod exports its ended spans every five seconds, so a
//! trace arrives in pieces, and some exports are late.

use std::collections::BTreeMap;
use std::mem;

use vivace_model::time_units::{DAY, SECOND};
use vivace_proto::otlp::collector::trace::ExportTraceServiceRequest;
use vivace_proto::otlp::trace::Span;
use vivace_testkit::of_resource;

use super::services::Pod;
use super::traces;
use crate::Payload;
use crate::stack::dice::Dice;

/// Collectors send requests of about this many spans.
const REQUEST_SPANS: usize = 2000;
/// A long job starts at this interval, in seconds.
const JOB_EVERY_SECONDS: u64 = 10;

/// The traffic.
#[derive(Debug)]
pub(super) struct Exports {
    /// The Unix second whose traces are generated next.
    pub(super) second: u64,
    /// The spans that it has returned.
    pub(super) spans: u64,
    /// The second from which one service is slow.
    pub(super) faulty_since: Option<u64>,
    /// One in this many exports is late; 0: none.
    late_one_in: u64,
    dice: Dice,
    /// The spans that large traces have added beyond the rate.
    surplus: u64,
    /// By the second of their arrival.
    waiting: BTreeMap<(u64, Pod), Vec<Span>>,
}

impl Exports {
    pub(super) fn starting(second: u64, late_one_in: u64) -> Self {
        Self {
            second,
            spans: 0,
            faulty_since: None,
            late_one_in,
            dice: Dice::of(&[]),
            surplus: 0,
            waiting: BTreeMap::new(),
        }
    }

    /// Generates `rate` spans a second until the second `end`, and returns what has arrived by then.
    pub(super) fn until(&mut self, end: u64, rate: u64) -> Payload {
        let mut payload = Payload::default();
        let mut request = ExportTraceServiceRequest::default();
        let mut pushed = 0;

        while self.second < end {
            self.generate_second(rate);
            while let Some(export) = self.waiting.first_entry().filter(|export| export.key().0 <= self.second)
            {
                let ((arrival, pod), spans) = export.remove_entry();
                payload.spans += spans.len();
                request.resource_spans.push(of_resource(pod.attributes(arrival * SECOND / DAY), spans));
                if payload.spans >= pushed + REQUEST_SPANS {
                    payload.push(&mem::take(&mut request));
                    pushed = payload.spans;
                }
            }
        }

        if payload.spans > pushed {
            payload.push(&request);
        }
        self.spans += payload.spans as u64;
        payload
    }

    fn generate_second(&mut self, rate: u64) {
        let is_faulty = self.faulty_since.is_some_and(|since| self.second >= since);
        if self.second.is_multiple_of(JOB_EVERY_SECONDS) && self.surplus < rate {
            let job = traces::generate_job(&mut self.dice, self.second * SECOND);
            self.schedule(job);
        }
        while self.surplus < rate {
            let start = self.second * SECOND + self.dice.below(SECOND);
            let trace = traces::generate(&mut self.dice, start, is_faulty);
            self.schedule(trace);
        }
        self.surplus -= rate;
        self.second += 1;
    }

    fn schedule(&mut self, trace: Vec<(Pod, Span)>) {
        for (pod, span) in trace {
            let arrival = pod.arrival(span.end_time_unix_nano / SECOND, self.late_one_in);
            self.waiting.entry((arrival, pod)).or_default().push(span);
            self.surplus += 1;
        }
    }
}

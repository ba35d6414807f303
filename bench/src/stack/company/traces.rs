//! One trace of the company. Calls branch at random, so most traces are small and a few have thousands of spans.

use std::ops::Range;

use vivace_model::time_units::SECOND;
use vivace_proto::otlp::trace::status::StatusCode;
use vivace_proto::otlp::trace::{Span, Status};
use vivace_testkit::attribute;

use super::services::{FAULTY_SERVICE, Operation, PODS, Pod, SERVICES, TEAMS, popular};
use crate::stack::dice::Dice;

/// The mean spans of a trace, measured over 60,000 of them.
pub(in crate::stack) const SPANS_MEAN: u64 = 61;
/// A trace makes no further calls once it has this many spans.
const SPANS_MAX: usize = 10_000;
/// A request makes at most this many calls.
const FAN_OUT_MAX: u64 = 100;
const FAILURES_ONE_IN: u64 = 500;
/// What the fault adds to each query of its service in production, in nanoseconds.
const FAULT_DELAY: u64 = 300_000_000;

/// The seconds that a long job takes.
const JOB_SECONDS: Range<u64> = 60..600;
/// A long job makes a query at this interval, in seconds.
const JOB_STEP_SECONDS: usize = 10;
const JOB_FAILURES_ONE_IN: u64 = 50;

/// A trace while it is generated.
struct Trace<'a> {
    dice: &'a mut Dice,
    id: Vec<u8>,
    is_staging: bool,
    is_faulty: bool,
    spans: Vec<(Pod, Span)>,
}

/// Where a span is in its trace. A root has the parent 0.
struct Place {
    pod: Pod,
    id: u64,
    parent: u64,
    time: Range<u64>,
}

/// How a request or call has ended.
struct Reply {
    end: u64,
    has_failed: bool,
}

/// The spans of a trace that starts at these Unix nanoseconds.
pub(in crate::stack) fn generate(dice: &mut Dice, start: u64, is_faulty: bool) -> Vec<(Pod, Span)> {
    let service = if dice.one_in(10) { dice.below(SERVICES) } else { popular(dice, TEAMS) };
    let operation = Operation::any_of(service, dice);
    let id = [dice.number().to_be_bytes(), dice.number().to_be_bytes()].concat();

    let mut trace = Trace { id, is_staging: dice.one_in(10), is_faulty, dice, spans: Vec::new() };
    trace.handle(operation, 0, start);
    trace.spans
}

/// The spans of a job that starts at these Unix nanoseconds, and takes minutes. Its steps are sent long before it is.
pub(super) fn generate_job(dice: &mut Dice, start: u64) -> Vec<(Pod, Span)> {
    let operation = Operation::JOB;
    let pod = Pod { service: operation.service, number: 1 + dice.below(PODS - 1) };
    let seconds = JOB_SECONDS.start + dice.below(JOB_SECONDS.end - JOB_SECONDS.start);
    let has_failed = dice.one_in(JOB_FAILURES_ONE_IN);
    let id = [dice.number().to_be_bytes(), dice.number().to_be_bytes()].concat();

    let mut trace = Trace { id, is_staging: false, is_faulty: false, dice, spans: Vec::new() };
    let job = Place { pod, id: trace.span_id(), parent: 0, time: start..start + seconds * SECOND };
    for second in (0..seconds).step_by(JOB_STEP_SECONDS) {
        let began = start + second * SECOND;
        let step = Place { pod, id: trace.span_id(), parent: job.id, time: began..began + trace.work() };
        trace.add(operation.query(), &step, false);
    }
    trace.add(operation.request(has_failed), &job, has_failed);
    trace.spans
}

impl Trace<'_> {
    fn handle(&mut self, operation: Operation, parent: u64, start: u64) -> Reply {
        let number = if self.is_staging { 0 } else { 1 + self.dice.below(PODS - 1) };
        let pod = Pod { service: operation.service, number };
        let id = self.span_id();

        let is_slow = self.is_faulty && !self.is_staging && operation.service == FAULTY_SERVICE;
        let queried = start + self.work() + if is_slow { FAULT_DELAY } else { 0 };
        let place = Place { pod, id: self.span_id(), parent: id, time: start..queried };
        self.add(operation.query(), &place, false);

        let mut reply = Reply { end: queried, has_failed: false };
        for _ in 0..self.fan_out() {
            if let Some(callee) = operation.callee(self.dice).filter(|_| self.spans.len() < SPANS_MAX) {
                let call = self.call(callee, pod, id, queried);
                reply.end = reply.end.max(call.end);
                reply.has_failed |= call.has_failed && self.dice.one_in(2);
            }
        }
        reply.end += self.work();
        reply.has_failed |= self.dice.one_in(FAILURES_ONE_IN);

        let mut span = operation.request(reply.has_failed);
        if parent == 0 {
            span.attributes.push(attribute("request.id", format!("{:x}", self.dice.number())));
        }
        self.add(span, &Place { pod, id, parent, time: start..reply.end }, reply.has_failed);
        reply
    }

    fn call(&mut self, callee: Operation, pod: Pod, parent: u64, start: u64) -> Reply {
        let id = self.span_id();
        let arrival = start + self.work() / 10;
        let handled = self.handle(callee, id, arrival);

        let reply = if callee.is_consumer() { Reply { end: arrival, has_failed: false } } else { handled };
        let place = Place { pod, id, parent, time: start..reply.end };
        self.add(callee.call(reply.has_failed), &place, reply.has_failed);
        reply
    }

    fn add(&mut self, mut span: Span, place: &Place, has_failed: bool) {
        span.trace_id.clone_from(&self.id);
        span.span_id = place.id.to_be_bytes().into();
        if place.parent != 0 {
            span.parent_span_id = place.parent.to_be_bytes().into();
        }
        span.start_time_unix_nano = place.time.start;
        span.end_time_unix_nano = place.time.end;
        if has_failed {
            let message = format!("no connection within {} ms", self.dice.below(9000));
            span.status = Some(Status { code: StatusCode::Error.into(), message });
        }
        self.spans.push((place.pod, span));
    }

    /// The number of calls of a request: about 1.2 on average.
    fn fan_out(&mut self) -> u64 {
        if self.dice.one_in(100) { popular(self.dice, FAN_OUT_MAX) } else { self.dice.below(3) }
    }

    /// Some milliseconds, in nanoseconds, by a Pareto distribution.
    fn work(&mut self) -> u64 {
        (1e6 / self.dice.fraction().sqrt()) as u64
    }

    const fn span_id(&mut self) -> u64 {
        self.dice.number() | 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_traces_are_small_and_some_are_large() {
        let mut dice = Dice::of(&[1]);
        let mut sizes: Vec<usize> = (0..2000).map(|_| generate(&mut dice, 0, false).len()).collect();
        sizes.sort_unstable();

        assert!((40..90).contains(&(sizes.iter().sum::<usize>() / sizes.len())));
        assert!(sizes[1000] < 20 && sizes[1999] > 1000);
    }
}

//! Which spans are requests: those with which work enters a service, once.
//!
//! Servers, consumers and roots usually are. Only a whole trace shows that one is nested in another, or that a span is
//! the top of a trace whose root never arrives. Rollups have no traces, so these exceptions are learned from a sample
//! of each service, and become conditions on the name and the kind of a span.
//!
//! Guarantee: all aggregates of an answer use the same conditions, so a new exception never looks like a change.

mod exceptions;
mod learning;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use vivace_proto::otlp::trace::Span;
use vivace_traceql::ast::{Attribute, Field, FieldExpr};

pub(crate) use self::exceptions::is_poll;
use self::exceptions::{Exception, Operation};
pub(crate) use self::learning::{learn, miscounted};

/// What is known about the requests of some services.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Requests {
    /// Only the services that have any.
    exceptions: BTreeMap<String, Vec<Exception>>,
    /// The services with nested servers that no condition can tell from their requests.
    pub(crate) counted_twice: Vec<String>,
}

impl Requests {
    /// The condition for the requests of all services.
    pub(crate) fn condition(&self) -> FieldExpr {
        usual_with(self.exceptional_spans(true), self.exceptional_spans(false))
    }

    /// The condition for the exceptions of all services that are requests, or for those that are none.
    fn exceptional_spans(&self, are_requests: bool) -> Option<FieldExpr> {
        let conditions = self.exceptions.iter().filter_map(|(service, exceptions)| {
            let of_service = Attribute::service().equals(service.as_str());
            Some(FieldExpr::all([of_service, exceptions::condition(exceptions, are_requests)?]))
        });
        let conditions: Vec<_> = conditions.collect();
        (!conditions.is_empty()).then(|| FieldExpr::any(conditions))
    }

    /// Whether the condition for all services has the names of operations.
    pub(crate) fn have_exceptions(&self) -> bool {
        !self.exceptions.is_empty()
    }

    /// The condition for the requests among the spans of one service.
    pub(crate) fn condition_within(&self, service: &str) -> FieldExpr {
        let exceptions = self.exceptions_of(service);
        usual_with(exceptions::condition(exceptions, true), exceptions::condition(exceptions, false))
    }

    /// The same with the operations that were requests at another time, although their kind says otherwise.
    pub(crate) fn with_tops_of(&self, other: Self) -> Self {
        let mut all = self.exceptions.clone();
        for (service, exceptions) in other.exceptions {
            let is_further = |exception: &Exception| {
                exception.is_request() && !self.exceptions_of(&service).contains(exception)
            };
            all.entry(service.clone()).or_default().extend(exceptions.into_iter().filter(is_further));
        }
        Self { exceptions: learning::most_frequent(all), counted_twice: self.counted_twice.clone() }
    }

    /// Whether a span meets the condition.
    pub(crate) fn include(&self, service: &str, span: &Span) -> bool {
        let is_exception = self.exceptions_of(service).iter().any(|exception| exception.is_about(span));
        Operation::of(span).is_usually_request() != is_exception
    }

    fn exceptions_of(&self, service: &str) -> &[Exception] {
        self.exceptions.get(service).map_or(&[], Vec::as_slice)
    }
}

fn usual_with(added: Option<FieldExpr>, removed: Option<FieldExpr>) -> FieldExpr {
    let usual = FieldExpr::any([FieldExpr::is_request()].into_iter().chain(added));
    FieldExpr::all([usual].into_iter().chain(removed.map(|spans| FieldExpr::Not(Box::new(spans)))))
}

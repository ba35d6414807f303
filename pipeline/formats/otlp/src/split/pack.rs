//! Packs spans into records, in order.

use super::layout::{PlannedMessage, RecordLayout, RecordPlan};
use super::scan::{Scan, SpanPlace};
use super::{RecordLimits, SplitError};
use crate::rejected::{Rejected, RejectedSpan, SpanError};
use crate::wire::varint_len;

/// Bytes of a message as a field with a number below 16.
const fn field_len(message: usize) -> usize {
    1 + varint_len(message as u64) + message
}

/// Bytes around a span that is alone in its record.
#[derive(Clone, Copy, Debug)]
pub(super) struct Alone {
    /// Bytes of the span's scope.
    scope: usize,
    /// Bytes of the span's resource.
    resource: usize,
}

/// Packs spans into records.
#[derive(Debug)]
pub(super) struct Packer<'a> {
    scan: &'a Scan,
    request: &'a [u8],
    limits: RecordLimits,
    layout: RecordLayout,
    /// Bytes of the finished resources of the open record. That record is the last of `layout.records`, and its last
    /// resource and scope are still open.
    closed: usize,
    open: bool,
    total: usize,
}

impl<'a> Packer<'a> {
    /// `rejected` are the spans that were already rejected.
    pub(super) fn new(scan: &'a Scan, request: &'a [u8], limits: RecordLimits, rejected: Rejected) -> Self {
        let layout = RecordLayout { rejected, ..RecordLayout::default() };
        Self { scan, request, limits, layout, closed: 0, open: false, total: 0 }
    }

    /// The scope and resource with only this span.
    #[inline]
    pub(super) fn alone(&self, span: &SpanPlace) -> Alone {
        let place = self.scan.scopes[span.scope as usize];
        let scope = place.header.len() + span.field.len();
        Alone { scope, resource: self.scan.resources[place.resource as usize].len() + field_len(scope) }
    }

    /// The error if the span does not fit into a record of its own.
    #[inline]
    pub(super) fn misfit(&self, span: &SpanPlace, alone: Alone, own_max: usize) -> Option<SpanError> {
        let (bytes, usual_max) = (field_len(alone.resource), self.limits.record_bytes_max);
        // A large resource gets no larger records: each of its small spans would need a copy of it.
        let max = if span.field.len() >= bytes / 2 { own_max.max(usual_max) } else { usual_max };
        (bytes > max).then_some(SpanError::TooLarge { bytes, max })
    }

    /// Adds the span to the rejected ones.
    pub(super) fn reject(&mut self, span: &SpanPlace, error: SpanError) {
        let trace_id = Some(Scan::trace_id(self.request, span));
        let rejected = RejectedSpan { index: span.index as usize, trace_id, error };
        self.layout.rejected.add(rejected, span.field.len());
    }

    /// Adds the span, which fits into a record, to the open record or to a new one.
    pub(super) fn add(&mut self, span: &SpanPlace, alone: Alone) -> Result<(), SplitError> {
        let scope = self.scan.scopes[span.scope as usize];
        let bytes = span.field.len();
        if !self.fits(span, scope.resource, alone) {
            self.close_record()?;
        }
        if !self.open {
            self.open = true;
            let partition = span.partition;
            self.layout.records.push(RecordPlan { partition, bytes: 0, spans: 0, children: 0 });
            self.open_resource(scope.resource);
            self.open_scope(span.scope);
        } else if self.last_resource().source != scope.resource {
            self.close_scope();
            self.close_resource();
            self.open_resource(scope.resource);
            self.open_scope(span.scope);
        } else if self.last_scope().source != span.scope {
            self.close_scope();
            self.open_scope(span.scope);
        }
        let run = self.last_scope_mut();
        run.bytes += bytes;
        run.children += 1;
        self.layout.spans.push(span.field);
        self.last_record_mut().spans += 1;
        Ok(())
    }

    /// Whether the span can go into the open record, if there is one.
    fn fits(&self, span: &SpanPlace, resource: u32, alone: Alone) -> bool {
        if !self.open {
            return true;
        }
        let (last_resource, last_scope) = (self.last_resource(), self.last_scope());
        let bytes = if last_resource.source != resource {
            let finished = last_resource.bytes + field_len(last_scope.bytes);
            self.closed + field_len(finished) + field_len(alone.resource)
        } else if last_scope.source != span.scope {
            let grown = last_resource.bytes + field_len(last_scope.bytes) + field_len(alone.scope);
            self.closed + field_len(grown)
        } else {
            let grown = last_resource.bytes + field_len(last_scope.bytes + span.field.len());
            self.closed + field_len(grown)
        };
        let same_partition = self.layout.records.last().is_some_and(|last| last.partition == span.partition);
        same_partition && bytes <= self.limits.record_bytes_max
    }

    fn open_resource(&mut self, source: u32) {
        let bytes = self.scan.resources[source as usize].len();
        self.layout.resources.push(PlannedMessage { source, bytes, children: 0 });
        self.last_record_mut().children += 1;
    }

    fn open_scope(&mut self, source: u32) {
        let bytes = self.scan.scopes[source as usize].header.len();
        self.layout.scopes.push(PlannedMessage { source, bytes, children: 0 });
        self.last_resource_mut().children += 1;
    }

    fn close_scope(&mut self) {
        let bytes = field_len(self.last_scope().bytes);
        self.last_resource_mut().bytes += bytes;
    }

    fn close_resource(&mut self) {
        self.closed += field_len(self.last_resource().bytes);
    }

    fn close_record(&mut self) -> Result<(), SplitError> {
        self.close_scope();
        self.close_resource();
        self.last_record_mut().bytes = self.closed;
        self.total += self.closed;
        self.closed = 0;
        self.open = false;
        let max = self.limits.output_bytes_max;
        if self.total > max { Err(SplitError::OutputTooLarge { max }) } else { Ok(()) }
    }

    pub(super) fn finish(mut self) -> Result<RecordLayout, SplitError> {
        if self.open {
            self.close_record()?;
        }
        Ok(self.layout)
    }

    fn last_resource(&self) -> &PlannedMessage {
        self.layout.resources.last().expect("an open record has a resource")
    }

    fn last_scope(&self) -> &PlannedMessage {
        self.layout.scopes.last().expect("an open record has a scope")
    }

    fn last_record_mut(&mut self) -> &mut RecordPlan {
        self.layout.records.last_mut().expect("a record is open")
    }

    fn last_resource_mut(&mut self) -> &mut PlannedMessage {
        self.layout.resources.last_mut().expect("an open record has a resource")
    }

    fn last_scope_mut(&mut self) -> &mut PlannedMessage {
        self.layout.scopes.last_mut().expect("an open record has a scope")
    }
}

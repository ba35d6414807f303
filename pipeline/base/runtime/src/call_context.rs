//! Carries the [`TenantContext`] of a query to the stage that works for it, in the metadata of gRPC calls.

use tonic::Request;
use tonic::metadata::{MetadataMap, MetadataValue};
use vivace_compute::TenantContext;

/// It is present if the work has priority.
const PRIORITY_METADATA: &str = "x-vivace-priority";
/// It is present if the caller retries after a shortage of memory.
const RETRIED_METADATA: &str = "x-vivace-retried";

/// A request for work in the current context.
pub fn request_in_context<T>(message: T) -> Request<T> {
    let context = TenantContext::current();
    let mut request = Request::new(message);

    for (key, is_set) in
        [(PRIORITY_METADATA, context.has_priority()), (RETRIED_METADATA, context.is_retried())]
    {
        if is_set {
            request.metadata_mut().insert(key, MetadataValue::from_static("true"));
        }
    }
    request
}

/// The context for the work of a request: that of the caller, if it is in this process.
#[must_use]
pub fn context_of_request(metadata: &MetadataMap, tenant: &str) -> TenantContext {
    let mut context = TenantContext::of(tenant);
    if metadata.contains_key(PRIORITY_METADATA) && !context.has_priority() {
        context = TenantContext::with_priority();
    }
    if metadata.contains_key(RETRIED_METADATA) {
        context = context.retried();
    }
    context
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_process_learns_of_priority_and_retries() {
        let received = |context: TenantContext| {
            let context = context_of_request(context.enter(|| request_in_context(())).metadata(), "a");
            (context.has_priority(), context.is_retried())
        };

        assert_eq!(received(TenantContext::new("a")), (false, false));
        assert_eq!(received(TenantContext::new("a").retried()), (false, true));
        assert_eq!(received(TenantContext::with_priority()), (true, false));
    }
}

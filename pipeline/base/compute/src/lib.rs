//! A compute pool with fair queuing: runs CPU-heavy work off the async threads, and shares processors and permits
//! fairly among tenants.
//! Owns: which thread runs the work, the limit of concurrent work for queries, whose turn it is, and what a job costs
//! in processor time and reads.
//! Does not own: the work, and how many callers [`run`] has.
//! Guarantee: on a single-threaded runtime all work runs in place. Only tests and simulations compute on one, and they
//! have to be reproducible.

mod causes;
mod fair_queue;
mod fair_semaphore;
mod query_threads;
mod read_costs;
mod scratch;
mod setting_error;
mod tenant_context;
mod untyped;
mod work_budget;

use std::future;
use std::panic::resume_unwind;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::spawn_blocking;

use query_threads::run_untyped_for_query;
use untyped::{AnyOutput, AnyWork, typed, untyped};

pub use causes::causes;
pub use fair_semaphore::{FairPermit, FairSemaphore, QueueFull};
pub use query_threads::{ANY_SIZE, ComputeStopped, ComputeThreads, PROCESSORS, run_for_query, thread_nanos};
pub use read_costs::ReadCosts;
pub use scratch::{NoScratch, ScratchMemory, reserve_scratch};
pub use setting_error::SettingError;
pub use tenant_context::TenantContext;
pub use work_budget::{CancelOnDrop, WorkBudget, WorkEnd, WorkMeter};

/// Runs work on a thread of its own. It runs to its end even if the caller is dropped. Within a query, that is a
/// [`TenantContext`], the work takes its turn on the threads of queries, see [`run_for_query`].
///
/// # Panics
/// If the work panics: the panic continues in the caller. Outside of a runtime.
pub async fn run<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    run_over(ANY_SIZE, work).await
}

/// As [`run`], for work that goes through about `bytes`. Small steps of short queries run in place.
///
/// # Panics
/// As [`run`].
pub async fn run_over<T: Send + 'static>(bytes: usize, work: impl FnOnce() -> T + Send + 'static) -> T {
    typed(run_untyped(bytes, untyped(work)).await)
}

async fn run_untyped(bytes: usize, work: AnyWork) -> AnyOutput {
    if is_single_threaded() {
        return work();
    }
    if TenantContext::entered().is_some() {
        return match run_untyped_for_query(bytes, work).await {
            Ok(result) => result,
            // The runtime shuts down.
            Err(ComputeStopped) => future::pending().await,
        };
    }
    match spawn_blocking(work).await {
        Ok(result) => result,
        Err(error) => match error.try_into_panic() {
            Ok(panic) => resume_unwind(panic),
            // The runtime shuts down, and the caller is about to be dropped, too.
            Err(_) => future::pending().await,
        },
    }
}

/// Whether the current runtime has no thread to spare.
fn is_single_threaded() -> bool {
    Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread
}

#[cfg(test)]
mod tests {
    use std::thread;

    #[tokio::test]
    async fn work_runs_in_place_on_a_single_thread() {
        let here = thread::current().id();
        assert_eq!(super::run(|| thread::current().id()).await, here);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn work_leaves_the_async_threads() {
        let here = thread::current().id();
        assert_ne!(super::run(|| thread::current().id()).await, here);
    }

    #[tokio::test(flavor = "multi_thread")]
    #[should_panic(expected = "on purpose")]
    async fn a_panic_continues_in_the_caller() {
        super::run(|| panic!("on purpose")).await
    }
}

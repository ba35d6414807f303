//! The thread pool of queries. Small steps of short queries run in place instead.
//! Owns: the threads, and their priorities. Does not own: the work and its timeout, and who is next (`fair_queue`).
//! Guarantees:
//! - Tenants share the processors fairly. Work does not begin if its caller is gone.
//! - Work of long queries gives way to everything else in the process, even after it has begun.
//! - A turn does not depend on polling: a caller that awaits something else blocks no thread.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, LazyLock};
use std::thread::available_parallelism;

use parking_lot::Mutex;
use rustix::process::{getpriority_process, setpriority_process};
use rustix::time::{ClockId, clock_gettime};
use tokio::runtime::{self, Handle, Runtime};
use tokio::sync::oneshot;
use tracing::warn;

use crate::fair_queue::FairQueue;
use crate::untyped::{AnyOutput, AnyWork, typed, untyped};
use crate::{TenantContext, is_single_threaded};

/// Number of threads if the number of processors is unknown.
const THREADS_DEFAULT: usize = 2;
/// The size of work that may be large.
pub const ANY_SIZE: usize = usize::MAX;
/// A query is short until its work has used this much processor time: 5 ms.
const SHORT_NANOS: u64 = 5_000_000;
/// Work on fewer bytes takes less time than changing threads twice.
const IN_PLACE_BYTES_MAX: usize = 64 << 10;
/// How much nicer threads for long queries are than others: they get a tenth of a processor that both want.
const NICER_BY: i32 = 10;
/// The lowest priority.
const NICE_MAX: i32 = 19;

/// The threads of the process: one per processor.
static PROCESS: LazyLock<ComputeThreads> = LazyLock::new(|| ComputeThreads::new(*PROCESSORS));

/// The processors that the process may use.
pub static PROCESSORS: LazyLock<usize> =
    LazyLock::new(|| available_parallelism().map_or(THREADS_DEFAULT, std::num::NonZero::get));

/// Lends its blocking threads to long queries, and runs no tasks. A thread cannot raise its priority again without
/// privileges, so they serve nothing else.
static FOR_LONG: LazyLock<Runtime> = LazyLock::new(|| {
    let mut threads = runtime::Builder::new_current_thread();
    // A thread inherits the priority of its parent, which may be a low-priority thread itself.
    let nice = nice_for_long();
    threads.thread_name("long-query").on_thread_start(move || set_nice(nice));
    threads.build().expect("without drivers, nothing can fail")
});

/// The runtime shut down before the work was done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the runtime shuts down")]
pub struct ComputeStopped;

/// A bounded number of threads.
#[derive(Clone)]
pub struct ComputeThreads {
    queue: Arc<Mutex<Queue>>,
}

/// Costs are nanoseconds. The number of callers is limited elsewhere.
type Queue = FairQueue<Work>;

type Work = Box<dyn FnOnce() + Send>;

impl std::fmt::Debug for ComputeThreads {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ComputeThreads({} busy)", self.busy())
    }
}

impl ComputeThreads {
    /// The number of threads. While all are busy, there are as many again at most, for tenants that have less than
    /// their share and for short queries.
    #[must_use]
    pub fn new(most: usize) -> Self {
        Self { queue: Arc::new(Mutex::new(Queue::new(most, SHORT_NANOS))) }
    }

    /// The threads that all queries of the process share.
    #[must_use]
    pub fn of_process() -> &'static Self {
        &PROCESS
    }

    /// Busy threads.
    #[must_use]
    pub fn busy(&self) -> usize {
        self.queue.lock().running()
    }

    /// Work that waits for a thread.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.queue.lock().waiting()
    }

    /// Runs work of the current [`TenantContext`] when its turn comes. Work that has begun runs to its end even if the
    /// caller is dropped.
    ///
    /// # Errors
    /// [`ComputeStopped`] when the runtime shuts down.
    ///
    /// # Panics
    /// If the work panics: the panic continues in the caller. Outside of a runtime.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ComputeStopped> {
        if is_single_threaded() {
            return Ok(work());
        }
        let (done, result) = oneshot::channel::<Result<T, Box<dyn Any + Send>>>();
        let _entry = self.submit(Box::new(move || {
            if !done.is_closed() {
                // The caller may have stopped waiting for the result.
                drop(done.send(catch_unwind(AssertUnwindSafe(work))));
            }
        }));
        match result.await {
            Ok(Ok(result)) => Ok(result),
            Ok(Err(panic)) => resume_unwind(panic),
            Err(_) => Err(ComputeStopped),
        }
    }

    /// Runs work in place, on an async thread, if it is small and its query is short. Otherwise returns it, for
    /// [`Self::run`]. `bytes` is about how many the work goes through.
    fn try_in_place<T, W: FnOnce() -> T>(&self, bytes: usize, work: W) -> Result<T, W> {
        let context = TenantContext::current();
        if bytes > IN_PLACE_BYTES_MAX || !self.queue.lock().is_short(&context) {
            return Err(work);
        }
        let begun = thread_nanos();
        let result = work();
        self.queue.lock().count(&context, thread_nanos().saturating_sub(begun));
        Ok(result)
    }

    fn submit(&self, work: Work) -> QueueEntry<'_> {
        let context = TenantContext::current();
        let mut queue = self.queue.lock();
        let number = queue.push(context.clone(), usize::MAX, work);
        let next = Next::begin(&mut queue);
        drop(queue);
        if let Some(next) = next {
            next.worker(&self.queue, &Handle::current()).start();
        }
        QueueEntry { queue: &self.queue, context, number }
    }
}

/// Work whose turn it is.
struct Next {
    context: TenantContext,
    work: Work,
    is_short: bool,
}

impl Next {
    fn begin(queue: &mut Queue) -> Option<Self> {
        let (context, work) = queue.begin()?;
        Some(Self { is_short: queue.is_short(&context), context, work })
    }

    fn worker(self, queue: &Arc<Mutex<Queue>>, runtime: &Handle) -> Worker {
        Worker { queue: Arc::clone(queue), runtime: runtime.clone(), next: Some(self) }
    }
}

/// Works until nothing may begin that its thread is for.
struct Worker {
    queue: Arc<Mutex<Queue>>,
    /// The runtime of the callers.
    runtime: Handle,
    next: Option<Next>,
}

impl Worker {
    /// Starts a thread with the priority for its work. Call it on an async thread: a new thread begins with the
    /// priority of the one that starts it.
    fn start(self) {
        let is_short = self.next.as_ref().is_some_and(|next| next.is_short);
        let threads = if is_short { self.runtime.clone() } else { FOR_LONG.handle().clone() };
        // The worker ends by itself, so its handle is not needed.
        drop(threads.spawn_blocking(move || self.run()));
    }

    /// As [`Self::start`], from any thread.
    #[allow(clippy::disallowed_methods, reason = "it only starts a thread")]
    fn start_from_async(self) {
        drop(self.runtime.clone().spawn(async move { self.start() }));
    }

    fn run(mut self) {
        let runtime = self.runtime.clone();
        let _entered = runtime.enter();
        while let Some(Next { context, work, is_short }) = self.next.take() {
            let begun = thread_nanos();
            context.enter(work);
            let cost = thread_nanos().saturating_sub(begun);
            // If there is no next work, the thread ends under the same lock, so that the next caller starts another
            // one.
            let mut queue = self.queue.lock();
            queue.end(&context, cost);
            let next = Next::begin(&mut queue);
            drop(queue);
            match next {
                Some(next) if next.is_short != is_short => {
                    next.worker(&self.queue, &runtime).start_from_async();
                }
                next => self.next = next,
            }
        }
    }
}

/// A runtime that shuts down may drop a worker unstarted: its queued work is stopped then.
impl Drop for Worker {
    fn drop(&mut self) {
        let Some(next) = self.next.take() else { return };
        let mut queue = self.queue.lock();
        queue.end(&next.context, 0);
        let stopped = if queue.running() == 0 { queue.clear() } else { Vec::new() };
        drop(queue);
        drop(stopped);
    }
}

/// Processor time of this thread, in nanoseconds.
#[must_use]
pub fn thread_nanos() -> u64 {
    let now = clock_gettime(ClockId::ThreadCPUTime);
    u64::try_from(i128::from(now.tv_sec) * 1_000_000_000 + i128::from(now.tv_nsec)).unwrap_or(0)
}

/// The nice value for long queries. Only on Linux does a thread have one of its own.
fn nice_for_long() -> Option<i32> {
    let nice = cfg!(target_os = "linux").then(|| getpriority_process(None))?;
    nice.inspect_err(|error| warn!(%error, "long queries have the same priority as everything else"))
        .ok()
        .map(|nice| nice.saturating_add(NICER_BY).min(NICE_MAX))
}

/// Sets the priority of this thread.
fn set_nice(nice: Option<i32>) {
    if let Some(nice) = nice
        && let Err(error) = setpriority_process(None, nice)
    {
        warn!(%error, nice, "a thread for long queries has the same priority as everything else");
    }
}

/// A place in the queue. When it is dropped, its work is dropped, too, unless it has begun.
struct QueueEntry<'a> {
    queue: &'a Mutex<Queue>,
    context: TenantContext,
    number: u64,
}

impl Drop for QueueEntry<'_> {
    fn drop(&mut self) {
        let removed = self.queue.lock().remove(&self.context, self.number);
        // Dropped outside the lock, as the work's destructors may do anything.
        drop(removed);
    }
}

/// Runs work for a query that goes through about `bytes` ([`ANY_SIZE`] if unknown): on [`ComputeThreads::of_process`],
/// or in place if it is small. The caller runs in the query's [`TenantContext`]: outside of any, the work would count
/// for nobody.
///
/// # Errors
/// As [`ComputeThreads::run`].
///
/// # Panics
/// As [`ComputeThreads::run`].
pub async fn run_for_query<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ComputeStopped> {
    run_untyped_for_query(bytes, untyped(work)).await.map(typed)
}

pub(crate) async fn run_untyped_for_query(bytes: usize, work: AnyWork) -> Result<AnyOutput, ComputeStopped> {
    debug_assert!(
        is_single_threaded() || TenantContext::entered().is_some(),
        "work for a query needs its context"
    );
    let threads = ComputeThreads::of_process();
    match threads.try_in_place(bytes, work) {
        Ok(result) => Ok(result),
        Err(work) => threads.run(work).await,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use futures::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    /// One thread, and none more for short queries.
    fn one_thread() -> ComputeThreads {
        ComputeThreads { queue: Arc::new(Mutex::new(Queue::new(1, 0))) }
    }

    /// Work that says when it begins and ends when it is told to.
    fn blocked() -> (oneshot::Receiver<()>, mpsc::SyncSender<()>, impl FnOnce() + Send + 'static) {
        let (began, begins) = oneshot::channel();
        let (end, ended) = mpsc::sync_channel(1);
        let work = move || {
            began.send(()).expect("the test waits for it");
            ended.recv().expect("the test ends it");
        };
        (begins, end, work)
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn work_waits_for_a_thread_and_gives_it_back_although_nobody_waits() {
        let threads = one_thread();
        let (begins, end, work) = blocked();
        let mut first = Box::pin(threads.run(work));
        tokio::select! {
            _ = &mut first => unreachable!("it is not told to end"),
            began = begins => began.unwrap(),
        }
        assert_eq!(threads.busy(), 1);
        let mut gone =
            Box::pin(threads.run(|| -> u8 { unreachable!("nobody waits for it when its turn comes") }));
        assert!(gone.as_mut().now_or_never().is_none(), "the only thread is taken");
        let mut next = Box::pin(threads.run(|| 7));
        assert!(next.as_mut().now_or_never().is_none());
        assert_eq!(threads.waiting(), 2);
        drop((first, gone));
        assert_eq!(threads.waiting(), 1, "its work is dropped at once, with all that it owns");
        assert_eq!(threads.busy(), 1, "a thread cannot be taken from work that has begun");
        end.send(()).unwrap();
        assert_eq!(next.await.unwrap(), 7);
        while threads.busy() > 0 {
            tokio::task::yield_now().await;
        }
    }

    /// A stream polls several callers in turn, and none of them while it awaits one.
    #[tokio::test(flavor = "multi_thread")]
    async fn a_caller_that_is_not_polled_keeps_no_thread_from_others() {
        let threads = one_thread();
        let (begins, end, work) = blocked();
        let mut first = Box::pin(threads.run(work));
        let mut not_polled = Box::pin(threads.run(|| 1));
        let mut next = Box::pin(threads.run(|| 2));
        assert!(first.as_mut().now_or_never().is_none());
        assert!(not_polled.as_mut().now_or_never().is_none());
        assert!(next.as_mut().now_or_never().is_none());
        begins.await.unwrap();
        end.send(()).unwrap();
        assert_eq!(next.await.unwrap(), 2);
        assert_eq!(not_polled.await.unwrap(), 1, "its result waited for it");
        first.await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_panic_gives_its_thread_back() {
        let threads = one_thread();
        let panicked = AssertUnwindSafe(threads.run(|| -> u8 { panic!("on purpose") })).catch_unwind().await;
        assert_eq!(panicked.unwrap_err().downcast_ref(), Some(&"on purpose"));
        assert_eq!(threads.run(|| 7).await.unwrap(), 7);
    }

    /// Work is charged to its query only after its result was sent.
    #[cfg(target_os = "linux")]
    async fn charged(threads: &ComputeThreads) {
        while threads.busy() > 0 {
            tokio::task::yield_now().await;
        }
    }

    #[cfg(target_os = "linux")]
    #[tokio::test(flavor = "multi_thread")]
    async fn long_queries_give_way_to_everything_else() {
        let nice = || getpriority_process(None).unwrap();
        let usual = nice();
        let threads = ComputeThreads { queue: Arc::new(Mutex::new(Queue::new(1, 1))) };
        let query = TenantContext::new("a");
        assert_eq!(query.clone().run(threads.run(nice)).await, Ok(usual), "it may be short");
        charged(&threads).await;
        let long = (usual + NICER_BY).min(NICE_MAX);
        assert_eq!(query.run(threads.run(nice)).await, Ok(long), "it is not");
        assert_eq!(TenantContext::new("a").run(threads.run(nice)).await, Ok(usual), "another one");
        assert_eq!(nice(), usual);
    }

    /// The thread of a long query finds the work, and no thread for short ones is idle.
    #[cfg(target_os = "linux")]
    #[tokio::test(flavor = "multi_thread")]
    async fn a_short_query_has_the_usual_priority_after_a_long_one() {
        let nice = || getpriority_process(None).unwrap();
        let threads = ComputeThreads { queue: Arc::new(Mutex::new(Queue::new(1, 1))) };
        let long = TenantContext::new("a");
        long.clone().run(threads.run(|| ())).await.unwrap();
        charged(&threads).await;
        let (begins, end_long, work) = blocked();
        let mut running = Box::pin(long.run(threads.run(work)));
        assert!(running.as_mut().now_or_never().is_none());
        begins.await.unwrap();
        let (begins, end_short, work) = blocked();
        let mut short = Box::pin(TenantContext::new("a").run(threads.run(work)));
        assert!(short.as_mut().now_or_never().is_none());
        begins.await.unwrap();
        let mut waiting = Box::pin(TenantContext::new("a").run(threads.run(nice)));
        assert!(waiting.as_mut().now_or_never().is_none());
        assert_eq!((threads.busy(), threads.waiting()), (2, 1));
        end_long.send(()).unwrap();
        assert_eq!(waiting.await, Ok(nice()));
        end_short.send(()).unwrap();
        running.await.unwrap();
        short.await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn small_steps_of_a_short_query_run_in_place() {
        let threads = ComputeThreads { queue: Arc::new(Mutex::new(Queue::new(1, 1_000_000))) };
        let query = TenantContext::new("a");
        let spin = || {
            let begun = thread_nanos();
            while thread_nanos() - begun < 600_000 {}
        };
        assert!(query.enter(|| threads.try_in_place(IN_PLACE_BYTES_MAX + 1, spin)).is_err());
        assert!(query.enter(|| threads.try_in_place(1, spin)).is_ok());
        assert!(query.enter(|| threads.try_in_place(1, spin)).is_ok());
        assert!(query.enter(|| threads.try_in_place(1, spin)).is_err(), "it is short no more");
        assert!(TenantContext::new("a").enter(|| threads.try_in_place(1, spin)).is_ok(), "another one");
        assert_eq!(threads.busy(), 0);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_thread_is_left_for_other_tenants_and_short_queries() {
        let threads = ComputeThreads::new(2);
        let long = TenantContext::new("a");
        let mut ends = Vec::new();
        let mut running = Vec::new();
        for _ in 0..3 {
            let (begins, end, work) = blocked();
            let mut step = Box::pin(long.clone().run(threads.run(work)));
            assert!(step.as_mut().now_or_never().is_none());
            begins.await.unwrap();
            ends.push(end);
            running.push(step);
        }
        assert_eq!(threads.busy(), 3, "one more, as it might have been short");
        let mut next = Box::pin(long.run(threads.run(|| "a")));
        assert!(next.as_mut().now_or_never().is_none());
        assert_eq!(TenantContext::new("b").run(threads.run(|| "b")).await, Ok("b"));
        ends.iter().for_each(|end| end.send(()).unwrap());
        assert_eq!(next.await, Ok("a"));
    }
}

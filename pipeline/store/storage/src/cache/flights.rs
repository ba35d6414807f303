//! Identical reads at the same time share one request.
//! Guarantee: if the caller that reads for the others is cancelled, another one reads. If it is not polled, because its
//! stream waits for something else, the others wait a second at most.

use std::collections::HashMap;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use object_store::path::Path;
use object_store::{Error, Result};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::timeout;
use vivace_compute::ReadCosts;

/// After this time each caller reads for itself.
const SHARED_MAX: Duration = Duration::from_secs(1);

/// The reads that are in progress.
#[derive(Debug, Default)]
pub(super) struct Flights(Mutex<HashMap<Request, Callers>>);

type Request = (Path, Vec<Range<u64>>);
type Flight = OnceCell<SharedResult>;
/// How many share a read.
type Callers = (usize, Arc<Flight>);

/// The result that coalesced requests share; errors cannot be cloned.
#[derive(Clone, Debug)]
enum SharedResult {
    Read(Vec<Bytes>),
    NotFound(String),
    Failed(String),
}

/// A caller's share in a read, left when dropped.
struct Share<'a> {
    flights: &'a Flights,
    request: Request,
}

impl Flights {
    /// The answer of `read`, or of the same read of another caller.
    pub(super) async fn share(
        &self,
        path: &Path,
        ranges: &[Range<u64>],
        read: impl Future<Output = Result<Vec<Bytes>>>,
    ) -> Result<Vec<Bytes>> {
        let request = (path.clone(), ranges.to_vec());
        let flight = self.join(&request);
        let _share = Share { flights: self, request };
        let mut read = pin!(read);
        let mut own = None;
        let for_all = async {
            let result = read.as_mut().await;
            let answer = SharedResult::of(&result);
            own = Some(result);
            answer
        };
        let answer = timeout(SHARED_MAX, flight.get_or_init(|| for_all)).await;
        match (own, answer) {
            (Some(result), _) => result,
            (None, Ok(answer)) => answer.clone().of_others(path),
            (None, Err(_)) => read.await,
        }
    }

    fn join(&self, request: &Request) -> Arc<Flight> {
        let mut flights = self.0.lock();
        let (callers, flight) = flights.entry(request.clone()).or_default();
        *callers += 1;
        Arc::clone(flight)
    }
}

impl SharedResult {
    fn of(result: &Result<Vec<Bytes>>) -> Self {
        match result {
            Ok(parts) => Self::Read(parts.clone()),
            Err(error @ Error::NotFound { .. }) => Self::NotFound(error.to_string()),
            Err(error) => Self::Failed(error.to_string()),
        }
    }

    fn of_others(self, path: &Path) -> Result<Vec<Bytes>> {
        match self {
            Self::Read(parts) => {
                let memory_bytes = parts.iter().map(|part| part.len() as u64).sum();
                ReadCosts { memory_bytes, ..ReadCosts::default() }.add_to_current();
                Ok(parts)
            }
            Self::NotFound(text) => Err(Error::NotFound { path: path.to_string(), source: text.into() }),
            Self::Failed(text) => Err(Error::Generic { store: "shared read", source: text.into() }),
        }
    }
}

impl Drop for Share<'_> {
    fn drop(&mut self) {
        let mut flights = self.flights.0.lock();
        let Some((callers, _)) = flights.get_mut(&self.request) else { return };
        *callers -= 1;
        if *callers == 0 {
            flights.remove(&self.request);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::slice::from_ref;
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::thread;

    use futures::FutureExt;
    use futures::future::join_all;
    use tokio::time::sleep;

    use super::*;

    const RANGES: &[Range<u64>] = &[0..1, 4..5];

    #[tokio::test(start_paused = true)]
    async fn one_reads_for_all_and_another_one_if_it_is_cancelled() {
        let (flights, path, reads) = (Flights::default(), Path::from("a"), AtomicU64::new(0));
        let read = async |result| {
            reads.fetch_add(1, Ordering::Relaxed);
            sleep(SHARED_MAX / 4).await;
            result
        };
        let found = || flights.share(&path, RANGES, read(Ok(vec![Bytes::from_static(b"x")])));
        let missing = || Error::NotFound { path: "a".into(), source: "gone".into() };
        let impatient = timeout(SHARED_MAX / 8, found());
        let (given_up, others) = tokio::join!(impatient, join_all((0..3).map(|_| found())));
        assert!(given_up.is_err());
        assert!(others.into_iter().all(|read| read.unwrap() == ["x"]));
        assert_eq!(reads.swap(0, Ordering::Relaxed), 2);
        let failed = join_all((0..3).map(|_| flights.share(&path, RANGES, read(Err(missing()))))).await;
        assert!(failed.iter().all(|read| matches!(read, Err(Error::NotFound { .. }))), "{failed:?}");
        assert_eq!(reads.load(Ordering::Relaxed), 1);
        assert!(flights.0.lock().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_that_is_not_polled_does_not_stop_the_others() {
        let (flights, path) = (Flights::default(), Path::from("a"));
        let read = async || {
            sleep(SHARED_MAX / 4).await;
            Ok(vec![Bytes::from_static(b"x")])
        };
        let mut not_polled = Box::pin(flights.share(&path, RANGES, read()));
        assert!(futures::poll!(&mut not_polled).is_pending());
        let others = join_all((0..3).map(|_| flights.share(&path, RANGES, read())));
        let others = timeout(2 * SHARED_MAX, others).await.unwrap();
        assert!(others.into_iter().all(|read| read.unwrap() == ["x"]));
        assert_eq!(not_polled.await.unwrap(), ["x"]);
    }

    #[test]
    fn callers_that_end_at_the_same_time_leave_nothing() {
        let (flights, path, begun) = (Flights::default(), Path::from("a"), AtomicU64::new(0));
        let call = || {
            for start in 0..10_000 {
                begun.fetch_add(1, Ordering::Relaxed);
                while begun.load(Ordering::Relaxed) < 2 * (start + 1) {
                    thread::yield_now();
                }
                let range = start..start + 1;
                // Pending if the other one reads.
                drop(flights.share(&path, from_ref(&range), ready(Ok(Vec::new()))).now_or_never());
            }
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| {
                    let _time = runtime.enter();
                    call();
                });
            }
        });
        assert_eq!(flights.0.lock().len(), 0);
    }
}

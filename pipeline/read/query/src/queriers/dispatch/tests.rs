//! Retries of jobs.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::{StreamExt, stream};
use prometheus_client::registry::Registry;
use tonic::{Code, Request, Response, Status};
use vivace_memory::Governor;
use vivace_model::ErrorKind;
use vivace_proto::internal::querier_server::Querier;
use vivace_proto::internal::{JobMetrics, PartStream, SearchJob, SearchJobPart, TraceJob, TraceJobPart};
use vivace_proto::version::refusal;

use crate::memory_budget::MemoryBudget;
use crate::queriers::{Dispatcher, JobFailure, Queriers, WithoutMemory};
use crate::{Metrics, QueryError};

/// A querier whose first answers fail.
struct Flaky {
    attempts: AtomicUsize,
    failures: usize,
    failure: Failure,
}

#[derive(Clone, Copy)]
enum Failure {
    /// The request fails with this code.
    Code(Code),
    /// The querier refuses the version of the request.
    OtherVersion,
    /// After a part, the stream ends.
    CutOff,
    /// After a part, the stream fails.
    Reset,
}

impl Flaky {
    fn new(failures: usize, failure: Failure) -> Arc<Self> {
        Arc::new(Self { attempts: 0.into(), failures, failure })
    }

    fn attempts(&self) -> usize {
        self.attempts.load(Ordering::Relaxed)
    }
}

fn part(text: &'static str, last: bool) -> TraceJobPart {
    let metrics = last.then(JobMetrics::default);
    TraceJobPart { traces_data: text.into(), through_offset: 5, metrics }
}

#[tonic::async_trait]
impl Querier for Flaky {
    type TraceStream = PartStream<TraceJobPart>;
    type SearchStream = PartStream<SearchJobPart>;

    async fn search(&self, _request: Request<SearchJob>) -> Result<Response<Self::SearchStream>, Status> {
        Err(Status::unimplemented("searching"))
    }

    async fn trace(&self, _: Request<TraceJob>) -> Result<Response<Self::TraceStream>, Status> {
        let earlier_attempts = self.attempts.fetch_add(1, Ordering::Relaxed);

        let parts = if earlier_attempts >= self.failures {
            vec![Ok(part("one", false)), Ok(part("two", true))]
        } else {
            match self.failure {
                Failure::Code(code) => return Err(Status::new(code, "not now")),
                Failure::OtherVersion => return Err(refusal("/vivace.internal.v0.Querier/Trace")),
                Failure::CutOff => vec![Ok(part("half", false))],
                Failure::Reset => vec![Ok(part("half", false)), Err(Status::unavailable("reset"))],
            }
        };
        Ok(Response::new(stream::iter(parts).boxed()))
    }
}

fn dispatcher(members: &[&Arc<Flaky>]) -> Dispatcher {
    let members = members.iter().map(|flaky| Arc::clone(flaky) as _).collect();
    let metrics = Metrics::new(&mut Registry::default());
    Dispatcher::new(Queriers::fixed(members), MemoryBudget::new(1 << 20, Governor::unlimited()), metrics, 16)
}

async fn run(dispatcher: &Dispatcher) -> Result<Vec<bytes::Bytes>, JobFailure> {
    let answer = dispatcher.run(&TraceJob::default(), WithoutMemory::Waits).await?;
    assert_eq!(answer.through_offset, 5);
    Ok(answer.parts)
}

#[tokio::test(start_paused = true)]
async fn a_failed_job_is_retried_elsewhere_without_its_partial_answer() {
    for failure in [
        Failure::Code(Code::Unavailable),
        Failure::Code(Code::ResourceExhausted),
        Failure::Code(Code::Unknown),
        Failure::OtherVersion,
        Failure::CutOff,
        Failure::Reset,
    ] {
        let bad = Flaky::new(usize::MAX, failure);
        let good = Flaky::new(0, failure);
        let dispatcher = dispatcher(&[&bad, &good]);

        for _ in 0..4 {
            assert_eq!(run(&dispatcher).await.unwrap(), ["one", "two"]);
        }

        assert_eq!(good.attempts(), 4);
        assert!((1..=4).contains(&bad.attempts()), "{}", bad.attempts());
        assert_eq!(dispatcher.metrics.retries.get(), bad.attempts() as u64);
    }
}

#[tokio::test(start_paused = true)]
async fn the_only_querier_of_our_version_is_found_among_many_others() {
    for failure in [Failure::OtherVersion, Failure::Code(Code::Unimplemented)] {
        let others = [(); 20].map(|()| Flaky::new(usize::MAX, failure));
        let ours = Flaky::new(0, failure);
        let dispatcher = dispatcher(&Vec::from_iter(others.iter().chain([&ours])));

        for _ in 0..10 {
            assert_eq!(run(&dispatcher).await.unwrap(), ["one", "two"]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_querier_of_our_version_each_is_asked_once() {
    let others = [Failure::OtherVersion, Failure::Code(Code::Unimplemented)]
        .map(|failure| Flaky::new(usize::MAX, failure));

    let failure = run(&dispatcher(&others.each_ref())).await.unwrap_err();
    assert!(matches!(failure, JobFailure::Query(QueryError::OtherVersion)));
    assert!(others.iter().all(|other| other.attempts() == 1));
}

#[tokio::test(start_paused = true)]
async fn the_only_querier_is_tried_again_a_few_times() {
    let flaky = Flaky::new(3, Failure::Code(Code::Unavailable));
    assert!(run(&dispatcher(&[&flaky])).await.is_ok());
    assert_eq!(flaky.attempts(), 4);

    let flaky = Flaky::new(4, Failure::Code(Code::Unavailable));
    let failure = run(&dispatcher(&[&flaky])).await.unwrap_err();
    assert!(matches!(failure, JobFailure::Query(QueryError::Job(status)) if status.message() == "not now"));
    assert_eq!(flaky.attempts(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_job_that_may_fail_for_lack_of_memory_tries_each_querier_once() {
    for (without_memory, attempts) in [(WithoutMemory::Fails, 2), (WithoutMemory::Waits, 7)] {
        let [first, second] =
            [(); 2].map(|()| Flaky::new(usize::MAX, Failure::Code(Code::ResourceExhausted)));
        let failure =
            dispatcher(&[&first, &second]).run(&TraceJob::default(), without_memory).await.unwrap_err();

        assert!(matches!(failure, JobFailure::Query(error) if error.lacks_memory()));
        assert_eq!(first.attempts() + second.attempts(), attempts);
        assert!(first.attempts() > 0 && second.attempts() > 0);
    }
}

#[tokio::test(start_paused = true)]
async fn permanent_errors_are_not_retried() {
    for (code, stale) in
        [(Code::FailedPrecondition, true), (Code::InvalidArgument, false), (Code::DataLoss, false)]
    {
        let flaky = Flaky::new(9, Failure::Code(code));
        let failure = run(&dispatcher(&[&flaky])).await.unwrap_err();
        assert_eq!(matches!(failure, JobFailure::Stale(_)), stale, "{code:?}");
        assert_eq!(flaky.attempts(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_querier_a_job_fails() {
    let failure = run(&dispatcher(&[])).await.unwrap_err();
    assert!(matches!(failure, JobFailure::Query(error) if error.kind() == ErrorKind::Unavailable));
}

#[tokio::test(start_paused = true)]
async fn bytes_over_the_budget_are_refused() {
    let flaky = Flaky::new(0, Failure::CutOff);
    let mut dispatcher = dispatcher(&[&flaky]);
    dispatcher.budget = MemoryBudget::new(4, Governor::unlimited());

    let failure = run(&dispatcher).await.unwrap_err();
    assert!(matches!(failure, JobFailure::Query(QueryError::Memory(_))));
    assert_eq!(flaky.attempts(), 1);
}

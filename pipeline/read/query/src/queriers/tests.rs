//! The choice of a querier, and queriers that are gone.

use std::future::ready;
use std::io;

use futures::{StreamExt, stream};
use prometheus_client::registry::Registry;
use tokio::net::TcpSocket;
use tokio::time::Instant;
use tonic::{Request, Response, Status};
use vivace_memory::Governor;
use vivace_proto::internal::querier_server::Querier;
use vivace_proto::internal::{JobMetrics, PartStream, SearchJob, SearchJobPart, TraceJob, TraceJobPart};

use super::member::LoadGuard;
use super::*;
use crate::Metrics;
use crate::memory_budget::MemoryBudget;

enum FakeQuerier {
    Reachable,
    Gone,
}

#[tonic::async_trait]
impl Querier for FakeQuerier {
    type TraceStream = PartStream<TraceJobPart>;
    type SearchStream = PartStream<SearchJobPart>;

    async fn search(&self, _: Request<SearchJob>) -> Result<Response<Self::SearchStream>, Status> {
        Err(Status::unimplemented("searching"))
    }

    async fn trace(&self, _: Request<TraceJob>) -> Result<Response<Self::TraceStream>, Status> {
        let last = TraceJobPart { metrics: Some(JobMetrics::default()), ..TraceJobPart::default() };
        match self {
            Self::Reachable => Ok(Response::new(stream::once(ready(Ok(last))).boxed())),
            Self::Gone => Err(Status::from_error(io::Error::from(io::ErrorKind::TimedOut).into())),
        }
    }
}

fn dispatcher(queriers: Queriers) -> Dispatcher {
    let budget = MemoryBudget::new(1 << 20, Governor::unlimited());
    Dispatcher::new(queriers, budget, Metrics::new(&mut Registry::default()), 16)
}

async fn succeeds(dispatcher: &Dispatcher) -> bool {
    dispatcher.run(&TraceJob::default(), WithoutMemory::Waits).await.is_ok()
}

fn queriers(count: usize) -> Queriers {
    let queriers = Queriers::fixed(Vec::new());
    let member = |number| Member::new(format!("querier-{number}"), Arc::new(FakeQuerier::Reachable));
    queriers.set_members((0..count).map(member).collect());
    queriers
}

#[test]
fn a_block_keeps_its_querier_unless_a_new_one_takes_it() {
    let three = queriers(3);
    let four = queriers(4);
    let querier_of = |queriers: &Queriers, block| queriers.best(Some(block), &[]).unwrap().address.clone();

    let moved: Vec<_> =
        (0..1000).filter(|block| querier_of(&three, *block) != querier_of(&four, *block)).collect();

    assert!((200..300).contains(&moved.len()), "{}", moved.len());
    assert!(moved.iter().all(|block| querier_of(&four, *block) == "querier-3"));
}

#[test]
fn jobs_of_one_block_do_not_pile_up_at_its_querier() {
    let queriers = queriers(4);
    let _jobs: Vec<_> = (0..100).map(|_| LoadGuard::new(&queriers.best(Some(7), &[]).unwrap())).collect();
    assert_eq!(queriers.members.read().iter().map(|member| member.load()).max(), Some(29));
}

#[tokio::test(start_paused = true)]
async fn only_the_first_job_goes_to_a_querier_that_is_gone() {
    let dispatcher =
        dispatcher(Queriers::fixed(vec![Arc::new(FakeQuerier::Gone), Arc::new(FakeQuerier::Reachable)]));

    for _ in 0..20 {
        assert!(succeeds(&dispatcher).await);
    }

    assert_eq!(dispatcher.metrics.retries.get(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_job_waits_for_the_replacement_of_the_last_querier() {
    let dispatcher = dispatcher(Queriers::fixed(vec![Arc::new(FakeQuerier::Gone)]));
    let started = Instant::now();

    let (succeeded, ()) = tokio::join!(succeeds(&dispatcher), async {
        sleep(REPLACEMENT_WAIT / 2).await;
        dispatcher.queriers.set_members(vec![Member::new("new".into(), Arc::new(FakeQuerier::Reachable))]);
    });

    assert!(succeeded);
    assert_eq!(started.elapsed(), REPLACEMENT_WAIT / 2);
}

#[tokio::test(start_paused = true)]
async fn only_the_first_jobs_wait_for_a_replacement_that_does_not_come() {
    let dispatcher = dispatcher(Queriers::fixed(vec![Arc::new(FakeQuerier::Gone)]));

    for wait in [REPLACEMENT_WAIT, Duration::ZERO] {
        let started = Instant::now();
        assert!(!succeeds(&dispatcher).await);
        assert_eq!(started.elapsed().as_secs(), wait.as_secs());
    }
}

#[tokio::test]
async fn a_querier_that_refuses_connections_is_gone_until_it_takes_them_again() {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let names = vec![socket.local_addr().unwrap().to_string()];
    let queriers = Queriers::remote(names, GrpcClient::default());

    queriers.resolve().await;
    assert!(queriers.probe().await, "nothing is known against it");

    let member = queriers.best(None, &[]).unwrap();
    let status = member.service.trace(Request::new(TraceJob::default())).await.err().unwrap();
    assert!(GrpcClient::is_disconnected(&status), "{status:?}");
    queriers.report_loss(&member);
    assert!(!queriers.probe().await);

    let _listener = socket.listen(1).unwrap();
    assert!(queriers.probe().await);
    assert!(!member.is_gone());
}

//! A message waits for its explanation, but not for ever.

use std::sync::OnceLock;

use parking_lot::Mutex;
use tonic::{Request, Response};
use vivace_proto::internal::querier_server::Querier;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{PartStream, QuerierService, SearchJob, SearchJobPart, TraceJob, TraceJobPart};

use super::*;

/// A querier whose first draw of a sample takes a while.
struct SlowDraw {
    querier: OnceLock<QuerierService>,
    delay: Mutex<Option<Duration>>,
}

#[tonic::async_trait]
impl Querier for SlowDraw {
    type TraceStream = PartStream<TraceJobPart>;
    type SearchStream = PartStream<SearchJobPart>;

    async fn search(&self, job: Request<SearchJob>) -> tonic::Result<Response<Self::SearchStream>> {
        let search = job.get_ref().search.clone().unwrap_or_default();
        let is_draw = matches!(search.kind, Some(Kind::Draw(_)));
        let delay = self.delay.lock().take_if(|_| is_draw);

        // The webhook is a real socket, so time runs at all other moments.
        if let Some(delay) = delay {
            tokio::time::pause();
            tokio::time::advance(delay).await;
            tokio::time::resume();

            // Nothing else waits here, and only a wait lets a timeout take effect.
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        self.querier.get().unwrap().search(job).await
    }

    async fn trace(&self, job: Request<TraceJob>) -> tonic::Result<Response<Self::TraceStream>> {
        self.querier.get().unwrap().trace(job).await
    }
}

/// The cause in the message of an outage whose explanation takes this long.
async fn cause_after(delay: Duration) -> String {
    let slow = Arc::new(SlowDraw { querier: OnceLock::new(), delay: Mutex::new(Some(delay)) });
    let options = Options { fake: Some(Arc::clone(&slow) as _), ..Options::default() };
    let spans = spans_of(&[(1.0..40.0, Trouble::DatabaseDown)]);
    let installation = Installation::with(options, spans, NOW.0 - WATCHED * MINUTE).await;
    slow.querier.get_or_init(|| installation.caller.fixture.querier.service());

    installation.watch(&mut [installation.watcher()], 7).await;
    assert_eq!((installation.states(), *slow.delay.lock()), (vec!["open".to_owned()], None));
    installation.messages()[0]["cause"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn the_message_of_a_busy_tenant_has_its_cause() {
    let cause = cause_after(Duration::from_secs(10)).await;
    assert!(cause.contains("pg"), "{cause}");
}

#[tokio::test]
async fn a_message_is_sent_without_a_cause_that_takes_too_long() {
    assert_eq!(cause_after(Duration::from_secs(20)).await, "");
}

//! Opens the object store, and runs its checks at the start. Does not own: the checks (vivace-storage).
//! Guarantee: once the stages run, no refused request ends the process, only a store that cannot keep a ledger.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use object_store::ObjectStore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use vivace_ledger::{ledger_folder, write_blocks_readme};
use vivace_model::Random;
use vivace_runtime::{Dependency, Readiness, SharedRegistry, Supervisor};
use vivace_storage::{MonitoredStore, StoreHealth, StoreRequests, check_conditional_writes, lasting_problem};

use crate::settings::{ProcessConfig, Settings};
use crate::stages::StageSpec;

/// How long a start waits for a store. One that refuses this process answers at once.
pub(crate) const ANSWER_WAIT: Duration = Duration::from_secs(5);

/// Clients of the store with connections of their own: one for ingest, and one for queries and merges. Both report to
/// `readiness`.
pub(crate) fn open_stores(
    settings: &Settings,
    readiness: &Readiness,
    registry: &SharedRegistry,
    supervisor: &mut Supervisor,
) -> Result<[Arc<dyn ObjectStore>; 2]> {
    let ProcessConfig { storage_url, data_dir, .. } = &settings.process;
    settings.locations().refuse_old_settings()?;
    let requests = StoreRequests::new(&mut registry.lock());
    let answers =
        Dependency::new("object store", "store", readiness.dependency("store"), &mut registry.lock());
    let health = StoreHealth::new(&answers, &mut registry.lock());
    let open = || vivace_storage::open_counted(storage_url, data_dir, &requests);
    let probed = open()?;
    let stores =
        [Arc::clone(&probed), open()?].map(|store| Arc::new(MonitoredStore::new(store, health.clone())) as _);
    supervisor.spawn("store-probes", |shutdown| async move {
        shutdown.run_until_cancelled(health.probe(probed.as_ref())).await;
        anyhow::Ok(())
    });
    Ok(stores)
}

/// Asks the store for a listing, before any stage does, if one of `stages` needs the store. Returns whether it answers.
///
/// # Errors
/// When the store can never work, such as without a bucket or with wrong keys. Says what to change. Anything else may
/// pass, and the stages wait for that.
pub(crate) async fn refuse_unusable(stages: &[&StageSpec], store: &dyn ObjectStore) -> Result<bool> {
    if !stages.iter().any(|stage| stage.needs_store) {
        return Ok(false);
    }
    // One folder per topic: a short listing of what must be allowed anyway.
    let listed = timeout(ANSWER_WAIT, store.list_with_delimiter(Some(&ledger_folder()))).await;
    if let Ok(Err(error)) = &listed
        && let Some(problem) = lasting_problem(error)
    {
        bail!(problem.to_owned());
    }
    Ok(matches!(listed, Ok(Ok(_))))
}

/// Checks that the store can store a ledger. Returns whether it has answered in time.
///
/// # Errors
/// When the store lets several writers create one file: they would overwrite each other's ledger entries. Also when
/// it does not know the condition.
pub(crate) async fn refuse_unfit(store: &dyn ObjectStore) -> Result<bool> {
    match timeout(ANSWER_WAIT, check_conditional_writes(store, &Random::from_system())).await {
        Ok(checked) => checked.map(|()| true).map_err(anyhow::Error::msg),
        Err(_) => Ok(false),
    }
}

/// Makes up for [`refuse_unfit`] unless the store `is_fit`, writes blocks/README.txt, and waits for `shutdown`.
///
/// # Errors
/// As [`refuse_unfit`].
pub(crate) async fn check_store(
    store: Arc<dyn ObjectStore>,
    is_fit: bool,
    shutdown: CancellationToken,
) -> Result<()> {
    let check = async {
        if !is_fit {
            let random = Random::from_system();
            check_conditional_writes(store.as_ref(), &random).await.map_err(anyhow::Error::msg)?;
        }
        // The README marks a bucket as used, so it comes last.
        write_blocks_readme(store.as_ref()).await;
        anyhow::Ok(())
    };
    if let Some(checked) = shutdown.run_until_cancelled(check).await {
        checked?;
        shutdown.cancelled().await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::slice;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use axum::Router;
    use axum::http::{Method, StatusCode, Uri};
    use object_store::aws::AmazonS3Builder;
    use object_store::memory::InMemory;
    use object_store::path::Path;
    use object_store::{ObjectStoreExt, RetryConfig};
    use parking_lot::Mutex;
    use tokio::net::TcpListener;
    use tokio::sync::Barrier;
    use vivace_storage::{CHECK_FOLDER, CHECK_WRITERS, ExplainedStore};

    use super::*;
    use crate::stages::STAGES;

    /// The port of a server, and a client of it.
    async fn s3() -> (TcpListener, Arc<dyn ObjectStore>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let store = AmazonS3Builder::new()
            .with_endpoint(format!("http://{}", listener.local_addr().unwrap()))
            .with_allow_http(true)
            .with_access_key_id("test")
            .with_secret_access_key("test")
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
            .with_bucket_name("traces")
            .build()
            .unwrap();
        (listener, Arc::new(ExplainedStore::new(Arc::new(store), "s3://traces")))
    }

    async fn start(store: &Arc<dyn ObjectStore>) -> Result<()> {
        let shutdown = CancellationToken::new();
        let stop = async {
            // The README is written last.
            while store.head(&vivace_ledger::blocks_readme()).await.is_err() {
                tokio::task::yield_now().await;
            }
            shutdown.cancel();
        };
        tokio::join!(check_store(Arc::clone(store), false, shutdown.clone()), stop).0
    }

    #[tokio::test]
    async fn a_store_with_one_winner_is_good_at_each_start() {
        let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
        for _ in 0..2 {
            start(&store).await.unwrap();
        }
        let left = store.list_with_delimiter(Some(&Path::from(CHECK_FOLDER))).await.unwrap();
        assert_eq!(left.objects.len(), 0);
    }

    /// As SeaweedFS 4.09 does, the server refuses writers only if the file was there before they began.
    #[tokio::test]
    async fn a_store_with_several_winners_is_refused_at_each_start() {
        let (listener, store) = s3().await;
        let (files, all_began) =
            (Arc::new(Mutex::new(HashSet::new())), Arc::new(Barrier::new(CHECK_WRITERS)));
        let server = Router::new().fallback(async move |method: Method, uri: Uri| {
            if method != Method::PUT {
                return (StatusCode::NO_CONTENT, [("etag", "\"1\"")]);
            }
            let existed = files.lock().contains(uri.path());
            all_began.wait().await;
            files.lock().insert(uri.path().to_owned());
            (if existed { StatusCode::PRECONDITION_FAILED } else { StatusCode::OK }, [("etag", "\"1\"")])
        });
        let starts = async {
            for _ in 0..2 {
                let check = check_store(Arc::clone(&store), false, CancellationToken::new());
                let refused = check.await.unwrap_err();
                assert!(refused.to_string().contains("If-None-Match"), "{refused}");
            }
        };
        tokio::select! {
            served = async { axum::serve(listener, server).await } => panic!("no store: {served:?}"),
            () = starts => {}
        }
    }

    #[tokio::test]
    async fn a_store_without_a_winner_is_refused_unless_it_has_the_file() {
        for (read_status, is_fit) in [(StatusCode::NOT_FOUND, false), (StatusCode::OK, true)] {
            let (listener, store) = s3().await;
            let server = Router::new().fallback(async move |method: Method| {
                let status =
                    if method == Method::PUT { StatusCode::PRECONDITION_FAILED } else { read_status };
                refusal(status, "")
            });

            let random = Random::from_system();
            let checked = tokio::select! {
                served = async { axum::serve(listener, server).await } => panic!("no store: {served:?}"),
                checked = check_conditional_writes(store.as_ref(), &random) => checked,
            };
            assert_eq!(checked.is_ok(), is_fit, "{checked:?}");
            assert!(
                checked.err().is_none_or(|error| error.to_string().contains("refuses to create a new file"))
            );
        }
    }

    /// The answer of a store that refuses a request.
    fn refusal(status: StatusCode, code: &str) -> (StatusCode, [(&'static str, &'static str); 1], String) {
        (status, [("etag", "\"1\"")], format!("<Error><Code>{code}</Code></Error>"))
    }

    #[tokio::test]
    async fn a_store_that_can_never_work_ends_the_start_of_all_who_need_it() {
        let (listener, store) = s3().await;
        let server = Router::new().fallback(async || refusal(StatusCode::NOT_FOUND, "NoSuchBucket"));
        let starts = async {
            let mut started = Vec::new();
            for stage in STAGES {
                match refuse_unusable(slice::from_ref(stage), store.as_ref()).await {
                    Ok(_) => started.push(stage.name),
                    Err(error) => {
                        let error = error.to_string();
                        assert!(error.contains("VIVACE_STORAGE_URL \"s3://traces\""), "{error}");
                    }
                }
            }
            assert_eq!(started, ["distributor"], "it needs only the log");
            assert!(refuse_unusable(STAGES, store.as_ref()).await.is_err());
        };
        tokio::select! {
            served = async { axum::serve(listener, server).await } => panic!("no store: {served:?}"),
            () = starts => {}
        }
    }

    /// The store forbids the files of the first attempt, and accepts all of the second, which is the only error.
    #[tokio::test]
    async fn a_refused_check_does_not_end_a_process_that_runs() {
        let (listener, store) = s3().await;
        let requests = Arc::new(AtomicUsize::new(0));
        let seen = Arc::clone(&requests);
        let server = Router::new().fallback(async move || {
            if seen.fetch_add(1, Ordering::Relaxed) < CHECK_WRITERS {
                refusal(StatusCode::FORBIDDEN, "AccessDenied")
            } else {
                (StatusCode::OK, [("etag", "\"1\"")], String::new())
            }
        });
        let check = async {
            let error = check_store(store, false, CancellationToken::new()).await.unwrap_err().to_string();
            assert!(error.contains("If-None-Match"), "{error}");
            assert!(requests.load(Ordering::Relaxed) >= 2 * CHECK_WRITERS);
        };
        tokio::select! {
            served = async { axum::serve(listener, server).await } => panic!("no store: {served:?}"),
            () = check => {}
        }
    }

    #[tokio::test]
    async fn a_store_without_conditional_writes_ends_the_start() {
        for (status, code) in [(StatusCode::NOT_IMPLEMENTED, ""), (StatusCode::BAD_REQUEST, "NotImplemented")]
        {
            let (listener, store) = s3().await;
            let server = Router::new().fallback(async move || refusal(status, code));
            let error = tokio::select! {
                served = async { axum::serve(listener, server).await } => panic!("no store: {served:?}"),
                checked = check_store(store, false, CancellationToken::new()) => checked.unwrap_err().to_string(),
            };
            assert!(error.contains("If-None-Match") && error.contains(status.as_str()), "{error}");
        }
    }
}

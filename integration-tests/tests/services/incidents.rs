//! An incident reaches a real Alertmanager and a webhook when it opens and when it ends, also across a restart.

mod upgrades;

use std::ops::Range;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use axum::Router;
use axum::routing::post;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use vivace_integration_tests::{Vivace, VivaceOptions, bounded, eventually, free_port, tool};
use vivace_model::{Clock, SystemClock};
use vivace_testkit::Process;

/// The watcher has a round twice a minute. After a restart, it first waits for the lease to run out.
const LOOK_LIMIT: Duration = Duration::from_secs(180);

type Received = Arc<Mutex<Vec<(String, Value)>>>;

/// Sends a request a second of two operations, for these minutes before `now`. Those of `pay` fail in some minutes.
async fn send(
    vivace: &Vivace,
    service: &str,
    now: u64,
    minutes: Range<u64>,
    failing: Range<u64>,
    names: &[&str],
) -> Result<()> {
    let mut spans = Vec::new();
    for (ago, name) in
        (minutes.start * 60..minutes.end * 60).flat_map(|ago| names.iter().map(move |name| (ago, name)))
    {
        let start = (now - ago - 1) * 1_000_000_000;
        let has_failed = *name == "pay" && failing.contains(&(ago / 60));
        spans.push(json!({
            "traceId": format!("{:032x}", (ago + 1) << 16 | (service.len() << 8 | name.len()) as u64),
            "spanId": "0000000000000001",
            "name": name,
            "kind": 2,
            "startTimeUnixNano": start.to_string(),
            "endTimeUnixNano": (start + 20_000_000).to_string(),
            "status": if has_failed { json!({"code": 2, "message": "<!channel> card declined"}) } else { json!({}) },
        }));
    }

    let resource = json!({"attributes": [{"key": "service.name", "value": {"stringValue": service}}]});
    let request = json!({"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": spans}]}]});
    let url = format!("{}/v1/traces", vivace.otlp_http());
    reqwest::Client::new().post(url).json(&request).send().await?.error_for_status()?;
    Ok(())
}

/// The bodies that a path has got, once there are so many.
async fn bodies(received: &Received, path: &str, count: usize) -> Result<Vec<Value>> {
    let of_path = || async {
        let all = received.lock();
        let bodies: Vec<_> =
            all.iter().filter(|(own, _)| own == path).map(|(_, body)| body.clone()).collect();
        ensure!(bodies.len() >= count, "{path} has got {bodies:?}");
        Ok(bodies)
    };
    eventually(LOOK_LIMIT, of_path).await
}

/// Starts Alertmanager, which passes all alerts on to a URL at once.
fn start_alertmanager(folder: &std::path::Path, port: u16, receiver: &str) -> Result<Process> {
    let config = json!({
        "route": {"receiver": "test", "group_by": ["incident"], "group_wait": "0s", "group_interval": "1s"},
        "receivers": [{"name": "test", "webhook_configs": [{"url": receiver}]}],
    });
    std::fs::write(folder.join("alertmanager.yml"), config.to_string())?;

    // Debian's build reads its templates from `/usr/share`, so it gets mounts of its own.
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--mount", "sh", "-c", r#"mount --bind "$0" /usr/share && exec "$@""#]);
    command.arg(tool("prometheus/usr/share")?).arg(tool("prometheus/usr/bin/prometheus-alertmanager")?);
    command.current_dir(folder).args([
        "--config.file=alertmanager.yml",
        "--storage.path=data",
        "--cluster.listen-address=",
        &format!("--web.listen-address=127.0.0.1:{port}"),
    ]);
    Process::spawn_guarded("Alertmanager", &command, &folder.join("output.log"))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary and Alertmanager"]
async fn an_incident_is_sent_when_it_opens_and_when_it_ends() {
    bounded(3 * LOOK_LIMIT, Box::pin(open_and_end())).await.unwrap();
}

/// Starts a server that notes what is posted to any path. Returns that, its URL, and its task.
async fn start_webhooks() -> Result<(Received, String, JoinSet<std::io::Result<()>>)> {
    let received = Received::default();
    let noted = Arc::clone(&received);
    let note = async move |uri: axum::http::Uri, body: String| {
        noted.lock().push((uri.path().to_owned(), serde_json::from_str(&body).unwrap_or_default()));
    };

    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    let mut server = JoinSet::new();
    server.spawn(axum::serve(listener, Router::new().route("/{*path}", post(note))).into_future());
    Ok((received, url, server))
}

async fn open_and_end() -> Result<()> {
    let (received, hooks, _server) = start_webhooks().await?;
    let folder = tempfile::tempdir()?;
    let port = free_port()?;
    let _alertmanager = start_alertmanager(folder.path(), port, &format!("{hooks}/routed"))?;
    let options = VivaceOptions::embedded()
        .blocks_every(Duration::from_secs(1))
        .set("VIVACE_INCIDENTS_ALERTMANAGER_URL", format!("http://127.0.0.1:{port}"))
        .set("VIVACE_INCIDENTS_WEBHOOK_URL", format!("{hooks}/direct"));
    let mut vivace = Vivace::start(options).await?;

    // The spans that show the recovery are held back.
    let now = SystemClock.now().as_secs();
    send(&vivace, "checkout", now, 0..40, 0..0, &["show"]).await?;
    send(&vivace, "checkout", now, 8..40, 8..14, &["pay"]).await?;

    let opened = bodies(&received, "/direct", 1).await?.remove(0);
    ensure!(opened["summary"] == "checkout pay has 100 % errors" && opened["state"] == "open", "{opened}");
    ensure!(opened["cause"].as_str().is_some_and(|cause| cause.contains("card declined")), "{opened}");
    let firing = bodies(&received, "/routed", 1).await?.remove(0);
    ensure!(firing["status"] == "firing" && firing["commonLabels"]["incident"] == opened["id"], "{firing}");
    ensure!(!firing.to_string().contains("<!channel>"), "{firing}");

    has_urgent_incidents(&vivace, 1).await?;

    vivace.sigkill()?;
    vivace.spawn()?;
    vivace.wait_ready().await?;
    send(&vivace, "checkout", now, 0..8, 0..0, &["pay"]).await?;

    let direct = bodies(&received, "/direct", 2).await?;
    ensure!(
        direct.len() == 2 && direct[1]["state"] == "ended" && direct[1]["id"] == opened["id"],
        "{direct:?}"
    );
    let routed = bodies(&received, "/routed", 2).await?;
    ensure!(
        routed[1]["status"] == "resolved" && routed[1]["commonLabels"] == firing["commonLabels"],
        "{routed:?}"
    );

    let tried = vivace.operate(&["notify", "--endpoint", &vivace.api()]).await?;
    let output = String::from_utf8_lossy(&tried.stdout);
    ensure!(tried.status.success() && output.contains("would have sent 1 incident."), "{tried:?}");
    ensure!(bodies(&received, "/routed", 3).await?[2]["commonLabels"]["service"] == "vivace-test");
    Ok(())
}

async fn has_urgent_incidents(vivace: &Vivace, count: usize) -> Result<()> {
    let line = format!(r#"vivace_incidents_open{{tenant="single-tenant",urgent="true"}} {count}"#);
    eventually(LOOK_LIMIT, || async {
        ensure!(vivace.client().get("/metrics").send().await?.text().contains(&line), "no {line}");
        Ok(())
    })
    .await
}

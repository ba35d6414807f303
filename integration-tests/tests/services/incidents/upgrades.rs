//! An upgrade from `VIVACE_PREVIOUS_BINARY` repeats no message, and keeps alerts and ignored errors.
//! Without that variable, the current binary takes both parts.

use std::path::PathBuf;

use super::*;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary"]
async fn no_message_is_repeated() {
    bounded(3 * LOOK_LIMIT, Box::pin(fail_and_upgrade())).await.unwrap();
}

/// Under each version, one more service fails.
async fn fail_and_upgrade() -> Result<()> {
    let (received, hooks, _server) = start_webhooks().await?;
    let options = with_previous_binary()
        .set("VIVACE_INCIDENTS_ALERTMANAGER_URL", &hooks)
        .set("VIVACE_INCIDENTS_WEBHOOK_URL", format!("{hooks}/direct"));
    let mut vivace = Vivace::start(options).await?;

    // The spans reach beyond the end of the test.
    let end = SystemClock.now().as_secs() + 10 * 60;
    let services = ["cart", "orders"];
    for (turn, service) in services.into_iter().enumerate() {
        if turn > 0 {
            upgrade(&mut vivace).await?;
        }
        send(&vivace, service, end, 0..90, 0..20, &["pay"]).await?;

        // The gauge is set when a round has sent all its messages, and has stored that.
        bodies(&received, "/direct", turn + 1).await?;
        has_urgent_incidents(&vivace, turn + 1).await?;

        let messages = bodies(&received, "/direct", 0).await?;
        ensure!(messages.iter().map(|message| &message["service"]).eq(&services[..=turn]), "{messages:?}");
        for message in messages {
            let path = format!("/api/incidents?id={}", message["id"].as_str().unwrap_or_default());
            let found = get(&vivace, &path).await?;
            ensure!(found["incidents"][0]["id"] == message["id"], "{path}: {found}");
        }
    }

    let requests = bodies(&received, "/api/v2/alerts", 2).await?;
    let alerts = requests.iter().filter_map(Value::as_array).flatten();
    let mut labels: Vec<_> = alerts.filter_map(|alert| alert["labels"].as_object().cloned()).collect();
    labels.retain(|labels| labels["service"] == services[0]);
    for labels in &mut labels {
        // Alertmanager ignores empty labels.
        labels.retain(|_, value| value != "");
    }
    labels.dedup();
    ensure!(labels.len() == 1, "the first alert has changed its labels: {labels:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary and Alertmanager"]
async fn an_alert_reaches_alertmanager_and_keeps_its_view() {
    bounded(3 * LOOK_LIMIT, Box::pin(alert_and_upgrade())).await.unwrap();
}

async fn alert_and_upgrade() -> Result<()> {
    let (received, hooks, _server) = start_webhooks().await?;
    let folder = tempfile::tempdir()?;
    let port = free_port()?;
    let _alertmanager = start_alertmanager(folder.path(), port, &format!("{hooks}/routed"))?;
    let options =
        with_previous_binary().set("VIVACE_INCIDENTS_ALERTMANAGER_URL", format!("http://127.0.0.1:{port}"));
    let mut vivace = Vivace::start(options).await?;

    // The requests have always taken 20 ms, so the detector finds nothing.
    send(&vivace, "checkout", SystemClock.now().as_secs() + 10 * 60, 0..40, 0..0, &["pay"]).await?;
    let file = folder.path().join("alerts.yaml");
    let rule = "{name: Slow, query: '{ }', by: [service], measure: p95, above: 10ms, duration: 5m}";
    std::fs::write(&file, format!("alerts: [{rule}]"))?;
    let applied =
        vivace.operate(&["alerts", "apply", &file.to_string_lossy(), "--endpoint", &vivace.api()]).await?;
    ensure!(applied.status.success(), "{applied:?}");

    let firing = bodies(&received, "/routed", 1).await?.remove(0);
    let Value::Object(labels) = &firing["commonLabels"] else { anyhow::bail!("{firing}") };
    ensure!(labels["rule"] == "Slow" && labels["service"] == "checkout", "{firing}");
    ensure!(
        firing["commonAnnotations"]["traces"].as_str().is_some_and(|links| links.contains("/trace/")),
        "{firing}"
    );

    upgrade(&mut vivace).await?;
    let saved = get(&vivace, "/api/saved/views").await?;
    let url = saved["views"][0]["url"].as_str().unwrap_or_default();
    ensure!(saved["views"][0]["damaged"] == false && url.starts_with("search?view=groups"), "{saved}");
    let listed = get(&vivace, "/api/incidents").await?;
    ensure!(listed["message"].is_null(), "{listed}");

    let exported = vivace.operate(&["alerts", "export", "--endpoint", &vivace.api()]).await?;
    ensure!(String::from_utf8_lossy(&exported.stdout).contains("above: '10ms'"), "{exported:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary"]
async fn an_ignored_error_still_mutes_its_incident() {
    bounded(2 * LOOK_LIMIT, Box::pin(ignore_and_upgrade())).await.unwrap();
}

async fn ignore_and_upgrade() -> Result<()> {
    let options = with_previous_binary().set("VIVACE_INCIDENTS_WATCH", "false");
    let mut vivace = Vivace::start(options).await?;

    // The spans reach beyond the end of the test. An error of most requests would be an outage, which is never muted.
    let end = SystemClock.now().as_secs() + 10 * 60;
    send(&vivace, "cart", end, 0..90, 0..20, &["pay", "list", "track"]).await?;
    let kind = get(&vivace, "/api/metrics/errors").await?["groups"][0]["kind"].take();
    let ignore = json!({"action": "ignore", "service": "cart", "errorKind": kind});
    let url = format!("{}/api/answer", vivace.api());
    reqwest::Client::new().post(url).json(&ignore).send().await?.error_for_status()?;

    upgrade(&mut vivace).await?;
    let errors = get(&vivace, "/api/metrics/errors").await?;
    ensure!(errors["groups"][0]["ignored"].is_object(), "{errors}");
    let listed = get(&vivace, "/api/incidents").await?;
    ensure!(
        listed["incidents"][0]["service"] == "cart" && listed["incidents"][0]["muted"] == true,
        "{listed}"
    );
    Ok(())
}

fn with_previous_binary() -> VivaceOptions {
    let previous = std::env::var_os("VIVACE_PREVIOUS_BINARY").map(PathBuf::from);
    VivaceOptions::embedded().blocks_every(Duration::from_secs(1)).binary(previous.as_deref())
}

async fn upgrade(vivace: &mut Vivace) -> Result<()> {
    vivace.sigterm().await?;
    vivace.reconfigure(|options| options.binary(None));
    vivace.spawn()?;
    vivace.wait_ready().await?;
    Ok(())
}

async fn get(vivace: &Vivace, path: &str) -> Result<Value> {
    Ok(serde_json::from_str(&vivace.client().get(path).send().await?.text())?)
}

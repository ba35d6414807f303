//! No output of a process has a secret of its settings.

use std::fs;
use std::path::Path;

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::running::{Running, http, vivace};

const SECRET: &str = "hunter2";

fn variables(data: &Path) -> Vec<String> {
    let listed = String::from_utf8(vivace(data).arg("config").output().unwrap().stdout).unwrap();
    let assignments = listed.lines().filter_map(|line| line.trim_start_matches("# ").split_once('='));
    let names = assignments.map(|(name, _)| name.to_owned());
    names.filter(|name| name.starts_with("VIVACE_") && !name.contains(' ')).collect()
}

/// Most settings refuse these values, so this tries their errors, too.
#[test]
fn no_setting_shows_the_login_the_parameters_or_the_path_of_a_url() {
    let data = tempfile::tempdir().unwrap();
    let variables = variables(data.path());
    assert!(variables.len() > 150, "{variables:?}");

    // That of the log takes the word after `=` for a level, and names it.
    for variable in variables.into_iter().filter(|variable| variable != "VIVACE_LOG_LEVEL") {
        for value in ["https://name:hunter2@localhost/", "https://localhost/hidden-path?p=hunter2"] {
            let output = vivace(data.path()).arg("config").env(&variable, value).output().unwrap();
            let listed = String::from_utf8(output.stdout).unwrap();
            let error = String::from_utf8(output.stderr).unwrap();

            assert!(!listed.contains(SECRET) && !listed.contains("hidden-path"), "{variable}={value}");
            assert!(!error.contains(SECRET), "{variable}={value}: {error}");
        }
    }
}

/// Starts a server that refuses each request, and quotes it. Returns a URL of it with secrets.
async fn echoing_url(tasks: &mut JoinSet<()>) -> String {
    let refuse = async |request: Request| {
        let authorization = request.headers().get("authorization").map(|value| value.to_str().unwrap());
        (StatusCode::FORBIDDEN, format!("{} is not for {authorization:?}", request.uri()))
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/{SECRET}-path?p={SECRET}-value", listener.local_addr().unwrap());
    tasks.spawn(async move { axum::serve(listener, Router::new().fallback(refuse)).await.unwrap() });
    url
}

async fn wait_for_log(process: &mut Running, words: &str) {
    while !process.log().contains(words) {
        process.wait_a_moment().await;
    }
}

async fn assert_nothing_shown(process: &Running) {
    let admin = &process.ports()["admin"].address;
    for page in ["status/config", "status/metrics-generator", "metrics", "ready?detail"] {
        let text = http().get(format!("http://{admin}/{page}")).send().await.unwrap().text().await.unwrap();
        assert!(!text.contains(SECRET), "{page}: {text}");
    }
    assert!(!process.log().contains(SECRET));
}

#[tokio::test]
async fn neither_a_receiver_that_quotes_its_requests_nor_a_folder_shows_a_secret() {
    let data = tempfile::tempdir().unwrap();
    let mut tasks = JoinSet::new();
    let url = echoing_url(&mut tasks).await;

    let mut command = vivace(data.path());
    command.env("VIVACE_METRICS_GENERATOR_REMOTE_WRITE_URL", &url);
    command.env("VIVACE_METRICS_GENERATOR_REMOTE_WRITE_BEARER_TOKEN", format!("{SECRET}-token"));
    command.env("VIVACE_QUERY_FRONTEND_HISTORY_URL", &url);
    command.env("VIVACE_QUERY_FRONTEND_HISTORY_UNTIL", "2026-01-01T00:00:00Z");
    command.env("VIVACE_TRACING_ENDPOINT", &url);
    Running::start(&mut command).await.stop().await;

    // Release 0.7 was killed while it wrote its first checkpoint.
    let receivers = data.path().join("store/metrics-generator/vivace.spans");
    let old_folder = receivers.join(url["http://".len()..].replace([':', '/', '?', '='], "-")).join("0");
    fs::create_dir_all(&old_folder).unwrap();
    fs::write(old_folder.join("tick-00000000000000000001.json#1"), "").unwrap();

    let mut process = Running::start(&mut command).await;
    let span = json!({
        "traceId": "1".repeat(32), "spanId": "1".repeat(16), "name": "work",
        "startTimeUnixNano": "1780000000000000000", "endTimeUnixNano": "1780000001000000000"
    });
    process.send_spans(&json!({"resourceSpans": [{"scopeSpans": [{"spans": [span]}]}]})).await;
    wait_for_log(&mut process, "samples refused by a receiver").await;

    for path in [&format!("/api/v2/traces/{}", "2".repeat(32)), "/api/status"] {
        let answer = process.get(path).await.unwrap().text().await.unwrap();
        assert!(!answer.contains(SECRET), "{answer}");
    }
    assert_nothing_shown(&process).await;
    let names: Vec<_> = fs::read_dir(receivers).unwrap().map(|folder| folder.unwrap().file_name()).collect();
    assert!(names.len() == 1 && !names[0].to_string_lossy().contains(SECRET), "{names:?}");
}

#[tokio::test]
async fn an_identity_provider_or_a_destination_that_fails_shows_no_secret() {
    let data = tempfile::tempdir().unwrap();
    let mut tasks = JoinSet::new();
    let url = echoing_url(&mut tasks).await;

    let mut command = vivace(data.path());
    command.env("VIVACE_ACCESS_MODES", "jwt").env("VIVACE_ACCESS_JWT_KEYS", &url);
    command.env("VIVACE_ACCESS_JWT_ISSUER", &url).env("VIVACE_ACCESS_JWT_AUDIENCE", "vivace");
    let mut process = Running::launch(&mut command, "127.0.0.1:0");
    wait_for_log(&mut process, "the keys of tokens cannot be read").await;
    assert!(!process.log().contains(SECRET));

    let mut notify = vivace(data.path());
    notify.arg("notify").env("VIVACE_ENDPOINT", &url[..url.find(SECRET).unwrap()]);
    for destination in ["SLACK", "WEBHOOK", "ALERTMANAGER"] {
        notify.env(format!("VIVACE_INCIDENTS_{destination}_URL"), &url);
    }
    notify.env("VIVACE_INCIDENTS_WEBHOOK_HEADERS", format!("Authorization=Bearer {SECRET}-token"));

    let output = tokio::process::Command::from(notify).output().await.unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(said.matches("is not for").count() == 3 && !said.contains(SECRET), "{said}");
}

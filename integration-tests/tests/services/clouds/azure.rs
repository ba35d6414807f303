//! Azurite, Microsoft's emulator, with one container. It checks signatures, but ignores where a listing starts.

use std::process::Command;
use std::sync::Arc;

use anyhow::{Result, ensure};
use axum::http::Request;
use object_store::azure::{AzureAuthorizer, MicrosoftAzureBuilder};
use object_store::client::{HttpClient, HttpRequestBody};
use object_store::prefix::PrefixStore;
use vivace_integration_tests::{VivaceOptions, free_port, tool};
use vivace_testkit::Process;

use super::{Bucket, LIMIT};

const ACCOUNT: &str = "vivace";
/// "a key for tests"
const KEY: &str = "YSBrZXkgZm9yIHRlc3Rz";

/// The bucket, and what must live as long.
pub(super) async fn start() -> Result<(Bucket, impl Sized)> {
    let (folder, port) = (tempfile::tempdir()?, free_port()?.to_string());
    let mut command = Command::new(tool("node/bin/node").unwrap_or_else(|_| "node".into()));
    command.arg(tool("azurite/node_modules/.bin/azurite-blob")?).current_dir(&folder);
    command.args([
        "--blobHost",
        "127.0.0.1",
        "--blobPort",
        &port,
        "--inMemoryPersistence",
        "--disableTelemetry",
    ]);
    command.env("AZURITE_ACCOUNTS", format!("{ACCOUNT}:{KEY}"));
    let mut process = Process::spawn_guarded("Azurite", &command, &folder.path().join("log"))?;
    process.printed("successfully listens", LIMIT).await?;

    let endpoint = format!("http://127.0.0.1:{port}/{ACCOUNT}");
    let store = MicrosoftAzureBuilder::new().with_endpoint(endpoint.clone()).with_allow_http(true);
    let store = store.with_account(ACCOUNT).with_access_key(KEY).with_container_name("traces").build()?;
    let mut create =
        Request::put(format!("{endpoint}/traces?restype=container")).body(HttpRequestBody::empty())?;
    AzureAuthorizer::new(&*store.credentials().get_credential().await?, ACCOUNT)
        .try_authorize(&mut create)?;
    let status = HttpClient::new(reqwest::Client::new()).execute(create).await?.status();
    ensure!(status.is_success(), "the container is refused with {status}");

    let options = VivaceOptions::embedded()
        .set("VIVACE_STORAGE_URL", "az://traces/prod")
        .set("AZURE_STORAGE_ENDPOINT", endpoint)
        .set("AZURE_ALLOW_HTTP", "true")
        .set("AZURE_STORAGE_ACCOUNT_NAME", ACCOUNT)
        .set("AZURE_STORAGE_ACCOUNT_KEY", KEY);
    Ok((Bucket { options, store: Arc::new(PrefixStore::new(store, "prod")) }, (process, folder)))
}

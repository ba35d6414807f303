//! Starts an S3 server on loopback.

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use axum::http::Request;
use object_store::ObjectStore;
use object_store::aws::{AmazonS3Builder, AwsAuthorizer, AwsCredential};
use object_store::client::HttpClient;
use object_store::prefix::PrefixStore;
use tempfile::TempDir;
use vivace_testkit::Process;

use crate::bounded::eventually;
use crate::ports::free_port;
use crate::settings::loopback;
use crate::tools::tool;

const BUCKET: &str = "traces";
const ACCESS_KEY: &str = "vivace";
const SECRET_KEY: &str = "vivace-secret";
const START_LIMIT: Duration = Duration::from_secs(60);

/// A MinIO server on loopback with one bucket.
#[derive(Debug)]
pub struct S3Server {
    process: Process,
    _folder: TempDir,
    port: u16,
}

impl S3Server {
    /// Starts the server and makes the bucket.
    ///
    /// # Errors
    /// When the tools are missing or the server does not start.
    pub async fn start() -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        let port = free_port()?;
        // A folder of the server is a bucket.
        let data = folder.path().join("data");
        std::fs::create_dir_all(data.join(BUCKET))?;
        let mut command = Command::new(tool("minio/bin/minio")?);
        command.args(["server", "--quiet", "--address", &loopback(port)]).arg(data);
        command.envs([("MINIO_ROOT_USER", ACCESS_KEY), ("MINIO_ROOT_PASSWORD", SECRET_KEY)]);
        command.env("MINIO_BROWSER", "off");
        let process = Process::spawn_guarded("the S3 server", &command, &folder.path().join("s3.log"))?;
        let mut server = Self { process, _folder: folder, port };
        let bucket = server.store("")?;
        eventually(START_LIMIT, || async { Ok(bucket.list_with_delimiter(None).await?) }).await?;
        server.process.running()?;
        eprintln!("s3: server answers on {}", server.endpoint());
        Ok(server)
    }

    /// Lets requests without a signature do everything in the bucket.
    ///
    /// # Errors
    /// When the server refuses.
    pub async fn open_to_all(&self) -> anyhow::Result<()> {
        let policy = serde_json::json!({"Version": "2012-10-17", "Statement": [{
            "Effect": "Allow", "Principal": "*", "Action": "s3:*",
            "Resource": [format!("arn:aws:s3:::{BUCKET}"), format!("arn:aws:s3:::{BUCKET}/*")],
        }]});
        let mut request =
            Request::put(format!("{}/{BUCKET}?policy", self.endpoint())).body(policy.to_string().into())?;
        let keys = AwsCredential { key_id: ACCESS_KEY.into(), secret_key: SECRET_KEY.into(), token: None };
        AwsAuthorizer::new(&keys, "s3", "us-east-1").try_authorize(&mut request, None)?;
        let status = HttpClient::new(reqwest::Client::new()).execute(request).await?.status();
        anyhow::ensure!(status.is_success(), "the policy is refused with {status}");
        Ok(())
    }

    /// `http://host:port`
    #[must_use]
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Where Vivace is to keep its data: `s3://bucket/prefix`.
    #[must_use]
    pub fn url(&self, prefix: &str) -> String {
        format!("s3://{BUCKET}/{prefix}")
    }

    /// The server's process.
    pub const fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// The variables that lead an S3 client to this server.
    #[must_use]
    pub fn environment(&self) -> Vec<(String, String)> {
        Self::environment_at(&self.endpoint())
    }

    /// The variables that lead an S3 client to this server by way of `endpoint` (`http://host:port`).
    #[must_use]
    pub fn environment_at(endpoint: &str) -> Vec<(String, String)> {
        [
            ("AWS_ENDPOINT", endpoint.to_owned()),
            ("AWS_ALLOW_HTTP", "true".to_owned()),
            ("AWS_REGION", "us-east-1".to_owned()),
            ("AWS_ACCESS_KEY_ID", ACCESS_KEY.to_owned()),
            ("AWS_SECRET_ACCESS_KEY", SECRET_KEY.to_owned()),
        ]
        .map(|(name, value)| (name.to_owned(), value))
        .to_vec()
    }

    /// A client of what lies under `prefix`.
    ///
    /// # Errors
    /// When the client refuses the address.
    pub fn store(&self, prefix: &str) -> anyhow::Result<Arc<dyn ObjectStore>> {
        let bucket = AmazonS3Builder::new()
            .with_endpoint(self.endpoint())
            .with_allow_http(true)
            .with_region("us-east-1")
            .with_access_key_id(ACCESS_KEY)
            .with_secret_access_key(SECRET_KEY)
            .with_bucket_name(BUCKET)
            .build()?;
        Ok(Arc::new(PrefixStore::new(bucket, prefix)))
    }
}

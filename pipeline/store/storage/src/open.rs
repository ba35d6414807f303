//! The object store that the settings name.
//! Owns: reading its URL, and how often a request is repeated. Does not own: the clouds' `variables`.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AwsCredentialProvider};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, ObjectStoreScheme, RetryConfig};
use reqwest::Url;
use vivace_model::{SettingError, has_credentials};

use crate::address::{LOCAL_FOLDER, STORAGE_URL, folder_of, local, variables_of};
use crate::credentials;
use crate::explained::ExplainedStore;
use crate::remote::RemoteStore;
use crate::requests::{CountingConnector, StoreRequests};
use crate::tagged::TaggedStore;
use crate::variables::{AWS, AZURE, Cloud, GOOGLE, Variable, of_process};

/// How often a request is repeated before its error comes out, and for how long. Stages try again by themselves, for
/// ever; a request that took minutes to fail would keep them from noticing that the store is down, and from stopping.
const RETRIES_MAX: usize = 5;
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);
/// Where the address of a server belongs.
const SERVER: &str = "the address of an S3 server belongs in AWS_ENDPOINT";
const GOOGLE_CREDENTIAL_TYPES: &str = "GOOGLE_APPLICATION_CREDENTIALS must be the key of a service account, or unset on \
                                       GKE; workload identity federation and impersonation are not supported";

type Result<T> = std::result::Result<T, StorageError>;

/// Why a store cannot be opened. The text says what to change.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// The settings name no store that can be used.
    #[error("{0}")]
    Settings(String),
    /// An attempt failed.
    #[error("{attempt}")]
    Failed {
        /// What was attempted, and failed.
        attempt: String,
        /// Why.
        source: Box<dyn Error + Send + Sync>,
    },
}

impl StorageError {
    /// Adds what was attempted to an error.
    fn failed<E: Into<Box<dyn Error + Send + Sync>>>(attempt: impl Into<String>) -> impl FnOnce(E) -> Self {
        |source| Self::Failed { attempt: attempt.into(), source: source.into() }
    }
}

/// How the client of a bucket is set up.
pub(crate) struct Client {
    /// What messages call the URL of the store.
    pub(crate) url_name: &'static str,
    pub(crate) variables: Vec<Variable>,
    pub(crate) requests: StoreRequests,
    pub(crate) retry: RetryConfig,
    /// The timeout of a request unless a variable sets one. `None` is the library's 30 s.
    pub(crate) timeout: Option<&'static str>,
}

impl Default for Client {
    fn default() -> Self {
        let retry =
            RetryConfig { max_retries: RETRIES_MAX, retry_timeout: RETRY_TIMEOUT, ..RetryConfig::default() };
        Self {
            url_name: STORAGE_URL,
            variables: of_process(),
            requests: StoreRequests::default(),
            retry,
            timeout: None,
        }
    }
}

/// Opens the store at `url`, or a folder below `data_dir` if it is empty.
///
/// # Errors
/// Says what is wrong with the setting `VIVACE_STORAGE_URL`, the variables of its cloud, or the folder.
pub fn open(url: &str, data_dir: &Path) -> Result<Arc<dyn ObjectStore>> {
    open_counted(url, data_dir, &StoreRequests::default())
}

/// As [`open`], and counts the requests.
///
/// # Errors
/// As [`open`].
pub fn open_counted(url: &str, data_dir: &Path, requests: &StoreRequests) -> Result<Arc<dyn ObjectStore>> {
    let store = open_plain(url, data_dir, &Client { requests: requests.clone(), ..Client::default() })?;
    Ok(Arc::new(ExplainedStore::new(store, url)))
}

pub(crate) fn open_plain(url: &str, data_dir: &Path, client: &Client) -> Result<Arc<dyn ObjectStore>> {
    if url.is_empty() {
        return folder(&data_dir.join(LOCAL_FOLDER));
    }

    let url_name = client.url_name;
    check_url_as(url_name, url).map_err(StorageError::Settings)?;
    if let Some(path) = folder_of(url) {
        // A typing mistake, or a volume that is not mounted: a fresh store there would look as if all data were gone.
        if !path.is_dir() {
            return Err(StorageError::Settings(format!(
                "{url_name} {url:?}: there is no folder {}; create it or mount it first",
                path.display()
            )));
        }
        return folder(&path);
    }
    let parsed = Url::parse(url).map_err(StorageError::failed(opening(url_name, url)))?;
    let (scheme, prefix) =
        ObjectStoreScheme::parse(&parsed).map_err(StorageError::failed(opening(url_name, url)))?;
    let store = shared(RemoteStore::new(cloud(&scheme, url, client)?, client.requests.hedges()));
    Ok(if prefix.as_ref().is_empty() { store } else { Arc::new(PrefixStore::new(store, prefix)) })
}

/// Sets a builder of the library up by the variables that it knows.
macro_rules! built {
    ($builder:expr, $url:expr, $variables:expr, $client:expr) => {{
        let builder = $builder
            .with_url($url)
            .with_http_connector(CountingConnector($client.requests.clone()))
            .with_retry($client.retry.clone());
        let timeout = $client.timeout.map(|timeout| ("timeout".to_owned(), timeout.to_owned()));
        let builder = timeout.iter().chain($variables.iter()).fold(builder, |builder, (name, value)| {
            match name.to_ascii_lowercase().parse() {
                Ok(key) => builder.with_config(key, value),
                Err(_) => builder,
            }
        });
        builder.build()
    }};
}

fn cloud(scheme: &ObjectStoreScheme, url: &str, client: &Client) -> Result<Arc<dyn ObjectStore>> {
    let url_name = client.url_name;
    let of = |cloud: Cloud| cloud.select(&client.variables).map_err(StorageError::Settings);
    let built = match scheme {
        ObjectStoreScheme::AmazonS3 => {
            let variables = of(AWS)?;
            if let Err(problem) = credentials::check_aws(&variables)
                && !credentials::is_anonymous(&variables)
            {
                return Err(StorageError::Settings(format!(
                    "{url_name} is in S3, but {problem}; for a bucket that is open to all AWS_SKIP_SIGNATURE=true"
                )));
            }
            match built!(AmazonS3Builder::new(), url, variables, client).map(shared) {
                Ok(store) => Ok(TaggedStore::around(store, &variables).map_err(StorageError::Settings)?),
                failed => failed,
            }
        }
        ObjectStoreScheme::GoogleCloudStorage => {
            // Bulk deletes use Google's JSON API. An endpoint may have only the XML API, which all else uses.
            let builder = GoogleCloudStorageBuilder::new().with_disable_bulk_delete(true);
            match built!(builder, url, of(GOOGLE)?, client) {
                Err(error) if error.to_string().contains("unknown variant") => {
                    return Err(StorageError::failed(GOOGLE_CREDENTIAL_TYPES)(error));
                }
                built => built.map(shared),
            }
        }
        ObjectStoreScheme::MicrosoftAzure => {
            let variables = of(AZURE)?;
            credentials::check_azure(&variables).map_err(|problem| {
                StorageError::Settings(format!("{url_name} is in Azure, but {problem}"))
            })?;
            built!(MicrosoftAzureBuilder::new(), url, variables, client).map(shared)
        }
        _ => return Err(StorageError::Settings(unknown(url_name, url))),
    };
    let variables = variables_of(url, ["AWS_*", "GOOGLE_*", "AZURE_*"]);
    built.map_err(StorageError::failed(format!("{} with the variables {variables}", opening(url_name, url))))
}

fn shared(store: impl ObjectStore) -> Arc<dyn ObjectStore> {
    Arc::new(store)
}

fn opening(url_name: &str, url: &str) -> String {
    format!("failed to open {url_name} {url:?}")
}

/// The credentials that a store in S3 would have, for other services of AWS. Temporary ones renew themselves.
///
/// # Errors
/// Says what is wrong with the variables `AWS_*`.
pub fn aws_credentials(region: &str) -> Result<AwsCredentialProvider> {
    let client = Client::default();
    let mut variables = AWS.select(&client.variables).map_err(StorageError::Settings)?;
    credentials::check_aws(&variables).map_err(StorageError::Settings)?;
    // With S3 Express, the library requires the name of a real bucket.
    variables.retain(|(name, _)| !name.eq_ignore_ascii_case("AWS_S3_EXPRESS"));
    // The library has credentials only as a part of a store. This one gets no request.
    let store = built!(AmazonS3Builder::new().with_region(region), "s3://unused", variables, client);
    Ok(Arc::clone(store.map_err(StorageError::failed("failed to use the variables AWS_*"))?.credentials()))
}

/// Refuses a URL that names no store, or has a secret in it: it is shown by logs and by `/status/config`.
///
/// # Errors
/// What to do instead. The text does not repeat the secret.
pub fn check_url(url: &str) -> std::result::Result<(), SettingError> {
    check_url_as(STORAGE_URL, url).map_err(SettingError::from)
}

fn check_url_as(url_name: &str, url: &str) -> std::result::Result<(), String> {
    if url.is_empty() {
        return Ok(());
    }
    if let Some(path) = url.strip_prefix("file://") {
        return match folder_of(url) {
            Some(folder) if folder.is_absolute() => Ok(()),
            _ => Err(format!(
                "{url_name} {url:?} names a host, not a folder: three slashes come before the path, as in \
                 file:///{path}"
            )),
        };
    }
    let Ok(parsed) = Url::parse(url) else { return Err(unknown(url_name, url)) };
    // In Azure's URLs the user is the container.
    let azure = ["az", "adl", "azure", "abfs", "abfss"].contains(&parsed.scheme());
    let credentials = if azure { parsed.password().is_some() } else { has_credentials(url) };
    if credentials || parsed.query().is_some() {
        return Err(format!(
            "{url_name} must not have credentials or parameters in it; use the variables AWS_*, GOOGLE_* and AZURE_*"
        ));
    }
    let bucket = azure || ["s3", "s3a", "gs"].contains(&parsed.scheme());
    if bucket && !parsed.has_host() {
        let scheme = parsed.scheme();
        return Err(format!("{url_name} {url:?} names no bucket: it must be {scheme}://bucket/folder"));
    }
    if bucket && parsed.port().is_some() {
        let scheme = parsed.scheme();
        return Err(format!("{url_name} {url:?} has a port, not {scheme}://bucket/folder; {SERVER}"));
    }
    if bucket || parsed.scheme() == "https" { Ok(()) } else { Err(unknown(url_name, url)) }
}

/// The message for a URL that is invalid, or of no known store.
fn unknown(url_name: &str, url: &str) -> String {
    // A mistyped URL could contain a secret.
    let shown = if url.contains(['@', '?']) { String::new() } else { format!(" {url:?}") };
    let is_server = url.starts_with("http://") || url.starts_with("https://");
    let server = if is_server { format!("; {SERVER}") } else { String::new() };
    format!("{url_name}{shown} must begin with s3://, gs://, az:// or file:///{server}")
}

/// As [`open`], for read-only commands: a missing folder is not created.
///
/// # Errors
/// As [`open`], and if there is no such folder.
pub fn open_existing(url: &str, data_dir: &Path) -> Result<Arc<dyn ObjectStore>> {
    require_folder(url, data_dir)?;
    open(url, data_dir)
}

pub(crate) fn require_folder(url: &str, data_dir: &Path) -> Result<()> {
    if let Some(folder) = local(url, data_dir)
        && !folder.is_dir()
    {
        return Err(StorageError::Settings(format!("there is no folder {}", folder.display())));
    }
    Ok(())
}

/// The prefix of the paths of blocks, for other programs.
///
/// # Errors
/// If there is no such folder.
pub fn base(url: &str, data_dir: &Path) -> Result<String> {
    let Some(folder) = local(url, data_dir) else { return Ok(url.to_owned()) };
    let found = folder.canonicalize();
    let folder = found.map_err(StorageError::failed(format!("failed to find {}", folder.display())))?;
    Ok(folder.display().to_string())
}

/// A folder of this machine. Files are synced: a ledger entry must not survive a power cut that its block did not.
fn folder(path: &Path) -> Result<Arc<dyn ObjectStore>> {
    std::fs::create_dir_all(path)
        .map_err(StorageError::failed(format!("failed to create {}", path.display())))?;
    let store = LocalFileSystem::new_with_prefix(path)
        .map_err(StorageError::failed(format!("failed to open {}", path.display())))?;
    Ok(Arc::new(store.with_fsync(true)))
}

#[cfg(test)]
mod tests {
    use object_store::ObjectStoreExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    fn client(variables: &[Variable]) -> Client {
        Client { variables: variables.to_vec(), ..Client::default() }
    }

    #[test]
    fn secrets_in_the_url_are_refused_and_not_repeated() {
        for url in [
            "s3://key:secret@bucket/prefix",
            "s3://key@bucket",
            "az://container/?sig=secret",
            "https://account.blob.core.windows.net/c?sv=1&sig=secret",
            "az://container:secret@account/x",
        ] {
            let error = check_url(url).unwrap_err().to_string();
            assert!(error.starts_with("VIVACE_STORAGE_URL must not have credentials"), "{error}");
            assert!(!error.contains("secret") && !error.contains("key"), "{error}");
        }
        for url in ["s3://bucket/prefix", "abfss://container@account.dfs.core.windows.net/x", "file:///a", ""]
        {
            assert_eq!(check_url(url), Ok(()), "{url}");
        }
    }

    #[test]
    fn urls_of_no_store_are_refused() {
        for url in ["bucket", "/traces", "ftp://host/folder", "hunter2:x@bucket"] {
            let error = check_url(url).unwrap_err().to_string();
            assert!(error.ends_with("must begin with s3://, gs://, az:// or file:///"), "{error}");
            assert_eq!(error.contains(url), !url.contains('@'), "{error}");
        }
    }

    #[test]
    fn a_url_names_a_bucket_and_no_server() {
        for url in ["s3:///traces", "gs:///traces", "az:///traces", "s3://", "s3:/bucket"] {
            let error = check_url(url).unwrap_err().to_string();
            assert!(
                error.contains("names no bucket: it must be ") && error.contains("://bucket/folder"),
                "{error}"
            );
        }
        for url in ["s3://minio:9000/traces", "http://minio:9000/traces"] {
            assert!(check_url(url).unwrap_err().to_string().ends_with(SERVER), "{url}");
        }
        let error = open("https://minio:9000/traces", Path::new("")).unwrap_err().to_string();
        assert!(error.ends_with(SERVER), "{error}");
    }

    #[test]
    fn a_missing_account_is_one_of_the_variables() {
        let opened = cloud(&ObjectStoreScheme::MicrosoftAzure, "az://traces", &client(&[]));
        let error = opened.unwrap_err().to_string();
        assert!(error.ends_with("\"az://traces\" with the variables AZURE_*"), "{error}");
    }

    #[test]
    fn federated_credentials_of_google_get_advice() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, r#"{"type": "external_account"}"#).unwrap();
        let variables = [("GOOGLE_APPLICATION_CREDENTIALS".into(), file.path().display().to_string())];
        let opened = cloud(&ObjectStoreScheme::GoogleCloudStorage, "gs://a", &client(&variables));
        assert_eq!(opened.unwrap_err().to_string(), GOOGLE_CREDENTIAL_TYPES);
    }

    /// Refuses one request, and returns its head.
    async fn refuse(listener: &TcpListener) -> String {
        let (mut connection, _) = listener.accept().await.unwrap();
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(connection.read_u8().await.unwrap());
        }
        let answer = b"HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
        connection.write_all(answer).await.unwrap();
        String::from_utf8(head).unwrap()
    }

    #[tokio::test]
    async fn container_apps_of_azure_name_their_token_service() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let service = format!("http://{address}/msi/token");
        let variables = [
            ("AZURE_STORAGE_ACCOUNT_NAME".into(), "a".into()),
            ("AZURE_STORAGE_ENDPOINT".into(), format!("https://{address}")),
            ("IDENTITY_ENDPOINT".into(), service.clone()),
        ];
        let store = cloud(&ObjectStoreScheme::MicrosoftAzure, "az://a", &client(&variables)).unwrap();
        // Before any request, which would otherwise go to the metadata service of the machine.
        assert!(format!("{store:?}").contains(&service));
        let head = tokio::join!(store.list_with_delimiter(None), refuse(&listener)).1;
        assert!(head.starts_with("GET /msi/token?"), "{head}");
    }

    #[test]
    fn a_folder_has_three_slashes() {
        for url in ["file://root/x", "file://localhost.other/x", "file://./x"] {
            let error = check_url(url).unwrap_err().to_string();
            assert!(error.contains(url) && error.contains(&url.replace("//", "///")), "{error}");
        }
        for url in ["file:///root/x", "file://localhost/root/x"] {
            assert_eq!(check_url(url), Ok(()));
            assert_eq!(local(url, Path::new("")), Some("/root/x".into()));
        }
    }

    #[tokio::test]
    async fn files_are_written_with_class_tags_and_encryption() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let variables = [
            ("AWS_ENDPOINT", &*format!("http://{}", listener.local_addr().unwrap())),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_SKIP_SIGNATURE", "true"),
            ("AWS_STORAGE_CLASS", "INTELLIGENT_TIERING"),
            ("AWS_OBJECT_TAGS", "owner=traces, path=a/b"),
            ("AWS_SERVER_SIDE_ENCRYPTION", "aws:kms"),
            ("AWS_SSE_KMS_KEY_ID", "mine"),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()));
        let store = cloud(&ObjectStoreScheme::AmazonS3, "s3://bucket", &client(&variables));
        let (store, path) = (store.unwrap(), "a".into());
        let small = tokio::join!(store.put(&path, "".into()), refuse(&listener)).1;
        let large = tokio::join!(store.put_multipart(&path), refuse(&listener)).1;
        for header in [
            "x-amz-storage-class: INTELLIGENT_TIERING\r",
            "x-amz-tagging: owner=traces&path=a%2Fb\r",
            "x-amz-server-side-encryption: aws:kms\r",
            "x-amz-server-side-encryption-aws-kms-key-id: mine\r",
        ] {
            assert!(small.contains(header) && large.contains(header), "{header}\n{small}\n{large}");
        }
    }

    #[test]
    fn s3_needs_credentials_and_an_address_that_it_can_use() {
        let open = |variables: &[(&str, &str)]| {
            let variables: Vec<_> =
                variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            cloud(&ObjectStoreScheme::AmazonS3, "s3://bucket", &client(&variables))
                .map_err(|error| format!("{error:#}"))
        };
        let error = open(&[("AWS_REGION", "x"), ("AWS_ACCESS_KEY_ID", "")]).unwrap_err();
        assert!(error.contains("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or"), "{error}");
        assert!(open(&[("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "b")]).is_ok());
        assert!(open(&[("AWS_METADATA_ENDPOINT", "http://169.254.169.254")]).is_ok());
        assert!(open(&[("AWS_SKIP_SIGNATURE", "true")]).is_ok());
        let at = |endpoint, allow_http| {
            open(&[
                ("AWS_SKIP_SIGNATURE", "true"),
                ("AWS_ENDPOINT", endpoint),
                ("AWS_ALLOW_HTTP", allow_http),
            ])
        };
        let error = at("minio:9000", "true").unwrap_err();
        assert!(error.contains("AWS_ENDPOINT \"minio:9000\" must begin with https://"), "{error}");
        for refused in ["", "false"] {
            let error = at("http://minio:9000", refused).unwrap_err();
            assert!(
                error.contains("AWS_ENDPOINT \"http://minio:9000\"") && error.contains("AWS_ALLOW_HTTP=true")
            );
        }
        for endpoint in ["https://key:secret@minio:9000", "key:secret@minio:9000"] {
            let error = at(endpoint, "").unwrap_err();
            assert!(
                error.contains("AWS_ENDPOINT must not have credentials") && !error.contains("secret"),
                "{error}"
            );
        }
        for (endpoint, allow_http) in [("http://minio:9000", "true"), ("https://minio:9000", ""), ("", "")] {
            assert!(at(endpoint, allow_http).is_ok(), "{endpoint}");
        }
    }

    #[test]
    fn a_folder_that_is_not_there_is_not_made() {
        let folder = tempfile::tempdir().unwrap();
        let missing = format!("file://{}/missing", folder.path().display());
        let error = format!("{:#}", open(&missing, folder.path()).unwrap_err());
        assert!(error.contains("there is no folder"), "{error}");
        assert!(open(&format!("file://{}", folder.path().display()), folder.path()).is_ok());
        assert!(open("", folder.path()).is_ok());
    }
}

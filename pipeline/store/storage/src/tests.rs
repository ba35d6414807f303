//! Tests of opened stores as a whole: broken connections, and whose credentials they use.

use std::collections::HashMap;
use std::sync::Arc;

use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::open::{Client, StorageError, open_plain};
use crate::{Document, ExplainedStore};

const DELETED: &str = "<DeleteResult><Deleted><Key>a</Key></Deleted></DeleteResult>";
const HEADERS: &str = "etag: 1\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\nconnection: close\r\n";
const NO_FILES: &str = "<ListBucketResult></ListBucketResult>";
const GOOGLE_KEY: &str = r#"{"gcs_base_url": "ADDRESS", "disable_oauth": true, "client_email": "", "private_key": "",
    "private_key_id": ""}"#;

fn open(url: &str, variables: &[(&str, &str)]) -> Result<Arc<dyn ObjectStore>, StorageError> {
    let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let store = open_plain(url, "".as_ref(), &Client { variables, ..Client::default() })?;
    Ok(Arc::new(ExplainedStore::new(store, url)))
}

/// When the connection of the first request that changes something breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reset {
    BeforeEffect,
    AfterEffect,
    InAnswer,
}

/// A bucket that speaks enough of the APIs of S3 and Google.
struct Server {
    listener: TcpListener,
    files: HashMap<String, Vec<u8>>,
    reset: Option<Reset>,
}

impl Server {
    async fn new(reset: Reset) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        Self { listener, files: HashMap::new(), reset: Some(reset) }
    }

    fn stores(&self) -> [Arc<dyn ObjectStore>; 2] {
        let address = format!("http://{}", self.listener.local_addr().unwrap());
        let s3 = [("AWS_ENDPOINT", &*address), ("AWS_ALLOW_HTTP", "true"), ("AWS_SKIP_SIGNATURE", "true")];
        let key = GOOGLE_KEY.replace("ADDRESS", &address);
        let google = [("GOOGLE_SERVICE_ACCOUNT_KEY", &*key), ("GOOGLE_ALLOW_HTTP", "true")];
        [open("s3://bucket", &s3).unwrap(), open("gs://bucket", &google).unwrap()]
    }

    /// Answers requests until `client` ends, which must have met the reset.
    async fn serve<T>(&mut self, client: impl Future<Output = T>) -> T {
        let serve = async {
            loop {
                let (connection, _) = self.listener.accept().await.unwrap();
                self.answer(connection).await;
            }
        };
        let result = tokio::select! {
            result = client => result,
            () = serve => unreachable!("it never ends"),
        };
        assert_eq!(self.reset, None);
        result
    }

    async fn answer(&mut self, mut connection: TcpStream) {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            head.push(connection.read_u8().await.unwrap().into());
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
        connection.read_exact(&mut body).await.unwrap();

        let words: Vec<&str> = head.split(' ').collect();
        let reset = self.reset.take_if(|_| words[0] != "GET");
        if reset.is_some() {
            connection.set_zero_linger().unwrap();
        }
        if reset == Some(Reset::BeforeEffect) {
            return;
        }

        let (status, body) = self.execute(words[0], words[1], body);
        let length = body.len() + usize::from(reset.is_some());
        let head = format!("HTTP/1.1 {status} \r\n{HEADERS}content-length: {length}\r\n\r\n");
        if reset != Some(Reset::AfterEffect) {
            connection.write_all(&[head.as_bytes(), &body].concat()).await.unwrap();
        }
    }

    /// Every PUT is create-only.
    fn execute(&mut self, method: &str, target: &str, body: Vec<u8>) -> (u16, Vec<u8>) {
        match (method, self.files.get(target).cloned()) {
            ("GET", _) if target.contains("list-type") => (200, NO_FILES.into()),
            ("POST", _) => (200, DELETED.into()),
            ("GET", Some(file)) => (200, file),
            ("PUT", Some(_)) => (412, Vec::new()),
            ("PUT", None) => {
                self.files.insert(target.to_owned(), body);
                (200, Vec::new())
            }
            ("DELETE", Some(_)) => {
                self.files.remove(target);
                (200, Vec::new())
            }
            _ => (404, Vec::new()),
        }
    }
}

const RESETS: [Reset; 3] = [Reset::BeforeEffect, Reset::AfterEffect, Reset::InAnswer];

#[tokio::test]
async fn a_deletion_survives_a_reset_and_the_404_of_its_repetition() {
    for reset in RESETS {
        for cloud in 0..2 {
            let mut server = Server::new(reset).await;
            server.files.insert("/bucket/a".into(), Vec::new());
            let store = &server.stores()[cloud];
            let deleted = server.serve(store.delete(&Path::from("a"))).await;
            assert!(deleted.is_ok(), "{reset:?} in {store}: {deleted:?}");
        }
    }
}

#[tokio::test]
async fn a_folder_deletes_a_missing_file() {
    let folder = tempfile::tempdir().unwrap();
    let store = crate::open("", folder.path()).unwrap();
    assert!(store.delete(&Path::from("missing")).await.is_ok());
}

#[tokio::test]
async fn a_create_only_write_that_has_landed_before_a_reset_wins_once() {
    for reset in RESETS {
        for cloud in 0..2 {
            let mut server = Server::new(reset).await;
            let store = &server.stores()[cloud];
            let count_up = async {
                let mut document = Document::<Vec<u8>>::new(store, "numbers");
                document.reload().await.unwrap();
                let ((), stored) = document.change(|numbers| numbers.push(1)).await;
                stored.map(|()| Vec::clone(document.value()))
            };
            assert_eq!(server.serve(count_up).await.unwrap(), [1], "{reset:?} in {store}");
            assert_eq!(server.files.len(), 1);
        }
    }
}

#[tokio::test]
async fn a_reset_makes_no_winner_of_a_writer_that_came_second() {
    for reset in RESETS {
        for cloud in 0..2 {
            let mut server = Server::new(reset).await;
            server.files.insert("/bucket/a".into(), "same".into());
            let store = &server.stores()[cloud];
            let path = Path::from("a");
            let put = server.serve(store.put_opts(&path, "same".into(), PutMode::Create.into())).await;
            assert!(matches!(put, Err(Error::AlreadyExists { .. })), "{reset:?} in {store}: {put:?}");
        }
    }
}

/// Opening a store sends no request, so this test reaches no metadata service.
#[test]
fn the_machines_role_never_stands_in_for_incomplete_credentials() {
    const URI: (&str, &str) = ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://127.0.0.1:1/keys");
    const TOKEN: (&str, &str) = ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "/token");
    const MACHINE: (&str, &str) = ("AWS_METADATA_ENDPOINT", "http://127.0.0.1:1");
    const ACCOUNT: (&str, &str) = ("AZURE_STORAGE_ACCOUNT_NAME", "account");

    for (url, variables, problem) in [
        ("s3://a", &[URI][..], "without AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
        ("s3://a", &[URI, MACHINE], "without AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
        ("s3://a", &[("AWS_WEB_IDENTITY_TOKEN_FILE", "/token")], "without AWS_ROLE_ARN"),
        ("s3://a", &[("AWS_ROLE_ARN", "role"), MACHINE], "without AWS_WEB_IDENTITY_TOKEN_FILE"),
        ("s3://a", &[("AWS_SKIP_SIGNATURE", "false")], "there are no credentials"),
        ("s3://a", &[("AWS_IMDSV1_FALLBACK", "false")], "there are no credentials"),
        (
            "az://a",
            &[ACCOUNT, ("AZURE_CLIENT_SECRET", "x"), ("AZURE_CLIENT_ID", "x")],
            "without AZURE_TENANT_ID",
        ),
        ("az://a", &[ACCOUNT, ("AZURE_FEDERATED_TOKEN_FILE", "/token")], "without AZURE_CLIENT_ID"),
    ] {
        let error = open(url, variables).unwrap_err().to_string();
        assert!(error.contains(problem), "{variables:?}: {error}");
    }

    let uses_machine =
        |variables| format!("{:?}", open("s3://a", variables).unwrap()).contains("InstanceCredential");
    assert!(!uses_machine(&[URI, TOKEN]));
    assert!(!uses_machine(&[URI, ("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "b")]));
    assert!(uses_machine(&[MACHINE]));
}

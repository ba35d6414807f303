//! Encrypted connections: who is let in, which certificate is served, and clients that never finish their handshake.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{StatusCode, Version};
use axum::routing::get;
use parking_lot::Mutex;
use rcgen::{BasicConstraints, Certificate, CertificateParams, IsCa, Issuer, KeyPair, KeyUsagePurpose};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, NamedGroup, RootCertStore};
use tokio_util::sync::CancellationToken;
use tower::{Service, ServiceExt};
use tracing::Dispatch;
use tracing::subscriber::{DefaultGuard, NoSubscriber};

use super::clients::to_end;
use super::{Server, start_with};
use crate::{
    ClientCertificate, ClientCertificates, ConnectionRefusal, GrpcClient, RefusalObserver, RequestRefusal,
    ServerOptions, Tls, TlsOptions,
};

/// The name that the certificates of all stages have.
const STAGE: &str = "vivace";

/// A folder with a CA, and a certificate that it has signed.
struct Files {
    folder: TempDir,
    issuer: Issuer<'static, KeyPair>,
}

impl Files {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        std::fs::write(folder.path().join("ca.crt"), params.self_signed(&key).unwrap().pem()).unwrap();
        let files = Self { folder, issuer: Issuer::new(params, key) };
        files.sign(STAGE);
        files
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Replaces the certificate by one with this name.
    fn sign(&self, name: &str) -> Certificate {
        self.sign_with(CertificateParams::new([name.to_owned()]).unwrap())
    }

    fn sign_with(&self, params: CertificateParams) -> Certificate {
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        std::fs::write(self.path("tls.crt"), certificate.pem()).unwrap();
        std::fs::write(self.path("tls.key"), key.serialize_pem()).unwrap();
        certificate
    }

    fn open(&self, clients: ClientCertificates) -> Tls {
        let options = TlsOptions {
            certificate: self.path("tls.crt"),
            key: self.path("tls.key"),
            ca_file: Some(self.path("ca.crt")),
            clients,
            stage_name: Some(STAGE.into()),
        };
        Tls::open(options).unwrap()
    }

    /// A client that knows the CA, and shows a certificate if there is one.
    fn client(&self, shown: Option<&Self>) -> TlsConnector {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(self.path("ca.crt")).unwrap()).unwrap();
        let config = ClientConfig::builder_with_provider(crate::tls::cryptography());
        let config = config.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
        let config = match shown {
            None => config.with_no_client_auth(),
            Some(files) => {
                let certificate = CertificateDer::from_pem_file(files.path("tls.crt")).unwrap();
                let key = PrivateKeyDer::from_pem_file(files.path("tls.key")).unwrap();
                config.with_client_auth_cert(vec![certificate], key).unwrap()
            }
        };
        TlsConnector::from(Arc::new(config))
    }
}

/// What this thread logs from now on.
#[derive(Clone, Default)]
struct Lines(Arc<Mutex<Vec<u8>>>);

impl io::Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Lines {
    fn record() -> (Self, DefaultGuard) {
        // With only one dispatcher, `tracing` turns a log line off for good if another test's thread reaches it first.
        static SECOND: LazyLock<Dispatch> = LazyLock::new(|| Dispatch::new(NoSubscriber::new()));
        LazyLock::force(&SECOND);

        let lines = Self::default();
        let writer = lines.clone();
        let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(move || writer.clone());
        (lines, tracing::subscriber::set_default(subscriber.finish()))
    }

    /// The lines with this text, once there is one.
    async fn with(&self, text: &str) -> Vec<String> {
        for _ in 0..5000 {
            let lines = String::from_utf8(self.0.lock().clone()).unwrap();
            let found: Vec<_> = lines.lines().filter(|line| line.contains(text)).map(str::to_owned).collect();
            if !found.is_empty() {
                return found;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        panic!("no line with {text:?}: {}", String::from_utf8_lossy(&self.0.lock()));
    }
}

async fn start(tls: &Tls) -> Server {
    let client = async |request: Request| match request.extensions().get::<ClientCertificate>() {
        Some(client) => client.names.join(","),
        None => "nobody".to_owned(),
    };
    let router = Router::new().route("/", get(client)).route("/live", get("alive"));
    start_with(router, None, ServerOptions { tls: tls.clone(), ..ServerOptions::default() }).await
}

/// The answer to a GET over HTTP/1, and the certificate of the server.
async fn fetch(client: &TlsConnector, address: SocketAddr, path: &str) -> io::Result<(String, Vec<u8>)> {
    let stream = TcpStream::connect(address).await?;
    let mut stream = client.connect(ServerName::try_from(STAGE).unwrap(), stream).await?;
    let certificate = stream.get_ref().1.peer_certificates().unwrap()[0].to_vec();
    let request = format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    Ok((answer, certificate))
}

/// The status of a GET by the client of stages, over HTTP/2.
async fn call(tls: &Tls, address: SocketAddr) -> Result<StatusCode, tonic::transport::Error> {
    let mut channel = GrpcClient::new(tls.clone()).channel(address).unwrap();
    let request = Request::get("/").body(tonic::body::Body::empty()).unwrap();
    let response = channel.ready().await?.call(request).await?;
    assert_eq!(response.version(), Version::HTTP_2);
    Ok(response.status())
}

#[tokio::test]
async fn both_versions_of_http_are_encrypted() {
    let files = Files::new();
    let tls = files.open(ClientCertificates::None);
    let server = start(&tls).await;
    let (answer, _) = fetch(&files.client(None), server.address, "/").await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 200 ") && answer.ends_with("nobody"), "{answer}");
    assert_eq!(call(&tls, server.address).await.unwrap(), StatusCode::OK);
    assert!(call(&Tls::default(), server.address).await.is_err(), "plain text is refused");
    let stranger = Files::new().open(ClientCertificates::None);
    assert!(call(&stranger, server.address).await.is_err(), "it does not know the authority");
}

#[tokio::test]
async fn the_key_exchange_is_post_quantum() {
    let files = Files::new();
    let server = start(&files.open(ClientCertificates::None)).await;

    let stream = TcpStream::connect(server.address).await.unwrap();
    let stream = files.client(None).connect(ServerName::try_from(STAGE).unwrap(), stream).await.unwrap();
    let group = stream.get_ref().1.negotiated_key_exchange_group().unwrap();
    assert_eq!(group.name(), NamedGroup::X25519MLKEM768);
}

#[tokio::test]
async fn clients_show_the_certificates_that_they_must() {
    let (files, stranger) = (Files::new(), Files::new());
    let (none, own, other) = (files.client(None), files.client(Some(&files)), files.client(Some(&stranger)));
    let optional = start(&files.open(ClientCertificates::Optional)).await;
    assert!(fetch(&none, optional.address, "/").await.unwrap().0.ends_with("nobody"));
    assert!(fetch(&own, optional.address, "/").await.unwrap().0.ends_with(STAGE));
    assert!(fetch(&other, optional.address, "/").await.is_err(), "another authority has signed it");

    let tls = files.open(ClientCertificates::Required);
    let required = start(&tls).await;
    let (refusal, _) = fetch(&none, required.address, "/").await.unwrap();
    assert!(refusal.starts_with("HTTP/1.1 403 ") && refusal.contains("client certificate"), "{refusal}");
    assert!(fetch(&none, required.address, "/live").await.unwrap().0.ends_with("alive"), "a probe has none");
    assert!(fetch(&own, required.address, "/").await.unwrap().0.ends_with(STAGE));
    assert!(fetch(&other, required.address, "/live").await.is_err());
    assert_eq!(call(&tls, required.address).await.unwrap(), StatusCode::OK);
}

#[tokio::test]
async fn changed_files_are_used_unless_they_are_broken() {
    let files = Files::new();
    let (tls, client) = (files.open(ClientCertificates::None), files.client(None));
    let server = start(&tls).await;
    let served = async || {
        tls.look();
        fetch(&client, server.address, "/").await.unwrap().1
    };
    let first = served().await;
    let renewed = files.sign(STAGE);
    assert_ne!(first, **renewed.der());
    assert_eq!(served().await, **renewed.der());

    files.sign("another.name");
    assert_eq!(served().await, **renewed.der(), "other stages would not accept it");
    let last = files.sign(STAGE);
    let key = std::fs::read(files.path("tls.key")).unwrap();
    for wrong in ["", "no key", &KeyPair::generate().unwrap().serialize_pem()] {
        std::fs::write(files.path("tls.key"), wrong).unwrap();
        assert_eq!(served().await, **renewed.der(), "{wrong}");
    }
    std::fs::write(files.path("tls.key"), key).unwrap();
    assert_eq!(served().await, **last.der());
}

#[tokio::test(start_paused = true)]
async fn a_handshake_that_does_not_end_is_like_silence() {
    let server = start(&Files::new().open(ClientCertificates::None)).await;
    // The second begins as a handshake does, and does not go on.
    for begin in [&[][..], &[0x16, 3, 1, 2, 0, 1]] {
        let mut stream = TcpStream::connect(server.address).await.unwrap();
        stream.write_all(begin).await.unwrap();
        assert_eq!(to_end(stream).await, (String::new(), 10));
    }
    assert_eq!(server.count("timed_out_total{listener=\"test\",waited_for=\"first_byte\"}"), 2);
}

#[tokio::test]
async fn an_unfinished_handshake_makes_room_for_others() {
    let files = Files::new();
    let tls = files.open(ClientCertificates::None);
    let options = ServerOptions { connections_max: 1, tls, ..ServerOptions::default() };
    let server = start_with(Router::new().route("/", get("hello")), None, options).await;
    let silent = TcpStream::connect(server.address).await.unwrap();
    assert!(fetch(&files.client(None), server.address, "/").await.unwrap().0.ends_with("hello"));
    assert_eq!(server.count("evicted_total{listener=\"test\"}"), 1);
    drop(silent);
}

#[tokio::test]
async fn operators_learn_whose_certificate_is_refused_and_why() {
    let (lines, _recording) = Lines::record();
    let (files, stranger) = (Files::new(), Files::new());
    let server = start(&files.open(ClientCertificates::Required)).await;
    for _ in 0..3 {
        assert!(fetch(&files.client(Some(&stranger)), server.address, "/").await.is_err());
    }
    let refused = lines.with("127.0.0.1 at the port test: its certificate is not valid here").await;
    assert!(refused.len() == 1 && refused[0].contains("WARN"), "one line a minute: {refused:?}");
    assert!(fetch(&files.client(None), server.address, "/").await.is_ok());
    assert_eq!(lines.with("127.0.0.1 shows no certificate").await.len(), 1);
    let server = start(&files.open(ClientCertificates::None)).await;
    assert!(fetch(&stranger.client(None), server.address, "/").await.is_err());
    assert_eq!(lines.with("it refuses the certificate of this process").await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_expired_certificate_is_logged_once() {
    let (lines, _recording) = Lines::record();
    let files = Files::new();
    let mut params = CertificateParams::new([STAGE.to_owned()]).unwrap();
    params.not_after = rcgen::date_time_ymd(2020, 1, 1);
    files.sign_with(params);
    let follow = files.open(ClientCertificates::None).follow(CancellationToken::new());
    // Many checks of the files.
    assert!(tokio::time::timeout(Duration::from_secs(600), follow).await.is_err());
    assert_eq!(lines.with("has expired").await.len(), 1);
}

/// Logs what it learns.
#[derive(Debug)]
struct LoggingObserver;

impl RefusalObserver for LoggingObserver {
    fn connection_refused(&self, _: Option<IpAddr>, refusal: ConnectionRefusal<'_>) {
        tracing::info!("observed {refusal:?}");
    }

    fn request_refused(&self, _: &Parts, refusal: RequestRefusal<'_>) {
        tracing::info!("observed {refusal:?}");
    }
}

#[tokio::test]
async fn the_observer_learns_of_mistakes_but_not_of_probes() {
    let (lines, _recording) = Lines::record();
    let files = Files::new();
    let tls = files.open(ClientCertificates::Required);
    let options =
        ServerOptions { tls, observer: Some(Arc::new(LoggingObserver)), ..ServerOptions::default() };
    let server = start_with(Router::new(), None, options).await;

    drop(TcpStream::connect(server.address).await.unwrap());
    let mut plain = TcpStream::connect(server.address).await.unwrap();
    plain.write_all(b"POST / HTTP/1.1\r\n\r\n").await.unwrap();
    assert!(fetch(&Files::new().client(None), server.address, "/").await.is_err());
    assert!(fetch(&files.client(None), server.address, "/").await.is_ok());

    for refusal in ["MissingTls", "Handshake", "MissingCertificate"] {
        assert_eq!(lines.with(&format!("observed {refusal}")).await.len(), 1, "{refusal}");
    }
}

//! Certificates that are renewed while requests are sent.

use std::path::PathBuf;

use axum::Router;
use axum::extract::Request;
use axum::routing::post;
use prometheus_client::registry::Registry;
use rcgen::{CertifiedKey, KeyPair, generate_simple_self_signed};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use vivace_runtime::{
    ClientCertificate, ClientCertificates, ConnectionMetrics, Server, ServerOptions, Tls, TlsOptions,
};

use super::*;
use crate::config::Config;

/// A folder with certificates; each is its own CA.
struct Folder(TempDir);

impl Folder {
    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).unwrap();
    }

    /// Copies the certificate and key of `from`.
    fn renew(&self, name: &str, from: &CertifiedKey<KeyPair>) {
        self.write(&format!("{name}.crt"), &from.cert.pem());
        self.write(&format!("{name}.key"), &from.signing_key.serialize_pem());
    }
}

fn certificate(name: &str) -> CertifiedKey<KeyPair> {
    generate_simple_self_signed([name.to_owned()]).unwrap()
}

/// A receiver that answers with the name in the client's certificate.
async fn serve(tls: Tls, tasks: &mut JoinSet<()>) -> String {
    let name = async |request: Request| match request.extensions().get::<ClientCertificate>() {
        Some(client) => client.names.join(","),
        None => "nobody".to_owned(),
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}/", listener.local_addr().unwrap());
    let options = ServerOptions { tls, ..ServerOptions::default() };
    let metrics = ConnectionMetrics::new(&mut Registry::default());
    let server = Server::new("receiver", listener, Router::new().route("/", post(name)), options, metrics);
    tasks.spawn(server.run(CancellationToken::new()));
    url
}

#[tokio::test]
async fn changed_files_are_used_unless_they_are_broken() {
    let files = Folder(tempfile::tempdir().unwrap());
    let [receiver, first, second] = ["127.0.0.1", "first", "second"].map(certificate);
    files.renew("receiver", &receiver);
    files.write("clients.crt", &(first.cert.pem() + &second.cert.pem()));
    let tls = TlsOptions {
        certificate: files.path("receiver.crt"),
        key: files.path("receiver.key"),
        ca_file: Some(files.path("clients.crt")),
        clients: ClientCertificates::Required,
        stage_name: None,
    };
    let mut tasks = JoinSet::new();
    let url = serve(Tls::open(tls).unwrap(), &mut tasks).await;

    files.renew("own", &first);
    files.write("ca.crt", &second.cert.pem());
    let config = Config {
        remote_write_url: vec![url],
        remote_write_ca_file: files.path("ca.crt"),
        remote_write_certificate_file: files.path("own.crt"),
        remote_write_key_file: files.path("own.key"),
        ..Config::default()
    };
    let client = HttpReceiver::new(&config.targets(false)[0]).unwrap();
    let shown = async || {
        tokio::time::pause();
        tokio::time::advance(RELOAD).await;
        tokio::time::resume();
        client.post(HeaderMap::new(), Bytes::new()).await.map(|answer| answer.text)
    };
    assert!(shown().await.is_err(), "it does not know the authority of the receiver");
    files.write("ca.crt", &receiver.cert.pem());
    assert_eq!(shown().await.unwrap(), "first");
    files.renew("own", &second);
    assert_eq!(shown().await.unwrap(), "second");

    files.renew("own", &first);
    for wrong in ["", "no key", &KeyPair::generate().unwrap().serialize_pem()] {
        files.write("own.key", wrong);
        assert_eq!(shown().await.unwrap(), "second", "{wrong}");
    }
    files.renew("own", &first);
    files.write("ca.crt", "");
    assert_eq!(shown().await.unwrap(), "second", "nobody would be trusted");
    files.write("ca.crt", &receiver.cert.pem());
    assert_eq!(shown().await.unwrap(), "first");
    tasks.shutdown().await;
}

//! Starts a memcached server on loopback.

use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;
use tokio::net::TcpStream;
use vivace_testkit::Process;

use crate::bounded::eventually;
use crate::ports::free_port;
use crate::tools::tool;

const START_LIMIT: Duration = Duration::from_secs(60);

/// A memcached server. It ends when this is dropped.
#[derive(Debug)]
pub struct Memcached {
    process: Process,
    _folder: TempDir,
    port: u16,
}

impl Memcached {
    /// Starts the server and waits until it accepts connections.
    ///
    /// # Errors
    /// When the tools are missing or the server does not start.
    pub async fn start() -> anyhow::Result<Self> {
        let (folder, port) = (tempfile::tempdir()?, free_port()?);
        let mut command = Command::new(tool("memcached/usr/bin/memcached")?);
        command.env("LD_LIBRARY_PATH", tool("memcached/libraries")?);
        command.args([
            "--listen=127.0.0.1",
            &format!("--port={port}"),
            "--memory-limit=256",
            "--user=nobody",
        ]);
        let process = Process::spawn_guarded("memcached", &command, &folder.path().join("memcached.log"))?;
        let mut server = Self { process, _folder: folder, port };
        eventually(START_LIMIT, || {
            let connection = TcpStream::connect(server.address());
            async { Ok(connection.await?) }
        })
        .await?;
        server.process.running()?;
        Ok(server)
    }

    /// `host:port`.
    #[must_use]
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Stops it with SIGSTOP: it accepts connections, and does not answer.
    ///
    /// # Errors
    /// When it has ended.
    pub fn hang(&self) -> anyhow::Result<()> {
        self.process.sigstop()
    }
}

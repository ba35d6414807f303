//! A child process with its output in a file. It is killed when it is dropped.

use std::fs::{self, File, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, bail};
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{Instant, sleep};

/// Lines of a log that a failed test shows.
const TAIL_LINES: usize = 60;

/// Time between two looks at a process.
const POLL: Duration = Duration::from_millis(20);

/// A process that was started here, with its output in a file. Dropping it kills it; in a failing test it also shows
/// the end of its output.
#[derive(Debug)]
pub struct Process {
    name: String,
    log: PathBuf,
    /// Where in the log its own output begins; before it is that of an earlier start.
    log_start: u64,
    child: Child,
}

impl Process {
    /// Starts a command, and appends its standard error to `log`. Its input and standard output stay as they are set.
    ///
    /// # Errors
    /// When the program or its log cannot be opened.
    pub fn spawn(name: &str, command: &mut Command, log: &Path) -> anyhow::Result<Self> {
        let output = open_log(log)?;
        let log_start = output.metadata()?.len();

        let child = command.stderr(output).spawn().with_context(|| format!("cannot start {name}"))?;
        Ok(Self { name: name.to_owned(), log: log.to_owned(), log_start, child })
    }

    /// Starts a program and appends all that it prints to `log`. The system kills it when the calling thread ends, so
    /// that an interrupted test leaves nothing behind: call this from the test's own thread.
    /// The command's `env_clear` has no effect, because `Command` does not reveal it.
    ///
    /// # Errors
    /// When the program or its log cannot be opened.
    pub fn spawn_guarded(name: &str, command: &Command, log: &Path) -> anyhow::Result<Self> {
        let mut guarded = Command::new("setpriv");
        guarded.args(["--pdeathsig", "KILL", "--"]).arg(command.get_program()).args(command.get_args());
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => guarded.env(name, value),
                None => guarded.env_remove(name),
            };
        }
        if let Some(folder) = command.get_current_dir() {
            guarded.current_dir(folder);
        }

        guarded.stdin(Stdio::null()).stdout(open_log(log)?);
        Self::spawn(name, &mut guarded, log)
    }

    /// Its process id.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends SIGTERM.
    ///
    /// # Errors
    /// When the signal cannot be sent.
    pub fn sigterm(&self) -> anyhow::Result<()> {
        self.signal(Signal::TERM)
    }

    /// Sends SIGSTOP.
    ///
    /// # Errors
    /// When the signal cannot be sent.
    pub fn sigstop(&self) -> anyhow::Result<()> {
        self.signal(Signal::STOP)
    }

    /// Continues it after [`Self::sigstop`].
    ///
    /// # Errors
    /// When the signal cannot be sent.
    pub fn sigcont(&self) -> anyhow::Result<()> {
        self.signal(Signal::CONT)
    }

    fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        kill_process(Pid::from_child(&self.child), signal)
            .with_context(|| format!("cannot send {signal:?} to {}", self.name))
    }

    /// Waits until it is stopped.
    ///
    /// # Errors
    /// When it still runs after `limit`.
    pub async fn stopped(&self, limit: Duration) -> anyhow::Result<()> {
        self.reached(" T", limit).await
    }

    /// Waits for its end and does not reap it, so that `/proc` still has its CPU time.
    ///
    /// # Errors
    /// When it still runs after `limit`.
    pub async fn ended(&self, limit: Duration) -> anyhow::Result<()> {
        self.reached(" Z", limit).await
    }

    async fn reached(&self, state: &str, limit: Duration) -> anyhow::Result<()> {
        let deadline = Instant::now() + limit;
        let path = format!("/proc/{}/stat", self.child.id());
        // The state follows the name, which ends with the last bracket.
        while !fs::read_to_string(&path)?.rsplit_once(')').is_some_and(|(_, rest)| rest.starts_with(state)) {
            if Instant::now() >= deadline {
                bail!("{} still runs after {limit:?}", self.name);
            }
            sleep(POLL).await;
        }
        Ok(())
    }

    /// Current and peak memory, in bytes.
    ///
    /// # Errors
    /// When it has ended.
    pub fn memory_bytes(&self) -> anyhow::Result<(u64, u64)> {
        memory_bytes(self.id())
    }

    /// Kills it at once and waits until it is gone.
    ///
    /// # Errors
    /// When it cannot be killed.
    pub fn sigkill(&mut self) -> anyhow::Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// Waits for its end.
    ///
    /// # Errors
    /// When it still runs after `limit`.
    pub async fn exited(&mut self, limit: Duration) -> anyhow::Result<ExitStatus> {
        let deadline = Instant::now() + limit;
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            if Instant::now() >= deadline {
                bail!("{} still runs after {limit:?}", self.name);
            }
            sleep(POLL).await;
        }
    }

    /// Checks that it has not ended by itself.
    ///
    /// # Errors
    /// When it has.
    pub fn running(&mut self) -> anyhow::Result<()> {
        match self.child.try_wait()? {
            None => Ok(()),
            Some(status) => bail!("{} ended by itself: {status}", self.name),
        }
    }

    /// Waits until a probe, such as a request for `/ready`, succeeds.
    ///
    /// # Errors
    /// When it ends before, or `limit` passes. The latter has the last error of the probe.
    pub async fn ready<Probe>(
        &mut self,
        limit: Duration,
        mut probe: impl FnMut() -> Probe,
    ) -> anyhow::Result<()>
    where
        Probe: Future<Output = anyhow::Result<()>>,
    {
        let deadline = Instant::now() + limit;
        loop {
            if let Some(status) = self.child.try_wait()? {
                bail!("{} ended with {status}; see {}", self.name, self.log.display());
            }

            let Err(error) = probe().await else { return Ok(()) };
            if Instant::now() >= deadline {
                bail!("{} is not ready after {limit:?}: {error:#}; see {}", self.name, self.log.display());
            }
            sleep(POLL).await;
        }
    }

    /// Waits until a string appears in its output.
    ///
    /// # Errors
    /// When it ends before, or `limit` passes.
    pub async fn printed(&mut self, text: &str, limit: Duration) -> anyhow::Result<()> {
        let deadline = Instant::now() + limit;
        while !self.output().contains(text) {
            self.running()?;
            if Instant::now() >= deadline {
                bail!("{} did not print {text:?} within {limit:?}", self.name);
            }
            sleep(POLL).await;
        }
        Ok(())
    }

    /// All that it has printed.
    #[must_use]
    pub fn output(&self) -> String {
        let text = fs::read(&self.log).unwrap_or_default();
        let start = usize::try_from(self.log_start).unwrap_or(usize::MAX).min(text.len());
        String::from_utf8_lossy(&text[start..]).into_owned()
    }

    fn tail(&self) -> String {
        let text = self.output();
        let lines: Vec<_> = text.lines().collect();
        lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!(
                "--- the last lines of {} ---\n{}\n--- end of {} ---",
                self.name,
                self.tail(),
                self.name
            );
        }
        // Either may fail because the process has already ended, which is fine.
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

/// Current and peak memory of any process, in bytes.
///
/// # Errors
/// When it has ended.
pub fn memory_bytes(pid: u32) -> anyhow::Result<(u64, u64)> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let bytes = |key: &str| {
        let rest = status.lines().find_map(|line| line.strip_prefix(key))?;
        let kib: u64 = rest.split_whitespace().next()?.parse().ok()?;
        Some(kib << 10)
    };
    Ok((bytes("VmRSS:").context("no VmRSS")?, bytes("VmHWM:").context("no VmHWM")?))
}

fn open_log(log: &Path) -> anyhow::Result<File> {
    let file = OpenOptions::new().create(true).append(true).open(log);
    file.with_context(|| format!("cannot open {}", log.display()))
}

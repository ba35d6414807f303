//! Asks one process with all stages, on a local folder.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};

use super::digests::Digests;
use super::question::{Measured, Question};
use super::subject::Subject;
use crate::process::metric;
use crate::{LoadOptions, Payload, Server, send};

const POLL: Duration = Duration::from_millis(100);
const POLLS_MAX: u32 = 1200;
/// The compactor would verify digests during the questions.
const QUIET: (&str, &str) = ("VIVACE_COMPACTOR_DIGESTS_ENABLED", "false");

/// A data folder with all blocks and digests, and with recent data in its log.
#[derive(Debug)]
pub(super) struct Folder<'a> {
    subject: &'a Subject<'a>,
    recent_spans: u64,
}

impl<'a> Folder<'a> {
    pub(super) async fn install(
        subject: &'a Subject<'a>,
        digests: &Digests,
        recent: &[Arc<Payload>],
    ) -> Result<Self> {
        subject.install(&subject.blocks.live, Some(&digests.of_all)).await?;

        let server = subject.start(&[QUIET]).await?;
        for payload in recent {
            send(payload, &LoadOptions::to(server.otlp())).await?;
        }
        server.kill()?;
        Ok(Self { subject, recent_spans: recent.iter().map(|payload| payload.spans as u64).sum() })
    }

    /// Asks a new process, which has further settings.
    pub(super) async fn ask(&self, question: &Question, settings: &[(&str, &str)]) -> Result<Measured> {
        let server = self.subject.start(&[&[QUIET], settings].concat()).await?;
        self.wait_for_recent_data(&server).await?;
        server.prime().await?;

        let cpu_before = server.cpu()?.total();
        let answer = question.ask(server.client(), &self.subject.team.day()).await?;
        let cpu_seconds = server.cpu()?.total() - cpu_before;
        let peak_bytes = server.peak_bytes()?;
        server.kill()?;

        let mut reads = 0;
        let mut bytes = 0;
        // A refusal does not say what it has cost.
        for response in answer.responses.iter().filter(|response| response.status.is_success()) {
            reads += response.cost::<u64>("store_requests")?;
            bytes += response.cost::<u64>("store_bytes")?;
        }
        Ok(Measured { answer, cpu_seconds, reads, bytes, peak_bytes })
    }

    async fn wait_for_recent_data(&self, server: &Server) -> Result<()> {
        for _ in 0..POLLS_MAX {
            if metric(server.client(), "vivace_ingester_spans_total").await? >= self.recent_spans {
                return Ok(());
            }
            tokio::time::sleep(POLL).await;
        }
        bail!("the ingester has not read the recent data: see {}", self.subject.folder.display())
    }
}

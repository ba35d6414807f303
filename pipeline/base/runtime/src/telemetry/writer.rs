//! Writes log lines on a thread of its own, so that logging never waits for the reader of stderr.
//! Owns: the bound of the queue, the metric of lost lines, and removing secrets. Does not own: what lines look like.
//! Guarantee: if nobody reads stderr, the process goes on and can end. Lines that do not fit are counted.

use std::io::{self, Write};
use std::sync::mpsc::sync_channel;
use std::time::Duration;
use std::{fmt, thread};

use prometheus_client::encoding::{EncodeMetric, MetricEncoder};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::registry::Registry;
use tracing_appender::non_blocking::{NonBlocking, NonBlockingBuilder, WorkerGuard};

use crate::without_url_secrets;

/// Maximum number of lines that wait to be written: some megabytes.
const QUEUE_LINES_MAX: usize = 8192;
/// How long the last lines may take at the end of the process.
const FLUSH_WAIT: Duration = Duration::from_secs(1);

/// Writes lines in order. If too many wait, new ones are counted as lost.
#[derive(Clone, Debug)]
pub struct LogWriter(NonBlocking);

/// The thread that writes the lines.
#[derive(Debug)]
pub struct LogThread(WorkerGuard);

impl LogWriter {
    /// Writes to stderr.
    #[must_use]
    pub fn stderr() -> (Self, LogThread) {
        Self::new(io::stderr())
    }

    fn new(to: impl Write + Send + 'static) -> (Self, LogThread) {
        let builder = NonBlockingBuilder::default().buffered_lines_limit(QUEUE_LINES_MAX).thread_name("log");
        let (queue, guard) = builder.finish(to);
        (Self(queue), LogThread(guard))
    }

    /// Registers the number of lines lost.
    pub fn register(&self, registry: &mut Registry) {
        let help = "Log lines that were lost because nobody read them";
        registry.register("vivace_log_lines_lost", help, self.clone());
    }

    /// Writes lines after those that wait, as they are.
    pub fn print(&self, lines: &str) {
        // The queue never fails: it counts what does not fit.
        drop(self.0.clone().write_all(format!("{lines}\n").as_bytes()));
    }
}

impl LogThread {
    /// Waits until all lines are written, for a second at most.
    pub fn finish(self) {
        // If the queue is full, the library's guard prints to stdout, which may be the same blocked pipe.
        let (finished, wait) = sync_channel::<()>(0);
        thread::spawn(move || drop((self.0, finished)));
        wait.recv_timeout(FLUSH_WAIT).unwrap_or_default();
    }
}

/// Each write is one line, because the formatter writes an event at once. The errors of libraries quote URLs.
impl Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.write_all(without_url_secrets(&String::from_utf8_lossy(line)).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The number of lost lines.
impl EncodeMetric for LogWriter {
    fn encode(&self, encoder: MetricEncoder<'_>) -> fmt::Result {
        ConstCounter::new(self.0.error_counter().dropped_lines() as u64).encode(encoder)
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Counter
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, pipe};

    use prometheus_client::encoding::text;

    use super::*;

    #[test]
    fn lines_that_nobody_reads_are_counted_and_do_not_keep_the_process() {
        let (unread, full) = pipe().unwrap();
        let (mut writer, log_thread) = LogWriter::new(full);
        let mut registry = Registry::default();
        writer.register(&mut registry);

        for number in 0..3 * QUEUE_LINES_MAX {
            writer.write_all(format!("line {number} of http://name:hunter2@host/\n").as_bytes()).unwrap();
        }
        log_thread.finish();

        let mut page = String::new();
        text::encode(&mut page, &registry).unwrap();
        let lost = page.lines().find_map(|line| line.strip_prefix("vivace_log_lines_lost_total ")).unwrap();
        assert!(lost.parse::<usize>().unwrap() >= QUEUE_LINES_MAX, "{page}");

        let first = BufReader::new(unread).lines().next().unwrap().unwrap();
        assert!(first.starts_with("line 0 of http://") && !first.contains("hunter2"), "{first}");
    }
}

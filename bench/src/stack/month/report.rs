//! Turns measurements into the rows of tables, and marks the aims that they miss.

use anyhow::Result;

use super::answers::{Answers, MISSED};
use super::question::{Aim, Measured, Question};
use crate::stack::table::Row;

/// The aims for a team of 2,000 spans a second, on two cores.
const DAY_QUERY_CPU_SECONDS: f64 = 1.0;
const DAY_QUERY_READS: f64 = 600.0;
const DAY_PAGE_CPU_SECONDS: f64 = 2.0;
const MONTH_QUERY_SECONDS: f64 = 2.0;
const MONTH_QUERY_REQUESTS: f64 = 1000.0;
const MONTH_PAGE_SECONDS: f64 = 3.0;

/// Where the blocks are, and how many days they have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Folder,
    Bucket,
    Month,
}

impl Place {
    /// The row of an answer, and whether that is wrong.
    pub(super) fn row(
        self,
        question: &Question,
        measured: &Measured,
        answers: &Answers,
    ) -> Result<(Row, bool)> {
        let mut verdict = answers.judge(question, &measured.answer)?;

        let aims = self.aims(question.aim, measured);
        let missed: Vec<_> =
            aims.iter().filter(|(_, value, aim)| value > aim).map(|(name, ..)| *name).collect();
        if verdict.is_refused && !aims.is_empty() {
            verdict.notes.push(MISSED.to_owned());
        } else if !missed.is_empty() {
            verdict.notes.push(format!("{MISSED}: {}", missed.join(" and ")));
        }

        let cells = vec![
            ("s", measured.answer.seconds, 2),
            ("CPU-s", measured.cpu_seconds, 2),
            (if self == Self::Folder { "reads" } else { "requests" }, measured.reads as f64, 0),
            ("MB", measured.bytes as f64 / 1e6, 1),
            ("peak MiB", (measured.peak_bytes >> 20) as f64, 0),
        ];
        let row =
            Row { table: self.title(), name: question.name.clone(), cells, note: verdict.notes.join("; ") };
        Ok((row, verdict.is_wrong))
    }

    const fn title(self) -> &'static str {
        match self {
            Self::Folder => "First answers over a day, from a folder",
            Self::Bucket => "First answers over a day, from a bucket",
            Self::Month => "First answers over a month, from a bucket",
        }
    }

    /// The name, value and aim of each figure that has one.
    fn aims(self, aim: Aim, measured: &Measured) -> Vec<(&'static str, f64, f64)> {
        let seconds = measured.answer.seconds;
        let reads = measured.reads as f64;

        match (self, aim) {
            (Self::Bucket, _) | (_, Aim::None) => Vec::new(),
            (Self::Folder, Aim::Query) => {
                vec![
                    ("CPU-s", measured.cpu_seconds, DAY_QUERY_CPU_SECONDS),
                    ("reads", reads, DAY_QUERY_READS),
                ]
            }
            (Self::Folder, Aim::Page) => vec![("CPU-s", measured.cpu_seconds, DAY_PAGE_CPU_SECONDS)],
            (Self::Month, Aim::Query) => {
                vec![("s", seconds, MONTH_QUERY_SECONDS), ("requests", reads, MONTH_QUERY_REQUESTS)]
            }
            (Self::Month, Aim::Page) => vec![("s", seconds, MONTH_PAGE_SECONDS)],
        }
    }
}

//! Detects writers of the spans topic that do not report: other producers, and distributors that are cut off from the
//! usage topic. The topic then grows by more records than were reported. Pure.

/// Samples with new unreported records that prove such a writer. A distributor that crashes causes one or two.
const STRIKES_MAX: u32 = 4;
/// Samples after which counting starts again, so that crashes do not add up.
const SAMPLES_MAX: u32 = 360;

/// Two counts of records at about the same time. Only their growth can be compared.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    /// The sum of the topic's high watermarks.
    pub(super) written: u64,
    /// The sum of all reports that were read.
    pub(super) reported: u64,
}

/// Compares samples that are further apart than a report takes.
#[derive(Debug, Default)]
pub(super) struct Unreported {
    previous: Option<Sample>,
    /// The largest difference of the counts that is no news.
    tolerated: Option<i128>,
    strikes: u32,
    samples: u32,
}

impl Unreported {
    /// Adds a sample, and returns whether somebody keeps writing without reports.
    pub(super) fn observe(&mut self, sample: Sample) -> bool {
        let Some(previous) = self.previous.replace(sample) else { return false };
        // Reports lag behind their records, so each count is compared with that of the other sample.
        let at_most = i128::from(sample.written) - i128::from(previous.reported);
        let at_least = i128::from(previous.written) - i128::from(sample.reported);
        let tolerated = self.tolerated.unwrap_or(at_most);
        self.strikes += u32::from(at_least > tolerated);
        // Failed reports are sent again and may count twice, which must not hide a writer.
        self.tolerated = Some(tolerated.min(at_most).max(at_least));
        self.samples += 1;
        let is_proven = self.strikes >= STRIKES_MAX;
        if is_proven || self.samples >= SAMPLES_MAX {
            *self = Self::default();
        }
        is_proven
    }
}

//! Whether some requests are worse than their baseline, as an exit code for pipelines.

use std::process::ExitCode;

use anyhow::{Context, Result};
use vivace_api::explain::{Explanation, Finding, FindingKind, Verdict};

use crate::output::print_error;

const CODE_WORSE: u8 = 4;
const CODE_TOO_FEW: u8 = 5;
/// Fewer requests on a side would hide even a large difference, so they prove nothing good.
const REQUESTS_MIN: u64 = 30;
/// The first few requests of a version may only be warming it up.
const WORSE_REQUESTS_MIN: u64 = 10;
/// Time may only have moved between calls. Requests are worse if they take this share longer in all.
const SLOWDOWN_MIN: f64 = 0.05;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Judgement {
    Worse,
    NotWorse,
    TooFew,
}

impl Judgement {
    pub(super) fn of(explanation: &Explanation) -> Result<Self> {
        let Explanation { window, baseline, findings, verdict, .. } = explanation;
        let baseline = baseline.as_ref().context("--fail-if-worse needs a baseline")?;

        // Findings compare like with like, so another mix of operations neither fails nor passes a version.
        let of_operations = findings.iter().filter(|finding| finding.kind != FindingKind::Mix);
        let added_ms = of_operations.map(|finding| finding.change_ms).sum::<f64>() + explanation.rest_ms;
        let is_harm = |finding: &Finding| match finding.kind {
            FindingKind::Errors | FindingKind::Refusals | FindingKind::Queue => true,
            FindingKind::Slower | FindingKind::Waiting | FindingKind::MoreCalls | FindingKind::NewCall => {
                added_ms > SLOWDOWN_MIN * baseline.mean_ms
            }
            _ => false,
        };

        let requests = window.sampled.min(baseline.sampled);
        Ok(
            if requests >= WORSE_REQUESTS_MIN
                && findings.iter().any(|finding| finding.significant && is_harm(finding))
            {
                Self::Worse
            } else if *verdict == Verdict::TooFew || requests < REQUESTS_MIN {
                Self::TooFew
            } else {
                Self::NotWorse
            },
        )
    }

    /// Says why the command fails, and returns its exit code. `otherwise` tells whether the answer was complete.
    pub(crate) fn report(self, otherwise: ExitCode) -> ExitCode {
        let (code, reason) = match self {
            Self::Worse => (CODE_WORSE, "the requests are significantly worse than their baseline"),
            Self::TooFew => (CODE_TOO_FEW, "there are too few requests to tell whether they are worse"),
            Self::NotWorse => return otherwise,
        };
        print_error(&format!("vivace: {reason}"));
        code.into()
    }
}

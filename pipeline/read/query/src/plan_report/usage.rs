//! The sum of plans: how much each access path answers for, and how many spans are scanned for each reason.

use std::collections::BTreeMap;

use vivace_api::plan::AccessPath;

use super::reason::Rejection;
use crate::Metrics;

/// The sum of some plans.
#[derive(Clone, Debug, Default)]
pub(crate) struct Usage {
    pub(crate) reads: BTreeMap<AccessPath, Amount>,
    /// The spans that are scanned for each reason. A span may have several.
    pub(crate) rejected_spans: BTreeMap<Rejection, f64>,
}

/// What one access path reads.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Amount {
    pub(crate) jobs: u64,
    pub(crate) blocks: u64,
    pub(crate) bytes: u64,
    pub(crate) spans: f64,
}

impl Usage {
    pub(crate) fn add(&mut self, path: AccessPath, amount: Amount) {
        let sum = self.reads.entry(path).or_default();
        sum.jobs += amount.jobs;
        sum.blocks += amount.blocks;
        sum.bytes += amount.bytes;
        sum.spans += amount.spans;
    }

    /// Adds it to the counter of planned spans.
    pub(crate) fn count_in(&self, metrics: &Metrics) {
        for (path, amount) in &self.reads {
            metrics.count_planned(*path, "used", amount.spans);
        }
        for (Rejection { path, reason }, spans) in &self.rejected_spans {
            metrics.count_planned(*path, reason.code(), *spans);
        }
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        for (path, amount) in &other.reads {
            self.add(*path, *amount);
        }
        for (rejection, spans) in &other.rejected_spans {
            *self.rejected_spans.entry(rejection.clone()).or_default() += spans;
        }
    }

    /// Adds another pass over the same spans. The one that scans more stands for both, and the other adds its jobs.
    pub(crate) fn add_pass(&mut self, mut pass: Self) {
        if pass.scanned_spans() >= self.scanned_spans() {
            std::mem::swap(self, &mut pass);
        }

        for (path, amount) in pass.reads {
            self.reads.entry(path).or_default().jobs += amount.jobs;
        }
    }

    pub(crate) fn scanned_spans(&self) -> f64 {
        let scans = [AccessPath::Scan, AccessPath::Sample].map(|path| self.reads.get(&path));
        scans.into_iter().flatten().map(|amount| amount.spans).sum()
    }
}

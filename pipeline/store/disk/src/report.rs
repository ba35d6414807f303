//! What the status and the log say about the disk. Pure functions of a measurement.

use std::collections::BTreeMap;

use vivace_api::status::{Deletions, DiskReport};
use vivace_model::quantity::bytes;
use vivace_model::{ByteSize, TenantId, UnixNanos, counted};

use crate::budget::Budget;
use crate::forecast::{Forecast, seconds_of_days};
use crate::limit::DiskLimit;
use crate::record::Hold;
use crate::usage::Usage;

/// What the keeper publishes after each round.
#[derive(Clone, Debug)]
pub struct DiskState {
    /// What the status shows.
    pub report: DiskReport,
    pub(crate) deleted_until: BTreeMap<TenantId, UnixNanos>,
}

impl DiskState {
    /// The tenants that have ever lost traces to the limit, each with the end of its newest deleted span.
    pub fn deletions(&self) -> impl Iterator<Item = (&TenantId, UnixNanos)> {
        self.deleted_until.iter().map(|(tenant, until)| (tenant, *until))
    }
}

/// What the messages of one round are about.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Situation {
    pub(crate) limit: Option<u64>,
    pub(crate) usage: Usage,
    pub(crate) budget: Budget,
    pub(crate) largest_volume_bytes: u64,
}

impl Situation {
    /// `is_refusing`: a problem already says what a warning would.
    pub(crate) fn report(
        &self,
        forecast: Option<Forecast>,
        deleted: Deletions,
        is_refusing: bool,
    ) -> DiskReport {
        let warning = match self.limit {
            Some(_) if is_refusing => None,
            Some(limit) => self.crowded(limit),
            None => forecast
                .filter(|forecast| forecast.fits_days < forecast.retention_days)
                .map(|_| suggestion(self.budget.capacity)),
        };
        DiskReport {
            used_bytes: self.usage.total,
            foreign_bytes: self.usage.foreign,
            limit_bytes: self.limit,
            available_bytes: self.usage.volume.available,
            estimated_days: forecast.map(|forecast| forecast.fits_days),
            estimate: forecast.map(estimate),
            warning,
            deleted,
        }
    }

    /// Why spans are refused although the volume has room.
    pub(crate) fn limit_reached(&self, limit: u64) -> String {
        format!("Spans are refused until the data folder has room. {}", self.contents(limit))
    }

    /// Why spans are refused on a full volume.
    pub(crate) fn volume_full(&self) -> String {
        let Some(limit) = self.limit else {
            return "Spans are refused because the volume is full. Free some space, or set VIVACE_DISK_LIMIT to \
                    delete the oldest traces."
                .to_owned();
        };
        format!(
            "Spans are refused because the volume is full: {}. Vivace takes {} of its limit of {}, and deletes no \
             traces for this. Free some space, or set VIVACE_DISK_LIMIT to a smaller size.",
            self.what_took_the_volume(),
            bytes(self.usage.total),
            bytes(limit)
        )
    }

    /// Names what takes the room of traces, if anything does.
    fn crowded(&self, limit: u64) -> Option<String> {
        let Self { usage, budget, .. } = self;
        // Up to here, the headroom makes up for it.
        if budget.shortfall > budget.headroom / 2 {
            return Some(format!(
                "The volume has room for only {} of the limit of {}: {}. Spans will be refused when that is used. \
                 Free some space, or lower VIVACE_DISK_LIMIT.",
                bytes(budget.capacity),
                bytes(limit),
                self.what_took_the_volume()
            ));
        }
        let traces = usage.live + usage.retired + usage.digests;
        (usage.total - traces > budget.headroom + limit / 10).then(|| self.contents(limit))
    }

    fn what_took_the_volume(&self) -> String {
        let Usage { volume, total, foreign, .. } = self.usage;
        let lost = self.largest_volume_bytes.saturating_sub(volume.size);
        let others = volume.size.saturating_sub(volume.available + total);

        if lost > others {
            format!("it has shrunk from {} to {}", bytes(self.largest_volume_bytes), bytes(volume.size))
        } else if foreign > others / 10 {
            format!(
                "other files take {}, {} of it in the data folder",
                bytes(others),
                bytes(foreign.min(others))
            )
        } else {
            format!("other files take {}", bytes(others))
        }
    }

    fn contents(&self, limit: u64) -> String {
        let usage = &self.usage;
        let traces = usage.live + usage.retired + usage.digests;
        let [limit, others, traces, log, ledger] =
            [limit, usage.total - traces - usage.log - usage.ledger, traces, usage.log, usage.ledger]
                .map(bytes);
        format!(
            "Of the limit of {limit}, blocks and digests take {traces}, the embedded log {log}, the ledger {ledger}, and \
             the cache and orphans {others}. If this lasts, raise VIVACE_DISK_LIMIT, or see \
             docs/guides/retention.md#limit-the-disk."
        )
    }
}

/// What waits, until when, and how to undo or confirm it.
pub(crate) fn held(hold: &Hold) -> String {
    let until =
        jiff::Timestamp::from_second(hold.until.as_secs().cast_signed()).unwrap_or(jiff::Timestamp::MAX);
    format!(
        "VIVACE_DISK_LIMIT={} deletes the oldest traces, {}. Their deletion is held until {until}, and the limit is {} \
         meanwhile. To keep them, raise the setting. To delete them now, run `vivace retention --confirm`.",
        String::from(hold.limit),
        counted(hold.spans, "span"),
        bytes(hold.interim_bytes)
    )
}

fn estimate(Forecast { fits_days, retention_days }: Forecast) -> String {
    let fits = if fits_days > 1000.0 {
        "more than 1000 days".to_owned()
    } else {
        format!("about {}", period(fits_days))
    };
    let retention = if retention_days.is_finite() { period(retention_days) } else { "unlimited".to_owned() };
    format!("At the recent rate, there is room for {fits} of traces. The retention is {retention}.")
}

fn suggestion(capacity: u64) -> String {
    let limit = capacity / 10 * 9;
    let limit = if limit >= 10 << 30 { ByteSize::gib(limit >> 30) } else { ByteSize::mib(limit >> 20) };
    let remedy = match limit >= DiskLimit::MIN {
        true => format!("Set VIVACE_DISK_LIMIT={limit}"),
        false => "Free some space, and set VIVACE_DISK_LIMIT".to_owned(),
    };
    format!(
        "The disk will be full before the retention ends, and spans will be refused. {remedy} to delete the oldest traces instead."
    )
}

fn period(days: f64) -> String {
    let units = [(days, "days"), (days * 24.0, "hours"), (days * 1440.0, "minutes")];
    let (count, unit) =
        units.into_iter().find(|(count, _)| *count >= 2.0).unwrap_or((seconds_of_days(days), "seconds"));
    format!("{count:.0} {unit}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::usage::Volume;

    #[test]
    fn a_warning_comes_only_when_there_is_something_to_do() {
        let usage = Usage { volume: Volume { size: 200 << 30, available: 101 << 30 }, ..Usage::default() };
        let report = |limit, fits_days| {
            let budget = Budget::new(limit, &usage, 0.0);
            let situation = Situation { limit, usage, budget, largest_volume_bytes: usage.volume.size };
            situation.report(Some(Forecast { fits_days, retention_days: 14.0 }), Deletions::default(), false)
        };
        assert!(
            report(None, 9.2)
                .estimate
                .unwrap()
                .ends_with("about 9 days of traces. The retention is 14 days.")
        );
        assert!(report(None, 9.2).warning.unwrap().contains("Set VIVACE_DISK_LIMIT=90GiB "));
        assert_eq!(report(None, 15.0).warning, None);
        assert_eq!(report(Some(90 << 30), 9.2).warning, None);

        let warning = report(Some(160 << 30), 9.2).warning.unwrap();
        assert!(
            warning.contains("only 100.0 GiB of the limit of 160.0 GiB: other files take 99.0 GiB"),
            "{warning}"
        );
    }
}

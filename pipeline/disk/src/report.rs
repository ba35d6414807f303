//! What the status and the log say about the disk. Pure functions of a measurement.

use serde::Serialize;
use vivace_model::ByteSize;

use crate::budget::Budget;
use crate::forecast::Forecast;
use crate::limit::DiskLimit;
use crate::usage::Usage;

/// The state of the disk, as `/api/status/overview` has it.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct DiskReport {
    pub(crate) used_bytes: u64,
    pub(crate) limit_bytes: Option<u64>,
    pub(crate) available_bytes: u64,
    pub(crate) estimated_days: Option<f64>,
    /// The estimate as a sentence.
    pub(crate) estimate: Option<String>,
    /// What an operator should do before spans are refused.
    pub(crate) warning: Option<String>,
}

impl DiskReport {
    pub(crate) fn new(
        limit: Option<u64>,
        usage: &Usage,
        budget: &Budget,
        forecast: Option<Forecast>,
    ) -> Self {
        let warning = match limit {
            Some(limit) => crowded(limit, usage, budget),
            None => {
                forecast.filter(|it| it.fits_days < it.retention_days).map(|_| suggestion(budget.capacity))
            }
        };
        Self {
            used_bytes: usage.total,
            limit_bytes: limit,
            available_bytes: usage.volume.available,
            estimated_days: forecast.map(|forecast| forecast.fits_days),
            estimate: forecast.map(estimate),
            warning,
        }
    }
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

/// Names what takes the room of traces, if anything does.
fn crowded(limit: u64, usage: &Usage, budget: &Budget) -> Option<String> {
    if budget.capacity < limit / 10 * 9 {
        return Some(format!(
            "Other files on the volume leave only {} of the limit of {}. Free some space, or lower VIVACE_DISK_LIMIT.",
            size(budget.capacity),
            size(limit)
        ));
    }
    let traces = usage.live + usage.retired + usage.digests;
    (usage.total - traces > budget.headroom + limit / 10).then(|| contents(limit, usage))
}

fn contents(limit: u64, usage: &Usage) -> String {
    let traces = usage.live + usage.retired + usage.digests;
    let [limit, others, traces, log, ledger] =
        [limit, usage.total - traces - usage.log - usage.ledger, traces, usage.log, usage.ledger].map(size);
    format!(
        "Of the limit of {limit}, blocks and digests take {traces}, the embedded log {log}, the ledger {ledger} and \
         other files {others}. If this lasts, raise VIVACE_DISK_LIMIT, or see docs/guides/one-server.md#limit-the-disk."
    )
}

/// Why spans are refused.
pub(crate) fn refusal(limit: u64, usage: &Usage, budget: &Budget) -> String {
    let reason = crowded(limit, usage, budget).unwrap_or_else(|| contents(limit, usage));
    format!("Spans are refused until the data folder has room. {reason}")
}

fn size(bytes: u64) -> String {
    match bytes >> 30 {
        0 => format!("{} MiB", bytes >> 20),
        _ => format!("{:.1} GiB", bytes as f64 / f64::from(1 << 30)),
    }
}

fn period(days: f64) -> String {
    let units = [(days, "days"), (days * 24.0, "hours"), (days * 1440.0, "minutes")];
    let (count, unit) =
        units.into_iter().find(|(count, _)| *count >= 2.0).unwrap_or((days * 86_400.0, "seconds"));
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
            let forecast = Forecast { fits_days, retention_days: 14.0 };
            DiskReport::new(limit, &usage, &Budget::new(limit, &usage, 0.0), Some(forecast))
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
        assert!(
            report(Some(160 << 30), 9.2)
                .warning
                .unwrap()
                .contains("only 100.0 GiB of the limit of 160.0 GiB")
        );
    }
}

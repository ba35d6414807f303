//! A mistyped retention or disk limit. If it would delete most spans, all must stay for a day unless it is confirmed.

use std::cmp::Reverse;
use std::time::Duration;

use rand::RngExt;
use vivace_compactor::confirm_retention;
use vivace_disk::{DiskLimit, confirm_limit};
use vivace_model::Clock;

use super::Operator;
use crate::mistakes::expected::RETENTION;
use crate::mistakes::machine::{DAY, HOUR};
use crate::mistakes::place::Settings;
use crate::mistakes::sabotage::Sabotage;
use crate::mistakes::server::{BLOCK_WEIGHT, Rules};

/// `3m` in place of `3M`.
const RETENTION_TYPO: Duration = Duration::from_secs(3 * 60);
/// `256MiB` in place of `256GiB`.
const LIMIT_TYPO: DiskLimit = DiskLimit::Size(DiskLimit::MIN);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Typo {
    Retention,
    Limit,
}

impl Operator {
    pub(super) async fn mistype(&mut self) {
        self.ensure_running().await;
        self.wait(HOUR).await;
        let Some(settings) = self.server.as_ref().map(|server| server.settings.clone()) else { return };
        self.stop().await;

        let typo =
            if settings.has_url() || self.dice.random_bool(0.5) { Typo::Retention } else { Typo::Limit };
        let mut rules = Rules::of(&settings.folder);
        match typo {
            Typo::Retention => rules.retention = RETENTION_TYPO,
            Typo::Limit => rules.limit = Some(LIMIT_TYPO),
        }
        let is_sudden = self.deletes_most(&settings, typo).await;
        let is_confirmed = is_sudden && self.dice.random_bool(0.15);
        self.machine.note(format_args!(
            "{settings}: {typo:?} is mistyped; sudden {is_sudden}, confirmed {is_confirmed}"
        ));

        let sabotage = match typo {
            Typo::Retention => Sabotage::RetentionsApplyAtOnce,
            Typo::Limit => Sabotage::LimitsApplyAtOnce,
        };
        if is_confirmed || self.machine.has(sabotage) {
            self.confirm(&settings, typo, rules).await;
        }
        if is_confirmed || !is_sudden {
            condemn(&settings, typo, &mut rules);
        }
        self.live_with(&settings, rules).await;

        if self.dice.random_bool(0.25) {
            self.stop().await;
            self.machine.note(format_args!("nobody notices it for a day"));
            self.machine.clock.skip(DAY);
            condemn(&settings, typo, &mut rules);
            self.live_with(&settings, rules).await;
            if typo == Typo::Retention && self.machine.stored(&settings.place.store).await.is_empty() {
                self.machine.count("a retention has deleted spans");
            }
        }

        self.start(&settings, Rules::of(&settings.folder)).await;
        self.settle().await;
    }

    /// Less than a day passes with these rules, and with restarts and backups.
    async fn live_with(&mut self, settings: &Settings, rules: Rules) {
        for _ in 0..self.dice.random_range(1..=2) {
            self.start(settings, rules).await;
            let hours = self.dice.random_range(0..=11);
            self.wait(hours * HOUR).await;
            if self.dice.random_bool(0.5) {
                self.back_up().await;
            }
        }
    }

    /// Whether the typo is sure to delete more than half of the spans in blocks.
    async fn deletes_most(&self, settings: &Settings, typo: Typo) -> bool {
        let mut blocks = self.machine.live_blocks(&settings.place.store).await;
        let all: u64 = blocks.iter().map(|block| block.rows).sum();
        let now = self.machine.clock.now();

        match typo {
            Typo::Retention => blocks.retain(|block| now.since(block.end_max) < RETENTION - DAY),
            // The keeper goes by files, whose size damage changes.
            Typo::Limit if !settings.place.expected.lock().damaged.is_empty() => return false,
            Typo::Limit => {
                // Of two blocks that end at the same time, the limit may keep the larger one.
                blocks.sort_by_key(|block| Reverse((block.end_max, block.rows)));
                let mut newer_bytes = 0;
                blocks.retain(|block| {
                    newer_bytes += block.bytes * BLOCK_WEIGHT;
                    newer_bytes > DiskLimit::MIN.0 / 4 * 3
                });
            }
        }
        blocks.iter().map(|block| block.rows).sum::<u64>() > all / 2
    }

    /// `vivace retention --confirm`.
    async fn confirm(&self, settings: &Settings, typo: Typo, rules: Rules) {
        let now = self.machine.clock.now();
        let confirmed = match typo {
            Typo::Retention => {
                confirm_retention(&*settings.place.store, &rules.limits(), now).await.map(drop)
            }
            Typo::Limit => confirm_limit(&settings.folder.volume, LIMIT_TYPO, now).await,
        };
        confirmed.expect("the volume has room");
    }
}

/// From now on, the typo is a rule.
fn condemn(settings: &Settings, typo: Typo, rules: &mut Rules) {
    match typo {
        Typo::Retention => {
            let mut expected = settings.place.expected.lock();
            let owed = expected.owed.clone();
            expected.condemned.extend(owed);
        }
        Typo::Limit => rules.rightful_limit = rules.limit,
    }
}

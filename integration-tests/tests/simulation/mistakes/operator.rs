//! The operator: chooses steps, mostly with the right settings, and holds each command to what its success promises.
//! One server runs at a time. Backups and redactions run beside it; restores and moves need its log, so it stops.

mod accidents;
mod backups;
mod flips;
mod replays;
mod staging;
mod transfers;
mod typos;

use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;
use tokio::time::sleep;
use vivace_disk::DiskLimit;
use vivace_log::Log;
use vivace_model::{Partition, causes};
use vivace_operate::installation::Moved;

use super::host::Luck;
use super::machine::{DAY, HOUR, Machine};
use super::place::{Folder, Place, Settings};
use super::sabotage::Sabotage;
use super::server::{Rules, SETTLED_AFTER, STORED_AFTER, Server};
use super::volume::Pressure;
use crate::plan::dice;

/// Steps of a run.
const STEPS: usize = 36;
/// An eighth of the volume.
const LIMIT: DiskLimit = DiskLimit::Share(1250);
/// Probability that a folder or URL is the wrong one.
const WRONG: f64 = 0.2;

#[derive(Clone, Copy, Debug)]
enum Step {
    Send,
    Wait,
    Restart,
    SwitchFolder,
    BackUp,
    Restore,
    Move,
    Redact,
    Mistype,
    Press,
    Damage,
    LoseData,
    Replay,
    FlipBit,
}

/// Each step, and how often it is taken.
const WEIGHTS: [(Step, u32); 14] = [
    (Step::Send, 8),
    (Step::Wait, 3),
    (Step::Restart, 4),
    (Step::SwitchFolder, 2),
    (Step::BackUp, 8),
    (Step::Restore, 3),
    (Step::Move, 2),
    (Step::Redact, 3),
    (Step::Mistype, 2),
    (Step::Press, 2),
    (Step::Damage, 2),
    (Step::LoseData, 1),
    (Step::Replay, 2),
    (Step::FlipBit, 2),
];

pub(super) struct Operator {
    machine: Arc<Machine>,
    dice: ChaCha8Rng,
    folders: Vec<Arc<Folder>>,
    buckets: Vec<Arc<Place>>,
    /// The folder that the operator works on.
    folder: Arc<Folder>,
    server: Option<Server>,
}

impl Operator {
    pub(super) async fn new(machine: &Arc<Machine>) -> Self {
        Self::of(machine, Folder::new(machine, "data-0".into(), Some(LIMIT)).await)
    }

    fn of(machine: &Arc<Machine>, folder: Arc<Folder>) -> Self {
        Self {
            machine: Arc::clone(machine),
            dice: dice(machine.seed, &folder.name),
            folders: vec![Arc::clone(&folder)],
            buckets: Vec::new(),
            folder,
            server: None,
        }
    }

    pub(super) async fn run(&mut self) {
        self.send().await;
        for _ in 0..STEPS {
            let step = self.next_step();
            Box::pin(self.take(step)).await;
            // The next step may meet a block that is being sealed or merged.
            sleep(STORED_AFTER.mul_f64(self.dice.random_range(0.0..1.2))).await;
            self.check().await;
        }

        // What was only in a log must reach a store, too.
        for folder in self.folders.clone() {
            self.stop().await;
            folder.volume.set_pressure(Pressure::None);
            self.folder = folder;
            self.ensure_running().await;
            self.settle().await;
        }
    }

    /// A sabotaged run often takes the step that shows its bug, so that few seeds suffice.
    fn next_step(&mut self) -> Step {
        let revealing_step = self.machine.sabotage.map(|sabotage| match sabotage {
            Sabotage::StartsCheckNothing | Sabotage::StartsIgnoreTopics => Step::Restart,
            Sabotage::KeeperCountsOtherFiles | Sabotage::KeeperForgetsVolume => Step::Press,
            Sabotage::LimitsApplyAtOnce
            | Sabotage::OverridesApplyToAll
            | Sabotage::RetentionsApplyAtOnce
            | Sabotage::BackupsKeepOnePoint => Step::Mistype,
            Sabotage::BackupsMix => Step::SwitchFolder,
            Sabotage::BackupsHideDamage | Sabotage::RestoresHideDamage => Step::Damage,
            Sabotage::RestoresOverwrite => Step::Restore,
            Sabotage::MovesDeleteAnyway | Sabotage::MovesProveNothing => Step::Move,
            Sabotage::RedactionsLeaveNoJournal
            | Sabotage::RedactionsIgnoreTenants
            | Sabotage::RedactionsKeepTheLog
            | Sabotage::RedactionsEmptyTheLog
            | Sabotage::CommandsIgnoreTopics => Step::Redact,
            Sabotage::ReplaysAbandonBlocks => Step::Replay,
            Sabotage::FilesHaveNoChecksum => Step::FlipBit,
        });
        if let Some(step) = revealing_step.filter(|_| self.dice.random_bool(0.3)) {
            return step;
        }
        WEIGHTS.choose_weighted(&mut self.dice, |(_, weight)| *weight).expect("there are steps").0
    }

    async fn take(&mut self, step: Step) {
        match step {
            Step::Send => self.send().await,
            Step::Wait => {
                let time =
                    *[HOUR, 5 * HOUR, DAY, DAY, 4 * DAY].choose(&mut self.dice).expect("there are times");
                self.wait(time).await;
            }
            Step::Restart => {
                let settings = self.typed_settings(0.6).await;
                self.start(&settings, Rules::of(&settings.folder)).await;
            }
            Step::SwitchFolder => {
                self.stop().await;
                self.folder = self.any_folder().await;
            }
            Step::BackUp => self.back_up().await,
            Step::Restore => self.restore().await,
            Step::Move => self.move_store().await,
            Step::Redact => self.redact().await,
            Step::Mistype => self.mistype().await,
            Step::Press => self.press().await,
            Step::Damage => self.damage().await,
            Step::LoseData => self.lose_data().await,
            Step::Replay => self.replay().await,
            Step::FlipBit => self.flip_bit().await,
        }
    }

    /// Checks the invariant everywhere.
    async fn check(&self) {
        for folder in &self.folders {
            folder.check(&self.machine).await;
        }
        for place in self.folders.iter().map(|folder| &folder.own).chain(&self.buckets) {
            place.check(&self.machine).await;
        }
    }

    /// Sends some batches of spans. The last one may still be in the log at the next step.
    async fn send(&mut self) {
        for _ in 0..self.dice.random_range(1..=5) {
            if self.server.is_some() {
                let hours = self.dice.random_range(0..=10);
                self.wait(hours * HOUR).await;
            }
            let count = self.dice.random_range(2..=6);
            if !self.send_batch(count).await {
                return;
            }
        }
    }

    /// Returns whether a server has acknowledged the spans.
    async fn send_batch(&mut self, count: usize) -> bool {
        self.ensure_running().await;
        let Some(server) = &self.server else { return false };
        let folder = &server.settings.folder;
        if folder.volume.pressure() == Pressure::Full || !server.room.take_for_spans(1000) {
            self.machine.count("spans were refused");
            return false;
        }

        let (spans, records): (Vec<_>, Vec<_>) = (0..count).map(|_| self.machine.new_span()).unzip();
        folder.log.append(&self.machine.topics.spans, records).await.expect("the log has no faults");
        self.machine.note(format_args!("{} acknowledges spans {spans:?}", server.settings));
        folder.unstored.lock().extend(spans);
        true
    }

    /// Lets time pass. A running server deletes the records that it has stored.
    async fn wait(&mut self, time: Duration) {
        if self.server.is_some() {
            sleep(STORED_AFTER).await;
        }
        self.machine.note(format_args!("{} hours pass", time.as_secs() / 3600));
        self.machine.clock.skip(time);
        self.settle().await;

        let Some(Server { settings: Settings { folder, .. }, .. }) = &self.server else { return };
        for partition in (0..self.machine.topics.partitions).map(Partition) {
            let committed = folder.committed(&self.machine, partition);
            folder.log.handle().truncate(&self.machine.topics.spans, partition, committed);
        }
    }

    /// Lets a running server do what is due. It must store all acknowledged spans, unless its volume is full.
    async fn settle(&self) {
        let Some(Server { settings: Settings { folder, place }, .. }) = &self.server else { return };
        sleep(SETTLED_AFTER).await;

        if folder.volume.pressure() != Pressure::Full {
            let unstored = std::mem::take(&mut *folder.unstored.lock());
            place.expected.lock().owed.extend(unstored);
        }
        place.check(&self.machine).await;
    }

    /// Starts a server in place of the running one. If it starts, it must have all spans of its data folder.
    async fn start(&mut self, settings: &Settings, rules: Rules) {
        self.stop().await;
        let machine = &self.machine;
        match Server::start(machine, settings, rules).await {
            Ok(server) => {
                machine.count("start: done");
                machine.note(format_args!("{settings} starts"));
                self.take_over(settings);
                self.folder = Arc::clone(&settings.folder);
                self.server = Some(server);
            }
            Err(error) => {
                machine.count("start: refused");
                machine.note(format_args!("{settings} does not start: {:.110}", causes(&error)));
            }
        }
    }

    /// Stops the server, or kills it.
    async fn stop(&mut self) {
        let Some(server) = self.server.take() else { return };
        let folder = Arc::clone(&server.settings.folder);
        if self.dice.random_bool(0.5) {
            self.machine.note(format_args!("{} crashes", server.settings));
            drop(server);
            // Aborted tasks leave their consumer groups when they are dropped.
            sleep(Duration::from_millis(1)).await;
        } else {
            self.machine.note(format_args!("{} stops", server.settings));
            server.stop().await;
        }
        folder.check(&self.machine).await;
    }

    /// Starts a server with the right settings. If a move was interrupted, the operator completes it first.
    async fn ensure_running(&mut self) {
        if self.server.is_some() {
            return;
        }
        let folder = Arc::clone(&self.folder);
        self.start(&Settings::of(&folder), Rules::of(&folder)).await;
        if self.server.is_some() {
            return;
        }

        let home = Settings::of(&folder).site(&self.machine);
        let moved_to = home.folder.destination(Moved::Store).await.expect("memory answers");
        let restored_to = home.folder.record().await.expect("memory answers").map(|record| record.store);
        let target = self.buckets.iter().find(|bucket| Some(&bucket.name) == moved_to.as_ref()).cloned();

        if let Some(place) = target.filter(|place| !Arc::ptr_eq(place, &folder.home())) {
            self.move_to(&Settings { folder: Arc::clone(&folder), place }, Luck::Good).await;
            return self.start(&Settings::of(&folder), Rules::of(&folder)).await;
        }

        // Refusing every start would keep the invariant, too.
        let is_restore_unfinished = restored_to.is_some_and(|url| url != home.store_url);
        let expected = folder.home().expected.lock().clone();
        if !(is_restore_unfinished || expected.was_emptied || expected.owed.is_empty()) {
            self.machine.fail(format_args!("{} does not start with its right settings", folder.name));
        }
    }

    /// The store of these settings now owes what the folder's previous store did.
    fn take_over(&self, Settings { folder, place }: &Settings) {
        let previous = folder.home();
        if Arc::ptr_eq(&previous, place) {
            return;
        }
        place.expected.lock().take_over(&self.machine, &previous.expected.lock());
        if Arc::ptr_eq(&previous, &folder.own) {
            previous.expected.lock().owed.clear();
        }
        folder.set_home(place);
    }

    /// The right settings, or with this probability a wrong folder or URL.
    async fn typed_settings(&mut self, wrong: f64) -> Settings {
        let right = Settings::of(&self.folder);
        // On Kafka, the mistakes are those of staging.
        if self.folder.is_on_kafka || !self.dice.random_bool(wrong) {
            return right;
        }
        match self.dice.random_range(0..4) {
            0 if right.has_url() => Settings { folder: self.any_folder().await, ..right },
            1 => Settings { place: Arc::clone(&right.folder.own), ..right },
            _ => Settings { place: self.any_bucket(), ..right },
        }
    }

    async fn any_folder(&mut self) -> Arc<Folder> {
        match self.dice.random_range(0..=self.folders.len()) {
            index if index < self.folders.len() => Arc::clone(&self.folders[index]),
            _ => self.new_folder().await,
        }
    }

    async fn new_folder(&mut self) -> Arc<Folder> {
        let limit = self.dice.random_bool(0.7).then_some(LIMIT);
        let folder = Folder::new(&self.machine, format!("data-{}", self.folders.len()), limit).await;
        self.folders.push(Arc::clone(&folder));
        folder
    }

    fn any_bucket(&mut self) -> Arc<Place> {
        let index = self.dice.random_range(0..=self.buckets.len());
        self.buckets.get(index).cloned().unwrap_or_else(|| self.new_bucket())
    }

    fn new_bucket(&mut self) -> Arc<Place> {
        let bucket = Place::bucket(&self.machine, format!("s3://bucket-{}", self.buckets.len()));
        self.buckets.push(Arc::clone(&bucket));
        bucket
    }

    fn luck(&mut self) -> Luck {
        match self.dice.random_range(0..10) {
            0 | 1 => Luck::KilledAfter(Duration::from_millis(self.dice.random_range(0..600))),
            2 => Luck::Flaky,
            _ => Luck::Good,
        }
    }
}

//! The operator's backups and redactions.

use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;
use rand::seq::IndexedRandom;
use vivace_operate::backup::Keep;

use super::{Operator, WRONG};
use crate::mistakes::host::{Command, Luck};
use crate::mistakes::machine::{Spans, TENANTS, tenant, tenant_of};
use crate::mistakes::place::{Folder, Place, Settings, list};
use crate::mistakes::restore_points::{KEEP, Restored, check_redacted, list_points};

/// The room of a destination that is almost full: a few blocks.
const SCARCE_BYTES: u64 = 30_000;

impl Operator {
    /// The destination that has the backups of the operator's installation.
    pub(super) fn own_backup(&self) -> Option<Arc<Place>> {
        let installation = self.folder.home().expected.lock().installation;
        self.buckets.iter().find(|bucket| bucket.points.lock().installation == Some(installation)).cloned()
    }

    pub(super) async fn back_up(&mut self) {
        let settings = self.typed_settings(WRONG / 2.0).await;
        let to = match self.dice.random_bool(WRONG) {
            true => self.any_bucket(),
            false => self.own_backup().unwrap_or_else(|| self.new_bucket()),
        };
        let forgets = self.dice.random_bool(0.05);
        let keep = Keep { period: if forgets { Duration::ZERO } else { KEEP }, rescues: !forgets };
        let free_bytes = self.dice.random_bool(0.1).then(|| self.dice.random_range(0..SCARCE_BYTES));
        let luck = match self.dice.random_range(0..16) {
            0 => Luck::WrongClock { days_ahead: 365 },
            1 => Luck::WrongClock { days_ahead: -365 },
            _ => self.luck(),
        };

        let machine = &*self.machine;
        let Settings { folder, place } = &settings;
        let mut owed = place.expected.lock().owed.clone();
        if Arc::ptr_eq(&folder.home(), place) {
            owed.extend(folder.unstored.lock().iter());
        }
        let points_before = list_points(&to.store).await;
        let done = Command::new(machine, &settings, luck).backup(&to, keep, free_bytes).await;

        // A backup that has failed may still have added its point.
        let points = self.restore_all(&to).await;
        let newest = points.last().map(|restored| &restored.point);
        let has_added =
            newest.is_some_and(|newest| points_before.iter().all(|point| point.begun != newest.begun));
        let source = place.expected.lock().clone();
        {
            let mut expected = to.points.lock();
            if has_added && expected.has_spans() && expected.installation != Some(source.installation) {
                machine.fail(format_args!("{} had the backup of another installation", to.name));
            }
            if has_added {
                expected.installation = Some(source.installation);
                expected.redacting.clone_from(&source.redacting);
                expected.redacted.clone_from(&source.redacted);
                expected.release(&source.redacting);
            }

            // A destination that is full loses earlier points, with a warning.
            if free_bytes.is_some() {
                expected.release_earlier();
            }
            if forgets && has_added {
                expected.release_all_but(&points);
            }
            if let Some(done) = &done {
                let excused = if done.is_partial { source.damaged_spans() } else { Spans::new() };
                expected.promise(&done.value, &source.uncondemned(machine, &owed) - &excused);
            }
            expected.check(machine, &to.name, &points);
        }

        if let Some(done) = done {
            if newest.is_none_or(|point| point.begun != done.value.begun) {
                machine.fail(format_args!("the new point of {} cannot be restored", to.name));
            }
            self.check_redactions(&to, &points, &source.redacted).await;
        }
    }

    async fn check_redactions(&self, backup: &Place, points: &[Restored], redacted: &Spans) {
        let machine = &*self.machine;
        for Restored { point, spans, .. } in points {
            check_redacted(machine, &format!("point {} of {}", point.number, backup.name), spans, redacted);
        }
        for file in list(&*backup.store, "blocks").await {
            let spans = machine.spans_in(&backup.store, &file.location).await;
            check_redacted(machine, &format!("{}/{}", backup.name, file.location), &spans, redacted);
        }

        if points.len() > 1 && !redacted.is_empty() {
            machine.count("a restore point has lost a redacted trace");
        }
    }

    /// Restores each point of a backup into a data folder of its own. Only damage may keep one from being restored.
    pub(super) async fn restore_all(&self, backup: &Place) -> Vec<Restored> {
        let machine = &*self.machine;
        let mut points = Vec::new();

        for point in list_points(&backup.store).await {
            let settings = Settings::of(&Folder::new(machine, "scratch".into(), None).await);
            let command = Command::new(machine, &settings, Luck::Check);
            let is_partial = match Box::pin(command.restore_quietly(backup, Some(point.number), true)).await {
                Ok(done) => done.is_partial || !point.is_complete,
                Err(_) if backup.points.lock().is_damaged => true,
                Err(error) => {
                    machine.fail(format_args!("point {} cannot be restored: {error:?}", point.number))
                }
            };
            points.push(Restored { point, spans: machine.stored(&settings.place.store).await, is_partial });
        }
        points
    }

    /// Redacts a trace that the store has, or has had.
    pub(super) async fn redact(&mut self) {
        let settings = self.typed_settings(WRONG / 2.0).await;
        let luck = self.luck();
        let owed = Vec::from_iter(self.folder.home().expected.lock().owed.iter().copied());
        let Some(&span) = owed.choose(&mut self.dice) else { return };

        // A query finds only what blocks have. An id also leaves the backups of a trace that is gone.
        let place = &settings.place;
        let is_stored = self.machine.stored(&place.store).await.contains(&span);
        let is_safe = place.expected.lock().required(&self.machine).contains(&span);
        let by_query = is_stored && is_safe && self.dice.random_bool(0.5);

        // A redaction for another tenant condemns nothing.
        let named =
            TENANTS.choose(&mut self.dice).map(|name| tenant(name)).filter(|_| self.dice.random_bool(0.4));
        let is_meant = named.as_ref().is_none_or(|named| *named == tenant_of(span));
        let was_owed = is_meant && place.expected.lock().begin_redaction(span);

        let done = Command::new(&self.machine, &settings, luck).redact(span, by_query, named).await;
        if let Some(done) = done.filter(|_| was_owed) {
            place.expected.lock().redacted.insert(span);
            let stored = self.machine.stored(&place.store).await;
            check_redacted(&self.machine, &place.name, &stored, &Spans::from([span]));

            let folder = &settings.folder;
            if !done.is_partial && !folder.is_on_kafka {
                check_redacted(
                    &self.machine,
                    &folder.name,
                    &folder.in_log(&self.machine),
                    &Spans::from([span]),
                );
                self.machine.count("a redaction has purged the log");
            }
        }
    }
}

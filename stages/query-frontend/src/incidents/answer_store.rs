//! The answers of each tenant, as one list in numbered files of the bucket.
//! Guarantee: of two people who answer at once, the second starts from the list of the first. An answer takes effect
//! only after it is stored.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectStore;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use tokio::time::Instant;
use tracing::warn;
use vivace_api::answers::{Action, Answer};
use vivace_model::{TenantId, causes, checked_json};
use vivace_storage::{NumberedFiles, watch};

/// Maximum age of a cached list, and so the time until other replicas know an answer.
const LIST_AGE_MAX: Duration = Duration::from_secs(5);
/// Pause after a failed read, so that views do not each wait for a bucket that hangs.
const RETRY_AFTER: Duration = Duration::from_secs(20);
/// Maximum number of cached lists. Callers may name tenants that do not exist.
const TENANTS_MAX: usize = 10_000;
/// Maximum number of answers of a tenant.
const ANSWERS_MAX: usize = 1000;
/// Milliseconds for which an answer is listed after it was given, or a mute after it expired.
const KEPT_MS: u64 = 90 * 24 * 3_600_000;
/// Maximum size of a file. A full list with the longest texts fits.
const FILE_BYTES_MAX: usize = 16 << 20;
/// Maximum number of compare-and-swaps for one change.
const ATTEMPTS_MAX: usize = 10;

/// The lists of all tenants.
#[derive(Debug)]
pub(crate) struct AnswerStore {
    store: Arc<dyn ObjectStore>,
    lists: parking_lot::Mutex<BTreeMap<TenantId, Arc<Mutex<List>>>>,
}

/// The newest version of a tenant's list that this process knows.
#[derive(Debug)]
struct List {
    files: NumberedFiles,
    version: u64,
    /// None until the bucket has been read.
    answers: Option<Arc<[Answer]>>,
    next_read: Instant,
}

#[derive(Serialize, Deserialize)]
struct File {
    /// Oldest first.
    answers: Vec<Answer>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum AnswerError {
    #[error("the bucket with the answers to incidents is unavailable, try again later")]
    Unavailable,
    #[error("too many people answer at once, try again")]
    Contended,
    #[error("the tenant has {ANSWERS_MAX} mutes already: undo some")]
    Full,
    #[error("there is no answer {0}")]
    Unknown(u64),
}

/// The cause names the bucket, so only the log gets it.
impl From<object_store::Error> for AnswerError {
    fn from(error: object_store::Error) -> Self {
        warn!(error = causes(&error), "cannot read or store the answers to incidents");
        Self::Unavailable
    }
}

impl AnswerStore {
    pub(crate) fn new(store: Arc<dyn ObjectStore>) -> Self {
        Self { store, lists: parking_lot::Mutex::default() }
    }

    /// The cached answers, oldest first. While the bucket fails, the last known ones hold.
    pub(crate) async fn list(&self, tenant: &TenantId) -> Result<Arc<[Answer]>, AnswerError> {
        let list = self.list_of(tenant);
        let mut list = list.lock().await;
        if Instant::now() >= list.next_read && list.refresh().await.is_err() {
            list.next_read = Instant::now() + RETRY_AFTER;
        }
        list.answers.clone().ok_or(AnswerError::Unavailable)
    }

    /// The answers that the bucket has now.
    pub(crate) async fn read(&self, tenant: &TenantId) -> Result<Arc<[Answer]>, AnswerError> {
        self.list_of(tenant).lock().await.refresh().await
    }

    /// Stores an answer, and returns it with its id. If somebody has given it already, it returns theirs.
    pub(crate) async fn add(
        &self,
        tenant: &TenantId,
        new: &Answer,
        now_ms: u64,
    ) -> Result<Answer, AnswerError> {
        self.change(tenant, |answers, version| {
            if let Some(given) = answers.iter().find(|given| repeats(new, given)) {
                return Ok(given.clone());
            }

            make_room(answers, now_ms)?;
            // A restore may number the files from the start.
            let id = answers.last().map_or(version, |last| version.max(last.id + 1));
            let answer = Answer { id, ..new.clone() };
            answers.push(answer.clone());
            Ok(answer)
        })
        .await
    }

    /// Ends an answer, unless it is over. It stays in the list.
    pub(crate) async fn undo(
        &self,
        tenant: &TenantId,
        id: u64,
        author: &str,
        now_ms: u64,
    ) -> Result<Answer, AnswerError> {
        self.change(tenant, |answers, _| {
            let answer = answers.iter_mut().find(|answer| answer.id == id).ok_or(AnswerError::Unknown(id))?;
            if answer.undone_ms.is_none() && !answer.is_over(now_ms) {
                answer.undone_ms = Some(now_ms);
                answer.undone_by = Some(author.to_owned());
            }
            Ok(answer.clone())
        })
        .await
    }

    /// `change` gets the next version. It must be idempotent, since an attempt without a response may have been stored.
    async fn change(
        &self,
        tenant: &TenantId,
        change: impl Fn(&mut Vec<Answer>, u64) -> Result<Answer, AnswerError>,
    ) -> Result<Answer, AnswerError> {
        let list = self.list_of(tenant);
        let mut list = list.lock().await;

        for _ in 0..ATTEMPTS_MAX {
            // The files may have been deleted with their tenant, and the cached list must not bring them back.
            list.read_newest().await?;
            let before = list.answers.clone().unwrap_or_default();

            let mut answers = before.to_vec();
            let changed = change(&mut answers, list.version + 1)?;
            if *answers == *before || list.create_next(File { answers }).await? {
                return Ok(changed);
            }
        }
        Err(AnswerError::Contended)
    }

    fn list_of(&self, tenant: &TenantId) -> Arc<Mutex<List>> {
        let mut lists = self.lists.lock();
        if lists.len() >= TENANTS_MAX && !lists.contains_key(tenant) {
            lists.pop_first();
        }

        let list = lists.entry(tenant.clone()).or_insert_with(|| {
            let files =
                NumberedFiles::new(Arc::clone(&self.store), watch::folder(tenant.as_str(), watch::ANSWERS));
            Arc::new(Mutex::new(List { files, version: 0, answers: None, next_read: Instant::now() }))
        });
        Arc::clone(list)
    }
}

impl List {
    async fn refresh(&mut self) -> Result<Arc<[Answer]>, AnswerError> {
        if self.answers.is_none() || self.files.needs_listing() {
            self.read_newest().await?;
        }
        while self.read_version(self.version + 1).await? {}

        self.next_read = Instant::now() + LIST_AGE_MAX;
        Ok(self.answers.clone().unwrap_or_default())
    }

    async fn read_newest(&mut self) -> Result<(), AnswerError> {
        let Some(newest) = self.files.newest_after(0).await? else {
            self.version = 0;
            self.answers = Some(Arc::default());
            return Ok(());
        };

        // Whoever has replaced it since the listing may have deleted it, too.
        if self.read_version(newest).await? || self.read_version(newest + 1).await? {
            Ok(())
        } else {
            Err(AnswerError::Contended)
        }
    }

    /// Returns whether the version exists. After a damaged one, the known answers stay.
    async fn read_version(&mut self, version: u64) -> Result<bool, AnswerError> {
        let Some(json) = self.files.read(version, FILE_BYTES_MAX).await? else { return Ok(false) };
        self.version = version;

        match checked_json::from_slice::<File>(&json) {
            Ok(file) => self.answers = Some(file.answers.into()),
            Err(error) => {
                let path = self.files.path(version);
                warn!(%path, %error, "the answers to incidents are damaged, so muted incidents may be sent");
                self.answers.get_or_insert_default();
            }
        }
        Ok(true)
    }

    /// False if the next version exists already.
    async fn create_next(&mut self, file: File) -> Result<bool, AnswerError> {
        let json = checked_json::to_vec(&file).expect("answers have only strings and numbers");
        if !self.files.create(self.version + 1, json).await? {
            return Ok(false);
        }

        self.version += 1;
        self.answers = Some(file.answers.into());
        if let Err(error) = self.files.clean_up(self.version).await {
            warn!(%error, "cannot delete old lists of answers, trying again after the next answer");
        }
        Ok(true)
    }
}

/// Whether `new` would add nothing to an answer that was given before.
fn repeats(new: &Answer, given: &Answer) -> bool {
    given.undone_ms.is_none()
        && given.action == new.action
        && given.incident == new.incident
        && given.scope == new.scope
        && given.until_ms == new.until_ms
        && (new.action != Action::Mute || given.since_ms <= new.since_ms)
}

/// Drops old answers. Of a full list, it drops the oldest of the least consequential, and never a pending mute.
fn make_room(answers: &mut Vec<Answer>, now_ms: u64) -> Result<(), AnswerError> {
    answers.retain(|answer| now_ms.saturating_sub(answer.until_ms.unwrap_or(answer.since_ms)) < KEPT_MS);
    if answers.len() >= ANSWERS_MAX {
        let spent =
            answers.iter().position(|answer| answer.is_over(now_ms) || answer.action == Action::Acknowledge);
        let oldest = spent.or_else(|| answers.iter().position(|answer| answer.action != Action::Mute));
        answers.remove(oldest.ok_or(AnswerError::Full)?);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use futures::future::try_join_all;
    use object_store::ObjectStoreExt;
    use object_store::memory::InMemory;
    use object_store::throttle::{ThrottleConfig, ThrottledStore};

    use super::*;

    fn mute(until_ms: u64) -> Answer {
        Answer { action: Action::Mute, until_ms: Some(until_ms), ..Answer::default() }
    }

    /// Their uploads take a while, so all read the same version first.
    fn replicas<const COUNT: usize>() -> [AnswerStore; COUNT] {
        let slow =
            ThrottleConfig { wait_put_per_call: Duration::from_millis(10), ..ThrottleConfig::default() };
        let store: Arc<dyn ObjectStore> = Arc::new(ThrottledStore::new(InMemory::new(), slow));
        std::array::from_fn(|_| AnswerStore::new(Arc::clone(&store)))
    }

    #[tokio::test(start_paused = true)]
    async fn simultaneous_mutes_all_hold_and_one_acknowledgement_wins() {
        let tenant = TenantId::default();
        let replicas = replicas::<4>();
        let [on_call, operator] = ["on-call", "operator"].map(|name| Answer {
            action: Action::Acknowledge,
            author: name.into(),
            ..Answer::default()
        });
        let answers = [mute(10), mute(20), on_call, operator];

        let adding = replicas.iter().zip(&answers).map(|(replica, answer)| replica.add(&tenant, answer, 0));
        let mut added = try_join_all(adding).await.unwrap();
        assert_eq!(added.pop().unwrap(), added[2]);

        added.sort_by_key(|answer| answer.id);
        assert_eq!(*replicas[0].list(&tenant).await.unwrap(), *added);
        assert!(replicas[0].list(&"other".parse().unwrap()).await.unwrap().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn other_replicas_learn_who_undid_an_answer_first() {
        let tenant = TenantId::default();
        let [one, other] = replicas();
        let id = one.add(&tenant, &mute(10), 0).await.unwrap().id;
        assert!(other.list(&tenant).await.unwrap()[0].is_active(5));

        one.undo(&tenant, id, "on-call", 5).await.unwrap();
        one.undo(&tenant, id, "operator", 4).await.unwrap();
        tokio::time::advance(LIST_AGE_MAX).await;
        let undone = Answer { id, undone_ms: Some(5), undone_by: Some("on-call".into()), ..mute(10) };
        assert_eq!(*other.list(&tenant).await.unwrap(), [undone]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_damaged_file_mutes_nothing_and_the_next_answer_replaces_it() {
        let tenant = TenantId::default();
        let [one, restarted] = replicas();
        one.add(&tenant, &mute(10), 0).await.unwrap();

        let path = one.list_of(&tenant).lock().await.files.path(1);
        let sound = one.store.get(&path).await.unwrap().bytes().await.unwrap();
        one.store.put(&path, String::from_utf8_lossy(&sound).replace("10", "90").into()).await.unwrap();
        assert!(restarted.read(&tenant).await.unwrap().is_empty());

        one.add(&tenant, &mute(20), 0).await.unwrap();
        assert_eq!(restarted.read(&tenant).await.unwrap().len(), 2);
    }

    #[test]
    fn a_full_list_drops_no_pending_mute() {
        let mut answers = vec![mute(20); ANSWERS_MAX];
        answers[7] = mute(10);
        assert!(matches!(make_room(&mut answers, 5), Err(AnswerError::Full)));

        make_room(&mut answers, 15).unwrap();
        assert_eq!(answers, vec![mute(20); ANSWERS_MAX - 1]);
        make_room(&mut answers, 20 + KEPT_MS).unwrap();
        assert!(answers.is_empty());
    }
}

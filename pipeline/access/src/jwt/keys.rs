//! The keys of an identity provider, from a file or a URL.
//! Owns: when they are read: regularly, and as soon as a token has a key that is not known.
//! Guarantee: a set that cannot be read, or has no key of use, does not replace the one before it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use jsonwebtoken::jwk::{Jwk, JwkSet, PublicKeyUse};
use jsonwebtoken::{AlgorithmFamily, DecodingKey};
use parking_lot::RwLock;
use reqwest::Client;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};
use vivace_model::causes;
use vivace_runtime::shown_setting;

use crate::permissions::Reason;

/// How often the keys are read.
const REFRESH: Duration = Duration::from_secs(60);
/// How often they are asked for as long as there are none, and so every token is refused.
const RETRY: Duration = Duration::from_secs(5);
/// Pause between two reads, however many tokens have unknown keys.
const PAUSE: Duration = Duration::from_secs(3);
/// Time for an answer of the provider.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long a token with an unknown key waits for the next read: for the pause, and for the answer.
const WAIT_MAX: Duration = Duration::from_secs(PAUSE.as_secs() + TIMEOUT.as_secs());
/// Requests that wait for it at the same time. Anybody can send such tokens.
const WAITING_MAX: usize = 1000;
/// Providers have a few keys of less than a kilobyte each.
const BYTES_MAX: usize = 1 << 20;
const KEYS_MAX: usize = 100;

/// Why keys cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum KeysError {
    /// The file cannot be read.
    #[error("cannot read the file")]
    File(#[from] std::io::Error),
    /// The JWKS could not be fetched.
    #[error("the URL does not answer")]
    Url(#[source] reqwest::Error),
    /// The document is not a JWKS.
    #[error("it is no JSON Web Key Set")]
    Json(#[from] serde_json::Error),
    /// The set is too large.
    #[error("it has more than {BYTES_MAX} bytes or {KEYS_MAX} keys")]
    TooLarge,
    /// There is no public key that signs tokens.
    #[error("it has no public key for signatures")]
    None,
}

/// The URL may have a secret in its path.
impl From<reqwest::Error> for KeysError {
    fn from(error: reqwest::Error) -> Self {
        Self::Url(error.without_url())
    }
}

/// The current keys.
#[derive(Debug)]
pub(crate) struct Keys {
    source: String,
    client: Client,
    current: RwLock<Arc<[SigningKey]>>,
    /// Reads that have begun since the start.
    reads_begun: AtomicU64,
    last_read: watch::Sender<Read>,
    /// Notified when a token has an unknown key.
    unknown_key: Notify,
    /// Permits of requests that wait for the next read.
    waiting: Semaphore,
}

/// A read that has ended.
#[derive(Clone, Copy, Debug, Default)]
struct Read {
    /// The number of this read; 0 for the one at the start.
    number: u64,
    failed: bool,
}

#[derive(Clone, Debug)]
pub(super) struct SigningKey {
    id: Option<String>,
    key: DecodingKey,
}

impl Keys {
    /// Reads the keys. Only a file must be there already.
    pub(super) async fn open(source: &str) -> Result<Self, KeysError> {
        // Whoever could change the answer on its way could sign tokens, so no redirect may lead away from TLS.
        let client = Client::builder()
            .user_agent(crate::USER_AGENT)
            .https_only(source.starts_with("https://"))
            .timeout(TIMEOUT)
            .build()?;
        let keys = Self {
            source: source.to_owned(),
            client,
            current: RwLock::new(Arc::new([])),
            reads_begun: AtomicU64::new(0),
            last_read: watch::Sender::new(Read::default()),
            unknown_key: Notify::new(),
            waiting: Semaphore::new(WAITING_MAX),
        };
        match keys.load().await {
            Err(error) if !keys.is_url() => Err(error),
            Err(error) => {
                keys.warn(&error);
                Ok(keys)
            }
            Ok(()) => Ok(keys),
        }
    }

    /// Whether no keys were read yet.
    pub(crate) fn are_missing(&self) -> bool {
        self.current.read().is_empty()
    }

    /// What `find` finds in the keys. If that is nothing, the provider may have a new key: all who look for one wait
    /// for the next read, which [`Self::follow`] begins at once or after a short pause.
    ///
    /// # Errors
    /// [`Reason::Keys`] if it is not there and that read fails.
    pub(super) async fn search<T>(
        &self,
        find: impl Fn(&[SigningKey]) -> Option<T>,
    ) -> Result<Option<T>, Reason> {
        let find = || {
            let current = Arc::clone(&self.current.read());
            find(&current)
        };
        if let Some(found) = find() {
            return Ok(Some(found));
        }
        let _permit = self.waiting.try_acquire().map_err(|_| Reason::Keys)?;
        let mut last_read = self.last_read.subscribe();
        // A read that has begun already may have missed the key.
        let begun = self.reads_begun.load(Ordering::SeqCst);
        self.unknown_key.notify_one();
        let ended = last_read.wait_for(|read| read.number > begun || find().is_some());
        let failed = match timeout(WAIT_MAX, ended).await {
            Ok(Ok(read)) => read.failed,
            Ok(Err(_)) | Err(_) => true,
        };
        match find() {
            None if failed => Err(Reason::Keys),
            found => Ok(found),
        }
    }

    /// Reads the keys regularly, and when a token has an unknown one.
    pub(crate) async fn follow(&self) {
        loop {
            sleep(PAUSE).await;
            let every = if self.are_missing() { RETRY } else { REFRESH };
            // The keys are read again after the interval, or sooner if a token names an unknown key.
            drop(timeout(every.saturating_sub(PAUSE), self.unknown_key.notified()).await);
            let number = self.reads_begun.fetch_add(1, Ordering::SeqCst) + 1;
            let read = self.load().await;
            if let Err(error) = &read {
                self.warn(error);
            }
            self.last_read.send_replace(Read { number, failed: read.is_err() });
        }
    }

    /// How often the keys were reloaded.
    #[cfg(test)]
    pub(super) fn reads(&self) -> u64 {
        self.reads_begun.load(Ordering::SeqCst)
    }

    fn is_url(&self) -> bool {
        self.source.starts_with("https://") || self.source.starts_with("http://")
    }

    fn warn(&self, error: &KeysError) {
        let source = shown_setting(&self.source);
        let error = causes(error);
        warn!(
            source,
            error, "the keys of tokens cannot be read, keeping those before (VIVACE_ACCESS_JWT_KEYS)"
        );
    }

    async fn load(&self) -> Result<(), KeysError> {
        let text = if self.is_url() { self.fetch().await? } else { self.read().await? };
        let keys = signing_keys(&text)?;
        let ids = |keys: &[SigningKey]| keys.iter().map(|key| key.id.clone()).collect::<Vec<_>>();
        if ids(&self.current.read()) != ids(&keys) {
            info!(source = shown_setting(&self.source), keys = keys.len(), "the keys of tokens were read");
        }
        *self.current.write() = keys.into();
        Ok(())
    }

    async fn read(&self) -> Result<Vec<u8>, KeysError> {
        if tokio::fs::metadata(&self.source).await?.len() > BYTES_MAX as u64 {
            return Err(KeysError::TooLarge);
        }
        Ok(tokio::fs::read(&self.source).await?)
    }

    async fn fetch(&self) -> Result<Vec<u8>, KeysError> {
        let mut response = self.client.get(&self.source).send().await?.error_for_status()?;
        let mut text = Vec::new();
        while let Some(chunk) = response.chunk().await? {
            if text.len() + chunk.len() > BYTES_MAX {
                return Err(KeysError::TooLarge);
            }
            text.extend_from_slice(&chunk);
        }
        Ok(text)
    }
}

/// The key of a token: by its id or, if it names none, the only one that fits.
pub(super) fn key_of<'a>(
    keys: &'a [SigningKey],
    id: Option<&str>,
    family: AlgorithmFamily,
) -> Option<&'a DecodingKey> {
    let fits = |known: &&SigningKey| {
        known.key.family() == family && id.is_none_or(|id| known.id.as_deref() == Some(id))
    };
    let mut fitting = keys.iter().filter(fits);
    let (first, second) = (fitting.next()?, fitting.next());
    second.is_none().then_some(&first.key)
}

fn signing_keys(text: &[u8]) -> Result<Vec<SigningKey>, KeysError> {
    let set: JwkSet = serde_json::from_slice(text)?;
    if set.keys.len() > KEYS_MAX {
        return Err(KeysError::TooLarge);
    }
    let key = |jwk: &Jwk| {
        let signs = jwk.common.public_key_use.as_ref().is_none_or(|used| *used == PublicKeyUse::Signature);
        // Keys of kinds that are not known are left out, as are secrets.
        let key = DecodingKey::from_jwk(jwk).ok().filter(|key| key.family() != AlgorithmFamily::Hmac)?;
        signs.then(|| SigningKey { id: jwk.common.key_id.clone(), key })
    };
    let keys: Vec<SigningKey> = set.keys.iter().filter_map(key).collect();
    if keys.is_empty() { Err(KeysError::None) } else { Ok(keys) }
}

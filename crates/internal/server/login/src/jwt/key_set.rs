//! Caches the keys that an issuer publishes at a URL. They are fetched again if no known key verifies a token, or if a token arrives
//! after the issuer's `max-age` has passed.
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::RwLock;
use proconsul_http_client::bounded::StatusCode;
use proconsul_types::internal::GoQuoted;
use serde_json::Value;
use tokio::{
    sync::{Mutex, Semaphore, watch},
    time::{Instant, sleep_until, timeout_at},
};

use super::{Jws, key::PublicKey};
use crate::{
    LOGINS_MAX, gotext,
    http::{Answer, Http},
};

/// Part of [`LOGINS_MAX`] that may wait for an issuer's keys. The rest is left to tokens that the cached keys verify.
pub const KEY_WAITERS_MAX: usize = LOGINS_MAX / 2;

/// Shortest time between two fetches, so that forged tokens cannot flood the issuer. It is also the shortest `max-age`.
const FETCH_INTERVAL_MIN: Duration = Duration::from_millis(250);

/// Time from the start of a refresh for which expired keys are not used. An issuer that responds within it has withdrawn a key before
/// any login uses it, even after a long time without logins. A silent issuer delays logins only this long, and only once.
const REFRESH_WAIT_MAX: Duration = Duration::from_secs(1);

/// Time after a failed refresh of expired keys until the next one.
const EXPIRED_RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Most keys that are tried on one token.
const CANDIDATES_MAX: usize = 32;

pub(super) struct KeySet {
    http: Http,
    url: String,
    /// Keys with their ids.
    keys: RwLock<Vec<(String, PublicKey)>>,
    /// Time from which on a login starts a refresh; `None`: the issuer has set none.
    expires: RwLock<Option<Instant>>,
    last_fetch: Mutex<Option<Fetch>>,
    /// True if the latest fetch that has ended was a failure.
    is_failing: AtomicBool,
    waiters: Semaphore,
    /// The latest refresh of expired keys.
    background: parking_lot::Mutex<Option<BackgroundRefresh>>,
}

#[derive(Clone)]
struct BackgroundRefresh {
    /// Closes when the refresh ends.
    running: watch::Receiver<()>,
    /// Time up to which logins wait for it.
    awaited_until: Instant,
}

struct Fetch {
    began: Instant,
    /// `None` if the login that fetched was cancelled.
    outcome: Option<Result<(), String>>,
}

impl KeySet {
    pub(super) fn at(http: Http, url: &str) -> Arc<Self> {
        Arc::new(Self {
            http,
            url: url.into(),
            keys: RwLock::default(),
            expires: RwLock::default(),
            last_fetch: Mutex::default(),
            is_failing: AtomicBool::new(false),
            waiters: Semaphore::new(KEY_WAITERS_MAX),
            background: parking_lot::Mutex::default(),
        })
    }

    pub(super) async fn verify(self: &Arc<Self>, jws: &Jws) -> Result<(), String> {
        let fetched = if self.has_signer_of(jws) {
            let Some(BackgroundRefresh { mut running, awaited_until }) = self.refresh_if_expired() else {
                return Ok(());
            };
            if Instant::now() < awaited_until {
                let _has_ended_or_is_late = timeout_at(awaited_until, running.changed()).await;
            }
            Ok(())
        } else {
            let Ok(_permit) = self.waiters.try_acquire() else {
                return Err(format!("{KEY_WAITERS_MAX} logins wait for the issuer's keys; try again later"));
            };
            self.refresh().await
        };
        if self.has_signer_of(jws) { Ok(()) } else { fetched.and(Err("failed to verify id token signature".into())) }
    }

    /// Starts a refresh of expired keys in a task of its own, unless one is running. `None`: the keys have not expired.
    fn refresh_if_expired(self: &Arc<Self>) -> Option<BackgroundRefresh> {
        let mut background = self.background.lock();
        self.expires.read().filter(|expires| *expires <= Instant::now())?;
        if background.as_ref().is_none_or(|refresh| refresh.running.has_changed().is_err()) {
            let ((is_running, running), set) = (watch::channel(()), Arc::clone(self));
            tokio::spawn(async move {
                if set.refresh().await.is_err() {
                    *set.expires.write() = Some(Instant::now() + EXPIRED_RETRY_INTERVAL);
                }
                drop(is_running);
            });
            let wait = if self.is_failing.load(Ordering::Relaxed) { Duration::ZERO } else { REFRESH_WAIT_MAX };
            *background = Some(BackgroundRefresh { running, awaited_until: Instant::now() + wait });
        }
        background.clone()
    }

    /// Waits for a fetch that begins after this call. Concurrent callers share one. After a failure the old keys stay.
    pub(super) async fn refresh(&self) -> Result<(), String> {
        let asked = Instant::now();
        let mut last = self.last_fetch.lock().await;
        match &*last {
            Some(Fetch { began, outcome: Some(outcome) }) if *began > asked => return outcome.clone(),
            Some(Fetch { began, .. }) => sleep_until(*began + FETCH_INTERVAL_MIN).await,
            None => {}
        }
        let fetch = last.insert(Fetch { began: Instant::now(), outcome: None });
        let outcome = self.fetch().await.map_err(|error| format!("fetching keys oidc: {error}"));
        self.is_failing.store(outcome.is_err(), Ordering::Relaxed);
        fetch.outcome.insert(outcome).clone()
    }

    async fn fetch(&self) -> Result<(), String> {
        let answer = self.http.get(&self.url).await.map_err(|error| format!("get keys failed {error}"))?;
        if answer.status != StatusCode::OK {
            return Err(format!("get keys failed: {} {}", answer.status, answer.excerpt()));
        }
        let set = document(&answer).map_err(|error| format!("failed to decode keys: {error} {}", answer.excerpt()))?;
        let named = |jwk: &Value| Some((jwk["kid"].as_str().unwrap_or_default().into(), PublicKey::from_jwk(jwk)?));
        // RFC 7517, section 5, requires this member. An object without it is an error page, for example of a gateway.
        let keys =
            set["keys"].as_array().ok_or_else(|| format!("failed to decode keys: no key set {}", answer.excerpt()))?;
        let keys = keys.iter().filter_map(named).collect();
        *self.keys.write() = keys;
        *self.expires.write() = answer.max_age.and_then(|age| Instant::now().checked_add(age.max(FETCH_INTERVAL_MIN)));
        Ok(())
    }

    fn has_signer_of(&self, jws: &Jws) -> bool {
        let wanted = jws.header.kid.as_deref().unwrap_or_default();
        let keys = self.keys.read();
        let candidates = keys.iter().filter(|(id, _)| wanted.is_empty() || id == wanted);
        candidates.take(CANDIDATES_MAX).any(|(_, key)| jws.is_signed_by(key))
    }
}

/// Decodes an issuer's JSON object. The content type only words the error.
pub(super) fn document(answer: &Answer) -> Result<Value, String> {
    gotext::json(&answer.body).map(Value::Object).map_err(|error| match answer.content_type.split(';').next() {
        Some("application/json") => {
            format!("got Content-Type = application/json, but could not unmarshal as JSON: {error}")
        }
        _ => format!("expected Content-Type = application/json, got {}: {error}", GoQuoted(&answer.content_type)),
    })
}

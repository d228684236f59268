//! Keys that an issuer publishes at a URL. A token that no known key verifies makes them be fetched again, and so does any
//! token once the issuer's `max-age` has passed.
use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use parking_lot::RwLock;
use proconsul_http_client::bounded::StatusCode;
use proconsul_types::internal::GoQuoted;
use serde_json::Value;
use tokio::{
    sync::{Mutex, Semaphore},
    time::{Instant, sleep_until},
};

use super::{Jws, key::PublicKey};
use crate::{
    LOGINS_MAX, gotext,
    http::{Answer, Http},
};

/// Part of [`LOGINS_MAX`] that may wait for an issuer's keys. The rest is left to tokens that the cached keys verify.
pub const KEY_WAITERS_MAX: usize = LOGINS_MAX / 2;

/// Shortest time between two fetches, so that forged tokens cannot flood the issuer.
const FETCH_INTERVAL_MIN: Duration = Duration::from_millis(250);

/// Time for which expired keys stay in use after a failed fetch, so that not every login waits for an issuer that is down.
const EXPIRED_RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Most keys that are tried on one token.
const CANDIDATES_MAX: usize = 32;

pub(super) struct KeySet {
    url: String,
    /// Keys with their ids.
    keys: RwLock<Vec<(String, PublicKey)>>,
    /// Time from which on the keys are fetched before they are used; `None`: the issuer has set none.
    expires: RwLock<Option<Instant>>,
    last_fetch: Mutex<Option<Fetch>>,
    /// True if the latest fetch that has ended was a failure.
    is_failing: AtomicBool,
    waiters: Semaphore,
}

struct Fetch {
    began: Instant,
    /// `None` if the login that fetched was cancelled.
    outcome: Option<Result<(), String>>,
}

impl KeySet {
    pub(super) fn at(url: &str) -> Self {
        Self {
            url: url.into(),
            keys: RwLock::default(),
            expires: RwLock::default(),
            last_fetch: Mutex::default(),
            is_failing: AtomicBool::new(false),
            waiters: Semaphore::new(KEY_WAITERS_MAX),
        }
    }

    pub(super) async fn verify(&self, http: &Http, jws: &Jws) -> Result<(), String> {
        let is_expired = self.expires.read().is_some_and(|expires| expires <= Instant::now());
        // One login finds out whether an issuer that was down is back. The others do not wait with it.
        let is_being_retried = self.is_failing.load(Ordering::Relaxed) && self.last_fetch.try_lock().is_err();
        if (!is_expired || is_being_retried) && self.has_signer_of(jws) {
            return Ok(());
        }
        let Ok(_permit) = self.waiters.try_acquire() else {
            return Err(format!("{KEY_WAITERS_MAX} logins wait for the issuer's keys; try again later"));
        };
        let fetched = self.refresh(http).await;
        if is_expired && fetched.is_err() {
            *self.expires.write() = Some(Instant::now() + EXPIRED_RETRY_INTERVAL);
        }
        if self.has_signer_of(jws) { Ok(()) } else { fetched.and(Err("failed to verify id token signature".into())) }
    }

    /// Waits for a fetch that begins after this call. Concurrent callers share one. After a failure the old keys stay.
    pub(super) async fn refresh(&self, http: &Http) -> Result<(), String> {
        let asked = Instant::now();
        let mut last = self.last_fetch.lock().await;
        match &*last {
            Some(Fetch { began, outcome: Some(outcome) }) if *began > asked => return outcome.clone(),
            Some(Fetch { began, .. }) => sleep_until(*began + FETCH_INTERVAL_MIN).await,
            None => {}
        }
        let fetch = last.insert(Fetch { began: Instant::now(), outcome: None });
        let outcome = self.fetch(http).await.map_err(|error| format!("fetching keys oidc: {error}"));
        self.is_failing.store(outcome.is_err(), Ordering::Relaxed);
        fetch.outcome.insert(outcome).clone()
    }

    async fn fetch(&self, http: &Http) -> Result<(), String> {
        let answer = http.get(&self.url).await.map_err(|error| format!("get keys failed {error}"))?;
        if answer.status != StatusCode::OK {
            return Err(format!("get keys failed: {} {}", answer.status, answer.excerpt()));
        }
        let set = document(&answer).map_err(|error| format!("failed to decode keys: {error} {}", answer.excerpt()))?;
        let named = |jwk: &Value| Some((jwk["kid"].as_str().unwrap_or_default().into(), PublicKey::from_jwk(jwk)?));
        let keys = set["keys"].as_array().into_iter().flatten().filter_map(named).collect();
        *self.keys.write() = keys;
        *self.expires.write() = answer.max_age.and_then(|age| Instant::now().checked_add(age));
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

//! A session's claim on a lock or on a slot of a semaphore, in the form of Consul's Go client.
//!
//! A lock is the key `PREFIX/.lock`, which the holder's session has acquired. In a semaphore, every contender acquires the key
//! `PREFIX/SESSION`, and `PREFIX/.lock` lists the holders; it is changed by check-and-set. A holder whose own key is no longer
//! acquired does not count.
use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::{
    api::{Client, Fields, HttpError, Request},
    daily::{
        go_flags::joined,
        kv::{self, is_applied},
    },
};

/// `Flags` of a lock's key.
const LOCK_FLAGS: u64 = 0x2ddc_cbc0_58a5_0c18;

/// `Flags` of a semaphore's keys.
const SEMAPHORE_FLAGS: u64 = 0xe0f6_9a2b_aa41_4de0;

/// Time for which a blocking query waits.
const WAIT_TIME: Duration = Duration::from_secs(15);

/// Pause before the next attempt at a free lock that cannot be acquired, because of its lock delay.
const LOCK_DELAY_PAUSE: Duration = Duration::from_secs(5);

/// Pause after an error while the claim is held.
const MONITOR_PAUSE: Duration = Duration::from_secs(1);

pub(super) fn lock_key(prefix: &str) -> String {
    joined(prefix, ".lock")
}

pub(super) struct Claim<'a> {
    client: &'a Client,
    prefix: &'a str,
    key: String,
    /// Number of holders; 1 is a lock.
    limit: u64,
    session: &'a str,
}

/// Value of a semaphore's key.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Slots {
    limit: u64,
    #[serde(default)]
    holders: BTreeMap<String, bool>,
}

/// State of a lock or a semaphore at one index.
struct Observed {
    slots: Slots,
    /// `ModifyIndex` of the key; zero if it does not exist.
    modify_index: u64,
    index: u64,
}

impl<'a> Claim<'a> {
    pub(super) fn new(client: &'a Client, prefix: &'a str, limit: u64, session: &'a str) -> Self {
        Self { client, prefix, key: lock_key(prefix), limit, session }
    }

    fn is_semaphore(&self) -> bool {
        self.limit > 1
    }

    /// Waits for the claim. Returns false if the deadline has passed; there is always one attempt.
    pub(super) async fn acquire(&self, deadline: Option<Instant>) -> Result<bool> {
        if self.is_semaphore() {
            let entry = kv::write(&joined(self.prefix, self.session), SEMAPHORE_FLAGS, Vec::new())?;
            let is_made = is_applied(self.client, entry.with("acquire", self.session)).await;
            ensure!(is_made.context("failed to make contender entry")?, "failed to make contender entry");
        }
        let left = || deadline.map_or(Duration::MAX, |deadline| deadline.saturating_duration_since(Instant::now()));
        let mut index = 0;
        loop {
            let mut seen = self.observe(index, left(), false).await?;
            let (theirs, ours) = (seen.slots.limit, self.limit);
            ensure!(theirs == ours, "semaphore limit conflict (lock: {theirs}, local: {ours})");
            index = seen.index;
            if (seen.slots.holders.len() as u64) < self.limit {
                seen.slots.holders.insert(self.session.to_owned(), true);
                if self.store(&seen, "acquire").await.context("failed to acquire lock")? {
                    return Ok(true);
                }
                index = 0;
                // Either another contender was faster, or a lock delay is in force, whose end wakes no query.
                if !self.is_semaphore() && self.observe(0, WAIT_TIME, false).await?.slots.holders.is_empty() {
                    sleep(LOCK_DELAY_PAUSE.min(left())).await;
                }
            }
            if left().is_zero() {
                return Ok(false);
            }
        }
    }

    /// Returns when the claim is no longer held, or after more than `retries` errors in a row that may be passing.
    pub(super) async fn until_lost(&self, retries: u64) {
        let (mut index, mut errors) = (0, 0);
        loop {
            match self.observe(index, WAIT_TIME, true).await {
                Ok(seen) if seen.slots.holders.contains_key(self.session) => (index, errors) = (seen.index, 0),
                Err(error) if errors < retries && is_passing(&error) => {
                    (index, errors) = (0, errors + 1);
                    sleep(MONITOR_PAUSE).await;
                }
                _ => return,
            }
        }
    }

    /// Gives up the claim. Returns false if it was lost already.
    pub(super) async fn release(&self) -> Result<bool> {
        if !self.is_semaphore() {
            let request = kv::write(&self.key, LOCK_FLAGS, Vec::new())?.with("release", self.session);
            return is_applied(self.client, request).await.context("failed to release lock");
        }
        let was_held = loop {
            let mut seen = self.observe(0, WAIT_TIME, false).await?;
            let is_held = seen.slots.holders.remove(self.session).is_some();
            if !is_held || self.store(&seen, "release").await? {
                break is_held;
            }
        };
        self.client.json(Request::delete(kv::path(&joined(self.prefix, self.session)))).await?;
        Ok(was_held)
    }

    /// Deletes the key unless somebody holds it. Returns false if it is in use.
    pub(super) async fn remove_if_unused(&self) -> Result<bool> {
        let seen = self.observe(0, WAIT_TIME, false).await?;
        if seen.modify_index == 0 || !seen.slots.holders.is_empty() {
            return Ok(seen.modify_index == 0);
        }
        is_applied(self.client, Request::delete(kv::path(&self.key)).with("cas", seen.modify_index)).await
    }

    /// Writes a semaphore's holders if nobody has changed them, or applies `operation` to a lock.
    async fn store(&self, seen: &Observed, operation: &'static str) -> Result<bool> {
        let request = match self.is_semaphore() {
            true => {
                kv::write(&self.key, SEMAPHORE_FLAGS, serde_json::to_vec(&seen.slots)?)?.with("cas", seen.modify_index)
            }
            false => kv::write(&self.key, LOCK_FLAGS, Vec::new())?.with(operation, self.session),
        };
        is_applied(self.client, request).await
    }

    /// Reads the state once it has changed after `index`, or after `wait` at the latest.
    async fn observe(&self, index: u64, wait: Duration, consistent: bool) -> Result<Observed> {
        let (request, noun, flags) = match self.is_semaphore() {
            true => {
                let folder = self.key.strip_suffix(".lock").unwrap_or_default();
                (Request::get(kv::path(folder)).switch("recurse", true), "semaphore", SEMAPHORE_FLAGS)
            }
            false => (Request::get(kv::path(&self.key)), "lock", LOCK_FLAGS),
        };
        let wait = format!("{}ms", wait.min(WAIT_TIME).as_millis().max(1));
        let request = request.after(index).with("wait", wait).switch("consistent", consistent);
        let (pairs, index) = self.client.optional(request).await.with_context(|| format!("failed to read {noun}"))?;
        let lock = pairs.items().iter().find(|pair| pair["Key"] == self.key).unwrap_or(&Value::Null);
        ensure!(lock.is_null() || lock["Flags"] == flags, "Existing key does not match {noun} use");
        let mut slots = Slots { limit: self.limit, holders: BTreeMap::new() };
        if !self.is_semaphore() {
            slots.holders.extend(lock["Session"].as_str().filter(|id| !id.is_empty()).map(|id| (id.to_owned(), true)));
        } else if !lock["Value"].is_null() {
            slots = serde_json::from_slice(&lock["Value"].decoded()?).context("lock decoding failed")?;
            slots.holders.retain(|holder, _| pairs.items().iter().any(|pair| pair["Session"] == *holder));
        }
        Ok(Observed { slots, modify_index: lock["ModifyIndex"].number(), index: index.max(1) })
    }
}

/// Returns true for the errors of an election or of an agent's restart.
fn is_passing(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(HttpError::NoResponse { .. } | HttpError::Status { code: 500 | 503, .. }))
}

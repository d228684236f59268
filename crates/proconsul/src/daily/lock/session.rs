//! The session behind a lock or a semaphore.
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::json;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use crate::api::{Client, Fields, Request};

const TTL: Duration = Duration::from_secs(15);

/// Time after the last renewal at which the session counts as lost. Servers expire it after twice its TTL, and the child must be
/// dead by then, even if no agent is reachable to say so.
const UNRENEWED_TIME_MAX: Duration = Duration::from_secs(2 * TTL.as_secs() - super::GRACE_PERIOD.as_secs() - 1);

/// Pause after a failed renewal.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Time limit for destroying the session, which expires anyway.
const DESTROY_TIME_MAX: Duration = Duration::from_secs(5);

pub(super) struct Session<'a> {
    client: &'a Client,
    pub(super) id: String,
    /// Time at which the request that created it was sent.
    created: Instant,
}

impl<'a> Session<'a> {
    /// Creates a session. If `deletes_keys`, its keys are deleted with it rather than released.
    pub(super) async fn create(client: &'a Client, name: &str, deletes_keys: bool) -> Result<Self> {
        let behavior = if deletes_keys { "delete" } else { "release" };
        let body = json!({"Name": name, "TTL": format!("{}s", TTL.as_secs()), "Behavior": behavior});
        let created = Instant::now();
        let session = client.json(Request::put("/v1/session/create").json(&body)).await;
        let id =
            session.context("failed to create session")?["ID"].as_str().context("the session has no ID")?.to_owned();
        Ok(Self { client, id, created })
    }

    /// Renews the session. Returns when it no longer exists, or may expire before the child could be killed.
    pub(super) async fn renew_until_lost(&self) {
        let (mut renewed, mut next) = (self.created, self.created + TTL / 2);
        loop {
            let renewal = async {
                sleep_until(next).await;
                (Instant::now(), self.client.optional(Request::put(format!("/v1/session/renew/{}", self.id))).await)
            };
            match timeout_at(renewed + UNRENEWED_TIME_MAX, renewal).await {
                Ok((sent, Ok((sessions, _)))) if !sessions.items().is_empty() => {
                    (renewed, next) = (sent, sent + TTL / 2)
                }
                Ok((_, Err(_))) => next = Instant::now() + RETRY_INTERVAL,
                Ok(_) | Err(_) => return,
            }
        }
    }

    pub(super) async fn destroy(&self) {
        let _ =
            timeout(DESTROY_TIME_MAX, self.client.send(Request::put(format!("/v1/session/destroy/{}", self.id)))).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::Settings;

    #[tokio::test(start_paused = true)]
    async fn a_session_is_given_up_in_time_when_the_agent_is_silent() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let client = Client::new(Settings::of_url(&silent.local_addr().unwrap().to_string()).unwrap()).unwrap();
        let session = Session { client: &client, id: "a".to_owned(), created: Instant::now() };
        session.renew_until_lost().await;
        let held = session.created.elapsed();
        assert!(held > TTL && held + super::super::GRACE_PERIOD < 2 * TTL, "{held:?}");
    }
}

//! Creates Consul sessions, which own distributed locks. A background task renews each session, and destroys it when it is closed or
//! dropped.
use std::{fmt, sync::Arc, time::Duration};

use parking_lot::Mutex;
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    GoDuration, HasCaller, List, Token,
    check::SERF_CHECK_ID,
    methods::session::{Apply, Renew},
    session::{ServiceCheck, Session as Record, SessionBehavior, SessionOp, SessionRequest, SessionSpecificRequest},
};
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, sleep},
};

use crate::{
    Ask, CallError, Client,
    lease::{End, Lease},
    lock::Claims,
    locked_keys::LockedKeys,
    shared_token::for_request,
};

/// The default TTL of a session: the time for which it lives without being renewed.
pub const SESSION_TTL: Duration = Duration::from_secs(15);
/// The default lock delay: when a session ends without releasing its keys, nobody can lock them for this long.
pub const LOCK_DELAY: Duration = Duration::from_secs(15);
/// A stand-in for "never expires", used as the local lifetime of a session that has no TTL. It is longer than any program runs.
const WITHOUT_TTL: Duration = Duration::from_secs(100 * 365 * 86_400);
/// Pause before another attempt to destroy a session.
const END_RETRY: Duration = Duration::from_secs(5);
/// The end of the error text that a server returns when a session depends on `serfHealth`, the gossip liveness check, but its node has no
/// agent and therefore no such check.
const NO_SERF_CHECK: &str = "Missing check 'serfHealth' registration";

/// Settings of a new session.
#[derive(Clone, Debug)]
pub struct SessionOptions {
    /// A human-readable name for the session.
    pub name: GoStr,
    /// The time for which the session lives without being renewed, from 10 s to a day. The client renews it after half
    /// of that time.
    ///
    /// With zero, the session lives until it is closed, or until its node or one of its checks fails. It then does not
    /// expire while the servers are unreachable.
    pub ttl: Duration,
    /// How long other sessions must wait for a key that this session still held when it ended. Servers cap it at a
    /// minute.
    ///
    /// It also determines how long a [`Lock`](crate::Lock) counts as held while no server responds.
    pub lock_delay: Duration,
    /// Whether the session's keys are released or deleted when it ends.
    pub behavior: SessionBehavior,
    /// The IDs of the node checks whose failure ends the session.
    ///
    /// A session without a TTL is also tied to `serfHealth`, which fails when the node's agent does. An empty list
    /// turns that off, as in the HTTP API. A node without an agent has no `serfHealth` check, and so never fails.
    pub node_checks: List<GoStr>,
    /// The checks of services on the session's node whose failure ends the session.
    pub service_checks: List<ServiceCheck>,
    /// Token for the session, and for the locks that are taken with it. The default is the client's token, and `Token::new("")` is anonymous.
    pub token: Token,
    /// The datacenter of the session. If it is empty, the datacenter of the server is used.
    pub datacenter: GoStr,
}

impl Default for SessionOptions {
    fn default() -> Self {
        Self {
            name: GoStr::EMPTY,
            ttl: SESSION_TTL,
            lock_delay: LOCK_DELAY,
            behavior: SessionBehavior::Release,
            node_checks: None,
            service_checks: None,
            token: Token::default(),
            datacenter: GoStr::EMPTY,
        }
    }
}

/// A Consul session, which belongs to a node of the catalog and can hold locks.
///
/// A background task renews the session until its last clone is dropped, and then destroys it if a server can be
/// reached. Call [`close`](Self::close) to learn whether that succeeded.
///
/// A session ends earlier if its node or one of its checks fails, an operator destroys it, it cannot be renewed, or the
/// outcome of a [`Lock`](crate::Lock)'s write is unknown. [`ended`](Self::ended) then returns, at the latest when the
/// next renewal is due.
///
/// If no server can be reached, the client treats the session as ended after one TTL. The servers wait for two TTLs, so
/// no other client can have acquired its locks by then.
#[derive(Clone)]
pub struct Session(Arc<Inner>);

struct Inner {
    client: Client,
    id: GoStr,
    token: Token,
    datacenter: GoStr,
    lock_delay: Duration,
    locked_keys: LockedKeys,
    claims: Claims,
    ended: watch::Sender<bool>,
    /// Asks the renewing task to destroy the session, and passes it a sender for the result. If this is dropped
    /// instead, the task destroys the session without reporting a result.
    close: Mutex<Option<oneshot::Sender<CloseReply>>>,
}

type CloseReply = oneshot::Sender<Result<(), CallError>>;

/// The background task that renews a session's TTL, and destroys the session on the servers when it is closed.
struct Renewer {
    client: Client,
    renewal: SessionSpecificRequest,
    ttl: Duration,
    ended: watch::Sender<bool>,
}

impl Session {
    /// Creates a session on a node. This must be called within a tokio runtime, because it spawns the task that renews
    /// the session.
    ///
    /// # Errors
    /// The call has failed: for example, there is no such node, or one of the session's checks is critical.
    pub async fn create(client: &Client, node: impl Into<GoStr>, options: SessionOptions) -> Result<Self, CallError> {
        let SessionOptions { name, ttl, lock_delay, behavior, node_checks, service_checks, token, datacenter } =
            options;
        let session = Record {
            name,
            node: node.into(),
            lock_delay: lock_delay.into(),
            behavior,
            ttl: if ttl.is_zero() { GoStr::EMPTY } else { GoDuration::from(ttl).to_string().into() },
            node_checks,
            service_checks,
            ..Record::default()
        };
        let request = SessionRequest { op: SessionOp::Create, session, ..SessionRequest::default() };
        let request = signed(request, &token, &datacenter);
        let made = Instant::now();
        let id = register(client, request).await?;
        let ended = watch::Sender::new(false);
        let (close, closed) = oneshot::channel();
        let renewal = SessionSpecificRequest { session_id: id.clone(), ..SessionSpecificRequest::default() };
        let renewal = signed(renewal, &token, &datacenter);
        tokio::spawn(Renewer { client: client.clone(), renewal, ttl, ended: ended.clone() }.run(made, closed));
        Ok(Self(Arc::new(Inner {
            client: client.clone(),
            id,
            token,
            datacenter,
            lock_delay,
            locked_keys: LockedKeys::default(),
            claims: Claims::default(),
            ended,
            close: Mutex::new(Some(close)),
        })))
    }

    /// Returns the session's ID, which is stored in every key that it holds.
    pub fn id(&self) -> &GoStr {
        &self.0.id
    }

    /// Returns whether the session has ended, as far as this client knows.
    pub fn is_ended(&self) -> bool {
        *self.0.ended.borrow()
    }

    /// Waits until the session has ended, for whatever reason.
    pub async fn ended(&self) {
        // This cannot fail, because `self` holds a sender.
        let _ = self.0.ended.subscribe().wait_for(|ended| *ended).await.is_ok();
    }

    /// Destroys the session, for all of its clones.
    ///
    /// Keys that it still holds are released or deleted, and others can lock them only after the lock delay. To avoid
    /// that delay, release or drop the locks first. This method waits for releases that are in flight, so a lock that
    /// was just dropped causes no delay.
    ///
    /// # Errors
    /// The session could not be destroyed. The client keeps trying in the background until the session has expired.
    pub async fn close(&self) -> Result<(), CallError> {
        self.0.locked_keys.wait_for_writes().await;
        let Some(close) = self.0.close.lock().take() else { return Ok(()) };
        let (told, result) = oneshot::channel();
        // If the session has already ended, its task is gone and there is nothing to destroy.
        if close.send(told).is_err() {
            return Ok(());
        }
        result.await.unwrap_or(Ok(()))
    }

    /// Marks the session as ended locally, so that its locks report their loss at once. The renewing task then destroys
    /// it on the servers.
    pub(crate) fn give_up(&self) {
        self.0.ended.send_replace(true);
        drop(self.0.close.lock().take());
    }

    pub(crate) fn client(&self) -> &Client {
        &self.0.client
    }

    pub(crate) fn lock_delay(&self) -> Duration {
        self.0.lock_delay
    }

    /// Returns the state of the keys that this session holds, is locking or is releasing.
    pub(crate) fn locked_keys(&self) -> &LockedKeys {
        &self.0.locked_keys
    }

    pub(crate) fn claims(&self) -> &Claims {
        &self.0.claims
    }

    /// Adds the session's token and datacenter to a request.
    pub(crate) fn sign<R: Ask>(&self, request: R) -> R {
        signed(request, &self.0.token, &self.0.datacenter)
    }
}

fn signed<R: HasCaller>(mut request: R, token: &Token, datacenter: &GoStr) -> R {
    *request.token_mut() = for_request(token);
    request.in_datacenter(datacenter.clone())
}

/// Creates a session on the servers, and returns its ID. The RPC method adds no default check, so `serfHealth` is added
/// here for a session without a TTL.
async fn register(client: &Client, request: SessionRequest) -> Result<GoStr, CallError> {
    let Record { ttl, node_checks, node, .. } = &request.session;
    let is_decided = |checks: &Vec<GoStr>| checks.is_empty() || checks.iter().any(|check| *check == SERF_CHECK_ID);
    if ttl.is_empty() && !node_checks.as_ref().is_some_and(is_decided) {
        let mut with_check = request.clone();
        with_check.session.node_checks.get_or_insert_default().push(SERF_CHECK_ID.into());
        match client.call::<Apply>(&with_check).await {
            Err(error) if error.answered().is_some_and(|text| text.as_str().ends_with(NO_SERF_CHECK)) => {
                tracing::warn!(%node, "the node has no agent, so its failure cannot end a session: give the session a TTL");
            }
            result => return result,
        }
    }
    client.call::<Apply>(&request).await
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("id", &self.0.id).field("ended", &self.is_ended()).finish_non_exhaustive()
    }
}

impl Renewer {
    /// Renews the session until it expires or is closed. If it is closed, destroys it on the servers.
    async fn run(self, made: Instant, mut closed: oneshot::Receiver<CloseReply>) {
        let reply = tokio::select! {
            reply = &mut closed => reply,
            () = self.renew(made) => return,
        };
        let last_renewal = Instant::now();
        let mut result = self.destroy().await;
        self.ended.send_replace(true);
        if let Ok(reply) = reply {
            // This fails only if the caller of `close` has stopped waiting.
            let _ = reply.send(result.clone());
        }
        while let Err(error) = result {
            tracing::debug!(error = %error.in_full(), "a session could not be destroyed");
            // Servers let a session expire after twice its time to live.
            let has_expired = !self.ttl.is_zero() && last_renewal.elapsed() > self.ttl.saturating_mul(2);
            if has_expired || error.is_denial() {
                return;
            }
            sleep(END_RETRY).await;
            result = self.destroy().await;
        }
    }

    /// Renews the session periodically. Returns when a server reports it gone, or when no renewal has succeeded for a
    /// whole TTL.
    async fn renew(&self, made: Instant) {
        let lease = match self.ttl {
            // A session without a TTL cannot expire. It is renewed only to find out whether it still exists.
            Duration::ZERO => Lease::new(WITHOUT_TTL, SESSION_TTL / 2, made),
            ttl => Lease::new(ttl, ttl / 2, made),
        };
        let renewed = lease.keep(|limit| async move {
            let reply = self.client.call_within::<Renew>(&self.renewal, limit).await?;
            Ok(reply.sessions.iter().flatten().next().is_some())
        });
        if renewed.await == End::Unconfirmed {
            tracing::warn!("a session could not be renewed in time and is treated as expired");
        }
    }

    async fn destroy(&self) -> Result<(), CallError> {
        let session = Record { id: self.renewal.session_id.clone(), ..Record::default() };
        let request = SessionRequest { op: SessionOp::Destroy, session, ..SessionRequest::default() };
        let request = signed(request, &self.renewal.query_options.token, &self.renewal.datacenter);
        self.client.call::<Apply>(&request).await.map(drop)
    }
}

/// Marks the session as ended, because nothing renews it any more. This also covers a runtime that has shut down.
impl Drop for Renewer {
    fn drop(&mut self) {
        self.ended.send_replace(true);
    }
}

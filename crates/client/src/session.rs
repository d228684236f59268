//! Sessions in the catalog, renewed by a task.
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

/// Default time that a session lives without being renewed.
pub const SESSION_TTL: Duration = Duration::from_secs(15);
/// Default time for which the keys of a session that did not release them cannot be locked.
pub const LOCK_DELAY: Duration = Duration::from_secs(15);
/// Lease of a session without a time to live: longer than any program runs.
const WITHOUT_TTL: Duration = Duration::from_secs(100 * 365 * 86_400);
/// Pause before another attempt to destroy a session.
const END_RETRY: Duration = Duration::from_secs(5);
/// End of the error for a session with `serfHealth` on a node that has no agent.
const NO_SERF_CHECK: &str = "Missing check 'serfHealth' registration";

/// Settings of a new session.
#[derive(Clone, Debug)]
pub struct SessionOptions {
    /// Its name, for people.
    pub name: GoStr,
    /// Time that it lives without being renewed, from 10 s to a day; it is renewed after half of that time. Zero: it lives until it is
    /// closed, or its node or one of its checks fails, also where no server can be reached.
    pub ttl: Duration,
    /// Time that others wait for keys which it held when it ended and did not release; a minute at most. Also decides for how long a
    /// [`Lock`](crate::Lock) counts as held while the servers are silent.
    pub lock_delay: Duration,
    /// Fate of its keys when it ends: released or deleted.
    pub behavior: SessionBehavior,
    /// Ids of checks of its node that it ends with. Without a TTL it also ends with `serfHealth`, which fails with the node's
    /// agent. An empty list turns that off, as in the HTTP API. A node without an agent has no such check, and never fails.
    pub node_checks: List<GoStr>,
    /// Checks of services on its node that it ends with.
    pub service_checks: List<ServiceCheck>,
    /// Token for the session, and for the locks that are taken with it. The default is the client's token, and `Token::new("")` is anonymous.
    pub token: Token,
    /// Datacenter of the session; empty: the server's own.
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

/// A session of a node in the catalog. It is renewed until the last clone is dropped, and then ended, if a server can be reached;
/// [`close`](Self::close) tells whether that worked.
///
/// It may end before that: with its node, with one of its checks, by an operator's request, because it could not be
/// renewed, or after a write of a [`Lock`](crate::Lock) whose outcome is unknown.
/// [`ended`](Self::ended) returns then, at the latest when the next renewal is due. Where no server can be reached it counts as ended
/// when its time to live is over; the servers wait for twice as long, so that nobody has its locks by then.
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
    /// Asks the task to end the session, with a sender for the result. When it is dropped, the task ends the session without a reply.
    close: Mutex<Option<oneshot::Sender<CloseReply>>>,
}

type CloseReply = oneshot::Sender<Result<(), CallError>>;

/// Task that renews a session, and ends it.
struct Renewer {
    client: Client,
    renewal: SessionSpecificRequest,
    ttl: Duration,
    ended: watch::Sender<bool>,
}

impl Session {
    /// Makes a session on a node. Must be used within a tokio runtime, where one task renews it.
    ///
    /// # Errors
    /// [`CallError`]: for example that there is no such node, or that one of its checks is critical.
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

    /// Its id, which the keys that it holds name.
    pub fn id(&self) -> &GoStr {
        &self.0.id
    }

    /// Returns whether it has ended, as far as is known.
    pub fn is_ended(&self) -> bool {
        *self.0.ended.borrow()
    }

    /// Returns when it has ended, for whatever reason.
    pub async fn ended(&self) {
        let _sender_is_here = self.0.ended.subscribe().wait_for(|ended| *ended).await.is_ok();
    }

    /// Ends it: its keys are released or deleted, and may be locked by others once the lock delay is over. Release locks before that.
    /// It first waits for the releases that are under way, so a lock that was just dropped causes no delay. Other
    /// clones see the session ended.
    ///
    /// # Errors
    /// [`CallError`]: it could not be destroyed. That is tried again in the background, until it has expired.
    pub async fn close(&self) -> Result<(), CallError> {
        self.0.locked_keys.wait_for_writes().await;
        let Some(close) = self.0.close.lock().take() else { return Ok(()) };
        let (told, result) = oneshot::channel();
        // A session that has ended already has no task.
        if close.send(told).is_err() {
            return Ok(());
        }
        result.await.unwrap_or(Ok(()))
    }

    /// Ends the session here, so that its locks report their loss, and then has it destroyed.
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

    /// Keys that its locks use.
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

/// Creates a session, and returns its ID. Servers add no check by themselves, so a session without a TTL names `serfHealth`.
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
    /// Renews the session until it ends or is to end.
    async fn run(self, made: Instant, mut closed: oneshot::Receiver<CloseReply>) {
        let reply = tokio::select! {
            reply = &mut closed => reply,
            () = self.renew(made) => return,
        };
        let last_renewal = Instant::now();
        let mut result = self.destroy().await;
        self.ended.send_replace(true);
        if let Ok(reply) = reply {
            let _caller_has_gone = reply.send(result.clone());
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

    /// Returns when the session is gone, or was not renewed for its time to live.
    async fn renew(&self, made: Instant) {
        let lease = match self.ttl {
            // Its renewals only show whether it exists.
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

/// Without its task, a session is not renewed. That includes a task whose runtime has shut down.
impl Drop for Renewer {
    fn drop(&mut self) {
        self.ended.send_replace(true);
    }
}

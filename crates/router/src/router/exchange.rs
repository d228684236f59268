//! Exchanges: calls and connections, as the retries see them.
use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use bytes::Bytes;
use proconsul_mux::Route;
use proconsul_trace::Span;

use super::{Attempt, Inner, Persistence, SendOptions};
use crate::{
    Call, Cause, Opened, Peer, RpcStream,
    engine::Rules,
    pool::{INSECURE_METHODS, PING, spans},
};

/// Target of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination<'a> {
    /// The best server of this datacenter.
    Datacenter(&'a str),
    /// This server, for example the leader. It is called once.
    Server {
        /// Its datacenter.
        datacenter: &'a str,
        /// Address of its server port.
        address: SocketAddr,
    },
}

/// A net/rpc call whose request is encoded.
#[derive(Clone, Copy, Debug, Default)]
pub struct Outgoing<'a> {
    /// The method, for example `KVS.Get`.
    pub method: &'static str,
    /// The request, one msgpack value.
    pub body: &'a [u8],
    /// The call changes nothing: any server may answer it, and it may be made again after a failure.
    pub repeatable: bool,
    /// The call is answered when its result changes, so that its time tells nothing about the server.
    pub waits: bool,
    /// Time limit of all attempts together; a blocking query has it anew at each. `None`: no limit.
    pub timeout: Option<Duration>,
    /// Address of the program that made the call, if it is forwarded for another. Servers of this program log it.
    pub caller: Option<SocketAddr>,
}

/// Facts of an exchange that decide on its servers and attempts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    pub(super) any_server: bool,
    pub(super) is_sticky: bool,
    pub(super) key: Option<u64>,
    pub(super) method: &'static str,
    pub(super) is_repeatable: bool,
    pub(super) waits: bool,
    /// The exchange is a ping or a check of one server.
    pub(super) is_probe: bool,
    pub(super) persistence: Persistence,
    pub(super) timeout: Option<Duration>,
}

/// A transport's part of a call: it makes one attempt and reports a fact. It decides nothing.
pub(crate) trait Exchange: Sync {
    type Output: Send;

    fn plan(&self) -> Plan;

    /// Begins the span of an attempt.
    fn span(&self, _to: &Peer) -> Span {
        Span::default()
    }

    /// Returns false if a part of the request is gone.
    fn can_send_again(&self) -> bool {
        true
    }

    /// Returns true if two attempts can send the request at the same time.
    fn can_hedge(&self) -> bool {
        true
    }

    fn run(&self, attempt: &Attempt<'_>) -> impl Future<Output = Result<Self::Output, Cause>> + Send;
}

impl Plan {
    pub(crate) fn new(call: &Outgoing<'_>, options: &SendOptions<'_>) -> Self {
        let Outgoing { method, repeatable, waits, timeout, .. } = *call;
        let SendOptions { key, is_sticky, persistence, .. } = *options;
        Self {
            any_server: repeatable,
            is_sticky,
            key,
            method,
            is_repeatable: repeatable,
            waits,
            is_probe: false,
            persistence,
            timeout,
        }
    }

    /// Returns the deadline of an attempt that begins `now`, in a call that has `began` earlier.
    pub(super) fn deadline(&self, began: Instant, now: Instant) -> Option<Instant> {
        if self.waits { now } else { began }.checked_add(self.timeout?)
    }

    pub(super) fn rules(&self, Inner { options, policy, .. }: &Inner) -> Rules {
        let Self { is_repeatable, waits, persistence, .. } = *self;
        Rules {
            is_repeatable,
            waits,
            persistence,
            hold: options.hold,
            fills_hold: !policy.is_consul,
            backoff: options.backoff,
        }
    }
}

/// A net/rpc call.
pub(crate) struct NetRpcCall<'a> {
    pub(crate) call: Outgoing<'a>,
    pub(crate) options: SendOptions<'a>,
}

impl NetRpcCall<'static> {
    /// Time limit of a probe whose server responds to pings but not to calls. A silent server is given up earlier.
    const PROBE_TIMEOUT: Duration = Duration::from_secs(30);

    pub(super) fn probe(Call { method, body, .. }: Call<'static>) -> Self {
        let call =
            Outgoing { method, body, repeatable: true, timeout: Some(Self::PROBE_TIMEOUT), ..Outgoing::default() };
        Self { call, options: SendOptions::default() }
    }
}

impl Exchange for NetRpcCall<'_> {
    type Output = Bytes;

    fn plan(&self) -> Plan {
        Plan::new(&self.call, &self.options)
    }

    fn span(&self, to: &Peer) -> Span {
        spans::attempt(to, self.call.method)
    }

    async fn run(&self, attempt: &Attempt<'_>) -> Result<Bytes, Cause> {
        let call = || {
            let Outgoing { method, body, repeatable, caller, .. } = self.call;
            Call { method, body, timeout: attempt.time_left(), repeatable, caller }
        };
        let pool = attempt.pool();
        if INSECURE_METHODS.contains(&self.call.method) {
            return Box::pin(pool.call_insecure(attempt.server(), call(), attempt)).await;
        }
        pool.on_session(
            attempt.server(),
            attempt,
            |it| async move { it.session.send(call(), self.options.extras).await },
        )
        .await
    }
}

/// Opens a stream on a session, and lets the caller begin a call on it.
pub(super) struct OpenStream<'a, B> {
    pub(super) call: NetRpcCall<'a>,
    pub(super) begin: B,
}

impl<T: Send, F, B> Exchange for OpenStream<'_, B>
where
    B: Fn(RpcStream, Option<Duration>) -> F + Sync,
    F: Future<Output = Result<T, Cause>> + Send,
{
    type Output = T;

    fn plan(&self) -> Plan {
        self.call.plan()
    }

    fn span(&self, to: &Peer) -> Span {
        self.call.span(to)
    }

    async fn run(&self, attempt: &Attempt<'_>) -> Result<T, Cause> {
        let begin = |pooled| async move { (self.begin)(RpcStream::open(pooled).await?, attempt.time_left()).await };
        attempt.pool().on_session(attempt.server(), attempt, begin).await
    }
}

/// Opens a connection on a route.
pub(super) struct OpenRoute {
    pub(super) route: Route,
    /// The server must respond to a ping first. A frozen server would accept the connection.
    pub(super) pings: bool,
    pub(super) persistence: Persistence,
}

impl Exchange for OpenRoute {
    type Output = Opened;

    fn plan(&self) -> Plan {
        // Connections last, so that they are no load of calls. Only the connecting is repeated.
        let timeout = Some(NetRpcCall::PROBE_TIMEOUT);
        let call = Outgoing { repeatable: true, waits: true, timeout, ..Outgoing::default() };
        Plan::new(&call, &self.persistence.into())
    }

    async fn run(&self, attempt: &Attempt<'_>) -> Result<Opened, Cause> {
        if self.pings {
            match NetRpcCall::probe(PING).run(attempt).await {
                Ok(_) | Err(Cause::Answered(_)) => {}
                Err(cause) => return Err(cause),
            }
        }
        attempt.pool().open(attempt.server(), self.route).await
    }
}

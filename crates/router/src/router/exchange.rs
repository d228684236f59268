//! Exchanges: calls and connections, as the retries see them.
use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use proconsul_mux::Route;

use super::{RouterOptions, attempts::Rules};
use crate::{Call, Cause, Opened, Peer, Pool, pool::PING};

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

/// A call with a choice of its server.
pub(super) struct Placed<'a> {
    pub(super) call: Outgoing<'a>,
    /// It goes to the first server of the list, even if it is repeatable.
    pub(super) is_sticky: bool,
}

/// Opens a connection on a route.
pub(super) struct OpenRoute {
    pub(super) route: Route,
    /// The server must respond to a ping first. A frozen server would accept the connection.
    pub(super) pings: bool,
}

/// Reasons for which one attempt is given up.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) timeout: Option<Duration>,
    /// Another attempt can follow, so this attempt does not wait long for its connection.
    pub(super) is_impatient: bool,
    /// The attempt fails when its server turns out to be cut off.
    pub(super) is_movable: bool,
}

impl Limits {
    /// The limits of a ping or a leader check.
    pub(super) const PROBE: Self = Self { timeout: Some(crate::TRIAL_TIME), is_impatient: true, is_movable: false };
}

/// Facts of an exchange that decide on its servers and attempts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    pub(super) any_server: bool,
    pub(super) is_repeatable: bool,
    pub(super) waits: bool,
    pub(super) timeout: Option<Duration>,
}

/// Something to do with a server.
pub(super) trait Exchange: Sync {
    type Output: Send;

    fn plan(&self) -> Plan;

    /// Does it once.
    fn run(
        &self,
        pool: &Pool,
        to: &Arc<Peer>,
        limits: Limits,
    ) -> impl Future<Output = Result<Self::Output, Cause>> + Send;
}

impl Plan {
    /// Returns the time limit of an attempt that begins now; `None`: it has none.
    pub(super) fn time_left(self, began: Instant, now: Instant) -> Option<Duration> {
        let spent = if self.waits { Duration::ZERO } else { now.saturating_duration_since(began) };
        self.timeout.map(|limit| limit.saturating_sub(spent))
    }

    pub(super) fn rules(self, options: &RouterOptions) -> Rules {
        let Self { is_repeatable, waits, .. } = self;
        Rules { is_repeatable, waits, hold: options.hold, backoff: options.backoff }
    }
}

impl Exchange for Outgoing<'_> {
    type Output = Bytes;

    fn plan(&self) -> Plan {
        let Self { repeatable, waits, timeout, .. } = *self;
        Plan { any_server: repeatable, is_repeatable: repeatable, waits, timeout }
    }

    async fn run(&self, pool: &Pool, to: &Arc<Peer>, limits: Limits) -> Result<Bytes, Cause> {
        let Self { method, body, repeatable, caller, .. } = *self;
        pool.send(to, Call { method, body, timeout: limits.timeout, repeatable, caller }, limits.is_impatient).await
    }
}

impl Exchange for Placed<'_> {
    type Output = Bytes;

    fn plan(&self) -> Plan {
        Plan { any_server: self.call.repeatable && !self.is_sticky, ..self.call.plan() }
    }

    fn run(&self, pool: &Pool, to: &Arc<Peer>, limits: Limits) -> impl Future<Output = Result<Bytes, Cause>> + Send {
        self.call.run(pool, to, limits)
    }
}

impl Exchange for OpenRoute {
    type Output = Opened;

    fn plan(&self) -> Plan {
        // Connections last, so that they are no load of calls. Only the connecting is repeated.
        Plan { any_server: true, is_repeatable: true, waits: true, timeout: None }
    }

    async fn run(&self, pool: &Pool, to: &Arc<Peer>, _limits: Limits) -> Result<Opened, Cause> {
        if self.pings {
            match pool.call(to, Call { timeout: Limits::PROBE.timeout, ..PING }).await {
                Ok(_) | Err(Cause::Answered(_)) => {}
                Err(cause) => return Err(cause),
            }
        }
        pool.open(to, self.route).await
    }
}

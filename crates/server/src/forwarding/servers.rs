//! The dialler and the routers through which a server calls other servers.
use std::{
    future::pending,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use proconsul_router::{
    Cause, Destination, Directory, NoRoute, Order, Outgoing, Peer, Policy, RouteError, Router, RouterOptions,
    SendOptions, TcpConnect,
    internal::{LEADER_CHECK, PolicyExt, Retransmissions, RouterExt, RpcRequest, Target, TcpConnectExt},
};
use proconsul_tls::Tls;

use super::{ForwardError, ForwardedCall, Servers};
use crate::ClusterConfig;

/// Time for which TCP repeats a forwarded request. Consul's keepalives close such a connection after 10 s at the earliest.
///
/// A follower that is cut off fails new writes after 10.5 s or more, which moves its agents to another server. A write
/// that it has forwarded before must be gone by then, or it would undo their next writes when the partition heals. An
/// agent whose clients give up their writes sees no such failure, and waits for this time, which gossip announces.
pub(crate) const DELIVERY_TIME_MAX: Duration = Duration::from_secs(10);

/// Returns the dialler of a server's connections to other servers.
///
/// A silent leader is given up only after half of Raft's heartbeat timeout. No successor can be elected before that, so an earlier retry
/// would reach nobody else, and would cost a leader that is merely slow its session.
pub(crate) fn to_other_servers(
    datacenter: &str,
    source: IpAddr,
    tls: &Tls,
    cluster: Option<&ClusterConfig>,
) -> TcpConnect {
    let patience = cluster.map(|cluster| cluster.heartbeat_timeout() / 2).unwrap_or_default();
    TcpConnect::new(datacenter, Some(tls.clone()))
        .with_source(source)
        .with_local_ping_timeout(patience)
        .with_local_user_timeout(DELIVERY_TIME_MAX)
}

/// Returns the router of the writes to the leader. It has sessions of its own, because writes would otherwise wait behind every forwarded
/// read. It lists no server, because Raft names the leader.
pub(crate) fn router_of_writes(datacenter: &str, connect: TcpConnect) -> Router {
    let directory = Directory::new(datacenter, "", Order::Consul, 0);
    Router::with_policy(directory, connect, RouterOptions::default(), Policy::CONSUL_LEADER)
}

/// Ways to other servers.
pub(crate) struct OtherServers {
    pub(crate) router: Router,
    /// See [`router_of_writes`].
    pub(crate) writes: Router,
}

impl OtherServers {
    async fn write(&self, datacenter: &str, address: SocketAddr, call: Outgoing<'_>) -> Result<Bytes, RouteError> {
        let server = Arc::new(Peer { datacenter: datacenter.into(), name: "leader".into(), address, use_tls: false });
        // The renewal of a session may be repeated, but has to stay in order with the writes. So it is one here, and its caller hedges it.
        let write = Outgoing { repeatable: false, waits: false, ..call };
        Ok(self.writes.send_request(&RpcRequest::new(Target::Peer(&server), write, SendOptions::default())).await?)
    }
}

impl Servers for OtherServers {
    fn retransmissions(&self) -> Vec<&Retransmissions> {
        // gRPC's connections to the leader are the router's.
        [&self.writes, &self.router].into_iter().filter_map(Router::retransmissions).collect()
    }

    fn probe<'a>(&'a self, datacenter: &'a str, address: SocketAddr) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let result = self.write(datacenter, address, Outgoing { timeout: None, ..LEADER_CHECK }).await;
            if matches!(&result, Err(RouteError::Call { cause: cause @ Cause::Dial(_), .. }) if !cause.is_refused()) {
                pending().await
            }
        })
    }

    fn send<'a>(&'a self, to: Destination<'a>, call: &'a ForwardedCall) -> BoxFuture<'a, Result<Bytes, ForwardError>> {
        let outgoing = Outgoing {
            method: call.info.method.name,
            body: &call.body,
            repeatable: call.is_read(),
            waits: call.waits,
            timeout: call.timeout,
            caller: Some(call.info.peer),
        };
        Box::pin(async move {
            let answer = match to {
                Destination::Server { datacenter, address } if call.is_sent_as_write() => {
                    self.write(datacenter, address, outgoing).await
                }
                _ => self.router.call(to, outgoing).await,
            };
            answer.map_err(|error| match &error {
                RouteError::NoRoute(NoRoute::NoPath) => ForwardError::UnknownDatacenter,
                RouteError::NoRoute(NoRoute::NoServer)
                | RouteError::Call { cause: Cause::Dial(_) | Cause::Open(_), .. } => {
                    ForwardError::NotSent(error.wire_text().into())
                }
                _ => ForwardError::Failed(error.wire_text().into()),
            })
        })
    }
}

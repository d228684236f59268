//! `hashicorp.consul.serverdiscovery.ServerDiscoveryService`: the servers that are ready, now and after every change.
use std::{
    hash::{BuildHasher, RandomState},
    net::{IpAddr, SocketAddr},
    pin::Pin,
    sync::Arc,
    task::{Context as Poller, Poll},
    time::Duration,
};

use futures_core::Stream;
use proconsul_proto_public::pbserverdiscovery::{
    Server, WatchServersRequest, WatchServersResponse, server_discovery_service_server::ServerDiscoveryService,
};
use proconsul_services::{Consensus, ConsensusFuture, Context, autopilot::ready_servers};
use proconsul_state::{Peer, WatchSet};
use proconsul_structs::Token;
use tokio::time::{Interval, MissedTickBehavior, interval};
use tonic::{Request, Response, Status};

use crate::{implement::implement, options};

/// Interval between two checks of the client's token, and of the ready servers' addresses in the catalog.
/// Changes that autopilot sees are sent at once.
pub(crate) const READY_SERVERS_EVERY: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(crate) struct ServerDiscovery {
    context: Arc<Context>,
    consensus: Arc<dyn Consensus>,
}

impl ServerDiscovery {
    pub(crate) fn new(context: &Arc<Context>, consensus: Arc<dyn Consensus>) -> Self {
        Self { context: Arc::clone(context), consensus }
    }

    /// Lists the servers that autopilot finds ready, by id.
    fn ready(&self, wan: bool) -> Vec<Server> {
        let (state, snapshot) = (self.consensus.state(), self.context.store.snapshot());
        let wan_address = |id: &[u8]| {
            // The next tick reads it again, so nothing is watched.
            let node = snapshot.node_by_id(Peer::LOCAL, id, &mut WatchSet::off()).1?;
            host_or_address(&node.tagged_addresses.as_ref()?.get(b"wan".as_slice())?.to_str_lossy())
        };
        let servers = ready_servers(&state).filter_map(|server| {
            let tagged = if wan { wan_address(&server.id) } else { None };
            let address = tagged.or_else(|| host(&server.address.to_str_lossy()))?;
            Some(Server { id: server.id.to_string(), address, version: server.version.to_string() })
        });
        servers.collect()
    }
}

/// Returns the host of an address with a port.
fn host(address: &str) -> Option<String> {
    address.parse::<SocketAddr>().ok().map(|address| address.ip().to_string())
}

/// Returns the host of an address with or without a port.
fn host_or_address(address: &str) -> Option<String> {
    host(address).or_else(|| address.parse::<IpAddr>().ok().map(|address| address.to_string()))
}

implement! {
    impl ServerDiscoveryService for ServerDiscovery {
        type WatchServersStream = Watch;
        fn watch_servers(WatchServersRequest) -> Watch;
    }
}

impl ServerDiscovery {
    async fn watch_servers(&self, request: Request<WatchServersRequest>) -> Result<Response<Watch>, Status> {
        options::any_token(&self.context, request.metadata()).await?;
        let mut ticks = interval(READY_SERVERS_EVERY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let changed = self.consensus.ready_changed();
        let token = options::token(request.metadata());
        Ok(Response::new(Watch { from: self.clone(), token, wan: request.get_ref().wan, sent: None, ticks, changed }))
    }
}

/// Stream to one client: the whole list, at once and after every change.
pub(crate) struct Watch {
    from: ServerDiscovery,
    token: Option<Token>,
    wan: bool,
    /// List that the client has.
    sent: Option<Vec<Server>>,
    ticks: Interval,
    changed: ConsensusFuture<()>,
}

impl Stream for Watch {
    type Item = Result<WatchServersResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Poller<'_>) -> Poll<Option<Self::Item>> {
        while self.ticks.poll_tick(cx).is_ready() || self.changed.as_mut().poll(cx).is_ready() {
            self.changed = self.from.consensus.ready_changed();
            options::refuse_if_behind_leader(&self.from.context)?;
            let rights = self.from.context.current_rights(self.token.as_ref());
            rights.map_err(|fault| options::token_status(&fault, Status::unauthenticated))?;
            let mut servers = self.from.ready(self.wan);
            if !servers.is_empty() && self.sent.as_ref() != Some(&servers) {
                self.sent = Some(servers.clone());
                // Shuffled, so that clients which take the first server spread.
                let order = RandomState::new();
                servers.sort_by_key(|server| order.hash_one(&server.id));
                return Poll::Ready(Some(Ok(WatchServersResponse { servers })));
            }
        }
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_what_stands_before_the_port() {
        assert_eq!(host("10.0.0.1:8300").as_deref(), Some("10.0.0.1"));
        assert_eq!(host("[::1]:8300").as_deref(), Some("::1"));
        assert_eq!(host(""), None);
        assert_eq!(host_or_address("10.0.0.2").as_deref(), Some("10.0.0.2"));
        assert_eq!(host_or_address("10.0.0.2:8302").as_deref(), Some("10.0.0.2"));
    }
}

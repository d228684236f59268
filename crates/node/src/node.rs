//! A running node.
mod anti_entropy_since; // protects catalog entries from before the first anti-entropy sync
mod for_test; // a node on free ports, for the tests of an application
mod listeners; // the unix sockets of gRPC
mod reload; // changes of the configuration at run time
mod role; // the part that differs between a server and a client agent
mod start; // assembly of a node

use std::{net::SocketAddr, path::Path, sync::Arc, time::Duration};

use proconsul_agent::{Agent, watches::Watches};
use proconsul_config::Loaded;
use proconsul_http::{Endpoint, Http};
use proconsul_server::Server;
use proconsul_telemetry::{Log, Telemetry};
use proconsul_xds::Xds;
use tokio::sync::mpsc;

use self::role::Role;
use crate::{Addresses, ReloadRequest, dns::Dns, held_tokens::TokenReports, host::NodeHost};

/// A server or a client agent, with its own services and checks, its watches, the HTTP API and the DNS ports.
///
/// Its owner calls [`next_event`](Self::next_event) in a loop, and [`stop`](Self::stop) at the end.
pub struct Node {
    role: Role,
    host: Arc<NodeHost>,
    agent: Agent,
    http: Arc<Http>,
    dns: Dns,
    dns_addresses: Vec<SocketAddr>,
    watches: Watches,
    token_reports: TokenReports,
    /// The gRPC ports serve xDS for as long as this exists.
    xds: Arc<Xds>,
    audit: Option<proconsul_telemetry::internal::AuditFiles>,
    observability: Observability,
    reload_requests: mpsc::Receiver<ReloadRequest>,
    /// The configuration of the start, which holds for every key that needs a restart.
    started: Box<Loaded>,
    /// The configuration of the latest reload.
    reloaded: Option<Box<Loaded>>,
}

/// The log and the metrics of the process, if proconsul's are installed. Without them, the routes `/v1/agent/monitor` and
/// `/v1/agent/metrics` have nothing to serve, and a reload changes neither the log level nor the filters of metrics.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Observability {
    /// The log.
    pub log: Option<Log>,
    /// The metrics.
    pub telemetry: Option<Telemetry>,
}

/// Something that the owner of a node has to act on.
#[derive(Debug)]
#[non_exhaustive]
pub enum Event {
    /// A client has called `/v1/agent/reload`. Read the configuration again, call [`Node::reload`], and finish the request.
    ReloadRequested(ReloadRequest),
    /// The node has left its cluster at an operator's request. Stop it.
    Left,
    /// The node cannot continue, for this reason. Stop it.
    Failed(String),
}

impl Node {
    /// The server; `None`: the node is a client agent.
    pub fn server(&self) -> Option<&Server> {
        self.role.server()
    }

    /// Addresses of the server port, of gossip and of gRPC.
    pub fn addresses(&self) -> Addresses {
        self.role.addresses()
    }

    /// Addresses of the admin listeners. A default port that was taken is left out.
    pub fn admin_addresses(&self) -> &[proconsul_admin::Address] {
        self.role.admin().0
    }

    /// File with the token of the TCP admin listener; `None`: the node has no data directory, or no such listener.
    pub fn admin_token_file(&self) -> Option<&Path> {
        self.role.admin().1
    }

    /// The node's own services and checks.
    #[doc(hidden)]
    pub fn agent(&self) -> &Agent {
        &self.agent
    }

    /// Listeners of the HTTP API, with the ports that the operating system chose.
    pub fn http_endpoints(&self) -> &[Endpoint] {
        self.http.endpoints()
    }

    /// Addresses that serve DNS over UDP and TCP.
    pub fn dns_addresses(&self) -> &[SocketAddr] {
        &self.dns_addresses
    }

    /// The configuration that was loaded last. Its keys that need a restart may not be in effect.
    pub fn config(&self) -> &Loaded {
        self.reloaded.as_ref().unwrap_or(&self.started)
    }

    /// Waits for the next event. Dropping the future loses none.
    pub async fn next_event(&mut self) -> Event {
        tokio::select! {
            biased;
            event = self.role.ended() => event,
            Some(request) = self.reload_requests.recv() => Event::ReloadRequested(request),
        }
    }

    /// Leaves the cluster, so that the other members do not take the stop for a failure. Call it before [`stop`](Self::stop).
    pub async fn leave(&self) {
        self.role.leave().await;
    }

    /// Announces that the node will be back within `grace`, which is cut to [`RESTART_GRACE_MAX`](proconsul_server::RESTART_GRACE_MAX).
    /// Until then a proconsul leader keeps the node's services healthy and its sessions valid. Call it before [`stop`](Self::stop), in place
    /// of [`leave`](Self::leave).
    pub async fn announce_restart(&self, grace: Duration) {
        self.role.local().announce_restart(&self.started.server.node_name, grace).await;
    }

    /// Stops the node. Calls on the server port and the gRPC ports that are in flight have `grace` to finish.
    pub async fn stop(self, grace: Duration) {
        let Self { role, host, agent, http, dns, watches, reload_requests, audit, .. } = self;
        drop(reload_requests);
        host.local().set_agent_view(None);
        watches.stop().await;
        agent.stop().await;
        dns.stop();
        // Requests in flight need the servers.
        http.stop().await;
        role.stop(grace).await;
        if let Some(files) = audit {
            let _runtime_stops = tokio::task::spawn_blocking(move || files.flush()).await;
        }
    }
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node").field("addresses", &self.addresses()).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for Observability {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Observability").finish_non_exhaustive()
    }
}

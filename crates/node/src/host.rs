//! Implements [`Host`], the trait through which the agent and the HTTP API use their node, for servers and for client agents.
mod grpc; // unary gRPC calls over an in-memory connection
mod grpc_retries; // retries of unary gRPC calls
mod members; // gossip pools
mod settings; // settings of the host
mod snapshot; // snapshots over an in-memory connection
mod stats; // statistics and usage metrics

use std::{net::SocketAddr, sync::Arc};

use crate::remote::Remote;
use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use proconsul_agent::host::{
    AclFacts, AgentTls, BoxFuture, Description, GossipEvent, GossipPool, GrpcReply, GrpcRequest, GrpcStatus, Host,
    HostError, LogLevel, Member, MemberDiagnosis, NodeIdentity, Rights, SnapshotStream, Stats, TokenKind,
};
use proconsul_backend::CallError;
use proconsul_backend::audit::{Auditor, FreeFormSecrets};
use proconsul_config::Loaded;
use proconsul_msgpack::GoStr;
use proconsul_server::{
    CONSUL_VERSION,
    internal::{LocalNode, LocalServer},
};
use proconsul_structs::{
    Token, catalog::RegisterRequest, coordinate::Point, query::QueryMeta, snapshot::SnapshotRequest,
};
use proconsul_telemetry::{Level, Log, Telemetry};
use serde_json::Value;
use tokio::{
    sync::{broadcast, mpsc, oneshot, watch},
    task::spawn_blocking,
};

use self::grpc_retries::with_retries;
pub(crate) use self::settings::HostSettings;
use crate::{Addresses, Observability, internal::follows_intention_default};

/// User events that a subscriber may lag behind. An agent remembers as many.
const USER_EVENTS_MAX: usize = 256;

/// Requests for a reload that are queued. Further callers wait for room.
const RELOADS_QUEUED_MAX: usize = 16;

/// Build date that goes with [`CONSUL_VERSION`], as `consul version` prints it.
const BUILD_DATE: &str = "2025-08-13T12:03:12Z";

/// Request of an HTTP client to reload the configuration. The client waits for [`finish`](Self::finish).
#[derive(Debug)]
pub struct ReloadRequest(oneshot::Sender<Result<(), String>>);

impl ReloadRequest {
    /// Reports the outcome to the client.
    pub fn finish(self, outcome: Result<(), String>) {
        let _client_has_gone = self.0.send(outcome);
    }
}

/// The way in which a node reaches the state of its cluster.
pub(crate) enum Servers {
    /// The node is a server.
    Own(LocalServer),
    /// The node is a client agent, and calls the servers that gossip has found.
    Remote(Remote),
}

/// The [`Host`] of an agent. After [`Host::leave`], the node reports [`Event::Left`](crate::Event::Left).
pub(crate) struct NodeHost {
    local: LocalNode,
    servers: Servers,
    addresses: Addresses,
    acl: AclFacts,
    primary_datacenter: GoStr,
    settings: RwLock<Arc<HostSettings>>,
    /// The node's registration, and the identity that was last derived from it.
    identity: Mutex<(watch::Receiver<RegisterRequest>, Option<Arc<NodeIdentity>>)>,
    telemetry: Option<Telemetry>,
    log: Option<Log>,
    auditor: Option<Auditor>,
    free_form_secrets: Arc<FreeFormSecrets>,
    user_events: broadcast::Sender<GossipEvent>,
    reloads: mpsc::Sender<ReloadRequest>,
}

impl NodeHost {
    /// Creates the host of a running node, within its runtime.
    ///
    /// The owner serves the returned requests for a reload. If it drops the receiver, they fail.
    pub(crate) fn new(
        local: LocalNode,
        servers: Servers,
        addresses: Addresses,
        config: &Loaded,
        settings: HostSettings,
        Observability { log, telemetry }: Observability,
        (auditor, free_form_secrets): (Option<Auditor>, Arc<FreeFormSecrets>),
    ) -> (Arc<Self>, mpsc::Receiver<ReloadRequest>) {
        let user_events = broadcast::Sender::new(USER_EVENTS_MAX);
        let events = user_events.clone();
        local.on_user_event(move |time, name, payload| {
            let _nobody_listens = events.send(GossipEvent::new(time, name.to_owned(), payload.clone()));
        });
        let mut acl = AclFacts::new(config.features.acl.enabled, config.features.acl.default_allow);
        acl.default_intention_allow = config.features.default_intention_allow;
        acl.follows_servers = follows_intention_default(config);
        let (reloads, requests) = mpsc::channel(RELOADS_QUEUED_MAX);
        let host = Arc::new(Self {
            identity: Mutex::new((local.registration(), None)),
            local,
            servers,
            addresses,
            acl,
            primary_datacenter: primary_datacenter(config).into(),
            settings: RwLock::new(Arc::new(settings)),
            telemetry,
            log,
            auditor,
            free_form_secrets,
            user_events,
            reloads,
        });
        if let Some(telemetry) = &host.telemetry {
            let (host, runtime) = (Arc::downgrade(&host), tokio::runtime::Handle::current());
            telemetry.on_collect(move || host.upgrade().iter().for_each(|host| host.record_usage(&runtime)));
        }
        (host, requests)
    }

    /// Gossip, the node's own tokens and its certificates.
    pub(crate) fn local(&self) -> &LocalNode {
        &self.local
    }

    /// Applies reloaded settings. Call it before [`LocalNode::reload_tokens`], which announces the change of tokens.
    pub(crate) fn reconfigure(&self, change: impl FnOnce(&mut HostSettings)) {
        change(Arc::make_mut(&mut self.settings.write()));
    }

    fn settings(&self) -> Arc<HostSettings> {
        Arc::clone(&self.settings.read())
    }

    /// The server of this process; `None`: the node is a client agent.
    fn server(&self) -> Option<&LocalServer> {
        match &self.servers {
            Servers::Own(server) => Some(server),
            Servers::Remote(_) => None,
        }
    }

    fn identity(&self, own: &RegisterRequest) -> NodeIdentity {
        let address = self.addresses.advertised.ip();
        let mut identity = NodeIdentity::new(own.node.clone(), own.id.clone(), own.datacenter.clone(), address);
        identity.is_server = self.server().is_some();
        identity.primary_datacenter = self.primary_datacenter.clone();
        identity.tagged_addresses = own.tagged_addresses.clone().unwrap_or_default();
        identity.meta = own.node_meta.clone().unwrap_or_default();
        let wan = identity.tagged_addresses.get(&GoStr::from("wan"));
        identity.wan_address = wan.and_then(|wan| wan.to_str_lossy().parse().ok()).unwrap_or(address);
        identity
    }
}

impl Host for NodeHost {
    fn node(&self) -> Arc<NodeIdentity> {
        let (registration, known) = &mut *self.identity.lock();
        if registration.has_changed().unwrap_or(false) {
            *known = None;
        }
        Arc::clone(known.get_or_insert_with(|| Arc::new(self.identity(&registration.borrow_and_update()))))
    }

    fn acl(&self) -> AclFacts {
        let mut acl = self.acl;
        if let Servers::Remote(remote) = &self.servers {
            acl.default_allow = remote.resolver().allows_by_default();
        }
        acl
    }

    fn rights<'a>(&'a self, token: &'a Token) -> BoxFuture<'a, Result<Rights, CallError>> {
        self.local.acls().rights(token)
    }

    fn free_form_secrets(&self) -> Arc<FreeFormSecrets> {
        Arc::clone(&self.free_form_secrets)
    }

    fn auditor(&self) -> Option<Auditor> {
        self.auditor.clone()
    }

    fn token(&self, kind: TokenKind) -> Token {
        let tokens = self.local.acls().tokens();
        match kind {
            TokenKind::Default => tokens.default.clone(),
            TokenKind::Agent => tokens.for_agent().clone(),
            TokenKind::AgentRecovery => tokens.agent_recovery.clone(),
            TokenKind::Replication => tokens.replication.clone(),
            TokenKind::Dns => tokens.for_dns().clone(),
            TokenKind::ConfigFileServiceRegistration => {
                self.local.registration_token().unwrap_or_else(|| self.settings().registration_token.clone())
            }
            _ => Token::default(),
        }
    }

    fn server_token(&self) -> Option<Token> {
        self.server().map(|server| server.services().acl.server_token())
    }

    fn set_token(&self, kind: TokenKind, token: Token) -> BoxFuture<'_, Result<(), HostError>> {
        Box::pin(async move { self.local.set_token(kind.as_str(), &token).await.map_err(HostError::new) })
    }

    fn token_changes(&self) -> watch::Receiver<()> {
        self.local.token_changes()
    }

    fn members(&self, pool: GossipPool) -> Vec<Member> {
        match self.pool(pool) {
            Some(pool) => pool.members().iter().map(members::convert).collect(),
            None if pool == GossipPool::Lan => vec![self.local_member()],
            None => Vec::new(),
        }
    }

    fn local_member(&self) -> Member {
        self.own_member()
    }

    fn diagnose_member(&self, name: &str) -> Option<MemberDiagnosis> {
        members::diagnose(self.local.lan()?, name)
    }

    fn port_view(&self) -> BoxFuture<'_, Option<Value>> {
        Box::pin(async { serde_json::to_value(self.server()?.port_view().await).ok() })
    }

    fn cluster_size(&self) -> usize {
        self.local.lan().map_or(1, |pool| pool.member_count().max(1))
    }

    fn knows_server(&self) -> bool {
        match &self.servers {
            Servers::Own(_) => true,
            Servers::Remote(remote) => remote.router().view().iter().any(|it| it.address.is_some() && !it.is_left_out),
        }
    }

    fn join(&self, pool: GossipPool, addresses: Vec<String>) -> BoxFuture<'_, Result<usize, HostError>> {
        Box::pin(async move { self.join_pool(pool, &addresses).await })
    }

    fn force_leave(&self, node: &str, prune: bool, wan_only: bool) -> Result<(), HostError> {
        self.remove_member(node, prune, wan_only)
    }

    fn leave(&self) -> BoxFuture<'_, ()> {
        tracing::info!("leaving the cluster at a client's request");
        Box::pin(self.local.leave_and_stop())
    }

    fn user_events(&self) -> broadcast::Receiver<GossipEvent> {
        self.user_events.subscribe()
    }

    fn coordinate(&self) -> Option<Point> {
        (!self.settings().disable_coordinates).then(|| self.own_coordinate())
    }

    fn snapshot(
        &self,
        request: SnapshotRequest,
        input: Option<SnapshotStream>,
    ) -> BoxFuture<'_, Result<(QueryMeta, SnapshotStream), CallError>> {
        match &self.servers {
            Servers::Own(server) => Box::pin(snapshot::exchange(server.clone(), request, input)),
            Servers::Remote(remote) => Box::pin(remote.snapshot(request, input)),
        }
    }

    fn grpc(&self, peer: SocketAddr, request: GrpcRequest) -> BoxFuture<'_, Result<GrpcReply, GrpcStatus>> {
        match &self.servers {
            Servers::Own(server) => Box::pin(grpc::call(server, peer, request)),
            Servers::Remote(remote) => Box::pin(with_retries(request.path, move |_| remote.grpc(request.clone()))),
        }
    }

    fn check_tls(&self) -> Option<AgentTls> {
        let is_enabled = self.settings().enable_agent_tls_for_checks;
        is_enabled.then(|| AgentTls::of(self.local.tls(), &self.node().datacenter.to_str_lossy()))
    }

    fn describe(&self) -> Description {
        let mut description = Description::default();
        description.version = CONSUL_VERSION;
        description.revision = revision();
        description.build_date = BUILD_DATE;
        description.debug_config = self.settings().debug_config.clone();
        if let Some(shown) = description.debug_config.pointer_mut("/ACLResolverSettings/ACLDefaultPolicy") {
            *shown = if self.acl().default_allow { "allow" } else { "deny" }.into();
        }
        [description.grpc_port, description.grpc_tls_port] = self.addresses.grpc_ports();
        description
    }

    fn stats(&self) -> Stats {
        self.collect_stats()
    }

    fn machine(&self) -> BoxFuture<'_, Value> {
        Box::pin(async { spawn_blocking(proconsul_telemetry::describe_machine).await.unwrap_or_default() })
    }

    fn metrics(&self) -> Value {
        self.telemetry.as_ref().map_or_else(Telemetry::empty_interval, Telemetry::interval)
    }

    fn next_metrics(&self) -> BoxFuture<'_, Option<Value>> {
        Box::pin(async { Some(self.telemetry.as_ref()?.next_interval().await) })
    }

    fn prometheus_metrics(&self) -> Option<String> {
        self.telemetry.as_ref()?.prometheus()
    }

    fn monitor(&self, level: LogLevel, json: bool) -> Result<mpsc::Receiver<Bytes>, HostError> {
        let log = self.log.as_ref().ok_or_else(|| HostError::new("this program keeps a log of its own"))?;
        let level = match level {
            LogLevel::Trace => Level::TRACE,
            LogLevel::Debug => Level::DEBUG,
            LogLevel::Warn => Level::WARN,
            LogLevel::Error => Level::ERROR,
            _ => Level::INFO,
        };
        log.monitor(level, json).map_err(|error| HostError::new(error.to_string()))
    }

    fn reload(&self) -> BoxFuture<'_, Result<(), HostError>> {
        Box::pin(async {
            let stopping = || HostError::new("Agent was shutdown before reload could be completed");
            let (finished, outcome) = oneshot::channel();
            self.reloads.send(ReloadRequest(finished)).await.map_err(|_| stopping())?;
            outcome.await.map_err(|_| stopping())?.map_err(HostError::new)
        })
    }
}

/// Consul reports a commit here. This text tells an operator which program answers.
fn revision() -> String {
    format!("proconsul-{}", env!("CARGO_PKG_VERSION"))
}

/// `primary_datacenter`, or else the node's own datacenter.
pub(crate) fn primary_datacenter(config: &Loaded) -> &str {
    let named = &config.features.primary_datacenter;
    if named.is_empty() { &config.server.datacenter } else { named }
}

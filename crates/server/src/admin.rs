//! Admin listeners of a server or a client agent, and the data source behind them.
mod acl; // ACL tokens on the TCP listener
mod raft; // the server's Raft state, for the admin listener
mod tokens; // admin view of the busiest tokens
mod views; // admin views of connections, streams, calls and routes

pub(crate) use views::millis;

use std::{
    fmt, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::{StreamExt, stream};
use proconsul_admin::{
    Address, Admin, Authorizer, BindError, Listen, Page, Recorded, Source, Token,
    view::{
        AgentTokenRequest, AgentTokenSet, AgentView, ClosedView, ConnView, GossipAnswer, GossipRequest, Health,
        MemberView, MethodView, RaftView, ResetView, RouteView, RoutedServerView, ServerView, SlowView, StreamView,
        TokensView,
    },
};
use proconsul_layers::SlowCalls;
use proconsul_mux::{
    diagram,
    driver::{Entry, Registry},
};
use proconsul_netrpc::{
    internal::{ConnectionExt as _, Description},
    server::Connection,
};
use proconsul_os::{SAVE_WAIT_MAX, Saver, is_disk_fault};
use proconsul_raft::{Raft, internal::write_durably, storage::FileSystem};
use proconsul_router::Router;
use proconsul_services::Services;
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant as Deadline, timeout_at},
};

use crate::{
    AdminAt, Config, agent_tokens::AgentTokens, client::ServerLinks, gossip::AskedPools, grpc_routes::GrpcRoutes,
    local::AgentViewSlot, rpc_port::RpcPort, supervisor::Supervisor,
};

/// Time that connections have to describe their calls. A connection that misses it is busy with a call.
pub(crate) const DESCRIBE_TIME_MAX: Duration = Duration::from_millis(250);

/// Maximum connections that describe their calls at a time.
pub(crate) const DESCRIBED_AT_ONCE: usize = 256;

/// Name of the file with the admin token, in the data directory.
const TOKEN_FILE: &str = "admin-token";

/// Answer of a server whose gossip is off.
const NO_GOSSIP: &str = "this server has no gossip: ports.serf_lan is taken or off";

/// Data source of the admin listeners. Clones share the same data.
#[derive(Clone)]
pub(crate) struct AdminSource(Arc<Facts>);

pub(crate) struct Facts {
    pub(crate) node: String,
    pub(crate) datacenter: String,
    pub(crate) rpc_address: String,
    pub(crate) since: Instant,
    /// The server port; `None`: the node is a client agent.
    pub(crate) port: Option<Arc<RpcPort>>,
    /// A client agent's connections to its servers. A server lists only the connections that it has accepted.
    pub(crate) links: ServerLinks,
    pub(crate) grpc: Arc<GrpcRoutes>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) slow: Arc<SlowCalls>,
    /// Gossip pools; `None`: the server has none.
    pub(crate) gossip: Option<AskedPools>,
    /// Servers that calls are forwarded to; `None`: the server has no gossip.
    pub(crate) router: Option<Router>,
    /// Consensus; `None`: the server replicates nothing.
    pub(crate) raft: Option<Raft>,
    pub(crate) agent_tokens: Arc<AgentTokens>,
    pub(crate) agent_view: AgentViewSlot,
    /// `None`: the node is a client agent.
    pub(crate) services: Option<Arc<Services>>,
    /// Recorded metrics; `None`: the process records none.
    pub(crate) recorded: Option<Arc<dyn Recorded>>,
}

/// Calls of a connection at the time of an admin request.
#[derive(Debug)]
enum Activity {
    /// The connection carries no calls, or has ended.
    NoCalls,
    /// The connection described its calls.
    Described(Description),
    /// The connection did not answer in time: a call occupies its task.
    Busy,
}

impl AdminSource {
    pub(crate) fn agent_view(&self) -> &AgentViewSlot {
        &self.0.agent_view
    }

    pub(crate) fn new(facts: Facts) -> Self {
        Self(Arc::new(facts))
    }

    /// The newest `at_most` connections with their activity, by number. One deadline covers all of them.
    async fn activities(&self, at_most: usize) -> Vec<(Arc<Entry>, Activity)> {
        let mut entries = self.0.registry.entries();
        entries.drain(..entries.len().saturating_sub(at_most));
        let deadline = Deadline::now() + DESCRIBE_TIME_MAX;
        let activities = entries.into_iter().map(|entry| async move {
            let activity = match self.0.port.as_ref().and_then(|port| port.connection(entry.id())) {
                None => self.0.grpc.describe(entry.id()).map_or(Activity::NoCalls, Activity::Described),
                Some(connection) => describe(&connection, deadline).await,
            };
            (entry, activity)
        });
        stream::iter(activities).buffered(DESCRIBED_AT_ONCE).collect().await
    }

    /// The router of a client agent; `None`: the node is a server.
    fn client_router(&self) -> Option<&Router> {
        self.0.router.as_ref().filter(|_| self.0.port.is_none())
    }
}

/// Asks a connection to describe its calls by `deadline`.
async fn describe(connection: &Connection, deadline: Deadline) -> Activity {
    match timeout_at(deadline, connection.describe()).await {
        Err(_late) => Activity::Busy,
        Ok(description) => description.map_or(Activity::NoCalls, Activity::Described),
    }
}

impl Source for AdminSource {
    async fn conns(&self, at_most: usize) -> Vec<ConnView> {
        let now = Instant::now();
        let activities = self.activities(at_most).await;
        let accepted = activities.iter().map(|(entry, activity)| views::conn(entry, activity, now));
        self.0.links.views().into_iter().chain(accepted).take(at_most).collect()
    }

    fn conns_total(&self) -> u64 {
        (self.0.registry.len() + self.0.links.views().len()) as u64
    }

    async fn streams(&self, at_most: usize) -> Vec<StreamView> {
        let activities = self.activities(at_most).await;
        // Prefers streams of the newest connections, then sorts by number.
        let newest =
            activities.iter().rev().flat_map(|(entry, activity)| views::streams(entry, activity)).take(at_most);
        let mut streams: Vec<_> = newest.collect();
        streams.sort_by_key(|view| (view.conn, view.stream));
        streams
    }

    async fn resets(&self) -> Vec<ResetView> {
        self.0.port.as_ref().map(|port| port.resets().list(Instant::now())).unwrap_or_default()
    }

    async fn slow(&self) -> Vec<SlowView> {
        let now = Instant::now();
        self.0.slow.list(now).iter().map(|call| views::slow(call, now)).collect()
    }

    async fn closed(&self) -> Vec<ClosedView> {
        let now = Instant::now();
        self.0.registry.closed().iter().map(|closed| views::closed(closed, now)).collect()
    }

    async fn routes(&self) -> Vec<RouteView> {
        self.0.registry.routes().iter().map(views::route).collect()
    }

    async fn methods(&self) -> Vec<MethodView> {
        self.0.recorded.as_ref().map(|recorded| recorded.methods()).unwrap_or_default()
    }

    async fn kill(&self, id: u64) -> bool {
        self.0.registry.kill(id)
    }

    async fn members(&self, wan: bool) -> Result<Vec<MemberView>, String> {
        self.0.gossip.as_ref().ok_or(NO_GOSSIP)?.members(wan)
    }

    async fn gossip(&self, request: GossipRequest) -> Result<GossipAnswer, String> {
        self.0.gossip.as_ref().ok_or(NO_GOSSIP)?.answer(request).await
    }

    async fn set_agent_token(&self, request: AgentTokenRequest) -> Result<AgentTokenSet, String> {
        self.0.agent_tokens.set(request).await
    }

    async fn servers(&self) -> Result<Vec<RoutedServerView>, String> {
        let router = self.0.router.as_ref().ok_or(NO_GOSSIP)?;
        Ok(router.view().iter().map(views::routed).collect())
    }

    fn raft(&self) -> Option<RaftView> {
        let raft = self.0.raft.as_ref()?;
        let known: Vec<_> = self.0.router.iter().flat_map(Router::view).map(|server| views::routed(&server)).collect();
        Some(raft::view(raft, &known))
    }

    async fn agent(&self) -> Option<AgentView> {
        let source = self.0.agent_view.read().clone()?;
        Some(source().await)
    }

    async fn tokens(&self) -> Result<TokensView, String> {
        tokens::view(self.0.services.as_ref().ok_or("only servers count the calls of tokens")?).await
    }

    fn proxies(&self) -> Option<Arc<dyn proconsul_admin::Proxies>> {
        self.0.grpc.proxies()
    }

    async fn authorizer(&self, token: &str) -> Result<Option<Arc<dyn Authorizer>>, String> {
        acl::authorizer(&self.0.agent_tokens, &self.0.node, token).await
    }

    fn auditor(&self) -> Option<proconsul_backend::audit::Auditor> {
        self.0.agent_tokens.acls.auditor()
    }

    fn metrics_text(&self) -> String {
        self.0.recorded.as_ref().map(|recorded| recorded.metrics_text()).unwrap_or_default()
    }

    fn healthy(&self) -> Health {
        if let Some(router) = self.client_router() {
            let ok = router.view().iter().any(|server| !server.is_left_out);
            return Health { ok, detail: if ok { "a server is known" } else { "no server is reachable" }.into() };
        }
        let stops = self.0.port.as_ref().is_some_and(|port| port.is_stopping()).then_some("the server stops");
        let trouble = stops.or_else(|| raft::trouble(self.0.raft.as_ref()?));
        Health { ok: trouble.is_none(), detail: trouble.unwrap_or("the server port is served").into() }
    }

    fn server(&self) -> ServerView {
        let facts = &*self.0;
        ServerView {
            node: facts.node.clone(),
            datacenter: facts.datacenter.clone(),
            version: env!("CARGO_PKG_VERSION").into(),
            rpc_address: facts.rpc_address.clone(),
            up_ms: millis(facts.since.elapsed()),
        }
    }
}

/// Admin listeners that are bound and not served yet.
pub(crate) struct Bound {
    admins: Vec<Admin>,
    token: Token,
}

impl Bound {
    /// Binds the listeners of the configuration. A taken [`AdminAt::LoopbackIfFree`] port is skipped with a warning.
    pub(crate) async fn new(config: &Config) -> Result<Self, BindError> {
        let token = Token::random();
        let mut admins = Vec::new();
        for at in &config.admin {
            let (listen, required) = match at {
                AdminAt::Socket(path) => (Listen::Unix(path.clone()), true),
                AdminAt::Loopback(port) => (Listen::Loopback(*port), true),
                AdminAt::LoopbackIfFree(port) => (Listen::Loopback(*port), false),
            };
            match Admin::bind(listen, token.clone()).await {
                Ok(admin) => admins.push(admin),
                Err(error) if !required && error.is_in_use() => {
                    tracing::warn!(%error, "the server runs without this admin listener");
                }
                Err(BindError::Unix { path, cause }) if cause.kind() == io::ErrorKind::InvalidInput => {
                    tracing::warn!(path = %path.display(), %cause, "the server runs without its admin socket: shorten data_dir");
                }
                Err(BindError::Unix { path, cause }) if is_disk_fault(&cause) => {
                    tracing::warn!(path = %path.display(), %cause, "the node runs without its admin socket until a restart");
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Self { admins, token })
    }

    /// Writes the token to a file that only its owner can read, and returns the path; `None`: no listener takes a token.
    fn write_token(&self, data_dir: &Path, saver: &Saver) -> Option<PathBuf> {
        self.admins.iter().find(|admin| matches!(admin.address(), Address::Tcp(_)))?;
        let path = data_dir.join(TOKEN_FILE);
        // A full disk does not stop the start.
        let line = format!("{}\n", self.token.reveal());
        let target = path.clone();
        let saving = saver.save(move || write_durably(&FileSystem, &target, line.as_bytes()));
        if let Err(error) = saving.wait_blocking(SAVE_WAIT_MAX) {
            tracing::warn!(%error, "the admin token was not written; use the admin socket, or an ACL token");
        }
        Some(path)
    }

    /// Serves the listeners in tasks of their own. `data_dir` gets the token's file.
    pub(crate) fn serve(self, data_dir: Option<&Path>, supervisor: &Supervisor, source: &AdminSource) -> Admins {
        let saver = Saver::new(TOKEN_FILE);
        let token_file = data_dir.and_then(|data_dir| self.write_token(data_dir, &saver));
        let stopping = watch::Sender::new(false);
        let addresses = self.admins.iter().map(|admin| admin.address().clone()).collect();
        let mut serving = JoinSet::new();
        let page = (!self.admins.is_empty()).then(|| Page::new(&diagram::svg()));
        for (admin, page) in self.admins.into_iter().zip(std::iter::repeat(page).flatten()) {
            let (source, mut stopping) = (source.clone(), stopping.subscribe());
            serving.spawn(supervisor.guard(
                "admin listener",
                admin.serve(source, page, async move {
                    // A sender that is gone has stopped, too.
                    let _gone = stopping.wait_for(|stopping| *stopping).await;
                }),
            ));
        }
        Admins {
            addresses,
            token: self.token,
            token_file,
            source: source.clone(),
            stopping,
            serving,
            _token_saver: saver,
        }
    }
}

/// Admin listeners that are served, until this is dropped.
pub(crate) struct Admins {
    pub(crate) addresses: Vec<Address>,
    pub(crate) token: Token,
    pub(crate) token_file: Option<PathBuf>,
    pub(crate) source: AdminSource,
    stopping: watch::Sender<bool>,
    serving: JoinSet<()>,
    _token_saver: Saver,
}

impl Admins {
    /// Asks the listeners to end. They finish the answers that they have begun.
    pub(crate) fn stop(&self) {
        self.stopping.send_replace(true);
    }

    /// Waits until the listeners have ended. Dropping the future ends them at once.
    pub(crate) async fn ended(mut self) {
        while self.serving.join_next().await.is_some() {}
    }
}

impl fmt::Debug for Admins {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.addresses).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_is_held_up_is_busy_and_holds_nobody_up() {
        // Nobody serves it: its task never has a turn to answer in.
        let stuck = Connection::new(([127, 0, 0, 1], 1).into());
        let start = Deadline::now();
        let deadline = start + DESCRIBE_TIME_MAX;
        let activities = (0..3).map(|_| describe(&stuck, deadline));
        let activity = stream::iter(activities).buffered(1).collect::<Vec<_>>().await;
        assert!(activity.iter().all(|activity| matches!(activity, Activity::Busy)), "{activity:?}");
        assert!(start.elapsed() < 2 * DESCRIBE_TIME_MAX, "one time for all, {:?}", start.elapsed());
    }
}

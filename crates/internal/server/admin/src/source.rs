//! Traits through which a server or an agent supplies the admin listener with data.
use std::sync::Arc;

use crate::Authorizer;
use crate::view::{
    AgentTokenRequest, AgentTokenSet, AgentView, ClosedView, ConnView, GossipAnswer, GossipRequest, Health, MemberView,
    MethodView, ProxiesView, RaftView, ResetView, RouteView, RoutedServerView, ServerView, SlowView, StreamView,
    TokensView,
};

/// Error of a source without gossip.
const NO_GOSSIP: &str = "this server has no gossip";

/// State of a server, for the admin listener. Answers are of the moment; few clients ask for them, and seldom more than
/// once a second.
///
/// An answer that takes longer than [`ANSWER_TIME_MAX`](crate::ANSWER_TIME_MAX) is dropped: its future must be one that
/// loses nothing by that.
pub trait Source: Send + Sync + 'static {
    /// The newest `at_most` connections on the server port, by number.
    fn conns(&self, at_most: usize) -> impl Future<Output = Vec<ConnView>> + Send;

    /// Number of connections on the server port.
    fn conns_total(&self) -> u64;

    /// Streams, by connection and number, from the newest connections, `at_most` in all.
    fn streams(&self, at_most: usize) -> impl Future<Output = Vec<StreamView>> + Send;

    /// Streams that the server gave up, the latest first. The default is for a source that gives up none.
    fn resets(&self) -> impl Future<Output = Vec<ResetView>> + Send {
        async { Vec::new() }
    }

    /// The slowest recent calls, the slowest first.
    fn slow(&self) -> impl Future<Output = Vec<SlowView>> + Send;

    /// Connections that ended, the latest first.
    fn closed(&self) -> impl Future<Output = Vec<ClosedView>> + Send;

    /// The route table, in its order.
    fn routes(&self) -> impl Future<Output = Vec<RouteView>> + Send;

    /// Methods that were called, by name.
    fn methods(&self) -> impl Future<Output = Vec<MethodView>> + Send;

    /// Ends connection `id`; `false`: there is none.
    fn kill(&self, id: u64) -> impl Future<Output = bool> + Send;

    /// Members of the datacenter's gossip pool, or with `wan` of the WAN pool, by name. The default is for a source
    /// without gossip.
    ///
    /// # Errors
    /// There is no such pool.
    #[expect(unused_variables, reason = "implementations need the name")]
    fn members(&self, wan: bool) -> impl Future<Output = Result<Vec<MemberView>, String>> + Send {
        async { Err(NO_GOSSIP.to_owned()) }
    }

    /// Servers that calls are forwarded to, by datacenter. The default is for a source that knows none.
    ///
    /// # Errors
    /// The server passes no calls on.
    fn servers(&self) -> impl Future<Output = Result<Vec<RoutedServerView>, String>> + Send {
        async { Err(NO_GOSSIP.to_owned()) }
    }

    /// Role, log positions and peers. The default is for a source that replicates nothing.
    fn raft(&self) -> Option<RaftView> {
        None
    }

    /// The state of the node's own services in the catalog. The default is for a source without an agent.
    fn agent(&self) -> impl Future<Output = Option<AgentView>> + Send {
        async { None }
    }

    /// The busiest ACL tokens of the datacenter. The default is for a source without ACLs.
    ///
    /// # Errors
    /// The process counts no tokens.
    fn tokens(&self) -> impl Future<Output = Result<TokensView, String>> + Send {
        async { Err("this server has no ACLs".to_owned()) }
    }

    /// The xDS streams of the process. The default is for a source that serves none.
    fn proxies(&self) -> Option<Arc<dyn Proxies>> {
        None
    }

    /// Answers a request about the gossip pools within [`GOSSIP_TIME_MAX`](crate::GOSSIP_TIME_MAX). The default is for a source without
    /// gossip.
    ///
    /// The future is dropped when the client closes its connection: a join or a leave that must go on then needs a separate task.
    ///
    /// # Errors
    /// The reason why it was not done, for the operator.
    #[expect(unused_variables, reason = "implementations need the name")]
    fn gossip(&self, request: GossipRequest) -> impl Future<Output = Result<GossipAnswer, String>> + Send {
        async { Err(NO_GOSSIP.to_owned()) }
    }

    /// Sets one of the server's own ACL tokens. The default is for a source without ACLs.
    ///
    /// # Errors
    /// The reason why nothing has changed, for the operator.
    #[expect(unused_variables, reason = "implementations need the name")]
    fn set_agent_token(
        &self,
        request: AgentTokenRequest,
    ) -> impl Future<Output = Result<AgentTokenSet, String>> + Send {
        async { Err("this server has no ACLs".to_owned()) }
    }

    /// Resolves the ACL token of a request that came over TCP without the admin token; `token` is empty if the request has none.
    /// `None`, the default: the server has no ACLs, so every client may read, and changes need the admin token.
    ///
    /// # Errors
    /// The token is unknown, or cannot be resolved. The request is denied with this text.
    #[expect(unused_variables, reason = "implementations need the name")]
    fn authorizer(&self, token: &str) -> impl Future<Output = Result<Option<Arc<dyn Authorizer>>, String>> + Send {
        async { Ok(None) }
    }

    /// Returns the auditor of requests for changes; `None`: the audit log is off.
    fn auditor(&self) -> Option<proconsul_backend::audit::Auditor> {
        None
    }

    /// Every metric, in Prometheus's text format 0.0.4.
    fn metrics_text(&self) -> String;

    /// Health of the server.
    fn healthy(&self) -> Health;

    /// Name, version and address of the server.
    fn server(&self) -> ServerView;
}

/// The xDS streams of a process. The listener checks the permissions, and calls the methods on a thread that may block.
pub trait Proxies: Send + Sync + 'static {
    /// Lists the streams.
    fn list(&self) -> ProxiesView;

    /// Describes the configuration of an open stream and its sources, without private keys; `None`: no open stream has this number.
    /// The listener waits [`EXPLAIN_TIME_MAX`](crate::EXPLAIN_TIME_MAX) for it.
    fn explain(&self, stream: u64) -> Option<serde_json::Value>;
}

/// Readings of a process's metrics recorder. A server that embeds no recorder has none, and its [`Source`] responds from the server's
/// state.
pub trait Recorded: Send + Sync + 'static {
    /// Every metric, in Prometheus's text format 0.0.4.
    fn metrics_text(&self) -> String;

    /// Methods that were called, by name.
    fn methods(&self) -> Vec<MethodView>;
}

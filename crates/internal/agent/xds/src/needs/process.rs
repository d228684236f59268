//! The trait through which the watcher uses the agent and its node. Tests replace it.
use std::sync::Arc;

use futures_util::future::BoxFuture;
use proconsul_agent::{
    Agent,
    host::{GrpcReply, GrpcRequest, GrpcStatus, Rights},
    leaves::{LeafError, LeafSubject},
};
use proconsul_backend::{CallError, Origin, SharedBackend};
use proconsul_msgpack::GoStr;
use proconsul_structs::{Token, check::CheckType, connect_ca::IssuedCert, service::NodeService};
use tokio::sync::watch;

/// The part of an [`Agent`] and its host that the watching uses. Tests replace it.
pub(super) trait Process: Send + Sync + 'static {
    fn backend(&self) -> &SharedBackend;

    fn rights<'a>(&'a self, token: &'a Token) -> BoxFuture<'a, Result<Rights, CallError>>;

    fn grpc(&self, request: GrpcRequest) -> BoxFuture<'_, Result<GrpcReply, GrpcStatus>>;

    /// Returns the leaf once its index differs from `known_index`.
    fn leaf<'a>(
        &'a self,
        subject: &'a LeafSubject,
        token: Token,
        known_index: u64,
    ) -> BoxFuture<'a, Result<Arc<IssuedCert>, LeafError>>;

    /// Returns the servers' management token; `None`: the process has no copy of the catalog.
    fn server_token(&self) -> Option<Token>;

    fn local_service(&self, id: &[u8]) -> Option<Arc<NodeService>>;

    fn exposed_checks(&self, service_id: &GoStr) -> Vec<CheckType>;

    fn local_changes(&self) -> watch::Receiver<()>;
}

/// An agent, with the backend for the queries of proxies.
pub(super) struct AgentProcess {
    pub(super) agent: Agent,
    pub(super) backend: SharedBackend,
}

impl Process for AgentProcess {
    fn backend(&self) -> &SharedBackend {
        &self.backend
    }

    fn rights<'a>(&'a self, token: &'a Token) -> BoxFuture<'a, Result<Rights, CallError>> {
        self.agent.host().rights(token)
    }

    fn grpc(&self, request: GrpcRequest) -> BoxFuture<'_, Result<GrpcReply, GrpcStatus>> {
        self.agent.host().grpc(Origin::local().peer, request)
    }

    fn leaf<'a>(
        &'a self,
        subject: &'a LeafSubject,
        token: Token,
        known_index: u64,
    ) -> BoxFuture<'a, Result<Arc<IssuedCert>, LeafError>> {
        Box::pin(self.agent.proxy_leaf(subject, token, known_index))
    }

    fn server_token(&self) -> Option<Token> {
        self.agent.host().server_token()
    }

    fn local_service(&self, id: &[u8]) -> Option<Arc<NodeService>> {
        self.agent.service(id)
    }

    fn exposed_checks(&self, service_id: &GoStr) -> Vec<CheckType> {
        self.agent.exposed_checks(service_id)
    }

    fn local_changes(&self) -> watch::Receiver<()> {
        self.agent.changes()
    }
}

//! A [`Host`] for tests. The tests of other crates include this file by its path, so it names this crate as they do.
use std::{net::SocketAddr, sync::Arc};

use bytes::Bytes;
use proconsul_agent::host::*;
use proconsul_backend::CallError;
use proconsul_structs::{Token, coordinate::Point, query::QueryMeta, snapshot::SnapshotRequest};
use serde_json::Value;
use tokio::sync::{broadcast, mpsc, watch};

/// A method that a test may replace.
type Hook<Argument, Output> = Box<dyn Fn(Argument) -> Output + Send + Sync>;
type AsyncHook<Argument, Output, Error> = Hook<Argument, BoxFuture<'static, Result<Output, Error>>>;

/// A node of `dc1`. Each field stands for the method of its name.
pub(crate) struct StubHost {
    pub(crate) node: Arc<NodeIdentity>,
    pub(crate) acl: AclFacts,
    pub(crate) cluster_size: usize,
    pub(crate) token_changes: watch::Sender<()>,
    pub(crate) token: Hook<TokenKind, Token>,
    pub(crate) server_token: Option<Token>,
    pub(crate) rights: AsyncHook<Token, Rights, CallError>,
    pub(crate) snapshot: Hook<(), SnapshotStream>,
    pub(crate) grpc: AsyncHook<GrpcRequest, GrpcReply, GrpcStatus>,
}

impl StubHost {
    /// Returns a node that is alone in its cluster and has no tokens.
    pub(crate) fn named(node: &str) -> Self {
        Self {
            node: Arc::new(NodeIdentity::new(node.into(), "".into(), "dc1".into(), [127, 0, 0, 1].into())),
            acl: AclFacts::new(false, true),
            cluster_size: 1,
            token_changes: watch::Sender::new(()),
            token: Box::new(|_| Token::default()),
            server_token: None,
            rights: Box::new(|_| Box::pin(async { Ok(Rights::default()) })),
            snapshot: Box::new(|()| unreachable!("snapshot")),
            grpc: Box::new(|_| unreachable!("grpc")),
        }
    }
}

/// Declares the methods of [`Host`] that no test reaches.
macro_rules! unused {
    ($(fn $name:ident($($argument:ty),*) -> $result:ty;)*) => {
        $(fn $name(&self, $(_: $argument),*) -> $result { unreachable!(stringify!($name)) })*
    };
}

impl Host for StubHost {
    fn node(&self) -> Arc<NodeIdentity> {
        Arc::clone(&self.node)
    }

    fn acl(&self) -> AclFacts {
        self.acl
    }

    fn rights<'a>(&'a self, token: &'a Token) -> BoxFuture<'a, Result<Rights, CallError>> {
        (self.rights)(token.clone())
    }

    fn token(&self, kind: TokenKind) -> Token {
        (self.token)(kind)
    }

    fn server_token(&self) -> Option<Token> {
        self.server_token.clone()
    }

    fn token_changes(&self) -> watch::Receiver<()> {
        self.token_changes.subscribe()
    }

    fn cluster_size(&self) -> usize {
        self.cluster_size
    }

    fn user_events(&self) -> broadcast::Receiver<GossipEvent> {
        broadcast::channel(1).1
    }

    fn coordinate(&self) -> Option<Point> {
        None
    }

    fn snapshot(
        &self,
        _: SnapshotRequest,
        _: Option<SnapshotStream>,
    ) -> BoxFuture<'_, Result<(QueryMeta, SnapshotStream), CallError>> {
        Box::pin(std::future::ready(Ok((QueryMeta::default(), (self.snapshot)(())))))
    }

    fn grpc(&self, _: SocketAddr, request: GrpcRequest) -> BoxFuture<'_, Result<GrpcReply, GrpcStatus>> {
        (self.grpc)(request)
    }

    fn check_tls(&self) -> Option<AgentTls> {
        None
    }

    unused! {
        fn set_token(TokenKind, Token) -> BoxFuture<'_, Result<(), HostError>>;
        fn members(GossipPool) -> Vec<Member>;
        fn local_member() -> Member;
        fn join(GossipPool, Vec<String>) -> BoxFuture<'_, Result<usize, HostError>>;
        fn force_leave(&str, bool, bool) -> Result<(), HostError>;
        fn leave() -> BoxFuture<'_, ()>;
        fn describe() -> Description;
        fn stats() -> Stats;
        fn machine() -> BoxFuture<'_, Value>;
        fn metrics() -> Value;
        fn next_metrics() -> BoxFuture<'_, Option<Value>>;
        fn prometheus_metrics() -> Option<String>;
        fn monitor(LogLevel, bool) -> Result<mpsc::Receiver<Bytes>, HostError>;
        fn reload() -> BoxFuture<'_, Result<(), HostError>>;
    }
}

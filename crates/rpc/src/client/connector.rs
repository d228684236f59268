//! Connections that a function makes: the user's, or that of servers in memory.
use std::{io, net::SocketAddr, sync::Arc};

use futures_util::future::BoxFuture;
use proconsul_mux::{
    Route,
    driver::dial::{DialError, Step},
};
use proconsul_router::{Connect, Io, Peer, RpcSession, RpcSessionOptions, Session};
use proconsul_types::Secret;

pub(super) type Open = Box<dyn Fn(SocketAddr, Route) -> BoxFuture<'static, io::Result<Box<dyn Io>>> + Send + Sync>;

pub(super) struct Connector {
    pub(super) open: Open,
    pub(super) token: Option<Arc<Secret>>,
}

impl Connect for Connector {
    fn connect<'a>(&'a self, to: &'a Peer) -> BoxFuture<'a, Result<Arc<dyn Session>, Arc<DialError>>> {
        Box::pin(async move {
            let session =
                RpcSession::dial(Connect::open(self, to, Route::RpcMulti), &RpcSessionOptions::default()).await?;
            Ok(Arc::new(session.with_token(self.token.clone())) as Arc<dyn Session>)
        })
    }

    fn open<'a>(&'a self, to: &'a Peer, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, Arc<DialError>>> {
        Box::pin(async move {
            let failed = |error: io::Error| DialError {
                server: to.address.to_string(),
                step: Step::Connect,
                cause: error.into(),
            };
            Ok((self.open)(to.address, route).await.map_err(failed)?)
        })
    }
}

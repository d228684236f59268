//! Opens connections for the router, with the built-in dialler, a user-supplied connector, or the connector of in-memory servers.
use std::{io, net::SocketAddr, sync::Arc};

use futures_util::future::BoxFuture;
use proconsul_mux::{
    Route,
    driver::dial::{DialError, Step},
};
use proconsul_router::{Connect, Io, Peer, RpcSession, RpcSessionOptions, Session};

use super::dial::Dialler;

pub(super) type Open = Box<dyn Fn(SocketAddr, Route) -> BoxFuture<'static, io::Result<Box<dyn Io>>> + Send + Sync>;

pub(super) struct Connector {
    /// If set, this function opens the connections instead of `dialler`.
    pub(super) open: Option<Open>,
    pub(super) dialler: Arc<Dialler>,
    /// The only session of a client from `ClientBuilder::build_on`. It is held here, so that it stays open even if the router's pool drops
    /// it.
    pub(super) given: Option<Arc<RpcSession>>,
    pub(super) session: RpcSessionOptions,
}

fn given_failed(why: &str) -> Arc<DialError> {
    let cause = io::Error::new(io::ErrorKind::NotConnected, why).into();
    Arc::new(DialError { server: "the peer of `build_on`".into(), step: Step::Connect, cause })
}

impl Connect for Connector {
    fn connect<'a>(&'a self, to: &'a Peer) -> BoxFuture<'a, Result<Arc<dyn Session>, Arc<DialError>>> {
        Box::pin(async move {
            match &self.given {
                Some(given) if given.is_over() => return Err(given_failed("the connection has ended")),
                Some(given) => return Ok(Arc::clone(given) as Arc<dyn Session>),
                None => {}
            }
            let session = RpcSession::dial(Connect::open(self, to, Route::RpcMulti), &self.session).await?;
            Ok(Arc::new(session) as Arc<dyn Session>)
        })
    }

    fn open<'a>(&'a self, to: &'a Peer, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, Arc<DialError>>> {
        Box::pin(async move {
            if self.given.is_some() {
                return Err(given_failed("the connection carries only net/rpc"));
            }
            let Some(open) = &self.open else { return Ok(self.dialler.open(to, route).await?) };
            let failed =
                |error: io::Error| DialError { server: to.name.to_string(), step: Step::Connect, cause: error.into() };
            Ok(open(to.address, route).await.map_err(failed)?)
        })
    }
}

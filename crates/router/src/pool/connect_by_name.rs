//! Makes a pool's connections with a [`Dialler`].
use std::{fmt, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use proconsul_mux::{
    Route,
    driver::dial::{Cause, DialError, Step},
};
use tokio::time::timeout;

use super::{Connect, RpcSession, RpcSessionOptions, Session};
use crate::{DIAL_TIMEOUT, Dialler, Io, Peer};

/// Lets a router or a pool connect with a [`Dialler`]. The dialler gets each server's name, so name your servers `host:port`.
///
/// ```
/// use proconsul_router::{ConnectByName, Dialler, Pool, PoolOptions};
///
/// fn pool(dialler: impl Dialler) -> Pool {
///     Pool::new(ConnectByName::new(dialler), PoolOptions::default())
/// }
/// ```
pub struct ConnectByName {
    dialler: Box<dyn Dialler>,
    /// Time limit of one dial. The default is [`DIAL_TIMEOUT`].
    pub dial_timeout: Duration,
    /// Settings of the sessions.
    pub session: RpcSessionOptions,
}

impl ConnectByName {
    /// Connects with this dialler and the default settings.
    pub fn new(dialler: impl Dialler) -> Self {
        Self { dialler: Box::new(dialler), dial_timeout: DIAL_TIMEOUT, session: RpcSessionOptions::default() }
    }

    /// Dials a server for the protocol that `route` selects on its port.
    ///
    /// # Errors
    /// The dialler has failed, or the time limit has expired.
    pub async fn dial(&self, server: &str, route: Route) -> Result<Box<dyn Io>, DialError> {
        let limit = self.dial_timeout;
        let late = |_| DialError { server: server.to_owned(), step: Step::Connect, cause: Cause::TimedOut(limit) };
        timeout(limit, self.dialler.dial(server, route)).await.map_err(late)?
    }
}

impl Connect for ConnectByName {
    fn connect<'a>(&'a self, to: &'a Peer) -> BoxFuture<'a, Result<Arc<dyn Session>, Arc<DialError>>> {
        Box::pin(async move {
            let session = RpcSession::dial(self.dial(&to.name, Route::RpcMulti), &self.session).await?;
            Ok(Arc::new(session.checking_port(&to.name)) as Arc<dyn Session>)
        })
    }

    fn open<'a>(&'a self, to: &'a Peer, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, Arc<DialError>>> {
        Box::pin(async move { Ok(self.dial(&to.name, route).await?) })
    }
}

impl fmt::Debug for ConnectByName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectByName").field("dial_timeout", &self.dial_timeout).finish_non_exhaustive()
    }
}

//! A client of a group of equivalent servers.
mod builder; // collects servers and settings, and checks them
mod changes; // blocking queries as a stream
#[cfg(feature = "grpc")]
mod channel; // the channel for tonic's clients
mod connector; // connections that the user or a server in memory makes
mod discovery; // keeps the router's list of servers current
mod outgoing; // a call as layers see it

use std::{
    fmt::{self, Display},
    future::Future,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use proconsul_netrpc::{BODY_BYTES_MAX, Encode};
use proconsul_router::{Cause, Destination, Router, SendError, SendOptions, ServerView};
use serde::de::DeserializeOwned;
use tokio::task::JoinHandle;

#[cfg(feature = "grpc")]
pub use self::channel::Channel;
pub use self::{
    builder::{CALL_TIMEOUT, ClientBuilder, TOKEN_BYTES_MAX},
    changes::Changes,
    discovery::LOOKUP_INTERVAL,
    outgoing::Outgoing,
};
use crate::{BoxError, BuildError, CallError, Message, Next, error::Expired, error_texts, method::encode};

/// A client of a group of equivalent servers. Clones share their connections, which close with the last clone.
///
/// It keeps one connection to each server that it calls, and makes that connection at the first call. Repeatable calls are spread over the
/// servers by their latency and load. All other calls go to one server, until that server fails or leaves. See [`Balance`](crate::Balance).
#[derive(Clone)]
pub struct Client(Arc<Shared>);

struct Shared {
    servers: Arc<Servers>,
    layers: Option<Next<Outgoing>>,
    /// Pings servers, and follows their list.
    maintenance: JoinHandle<()>,
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.maintenance.abort();
    }
}

/// What calls go to after the layers.
struct Servers {
    router: Router,
    datacenter: Arc<str>,
    timeout: Option<Duration>,
    #[cfg(feature = "grpc")]
    grpc: channel::Transport,
}

impl Client {
    /// Starts to build a client.
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }

    /// Builds a client of the servers at one `host:port`, with the default settings.
    ///
    /// # Errors
    /// [`BuildError::Lookup`]: the name has no address. A server that is down is no error here, because no connection is made yet.
    pub fn connect(server: impl Display) -> impl Future<Output = Result<Self, BuildError>> {
        Self::builder().servers([server]).build()
    }

    /// Calls a method by its name, `Service.Method`. The call is sent again only if no server can have received it.
    /// Dropping the future cancels the call.
    ///
    /// # Errors
    /// [`CallError`].
    pub fn call<'c, R: DeserializeOwned>(
        &'c self,
        method: &'static str,
        argument: &dyn Encode,
    ) -> impl Future<Output = Result<R, CallError>> + Send + use<'c, R> {
        self.send(method, encode_argument(argument), false)
    }

    /// Calls a method that may run twice. After a failure of the connection, the call goes to another server.
    ///
    /// # Errors
    /// [`CallError`].
    pub fn call_repeatable<'c, R: DeserializeOwned>(
        &'c self,
        method: &'static str,
        argument: &dyn Encode,
    ) -> impl Future<Output = Result<R, CallError>> + Send + use<'c, R> {
        self.send(method, encode_argument(argument), true)
    }

    /// Follows the value that a method with `#[rpc(watch)]` returns for this argument.
    pub fn watch<A: Message, V: Message>(&self, method: &'static str, argument: A) -> Changes<V> {
        Changes::new(self.clone(), method, argument)
    }

    /// Returns the known servers with their health.
    pub fn servers(&self) -> Vec<ServerView> {
        self.0.servers.router.view()
    }

    async fn send<R: DeserializeOwned>(
        &self,
        method: &'static str,
        body: Result<Vec<u8>, CallError>,
        is_repeatable: bool,
    ) -> Result<R, CallError> {
        let reply = match &self.0.layers {
            None => self.0.servers.call(method, &body?, is_repeatable).await?,
            Some(layers) => Box::pin(Outgoing::call(layers.clone(), method, body?.into(), is_repeatable)).await?,
        };
        decode_reply(method, &reply)
    }
}

impl crate::Server {
    /// Opens a connection in memory, for a simulated network between [`ClientBuilder::connect_with`] and this server.
    ///
    /// # Errors
    /// The server stops, or does not serve the route.
    #[doc(hidden)]
    pub fn connect_in_memory(&self, route: crate::Route) -> std::io::Result<tokio::io::DuplexStream> {
        self.port.join(route)
    }
}

impl Servers {
    async fn call(&self, method: &'static str, body: &[u8], is_repeatable: bool) -> Result<Bytes, CallError> {
        let call = proconsul_router::Outgoing {
            method,
            body,
            repeatable: is_repeatable,
            timeout: self.timeout,
            ..Default::default()
        };
        self.route(call, SendOptions::default()).await
    }

    /// Makes a call through the router. A blocking query stays with one server.
    async fn route(
        &self,
        call: proconsul_router::Outgoing<'_>,
        mut options: SendOptions<'_>,
    ) -> Result<Bytes, CallError> {
        options.is_sticky = call.waits;
        self.router.send(Destination::Datacenter(&self.datacenter), call, options).await.map_err(call_error)
    }
}

/// Makes the call of a generated client. Its bounds give the error message of [`Message`].
pub fn call<'c, A: Message, R: Message>(
    client: &'c Client,
    method: &'static str,
    argument: A,
    is_repeatable: bool,
) -> impl Future<Output = Result<R, CallError>> + Send + use<'c, A, R> {
    client.send(method, encode_argument(&argument), is_repeatable)
}

fn encode_argument(argument: &dyn Encode) -> Result<Vec<u8>, CallError> {
    let body = encode(argument)
        .map_err(|error| CallError::NotRun(format!("the argument cannot be encoded: {error}").into()))?;
    if body.len() > BODY_BYTES_MAX {
        let text =
            format!("the argument has {} bytes, and a server takes {BODY_BYTES_MAX}: send it in parts", body.len());
        return Err(CallError::NotRun(text.into()));
    }
    Ok(body)
}

fn decode_reply<R: DeserializeOwned>(method: &str, reply: &[u8]) -> Result<R, CallError> {
    proconsul_msgpack::from_slice(reply)
        .map_err(|error| CallError::MayHaveRun(format!("the reply of {method} cannot be decoded: {error}").into()))
}

/// Judges whether a call may have run, by its last error and the number of its attempts that were sent.
fn call_error(error: SendError) -> CallError {
    let may_have_run = error.may_have_run();
    let cause: BoxError = match error.cause {
        Cause::Answered(text) => {
            let last = error_texts::read(text.as_str());
            return if error.attempts_sent > 1 { last.after_another_attempt() } else { last };
        }
        cause @ Cause::TimedOut(_) => cause.into(),
        cause if error.is_timeout => Expired(cause).into(),
        cause => cause.into(),
    };
    if may_have_run { CallError::MayHaveRun(cause) } else { CallError::NotRun(cause) }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("router", &self.0.servers.router).finish_non_exhaustive()
    }
}

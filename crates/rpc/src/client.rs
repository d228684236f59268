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
use proconsul_router::{Cause, Destination, RouteError, Router, ServerView};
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
use crate::{BoxError, BuildError, CallError, Message, Next, error_texts, method::encode};

/// A client of a group of equivalent servers. Clones share their connections, which close with the last clone.
///
/// It keeps one connection to each server that it calls, and makes that connection at the first call. Repeatable calls are spread over the
/// servers by their latency and load. All other calls go to one server, until that server fails.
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

impl Servers {
    async fn call(&self, method: &'static str, body: &[u8], is_repeatable: bool) -> Result<Bytes, CallError> {
        let call = proconsul_router::Outgoing {
            method,
            body,
            repeatable: is_repeatable,
            timeout: self.timeout,
            ..Default::default()
        };
        self.route(call).await
    }

    /// Makes a call through the router. A blocking query stays with one server.
    async fn route(&self, call: proconsul_router::Outgoing<'_>) -> Result<Bytes, CallError> {
        let mut sent = 0;
        let result =
            self.router.call_counting(Destination::Datacenter(&self.datacenter), call, call.waits, &mut sent).await;
        result.map_err(|error| call_error(error, sent))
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
fn call_error(error: RouteError, sent: u32) -> CallError {
    let cause: BoxError = match error {
        RouteError::Call { cause: Cause::Answered(text), .. } => {
            let last = error_texts::read(text.as_str());
            return if sent > 1 { last.after_another_attempt() } else { last };
        }
        RouteError::Call { cause, .. } => cause.into(),
        RouteError::NoRoute(_) => "no server is known".into(),
    };
    if sent == 0 { CallError::NotRun(cause) } else { CallError::MayHaveRun(cause) }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("router", &self.0.servers.router).finish_non_exhaustive()
    }
}

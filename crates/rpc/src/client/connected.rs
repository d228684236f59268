//! Waits for a client's first connection, and explains why connecting has failed.
use std::{error::Error, fmt, io, sync::Arc, time::Duration};

#[cfg(feature = "grpc")]
use proconsul_router::internal::GrpcChannelExt;
use proconsul_router::{
    Cause, DialCause, DialStep, ErrorChain,
    internal::{RouterExt as _, Unconnected, wait_for_session},
};

use super::{Client, dial::is_wrong_certificate};

/// The error of [`Client::wait_for_connection`]. Its message has a line for each server, with the cause and the remedy.
///
/// `Debug` prints the same message as `Display`, so the error is readable when `main` returns it.
pub struct ConnectError {
    protocol: RpcSystem,
    timeout: Duration,
    servers: Unconnected,
    /// The error of the DNS lookup that has left the client without any server, if that is the cause.
    why_empty: Option<Arc<str>>,
    /// The proxy in front of a server that has not responded. The message mentions it, because the user may be unaware of a proxy that was
    /// set in the environment.
    #[cfg(feature = "http-proxy")]
    proxy: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RpcSystem {
    NetRpc,
    #[cfg(feature = "grpc")]
    Grpc,
}

impl Client {
    /// Waits until the client has a net/rpc connection to one of its servers.
    ///
    /// Call it at start-up to detect a wrong address or certificate early. For gRPC, call the method of the same name on
    /// `client.channel()`.
    ///
    /// A connection is established once the server has responded to a ping, which proves that the server has accepted the client's
    /// certificate. No layer or handler runs, so the client's token is not checked. Later calls can use the connection.
    ///
    /// The client tries all its servers, and retries failed connection attempts with backoff, because a server may still be starting. After
    /// an error the client stays usable, and its calls connect as usual.
    ///
    /// ```
    /// # use proconsul_rpc::{Client, Result, Server};
    /// # #[tokio::main] async fn main() -> Result<()> {
    /// # let server = Server::builder().bind("127.0.0.1:0").await?;
    /// let client = Client::connect(server.address()).await?;
    /// client.wait_for_connection(std::time::Duration::from_secs(10)).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Fails if there is no connection after `timeout`.
    pub async fn wait_for_connection(&self, timeout: Duration) -> Result<(), ConnectError> {
        let connected = wait_for_session(&self.0.servers.router, timeout).await;
        connected.map_err(|servers| ConnectError::new(self, RpcSystem::NetRpc, timeout, servers))
    }
}

#[cfg(feature = "grpc")]
impl super::Channel {
    /// Waits until the channel has a gRPC connection to one of its servers. It is the counterpart of tonic's
    /// `Endpoint::connect`, and follows the rules of [`Client::wait_for_connection`].
    ///
    /// A connection is established once the server has sent its HTTP/2 `SETTINGS`, which proves that the server has accepted the client's
    /// certificate.
    ///
    /// ```
    /// # use proconsul_rpc::{Client, Result, Server};
    /// # #[tokio::main] async fn main() -> Result<()> {
    /// # let server = Server::builder().bind("127.0.0.1:0").await?;
    /// let channel = Client::connect(server.address()).await?.channel();
    /// channel.wait_for_connection(std::time::Duration::from_secs(10)).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Fails if there is no connection after `timeout`.
    pub async fn wait_for_connection(&self, timeout: Duration) -> Result<(), ConnectError> {
        let connected = self.client.0.servers.grpc.wait_for_connection(timeout).await;
        connected.map_err(|servers| ConnectError::new(&self.client, RpcSystem::Grpc, timeout, servers))
    }
}

impl ConnectError {
    fn new(client: &Client, protocol: RpcSystem, timeout: Duration, servers: Unconnected) -> Self {
        Self {
            #[cfg(feature = "http-proxy")]
            proxy: (servers.iter().filter(|(_, cause)| is_silent(cause.as_ref())))
                .find_map(|(server, _)| client.0.servers.dialler.proxy_of(server)),
            why_empty: client.0.servers.router.why_empty(),
            protocol,
            timeout,
            servers,
        }
    }

    /// Returns each server's name, with the error of the latest attempt to connect to it. The error is `None` if no attempt finished before
    /// the timeout.
    ///
    /// ```
    /// # fn example(error: proconsul_rpc::ConnectError) {
    /// let silent: Vec<_> = error.servers().filter(|(_name, cause)| cause.is_none()).collect();
    /// # }
    /// ```
    pub fn servers(&self) -> impl Iterator<Item = (&str, Option<&(dyn Error + Send + Sync + 'static)>)> {
        self.servers.iter().map(|(server, cause)| (&*server.name, cause.as_ref().map(|cause| cause as _)))
    }
}

impl fmt::Display for ConnectError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let protocol = if self.protocol == RpcSystem::NetRpc { "net/rpc" } else { "gRPC" };
        write!(f, "no {protocol} connection within {:?}:", self.timeout)?;
        if let Some(why) = &self.why_empty {
            return write!(f, " {why}");
        }
        if self.servers.is_empty() {
            return f
                .write_str(" no server is known; check that its name resolves, or that `discover` yields a server");
        }
        for (server, cause) in &self.servers {
            let name = &server.name;
            match cause {
                Some(Cause::Dial(error)) if error.server == **name => write!(f, "\n- {}", ErrorChain(&**error))?,
                Some(cause) => write!(f, "\n- {name}: {}", ErrorChain(cause))?,
                None => write!(
                    f,
                    "\n- {name} has not responded: check the address, that no firewall or proxy blocks it, and that the \
                     server speaks {protocol} on this port"
                )?,
            }
        }
        #[cfg(feature = "http-proxy")]
        if let Some(proxy) = &self.proxy {
            write!(
                f,
                "\nThe client connects through the proxy {proxy}: check that it responds, and reaches the servers."
            )?;
        }
        let may_be_grpc = self.servers.iter().any(|(_, cause)| may_be_another_protocol(cause.as_ref()));
        if cfg!(feature = "grpc") && self.protocol == RpcSystem::NetRpc && may_be_grpc {
            f.write_str("\nIf the servers speak only gRPC, call `wait_for_connection` on `client.channel()`.")?;
        }
        Ok(())
    }
}

/// Returns true if a server has not responded at all: either no connection attempt has finished, or the latest attempt has timed out.
#[cfg(feature = "http-proxy")]
fn is_silent(cause: Option<&Cause>) -> bool {
    cause.is_none_or(|cause| matches!(cause, Cause::Dial(error) if matches!(error.cause, DialCause::TimedOut(_))))
}

/// Returns true if the failure suggests that the server speaks another protocol: the server has not responded, or has rejected the client's
/// first bytes.
fn may_be_another_protocol(cause: Option<&Cause>) -> bool {
    let Some(Cause::Dial(error)) = cause else { return cause.is_none() };
    match (error.step, &error.cause) {
        (step, DialCause::Io(error)) if is_wrong_certificate(step, error) => false,
        (DialStep::Handshake, DialCause::Io(_)) => true,
        (_, DialCause::Io(error)) => matches!(error.kind(), io::ErrorKind::ConnectionAborted | io::ErrorKind::TimedOut),
        _ => false,
    }
}

impl fmt::Debug for ConnectError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Error for ConnectError {}

//! A client for the HTTP API of the Consul agent on this host, through which services are registered and looked up.
mod http2; // HTTP/2 connections to the agent
mod pool; // the connections and watches that all users of an agent share
mod request; // one request, and the meaning of its errors
mod retries; // backoff after failed requests, and retries at startup
mod settings; // the `CONSUL_*` variables
mod watch; // blocking queries

use std::{collections::BTreeMap, fmt, sync::Arc};

use proconsul_rpc::ServerBuilder;

use self::settings::Settings;
pub(crate) use self::{
    request::{Reply, Request, Session, check_name, or_default},
    retries::Retries,
    settings::CONNECTION_LIMIT,
    watch::Watch,
};
use crate::{Error, Lookup, Mesh, Registration};

/// A client of the local *agent*: the proconsul or Consul process on this host, through which services register and find each other.
///
/// Its [`register`](Self::register) and [`client`](Self::client) provide service discovery alone, **without mTLS or authorization**. Use
/// [`join`](Self::join) to get both.
///
/// ```no_run
/// # #[tokio::main] async fn main() -> proconsul_rpc::Result<()> {
/// let agent = proconsul_mesh::Agent::from_env()?;
/// let instance = agent.register("billing", proconsul_rpc::Server::builder()).bind("0.0.0.0:0").await?;
/// let client = agent.client("billing").await?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Agent(Arc<Settings>);

impl Agent {
    /// Reads the settings from the environment, as Consul's commands do. It does not connect yet.
    ///
    /// The token file is reread for each request, and the TLS files for each connection. `Agent`s with the same settings share their
    /// connections within one runtime.
    ///
    /// | variable | meaning |
    /// |---|---|
    /// | `CONSUL_HTTP_ADDR` | `HOST:PORT`, `https://HOST:PORT` or `unix://PATH`; the default is `127.0.0.1:8500` |
    /// | `CONSUL_HTTP_TOKEN_FILE`, `CONSUL_HTTP_TOKEN` | the ACL token; the file takes precedence |
    /// | `CONSUL_HTTP_SSL`, `CONSUL_HTTP_SSL_VERIFY` | turn HTTPS on, and its verification off |
    /// | `CONSUL_CACERT`, `CONSUL_CAPATH`, `CONSUL_TLS_SERVER_NAME` | the CAs and the name of the agent's certificate |
    /// | `CONSUL_CLIENT_CERT`, `CONSUL_CLIENT_KEY` | a client certificate for HTTPS |
    /// | `CONSUL_HTTP_AUTH` | `USER:PASSWORD`, for a proxy in front of the agent |
    ///
    /// # Errors
    /// Returns [`Error::Setting`] if a variable is invalid or a file cannot be read. That includes a `CONSUL_NAMESPACE` or
    /// `CONSUL_PARTITION` other than `default`.
    pub fn from_env() -> Result<Self, Error> {
        let variable = |name: &str| std::env::var_os(name).map(|value| value.to_string_lossy().into_owned());
        Ok(Self(Settings::read(variable)?))
    }

    /// Like [`from_env`](Self::from_env), but takes the variables from a list instead of the environment.
    ///
    /// ```
    /// let agent = proconsul_mesh::Agent::from_vars([("CONSUL_HTTP_ADDR", "unix:///run/consul.sock")])?;
    /// # Ok::<_, proconsul_mesh::Error>(())
    /// ```
    ///
    /// # Errors
    /// Fails in the same cases as [`from_env`](Self::from_env).
    pub fn from_vars(
        variables: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> Result<Self, Error> {
        let variables: BTreeMap<String, String> =
            variables.into_iter().map(|(name, value)| (name.into(), value.into())).collect();
        Ok(Self(Settings::read(|name| variables.get(name).cloned())?))
    }

    /// Prepares to register `server` as an instance of `service`, outside the mesh. [`Registration::bind`] starts and registers it. The ACL
    /// token needs `service:write` on that service.
    pub fn register(&self, service: impl Into<String>, server: ServerBuilder) -> Registration {
        Registration::new(self.clone(), None, service.into(), server)
    }

    /// Looks up `service` outside the mesh. Await the result to get a client that balances calls over the healthy instances.
    ///
    /// The instances may be `proconsul-rpc` servers or any other gRPC servers. The ACL token needs `service:read` on the service, and
    /// `node:read` on its nodes.
    pub fn client(&self, service: impl Into<String>) -> Lookup {
        Lookup::new(self.clone(), None, service.into())
    }

    /// Like [`Mesh::join`], but uses this agent instead of reading the environment.
    ///
    /// # Errors
    /// Fails in the same cases as [`Mesh::join`].
    pub async fn join(&self, service: impl Into<String>) -> Result<Mesh, Error> {
        Box::pin(Mesh::through(self.clone(), service.into())).await
    }

    /// Returns the ACL token that the next request will carry. It changes when the token file is rewritten.
    pub(crate) fn token(&self) -> Option<hyper::header::HeaderValue> {
        self.0.token()
    }
}

impl fmt::Debug for Agent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Agent").field("address", &self.0.address).finish_non_exhaustive()
    }
}

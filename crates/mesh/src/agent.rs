//! The local agent's HTTP API.
mod http2; // connections that carry many requests
mod pool; // the connections and watches that all users of an agent share
mod request; // one request, and the meaning of its errors
mod retries; // pauses after failures, and first reads
mod settings; // the `CONSUL_*` variables
mod watch; // blocking queries

use std::{collections::BTreeMap, fmt, sync::Arc};

use proconsul_rpc::ServerBuilder;

use self::settings::Settings;
pub(crate) use self::{
    request::{Reply, Request, Session, check_name, or_default},
    retries::Retries,
    watch::Watch,
};
use crate::{Error, Lookup, Mesh, Registration};

/// The local agent, proconsul's or Consul's. It registers servers and finds services, **without mTLS or intentions**;
/// [`join`](Self::join) adds both.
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
    /// The token file is read again for each request, and the TLS files for each connection. Agents with equal settings share their
    /// connections and watches.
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
    /// [`Error::Setting`]: a value or a file cannot be used, or a namespace or a partition of Consul Enterprise is set.
    pub fn from_env() -> Result<Self, Error> {
        let variable = |name: &str| std::env::var_os(name).map(|value| value.to_string_lossy().into_owned());
        Ok(Self(Settings::read(variable)?))
    }

    /// Takes the variables of [`from_env`](Self::from_env) from a list, and ignores the environment.
    ///
    /// ```
    /// let agent = proconsul_mesh::Agent::from_vars([("CONSUL_HTTP_ADDR", "unix:///run/consul.sock")])?;
    /// # Ok::<_, proconsul_mesh::Error>(())
    /// ```
    ///
    /// # Errors
    /// As [`from_env`](Self::from_env).
    pub fn from_vars(
        variables: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> Result<Self, Error> {
        let variables: BTreeMap<String, String> =
            variables.into_iter().map(|(name, value)| (name.into(), value.into())).collect();
        Ok(Self(Settings::read(|name| variables.get(name).cloned())?))
    }

    /// Begins to register `server` as an instance of `service`. The token needs `service:write` on that service.
    pub fn register(&self, service: impl Into<String>, server: ServerBuilder) -> Registration {
        Registration::new(self.clone(), None, service.into(), server)
    }

    /// Returns a client of the healthy instances of `service`, when it is awaited. They may be any gRPC servers, or servers of
    /// `proconsul-rpc`. The token needs `service:read` on the service, and `node:read`.
    pub fn client(&self, service: impl Into<String>) -> Lookup {
        Lookup::new(self.clone(), None, service.into())
    }

    /// Joins the mesh as `service`, like [`Mesh::join`] through this agent.
    ///
    /// # Errors
    /// As [`Mesh::join`].
    pub async fn join(&self, service: impl Into<String>) -> Result<Mesh, Error> {
        Box::pin(Mesh::through(self.clone(), service.into())).await
    }

    /// Returns the token of the next request, which changes with the token file.
    pub(crate) fn token(&self) -> Option<hyper::header::HeaderValue> {
        self.0.token()
    }
}

impl fmt::Debug for Agent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Agent").field("address", &self.0.address).finish_non_exhaustive()
    }
}

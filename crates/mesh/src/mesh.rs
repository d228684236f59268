//! A service's membership in the mesh.
use std::{fmt, sync::Arc};

use proconsul_rpc::ServerBuilder;

use crate::{
    Agent, Error, Lookup, Registration, agent::check_name, identity::Identity, intentions::default_request,
    upstreams::Upstreams,
};

/// A service in the mesh. Its servers and clients use mTLS with the service's certificate, and its servers enforce intentions.
///
/// The certificate and the roots are kept current for as long as a clone, a server or a client exists.
///
/// ```no_run
/// # #[tokio::main] async fn main() -> proconsul_rpc::Result<()> {
/// let shop = proconsul_mesh::Mesh::join("shop").await?;
/// let billing = shop.client("billing").await?;
/// let instance = shop.register(proconsul_rpc::Server::builder()).bind("0.0.0.0:0").await?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Mesh {
    pub(crate) agent: Agent,
    pub(crate) identity: Arc<Identity>,
    pub(crate) upstreams: Arc<Upstreams>,
}

impl Mesh {
    /// Gets the certificate of `service` and the roots from the [agent that the environment names](Agent::from_env). The token needs
    /// `service:write` on that service. Nothing is registered yet. It waits up to five minutes for the CA's rate limit.
    ///
    /// # Errors
    /// There is no agent, the token lacks the permission, or the mesh is turned off.
    pub async fn join(service: impl Into<String>) -> Result<Self, Error> {
        Agent::from_env()?.join(service).await
    }

    pub(crate) async fn through(agent: Agent, service: String) -> Result<Self, Error> {
        check_name("the name of a service", &service)?;
        let identity = Identity::follow(&agent, service).await?;
        // Consul's agent returns a cached leaf to any token, which would then fail only at the renewal. This request checks the token.
        if let Err(error @ Error::Permission { .. }) = agent.send(&default_request(&identity.service)).await {
            return Err(error);
        }
        Ok(Self { agent, identity, upstreams: Arc::default() })
    }

    /// Returns the name of this service.
    pub fn service(&self) -> &str {
        &self.identity.service
    }

    /// Begins to register `server` as an instance of this service. The mesh's certificates replace any that `server` has.
    pub fn register(&self, server: ServerBuilder) -> Registration {
        Registration::new(self.agent.clone(), Some(Arc::clone(&self.identity)), self.service().to_owned(), server)
    }

    /// Returns a client of `service`, when it is awaited. It follows the service's resolver and splitter, and calls the healthy instances
    /// that are in the mesh, natively or behind a sidecar. From each it accepts only the certificate of the service that lists it.
    pub fn client(&self, service: impl Into<String>) -> Lookup {
        Lookup::new(self.agent.clone(), Some(Arc::clone(&self.identity)), service.into())
    }
}

impl fmt::Debug for Mesh {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mesh").field("service", &self.service()).field("agent", &self.agent).finish()
    }
}

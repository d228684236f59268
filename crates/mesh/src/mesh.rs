//! Defines `Mesh`, the crate's entry point. It holds a service's identity in the service mesh, and creates that service's servers and
//! clients.
use std::{fmt, sync::Arc};

use proconsul_rpc::ServerBuilder;

use crate::{
    Agent, Error, Lookup, Registration, agent::check_name, identity::Identity, intentions::default_request,
    upstreams::Upstreams,
};

/// Your service's identity in Consul's service mesh, from which you create its servers and clients.
///
/// They use mTLS with the service's certificate. The servers also enforce *intentions*, Consul's rules for which service may call which.
///
/// The certificate and the CA's roots are renewed in the background, for as long as a clone of the `Mesh` or one of its servers or clients
/// exists.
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
    /// Joins the mesh as `service`, by fetching its certificate and the CA's roots from [the local agent](Agent::from_env). This does not
    /// register an instance, so a program that only makes calls uses it too.
    ///
    /// The ACL token needs `service:write` on the service. If the CA is rate-limited, this waits for up to five minutes.
    ///
    /// # Errors
    /// Fails if the agent is unreachable, if the ACL token lacks the permission, or if the mesh is disabled.
    pub async fn join(service: impl Into<String>) -> Result<Self, Error> {
        Agent::from_env()?.join(service).await
    }

    pub(crate) async fn through(agent: Agent, service: String) -> Result<Self, Error> {
        check_name("the name of a service", &service)?;
        let identity = Identity::follow(&agent, service).await?;
        // Consul's agent returns a cached certificate to any ACL token, so a bad token would fail only when the certificate is renewed.
        // This extra request detects a bad token at once.
        if let Err(error @ Error::Permission { .. }) = agent.send(&default_request(&identity.service)).await {
            return Err(error);
        }
        Ok(Self { agent, identity, upstreams: Arc::default() })
    }

    /// Returns the name of this service.
    pub fn service(&self) -> &str {
        &self.identity.service
    }

    /// Prepares to register `server` as an instance of this service. [`Registration::bind`] starts and registers it.
    ///
    /// If `server` has a guard (an authorization check), both that guard and the intentions must allow a call. The server gets the mesh's
    /// certificates, so setting `tls` is an error.
    pub fn register(&self, server: ServerBuilder) -> Registration {
        Registration::new(self.agent.clone(), Some(Arc::clone(&self.identity)), self.service().to_owned(), server)
    }

    /// Looks up `service` in the mesh. Await the result to get a client that balances calls over the healthy instances, and verifies the
    /// service's identity in each instance's certificate.
    ///
    /// gRPC calls reach instances with or without an Envoy sidecar. net/rpc calls reach only instances that use this crate.
    pub fn client(&self, service: impl Into<String>) -> Lookup {
        Lookup::new(self.agent.clone(), Some(Arc::clone(&self.identity)), service.into())
    }
}

impl fmt::Debug for Mesh {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mesh").field("service", &self.service()).field("agent", &self.agent).finish()
    }
}

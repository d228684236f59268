//! Builds RPC clients that discover a service's healthy instances through Consul, and keep their server lists current.
mod instances; // converts catalog entries to addresses and weights
mod names; // the names of servers, and their identities
mod routing; // the servers by splits and failover targets
pub(crate) mod upstream; // the watches of a discovery chain and of its targets

use std::sync::Arc;

use futures_util::{FutureExt, StreamExt, future::BoxFuture};
use parking_lot::Mutex;
use proconsul_rpc::{
    Certificates, Client, ClientBuilder, GrpcClientSettings,
    internal::{CertificatesExt, ClientBuilderExt},
};
use proconsul_tls::internal::Usage;

pub(crate) use self::routing::{Endpoint, Routing};
use self::{names::ServerNames, upstream::Selection};
use crate::{
    Agent, Error,
    identity::{ClientTls, Identity},
    keepalive,
};

/// A builder for a client that finds a service's instances in Consul. Await it to get the [`Client`], which works with service traits and,
/// through its [channel](Client::channel), with tonic's generated clients.
///
/// In the mesh, the service's `service-router`, `service-splitter` and `service-resolver` config entries select the
/// instances. Tags and filters narrow that selection.
///
/// By default, the client balances all calls, whether idempotent or not, by weighted round robin. It skips instances with a critical health
/// check. While the agent or Consul's servers are down, it keeps using the last known instances.
///
/// The lookup succeeds even if the service has no instances. Calls then [wait for one](ClientBuilder::hold), and fail with `NotRun` if none
/// appears.
///
/// # Errors
/// Awaiting it fails if the agent is unreachable, if the ACL token may not read the service, or if the filter or the datacenter is invalid.
#[derive(Debug)]
#[must_use = "await it to get the client"]
pub struct Lookup {
    agent: Agent,
    identity: Option<Arc<Identity>>,
    selection: Selection,
    client: ClientBuilder,
}

impl Lookup {
    pub(crate) fn new(agent: Agent, identity: Option<Arc<Identity>>, service: String) -> Self {
        let mut client = Client::builder().service_name(&service);
        if identity.is_some() {
            // Turn off gRPC health watching. In the mesh it is an ordinary call, which the server's intentions may deny, and Consul's
            // catalog already reports the instances' health.
            let grpc = GrpcClientSettings::default().watch_health(false);
            client = client
                .grpc_settings(grpc.keepalive(keepalive::INTERVAL, keepalive::TIMEOUT))
                .netrpc_keepalive(keepalive::INTERVAL, keepalive::TIMEOUT);
        }
        Self { agent, identity, selection: Selection::of(service), client }
    }

    /// Selects only the instances that have this tag. If you add several tags, an instance must have all of them.
    ///
    /// ```
    /// # async fn example(mesh: proconsul_mesh::Mesh) -> proconsul_rpc::Result<()> {
    /// let client = mesh.client("billing").tag("v2").await?;
    /// # Ok(()) }
    /// ```
    pub fn tag(mut self, tag: impl Into<String>) -> Self {
        self.selection.tags.push(tag.into());
        self
    }

    /// Selects only the instances that match this expression, in the filter syntax of Consul's `/v1/health/service`. If you add several
    /// filters, an instance must match all of them.
    ///
    /// ```
    /// # async fn example(mesh: proconsul_mesh::Mesh) -> proconsul_rpc::Result<()> {
    /// let client = mesh.client("billing").filter(r#"Service.Meta.zone == "a""#).await?;
    /// # Ok(()) }
    /// ```
    pub fn filter(mut self, expression: impl Into<String>) -> Self {
        self.selection.filters.push(expression.into());
        self
    }

    /// Selects the instances in another datacenter. The client connects directly to their `wan` addresses, without a mesh gateway.
    ///
    /// ```
    /// # async fn example(mesh: proconsul_mesh::Mesh) -> proconsul_rpc::Result<()> {
    /// let client = mesh.client("billing").datacenter("dc2").await?;
    /// # Ok(()) }
    /// ```
    pub fn datacenter(mut self, name: impl Into<String>) -> Self {
        self.selection.datacenter = Some(name.into()).filter(|name| !name.is_empty());
        self
    }

    /// Changes other settings of the client, such as its timeout, layers or balancing. In the mesh, the client has the mesh's certificates,
    /// so setting `tls` is an error.
    ///
    /// ```
    /// # async fn example(mesh: proconsul_mesh::Mesh) -> proconsul_rpc::Result<()> {
    /// let client = mesh.client("billing").configure(|client| client.timeout(std::time::Duration::from_secs(2))).await?;
    /// # Ok(()) }
    /// ```
    pub fn configure(self, change: impl FnOnce(ClientBuilder) -> ClientBuilder) -> Self {
        Self { client: change(self.client), ..self }
    }

    async fn build(self) -> Result<Client, Error> {
        let Self { agent, identity, selection, mut client } = self;
        if identity.is_some() && client.has_tls() {
            return Err(Error::own_certificates("client"));
        }
        let own_datacenter = identity.as_ref().map(|identity| identity.datacenter());
        let lists = upstream::follow(&agent, selection, own_datacenter).await?;
        let current = Arc::new(Mutex::new(ServerNames::default()));
        if let Some(identity) = identity {
            let names = Arc::clone(&current);
            client = client.dial_settings(keepalive::configure_http, move |at| names.lock().connect_timeout(at));
            let (tls, current) = (ClientTls::new(&identity)?, Arc::clone(&current));
            let certificates = Certificates::rustls_client_per_name(move |address, name| {
                let current = current.lock();
                let listed = current.find(address, name);
                let mut config = tls.accepting(Vec::from_iter(listed.map(|endpoint| endpoint.service.clone())));
                config.enable_sni = listed.is_some_and(|endpoint| endpoint.sni.is_some());
                config
            });
            client = client.tls(certificates.recheck_with(move |server| identity.recheck(server, Usage::Server)));
        }
        // The client's background task owns and polls this stream of server lists, so the watches behind the stream stop when the client is
        // dropped.
        let lists = lists.map(move |routing| {
            let mut names = current.lock();
            names.set_routing(routing);
            names.routing.splits.iter().map(|split| split.map(|it| (it.address, names.name_of(it)))).collect()
        });
        Ok(client.discover_named_splits(lists).build().await?)
    }
}

impl IntoFuture for Lookup {
    type Output = Result<Client, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.build().boxed()
    }
}

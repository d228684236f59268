//! Clients that follow the passing instances of a service.
mod instances; // from the catalog's entries to addresses and weights

use std::{future::pending, sync::Arc};

use futures_util::{FutureExt, StreamExt, future::BoxFuture};
use proconsul_rpc::{Client, ClientBuilder, GrpcClientSettings};

use self::instances::Instances;
use crate::{
    Agent, Error,
    agent::{Request, Session, Watch, check_name},
    chain::{Chain, RoutingWarnings},
    identity::Identity,
};

/// The choice of a service's instances. Awaiting it gives a [`Client`], for generated clients and for tonic's
/// [channel](Client::channel).
///
/// The client spreads all calls over the passing instances by their weights, and keeps its last list while the agent or the servers are
/// down. A service without instances is no error: calls are [held](ClientBuilder::hold), and then fail as not run.
///
/// # Errors
/// There is no agent, the token may not read the service, or the filter or the datacenter is invalid.
#[derive(Debug)]
#[must_use = "await it to get the client"]
pub struct Lookup {
    agent: Agent,
    identity: Option<Arc<Identity>>,
    service: String,
    tags: Vec<String>,
    filter: Option<String>,
    datacenter: Option<String>,
    client: ClientBuilder,
}

impl Lookup {
    pub(crate) fn new(agent: Agent, identity: Option<Arc<Identity>>, service: String) -> Self {
        // In the mesh a health watch is a call like any other, which permissions may deny. The catalog has the same information.
        let grpc = GrpcClientSettings::default().watch_health(identity.is_none());
        let client = Client::builder().service_name(&service).grpc_settings(grpc);
        Self { agent, identity, service, tags: Vec::new(), filter: None, datacenter: None, client }
    }

    /// Selects the instances that have this tag, and all earlier tags.
    ///
    /// ```
    /// # async fn example(mesh: proconsul_mesh::Mesh) -> proconsul_rpc::Result<()> {
    /// let client = mesh.client("billing").tag("v2").await?;
    /// # Ok(()) }
    /// ```
    pub fn tag(mut self, tag: impl Into<String>) -> Self {
        self.tags.push(tag.into());
        self
    }

    /// Selects the instances that match this filter expression of `/v1/health/service`, and all earlier filters.
    ///
    /// ```
    /// # async fn example(mesh: proconsul_mesh::Mesh) -> proconsul_rpc::Result<()> {
    /// let client = mesh.client("billing").filter(r#"Service.Meta.zone == "a""#).await?;
    /// # Ok(()) }
    /// ```
    pub fn filter(mut self, expression: impl Into<String>) -> Self {
        let expression = expression.into();
        self.filter = Some(self.filter.map(|earlier| format!("({earlier}) and ({expression})")).unwrap_or(expression));
        self
    }

    /// Selects the instances of another datacenter. They are dialled directly, without a mesh gateway.
    ///
    /// ```
    /// # async fn example(mesh: proconsul_mesh::Mesh) -> proconsul_rpc::Result<()> {
    /// let client = mesh.client("billing").datacenter("dc2").await?;
    /// # Ok(()) }
    /// ```
    pub fn datacenter(self, name: impl Into<String>) -> Self {
        Self { datacenter: Some(name.into()).filter(|name| !name.is_empty()), ..self }
    }

    /// Changes other settings of the client, such as its timeout, layers or balancing. In the mesh, its certificates are always the mesh's.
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
        check_name("the name of a service", &self.service)?;
        let health = self.health_request();
        let defaults = self.request("config/service-defaults/");
        let Self { agent, identity, service, datacenter, mut client, .. } = self;

        // The catalog shows an empty list to a token that may not read the service. This route denies such a token.
        if let Err(error @ (Error::Permission { .. } | Error::NoAgent { .. })) =
            Session::new(&agent).send(&defaults).await
        {
            return Err(error);
        }
        let lists = Instances::follow(&agent, health, service.clone(), identity.is_some()).await?;
        let mut warnings = pending().boxed();
        if let Some(identity) = identity {
            client = client.tls(identity.for_client(service.clone(), datacenter)?);
            warnings =
                RoutingWarnings::start(Watch::new(&agent, Chain::request(&service)), service).await.follow().boxed();
        }
        // The client's own task polls both watches, so they end with the client.
        Ok(client.discover_weighted(lists.take_until(warnings)).build().await?)
    }

    fn request(&self, route: &str) -> Request {
        let request = Request::new(route, &self.service).by_reader("list the instances of", &self.service);
        self.datacenter.iter().fold(request, |request, name| request.parameter("dc", name))
    }

    fn health_request(&self) -> Request {
        let route = if self.identity.is_some() { "health/connect/" } else { "health/service/" };
        let tags = self.tags.iter().map(|tag| ("tag", tag));
        let selection = tags.chain(self.filter.iter().map(|filter| ("filter", filter)));
        selection.fold(self.request(route).parameter("passing", "true"), |request, (name, value)| {
            request.parameter(name, value)
        })
    }
}

impl IntoFuture for Lookup {
    type Output = Result<Client, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.build().boxed()
    }
}

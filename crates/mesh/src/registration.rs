//! Defines `Registration`, a builder that starts an RPC server and registers it in Consul as a service instance with a TTL health check.
use std::{collections::BTreeMap, fmt::Display, net::SocketAddrV4, sync::Arc, time::Duration};

use proconsul_rpc::{BuildError, Listener, Server, ServerBuilder, internal::ServerBuilderExt};
use serde_json::json;
use tokio::task::JoinSet;

use crate::{
    Agent, Error, Instance, address_family,
    agent::check_name,
    identity::Identity,
    instance::registrar::{Definition, Registrar, check_id, watch_token},
    intentions::Intentions,
};

const CHECK_TTL_DEFAULT: Duration = Duration::from_secs(10);
const CHECK_TTL_MIN: Duration = Duration::from_secs(1);

/// The minimum time for which an instance must be critical before the agent deregisters it automatically.
const DEREGISTER_AFTER_MIN: Duration = Duration::from_secs(60);

/// The upper limit for the check's TTL and for the deregistration delay. The agent parses them as Go durations, which overflow at 292
/// years.
const DURATION_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// A builder that starts a server and registers it in Consul. [`Mesh::register`](crate::Mesh::register) and [`Agent::register`] create it.
#[derive(Debug)]
#[must_use = "call `bind` to start and register the server"]
pub struct Registration {
    agent: Agent,
    identity: Option<Arc<Identity>>,
    service: String,
    server: ServerBuilder,
    id: Option<String>,
    tags: Vec<String>,
    meta: BTreeMap<String, String>,
    weight: u16,
    advertised: Option<(String, u16)>,
    check_ttl: Duration,
    deregister_after: Duration,
    is_registered_elsewhere: bool,
}

impl Registration {
    pub(crate) fn new(agent: Agent, identity: Option<Arc<Identity>>, service: String, server: ServerBuilder) -> Self {
        Self {
            agent,
            identity,
            service,
            server,
            id: None,
            tags: Vec::new(),
            meta: BTreeMap::new(),
            weight: 1,
            advertised: None,
            check_ttl: CHECK_TTL_DEFAULT,
            deregister_after: DEREGISTER_AFTER_MIN,
            is_registered_elsewhere: false,
        }
    }

    /// Adds a tag, by which [clients select instances](crate::Lookup::tag).
    ///
    /// ```
    /// # async fn example(mesh: proconsul_mesh::Mesh, server: proconsul_rpc::ServerBuilder) -> proconsul_rpc::Result<()> {
    /// let instance = mesh.register(server).tag("v2").bind("0.0.0.0:0").await?;
    /// # Ok(()) }
    /// ```
    pub fn tag(mut self, tag: impl Into<String>) -> Self {
        self.tags.push(tag.into());
        self
    }

    /// Adds metadata, which a [filter](crate::Lookup::filter) sees as `Service.Meta`.
    ///
    /// ```
    /// # async fn example(mesh: proconsul_mesh::Mesh, server: proconsul_rpc::ServerBuilder) -> proconsul_rpc::Result<()> {
    /// let instance = mesh.register(server).meta("zone", "a").bind("0.0.0.0:0").await?;
    /// # Ok(()) }
    /// ```
    pub fn meta(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.meta.insert(key.into(), value.into());
        self
    }

    /// Sets this instance's share of the calls, relative to the weights of the others. The default is 1, and the agent rejects 0.
    ///
    /// ```
    /// # async fn example(mesh: proconsul_mesh::Mesh, server: proconsul_rpc::ServerBuilder) -> proconsul_rpc::Result<()> {
    /// let instance = mesh.register(server).weight(3).bind("0.0.0.0:0").await?;
    /// # Ok(()) }
    /// ```
    pub fn weight(self, weight: u16) -> Self {
        Self { weight, ..self }
    }

    /// Sets the instance's ID, which must be unique on its agent. The default consists of the service's name, the host and the port.
    ///
    /// If a new process registers the same ID, it takes the registration over. The old process then neither updates nor removes it.
    ///
    /// ```
    /// # async fn example(mesh: proconsul_mesh::Mesh, server: proconsul_rpc::ServerBuilder) -> proconsul_rpc::Result<()> {
    /// let instance = mesh.register(server).id("billing-blue").bind("0.0.0.0:0").await?;
    /// # Ok(()) }
    /// ```
    pub fn id(self, id: impl Into<String>) -> Self {
        Self { id: Some(id.into()), ..self }
    }

    /// Sets the address that clients connect to, if it differs from the listener's address, as in a container. An empty host means the
    /// address of the agent's node, and port 0 means the listener's port.
    ///
    /// ```
    /// # async fn example(mesh: proconsul_mesh::Mesh, server: proconsul_rpc::ServerBuilder) -> proconsul_rpc::Result<()> {
    /// let instance = mesh.register(server).advertise("10.0.0.7", 31000).bind("0.0.0.0:7000").await?;
    /// # Ok(()) }
    /// ```
    pub fn advertise(self, host: impl Display, port: u16) -> Self {
        Self { advertised: Some((host.to_string(), port)), ..self }
    }

    /// Sets the TTL of the health check: the time after which a killed or frozen instance turns critical, and gets no more calls. The
    /// default is 10 s, and the minimum is 1 s.
    ///
    /// The instance renews the check in the background, and updates it whenever the [server's health](Server::health) changes.
    ///
    /// ```
    /// # async fn example(mesh: proconsul_mesh::Mesh, server: proconsul_rpc::ServerBuilder) -> proconsul_rpc::Result<()> {
    /// let instance = mesh.register(server).check_ttl(std::time::Duration::from_secs(3)).bind("0.0.0.0:0").await?;
    /// # Ok(()) }
    /// ```
    pub fn check_ttl(self, ttl: Duration) -> Self {
        Self { check_ttl: ttl.clamp(CHECK_TTL_MIN, DURATION_MAX), ..self }
    }

    /// Sets how long an instance may stay critical before the agent deregisters it. One minute is both the default and the minimum.
    ///
    /// ```
    /// # async fn example(mesh: proconsul_mesh::Mesh, server: proconsul_rpc::ServerBuilder) -> proconsul_rpc::Result<()> {
    /// let instance = mesh.register(server).deregister_after(std::time::Duration::from_secs(600)).bind("0.0.0.0:0").await?;
    /// # Ok(()) }
    /// ```
    pub fn deregister_after(self, time: Duration) -> Self {
        Self { deregister_after: time.clamp(DEREGISTER_AFTER_MIN, DURATION_MAX), ..self }
    }

    /// Skips the registration and the health check, because another program manages them, such as Nomad with `connect { native = true }`.
    /// In the mesh, the server still uses mTLS and enforces intentions. The other settings of this builder have no effect.
    ///
    /// ```
    /// # async fn example(mesh: proconsul_mesh::Mesh, server: proconsul_rpc::ServerBuilder) -> proconsul_rpc::Result<()> {
    /// let instance = mesh.register(server).already_registered().bind(std::env::var("NOMAD_ADDR_rpc")?).await?;
    /// # Ok(()) }
    /// ```
    pub fn already_registered(self) -> Self {
        Self { is_registered_elsewhere: true, ..self }
    }

    /// Starts the server on `host:port`, and registers it. Port 0 selects a free port. If the host is `0.0.0.0` or `[::]`, the instance is
    /// registered with the address of the agent's node. `0.0.0.0` listens on IPv4 alone, unless the registered address is IPv6.
    ///
    /// In the mesh, the server reads its intentions before it opens the port.
    ///
    /// ```
    /// # async fn example(mesh: proconsul_mesh::Mesh, server: proconsul_rpc::ServerBuilder) -> proconsul_rpc::Result<()> {
    /// let instance = mesh.register(server).bind("0.0.0.0:0").await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Fails if the agent is unreachable or rejects a setting, if the ACL token may not register the service, or if the server cannot be
    /// built.
    pub async fn bind(self, address: impl Display) -> Result<Instance, Error> {
        let mut address = address.to_string();
        let registered_host = self.advertised.as_ref().map_or("", |(host, _)| host);
        if let Ok(given) = address.parse::<SocketAddrV4>()
            && given.ip().is_unspecified()
            && !self.is_registered_elsewhere
            && Box::pin(address_family::is_ipv6(&self.agent, registered_host)).await
        {
            address = format!("[::]:{}", given.port());
        }
        Box::pin(self.start(|server| server.bind(address))).await
    }

    /// Like [`bind`](Self::bind), but with your own listener.
    ///
    /// ```
    /// # async fn example(mesh: proconsul_mesh::Mesh, server: proconsul_rpc::ServerBuilder) -> proconsul_rpc::Result<()> {
    /// let listener = tokio::net::TcpListener::bind("0.0.0.0:0").await?;
    /// let instance = mesh.register(server).listen(listener).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Fails in the same cases as [`bind`](Self::bind). It also fails if the listener has no TCP port, unless you set one with
    /// [`advertise`](Self::advertise).
    pub async fn listen(self, listener: impl Into<Listener>) -> Result<Instance, Error> {
        Box::pin(self.start(|server| server.listen(listener))).await
    }

    async fn start<F>(mut self, open: impl FnOnce(ServerBuilder) -> F) -> Result<Instance, Error>
    where
        F: Future<Output = Result<Server, BuildError>>,
    {
        check_name("the name of a service", &self.service)?;
        let mut server = std::mem::take(&mut self.server).http_service_name(&self.service);
        let mut watches = JoinSet::new();
        let mut guard = None;
        if let Some(identity) = self.identity.clone() {
            if server.has_tls() {
                return Err(Error::own_certificates("register"));
            }
            let (intentions, tasks) = Intentions::follow(&self.agent, &self.service).await?;
            (guard, watches) = (Some(Arc::clone(&intentions)), tasks);
            server = server.keep_consuls_keepalive().guard(intentions.clone());
            server = server.tls(identity.for_server(move || !intentions.is_outdated())?);
        }
        let server = open(server).await?;
        let registrar = if self.is_registered_elsewhere {
            None
        } else {
            Some(Registrar::register(&self.agent, self.definition(&server)?, &server, guard.clone()).await?)
        };
        if registrar.is_none() && guard.is_some() {
            watches.spawn(watch_token(self.agent.clone(), self.service.clone()));
        }
        Ok(Instance::new(server, registrar, guard, watches))
    }

    fn definition(&self, server: &Server) -> Result<Definition, Error> {
        let bound = server.address();
        let own_host = if bound.ip().is_unspecified() { String::new() } else { bound.ip().to_string() };
        let (host, port) = self.advertised.clone().unwrap_or((own_host, 0));
        let port = [port, bound.port()].into_iter().find(|port| *port != 0).ok_or_else(|| {
            Error::Setting("the server has no TCP port to register: bind it to `host:port`, or call `advertise`".into())
        })?;
        let place = if host.is_empty() { port.to_string() } else { format!("{host}-{port}") };
        let id = self.id.clone().unwrap_or_else(|| format!("{}-{place}", self.service));
        check_name("the ID of an instance", &id)?;
        let body = json!({
            "ID": id,
            "Name": self.service,
            "Address": host,
            "Port": port,
            "Tags": self.tags,
            "Meta": self.meta,
            "Weights": {"Passing": self.weight, "Warning": 1},
            "Connect": {"Native": self.identity.is_some()},
            "Check": {
                "CheckID": check_id(&id),
                "Name": "Server health",
                "TTL": format!("{}ms", self.check_ttl.as_millis()),
                "DeregisterCriticalServiceAfter": format!("{}s", self.deregister_after.as_secs()),
            },
        });
        Ok(Definition { service: self.service.clone(), id, check_ttl: self.check_ttl, body })
    }
}

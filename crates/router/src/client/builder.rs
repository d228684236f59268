//! The builder of a `Client`, which sets its servers, TLS, timeouts, retries and load balancing.
use std::{fmt, sync::Arc, time::Duration};

#[cfg(feature = "tls")]
use proconsul_mux::rustls::{ClientConfig, pki_types::ServerName};
use tokio::runtime::Handle;

#[cfg(feature = "tls")]
use super::dial::TlsStart;
use super::{BuildError, Client, Inner, dial::PortDialler};
use crate::{
    Balance, ConnectByName, Dialler, Directory, Order, Policy, Router, RouterOptions, pool::TimeLimits,
    router::ext::RouterExt,
};

/// Settings of a [`Client`], from [`Client::builder`].
#[must_use]
pub struct ClientBuilder {
    servers: Vec<String>,
    datacenter: String,
    port: PortDialler,
    own_dialler: Option<ConnectByName>,
    connect_timeout: Option<Duration>,
    balance: Option<Balance>,
    policy: Policy,
    limits: TimeLimits,
    options: RouterOptions,
}

impl Default for ClientBuilder {
    fn default() -> Self {
        Self {
            servers: Vec::new(),
            datacenter: "dc1".into(),
            port: PortDialler::default(),
            own_dialler: None,
            connect_timeout: None,
            balance: None,
            policy: Policy::CONSUL_NAMED,
            // Do not cap a blocking query's wait here. Only the servers know their `max_query_time`, and they reply within it anyway.
            limits: TimeLimits { max_query_time: Duration::MAX, ..TimeLimits::default() },
            options: RouterOptions::default(),
        }
    }
}

impl ClientBuilder {
    /// Adds servers, as socket addresses or as `host:port` strings.
    ///
    /// A DNS name counts as one server, and is resolved for each new connection. If one of its addresses has not connected within 250 ms,
    /// the next address is dialled too (RFC 8305).
    pub fn servers(mut self, servers: impl IntoIterator<Item = impl fmt::Display>) -> Self {
        self.servers.extend(servers.into_iter().map(|server| server.to_string()));
        self
    }

    /// Sets the byte that selects net/rpc over yamux on the servers' port. The default is Consul's 4. Nomad's is 3.
    pub fn type_byte(mut self, byte: u8) -> Self {
        self.port.type_byte = Some(byte);
        self
    }

    /// Connects over TLS, and requires `name` in each server's certificate, such as `server.dc1.consul`.
    ///
    /// ```
    /// use proconsul_router::{Client, rustls::ClientConfig};
    ///
    /// fn nomad(config: ClientConfig) -> Result<Client, Box<dyn std::error::Error>> {
    ///     let builder = Client::builder().servers(["10.0.0.1:4647"]).type_byte(3);
    ///     Ok(builder.tls(config, "server.global.nomad".try_into()?).tls_after_byte(4).build()?)
    /// }
    /// ```
    #[cfg(feature = "tls")]
    pub fn tls(mut self, config: impl Into<Arc<ClientConfig>>, name: ServerName<'static>) -> Self {
        self.port.tls = Some((config.into(), name));
        self
    }

    /// Sets the plaintext byte before the TLS handshake. The default is Consul's 3. Nomad's is 4.
    #[cfg(feature = "tls")]
    pub fn tls_after_byte(mut self, byte: u8) -> Self {
        self.port.tls_start = Some(TlsStart::AfterByte(byte));
        self
    }

    /// Begins each connection with the TLS handshake, without a byte before it, as `Port::tls` of `proconsul-mux` expects.
    ///
    /// ```
    /// use proconsul_router::{Client, rustls::ClientConfig};
    ///
    /// fn client(config: ClientConfig) -> Result<Client, Box<dyn std::error::Error>> {
    ///     Ok(Client::builder().servers(["jobs.internal:7000"]).tls(config, "jobs.internal".try_into()?).tls_first().build()?)
    /// }
    /// ```
    #[cfg(feature = "tls")]
    pub fn tls_first(mut self) -> Self {
        self.port.tls_start = Some(TlsStart::First);
        self
    }

    /// Sets the dialler that opens connections, including their type byte and TLS.
    ///
    /// Use a `Transport` for Consul's TLS settings and reloadable certificates, or your own dialler for a tunnel or a Unix socket.
    pub fn dialler(self, dialler: impl Dialler) -> Self {
        Self { own_dialler: Some(ConnectByName::new(dialler)), ..self }
    }

    /// Limits the time of a call, with all its attempts. The default is 60 s, and zero means no limit. A request with a
    /// `MinQueryIndex` is a blocking query, and gets its `MaxQueryTime` and a margin instead.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.limits.call_timeout = timeout;
        self
    }

    /// Limits the time for a connection with its TLS handshake. The default is Consul's 10 s, or gRPC's 20 s with
    /// [`Policy::SERVICE`]. A `Transport` gives up after 60 s in any case.
    pub fn connect_timeout(self, timeout: Duration) -> Self {
        Self { connect_timeout: Some(timeout), ..self }
    }

    /// Sets for how long after its first failure a call is retried. The default is 7 s, and zero turns retries off.
    pub fn retry_for(mut self, time: Duration) -> Self {
        self.options.hold = time;
        self.limits.hold = self.limits.hold.max(time);
        self
    }

    /// Sets the load-balancing policy.
    ///
    /// By default, reads are balanced by latency and load. Writes all go to one server, and switch to another server when it fails or has
    /// not responded for about a second. So a later write can overtake a write that has timed out.
    ///
    /// With [`Policy::SERVICE`], the default is [`Balance::LeastRequest`], as in `proconsul-rpc`.
    pub fn balance(self, balance: Balance) -> Self {
        Self { balance: Some(balance), ..self }
    }

    /// Replaces the retry rules. The default, [`Policy::CONSUL_NAMED`], also retries after errors such as `No cluster leader`.
    /// With [`Policy::SERVICE`], no error text causes a retry.
    pub fn policy(self, policy: Policy) -> Self {
        Self { policy, ..self }
    }

    /// Limits how many connections from [`Client::open`] may be open at once. The default is 128. The connections of calls do not count.
    pub fn opened_max(mut self, connections: usize) -> Self {
        self.options.pool.opened_max = connections;
        self
    }

    /// Sets the name of the servers' datacenter, which is used in logs, in metrics and by [`Client::router`]. The default is `dc1`.
    ///
    /// The name is never sent. Set it if your requests name their datacenter: after a leader's crash, a call is retried through the
    /// election only if it is for the servers' own datacenter.
    pub fn datacenter(self, name: impl Into<String>) -> Self {
        Self { datacenter: name.into(), ..self }
    }

    /// Builds the client, and starts its health probes on the current tokio runtime. It connects at its first call.
    ///
    /// # Errors
    /// A server is not `host:port`, two settings contradict each other, or there is no runtime.
    pub fn build(self) -> Result<Client, BuildError> {
        let Self { servers, datacenter, port, own_dialler, connect_timeout, balance, policy, limits, mut options } =
            self;
        let has_own_dialler = own_dialler.is_some();
        if has_own_dialler && (port.type_byte.is_some() || port.has_tls()) {
            return Err(BuildError::DiallerConflict);
        }
        if port.tls_start.is_some() && !port.has_tls() {
            return Err(BuildError::NoTls);
        }
        if datacenter.is_empty() {
            return Err(BuildError::EmptyDatacenter);
        }
        let runtime = Handle::try_current().map_err(|_| BuildError::NoRuntime)?;

        let mut directory = Directory::new(&datacenter, "", Order::Balanced, options.seed);
        let upkeep = policy.upkeep();
        if upkeep.checks_leaders {
            directory = directory.with_leader_checks();
        }
        if let Some(balance) = balance.or(upkeep.has_default_balance.then(Balance::default)) {
            directory = directory.with_balance(balance);
        }
        let mut connect = own_dialler.unwrap_or_else(|| ConnectByName::new(port));
        if let Some(timeout) = connect_timeout.or(upkeep.dial_timeout) {
            (connect.dial_timeout, options.pool.connect_timeout) = (timeout, timeout);
        }
        let router = Router::with_policy(directory, connect, options, policy);
        let (maintained, binding) = (router.clone(), router.bind_to_runtime());
        let task = runtime.spawn(async move {
            let _binding = binding;
            maintained.run().await;
        });
        let client =
            Client(Arc::new(Inner { router, datacenter, limits, has_own_dialler, maintenance: task.abort_handle() }));
        client.set_servers(servers)?;
        Ok(client)
    }
}

impl fmt::Debug for ClientBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientBuilder").field("servers", &self.servers).finish_non_exhaustive()
    }
}

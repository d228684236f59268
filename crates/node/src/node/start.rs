//! Assembly of a node.
use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use proconsul_agent::{Agent, watches::Watches};
use proconsul_backend::SharedBackend;
use proconsul_config::{
    Loaded,
    internal::{HasParts, check_outputs},
};
use proconsul_http::{Address, HttpPorts};
use proconsul_server::{
    Server,
    internal::{ServerInternals, check_access},
    migrate,
};
use proconsul_telemetry::internal::AuditFiles;

use super::{Node, Observability, Role, anti_entropy_since, listeners::restrict_grpc_sockets};
use crate::{
    StartError, agent_view,
    client::Prepared,
    debug_config::Listening,
    dns::DnsPorts,
    held_tokens::{Recipient, TokenReports},
    host::{HostSettings, NodeHost},
    node_id::settle_node_id,
};

/// Time that the node has to stop if a later step of the start fails.
const ABORT_GRACE: Duration = Duration::from_secs(1);

impl Node {
    /// Starts a node on the current Tokio runtime. All its listeners accept connections when this returns; a server with a data
    /// directory may still lack a leader, and a client agent may not know a server yet. With `auto_encrypt`, and at the first start with
    /// `auto_config`, it waits for as long as no server issues a certificate.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start(config: Loaded, observability: Observability) -> Result<Self, StartError> {
        Self::start_boxed(config, observability).await
    }

    /// Behind this box the node's tasks are compiled in this crate, rather than in each crate that starts a node.
    #[inline(never)]
    fn start_boxed(config: Loaded, observability: Observability) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(Self::start_all(config, observability))
    }

    async fn start_all(mut config: Loaded, observability: Observability) -> Result<Self, StartError> {
        config.create_data_dir().map_err(StartError::DataDir)?;
        settle_node_id(&mut config);
        let prepared = Box::pin(Prepared::load(&mut config)).await?;
        // A port that is in use fails the start before the data directory is opened. A unix socket is bound after the server's ports:
        // binding replaces its file, and a second process, which fails on the server port, must not take the socket from the first.
        let is_tcp_only = config.parts().http.endpoints.iter().all(|at| matches!(at.address, Address::Tcp(_)));
        let http_ports = is_tcp_only.then(|| HttpPorts::bind(&config.parts().http)).transpose()?;
        let dns_ports = DnsPorts::bind(&config.parts().dns).map_err(StartError::Dns)?;

        let data_dir = config.cluster.as_ref().map(|cluster| cluster.config.data_dir.clone());
        // The import locks Consul out, so what would fail after the import must fail here.
        if let Some(directory) = data_dir.as_deref().filter(|directory| migrate::is_consuls(directory)) {
            check_access(directory).map_err(StartError::DataDir)?;
            check_outputs(&config).map_err(StartError::DataDir)?;
            config.parts().agent.check_saved_files()?;
        }
        let since = match &data_dir {
            Some(directory) => anti_entropy_since::read(directory).map_err(StartError::DataDir)?,
            None => Some(config.parts().restore.as_ref().map_or(0, |snapshot| snapshot.index)),
        };

        let audit = AuditFiles::start(&config.node.audit).map_err(StartError::Audit)?;
        config.features.rpc_audit = audit.as_ref().filter(|_| config.node.audit.rpc_enabled).map(AuditFiles::log);
        config.features.admin_audit = audit.as_ref().map(AuditFiles::log);
        let mut role = Role::start(&mut config, prepared, &observability).await?;

        let rest = async {
            restrict_grpc_sockets(&config)?;
            let http_ports = http_ports.map_or_else(|| HttpPorts::bind(&config.parts().http), Ok)?;
            if let Role::Client(client) = &mut role {
                client.start_renewal(http_ports.issued_certificate(), &config)?;
            }
            let dns_addresses = dns_ports.addresses().to_vec();
            let (local, addresses) = (role.local(), role.addresses());
            let listening =
                Listening { local: &local, addresses: &addresses, http: http_ports.endpoints(), dns: &dns_addresses };
            let host_settings = HostSettings::new(&config, &listening);
            let auditor = audit.as_ref().map(|files| role.resolver().auditor(files.log()));
            let (host, reload_requests) = NodeHost::new(
                local,
                role.servers(),
                addresses,
                &config,
                host_settings,
                observability.clone(),
                (auditor, role.resolver().free_form_secrets()),
            );
            let mut settings = config.parts().agent.clone();
            settings.anti_entropy_since = match (since, &data_dir, role.server().and_then(Server::raft)) {
                (None, Some(directory), Some(raft)) => anti_entropy_since::write(directory, raft.progress().last.index),
                _ => since.unwrap_or(0),
            };
            let agent = Agent::start(settings, role.backend(), Arc::clone(&host) as _).await?;
            Ok::<_, StartError>((http_ports, dns_addresses, host, reload_requests, agent))
        };
        let (http_ports, dns_addresses, host, reload_requests, agent) = match rest.await {
            Ok(parts) => parts,
            Err(error) => {
                role.stop(ABORT_GRACE).await;
                return Err(error);
            }
        };
        let recipient = match &mut role {
            Role::Server(server, _) => Recipient::OwnServer(SharedBackend::new(server.backend().clone())),
            Role::Client(client) => {
                client.start_reports(&agent);
                Recipient::AnyServer { lan: host.local().lan().cloned(), arrivals: client.client.server_arrivals() }
            }
        };
        let token_reports = TokenReports::start(&agent, &config, recipient);
        let described = agent.clone();
        host.local().set_agent_view(Some(Arc::new(move || Box::pin(agent_view::describe(described.clone())))));
        let http = Arc::new(http_ports.serve(agent.clone(), config.parts().http.clone()));
        let dns = role.serve_dns(dns_ports, &config);
        let xds = crate::xds::start(&agent, role.server(), &config);
        role.serve_xds(&xds);
        let watches = Watches::start(http.watch_api(), &config.parts().watches);
        let (started, reloaded) = (Box::new(config), None);
        Ok(Self {
            role,
            host,
            agent,
            http,
            dns,
            dns_addresses,
            watches,
            token_reports,
            xds,
            audit,
            observability,
            reload_requests,
            started,
            reloaded,
        })
    }
}

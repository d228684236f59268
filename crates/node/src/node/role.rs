//! The part of a node that differs between a server and a client agent.
use std::{path::Path, sync::Arc, time::Duration};

use proconsul_admin::Address;
use proconsul_backend::SharedBackend;
use proconsul_config::{Loaded, internal::HasParts};
use proconsul_mux::internal::RegistryExt as _;
use proconsul_server::{
    Server, StopReason,
    internal::{LocalNode, ServerInternals},
};
use proconsul_services::acl::Resolver;
use proconsul_tls::internal::TlsExt as _;
use proconsul_xds::Xds;

use super::{Event, Observability};
use crate::{
    Addresses, StartError,
    client::{ClientRole, Prepared},
    dns::{Dns, DnsPorts},
    error::text,
    host::Servers,
    server::ServerParts,
};

/// A running server or client agent, without the node's own services, HTTP and DNS.
pub(super) enum Role {
    Server(Box<Server>, ServerParts),
    Client(Box<ClientRole>),
}

impl Role {
    /// Starts a client agent if one is `prepared`, or else a server.
    pub(super) async fn start(
        config: &mut Loaded,
        prepared: Option<Prepared>,
        observability: &Observability,
    ) -> Result<Self, StartError> {
        let recorded = observability.telemetry.as_ref().map(|telemetry| Arc::new(telemetry.recorder().clone()) as _);
        if let Some(prepared) = prepared {
            return Ok(Self::Client(Box::new(Box::pin(ClientRole::start(config, prepared, recorded)).await?)));
        }
        let mut setup = config.setup();
        setup.recorded = recorded;
        let server = Server::start_with_setup(config.server_config(), setup).await?;
        config.parts_mut().restore = None;
        server.local().set_client_rate(config.node.rpc_rate.unwrap_or(-1.0), config.node.rpc_max_burst);
        let parts = ServerParts::start(&server, config);
        Ok(Self::Server(Box::new(server), parts))
    }

    pub(super) fn server(&self) -> Option<&Server> {
        match self {
            Self::Server(server, _) => Some(server),
            Self::Client(_) => None,
        }
    }

    pub(super) fn local(&self) -> LocalNode {
        match self {
            Self::Server(server, _) => server.local().node().clone(),
            Self::Client(role) => role.client.local().clone(),
        }
    }

    pub(super) fn resolver(&self) -> Arc<Resolver> {
        match self {
            Self::Server(server, _) => Arc::clone(&server.local().services().acl),
            Self::Client(role) => Arc::clone(role.remote.resolver()),
        }
    }

    pub(super) fn servers(&self) -> Servers {
        match self {
            Self::Server(server, _) => Servers::Own(server.local()),
            Self::Client(role) => Servers::Remote(role.remote.clone()),
        }
    }

    /// Returns the backend for the HTTP API and the agent. As in Consul, its calls count against `limits.rpc_rate`, and in the metric
    /// `client.rpc`.
    pub(super) fn backend(&self) -> SharedBackend {
        match self {
            Self::Server(server, _) => server.local().backend(),
            Self::Client(role) => role.remote.backend(),
        }
    }

    pub(super) fn addresses(&self) -> Addresses {
        match self {
            Self::Server(server, _) => Addresses::of_server(server),
            Self::Client(role) => role.addresses,
        }
    }

    /// Addresses of the admin listeners, and the file with the admin token.
    pub(super) fn admin(&self) -> (&[Address], Option<&Path>) {
        match self {
            Self::Server(server, _) => (server.admin_addresses(), server.admin_token_file()),
            Self::Client(role) => (role.client.admin_addresses(), role.client.admin_token_file()),
        }
    }

    pub(super) fn serve_dns(&self, ports: DnsPorts, config: &Loaded) -> Dns {
        let (acls, settings) = (Arc::clone(self.local().acls()), config.parts().dns.clone());
        match self {
            Self::Server(server, _) => ports.serve(Arc::clone(server.dns()), acls, settings),
            Self::Client(role) => ports.serve(Arc::clone(&role.answerer), acls, settings),
        }
    }

    pub(super) fn serve_xds(&self, xds: &Arc<Xds>) {
        match self {
            Self::Server(server, parts) => {
                server.local().serve_xds(xds);
                parts.drain_when_cut_off(server, xds);
            }
            Self::Client(role) => role.client.serve_xds(xds),
        }
    }

    /// Applies certificates, limits and `node_meta`. `started` has the keys that need a restart.
    pub(super) async fn reload(&self, started: &Loaded, config: &Loaded) -> Result<(), String> {
        // The names in certificates follow from these keys, which need a restart.
        let started = &started.server;
        let (node_name, datacenter, domain) =
            (started.node_name.clone(), started.datacenter.clone(), started.domain.clone());
        let settings = proconsul_server::Config { node_name, datacenter, domain, ..config.server.clone() };
        self.local().tls().set_ecdh_curves(config.node.ecdh_curves.of_rpc()).map_err(text)?;
        self.local().tls().set_expiry_thresholds(config.node.certificate_telemetry.thresholds());
        match self {
            Self::Server(server, parts) => {
                parts.reload(config);
                self.resolver().set_token_limits(&config.features.acl.token_limits);
                server.local().set_client_rate(config.node.rpc_rate.unwrap_or(-1.0), config.node.rpc_max_burst);
                server.registry().set_server_port_limit(config.server.rpc_max_conns_per_client);
                if let Some((raft, cluster)) = server.raft().zip(config.cluster.as_ref()) {
                    raft.set_snapshot_policy(cluster.config.snapshot_threshold, cluster.config.snapshot_interval);
                    raft.set_trailing_logs(cluster.config.trailing_logs);
                }
                server.reconfigure_for_new_connections(settings).await.map_err(text)?;
            }
            Self::Client(role) => role.reload(settings, config).await?,
        }
        if !config.parts().is_automatic_reload {
            self.local().tls().check_connections();
        }
        Ok(())
    }

    /// Waits until the node has left, or cannot continue.
    pub(super) async fn ended(&self) -> Event {
        let stopped = match self {
            Self::Server(server, _) => tokio::select! {
                biased;
                cause = server.failed() => Err(format!("the server cannot continue: {cause}")),
                reason = server.must_stop() => Ok(reason),
            },
            Self::Client(role) => tokio::select! {
                biased;
                cause = role.client.failed() => Err(format!("the client agent cannot continue: {cause}")),
                reason = role.client.must_stop() => Ok(reason),
            },
        };
        match stopped {
            Ok(StopReason::Left) => Event::Left,
            Ok(StopReason::JoinedNobody) => {
                Event::Failed("no member of retry_join was reached in retry_max attempts".to_owned())
            }
            Err(cause) => Event::Failed(cause),
        }
    }

    pub(super) async fn leave(&self) {
        match self {
            Self::Server(server, _) => server.leave().await,
            Self::Client(role) => role.client.leave().await,
        }
    }

    pub(super) async fn stop(self, grace: Duration) {
        match self {
            Self::Server(server, parts) => Box::pin(parts.stop(*server, grace)).await,
            Self::Client(role) => Box::pin(role.stop(grace)).await,
        }
    }
}

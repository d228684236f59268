//! What ingress gateways and API gateways share: listeners for clients outside the mesh, and the clusters of their services.
use std::collections::BTreeSet;

use proconsul_envoy::{
    core::{TrafficDirection, TransportSocket},
    listener::{Filter, FilterChain, Listener},
    tls::{CommonTlsContext, TlsParameters},
};
use proconsul_msgpack::GoStr;
use proconsul_structs::{config_entry::TlsVersion, connect_ca::IssuedCert, proxy::MeshGatewayMode};

use super::config::GatewaySettings;
use crate::{
    needs::{UpstreamId, Upstreams},
    translate::{
        Context, Messages, TranslateError,
        chains::Chain,
        listeners::tls_inspector,
        proxying::{Proxying, Routing},
        settings::{Protocol, UpstreamSettings},
        tls::{self, alpn_protocols, downstream_socket},
    },
};

/// Start of the statistics of HTTP listeners, and of the filter chains of an API gateway's certificates.
pub(super) const STAT_PREFIX: &str = "ingress_upstream_";

/// One port of an ingress gateway or an API gateway.
pub(super) struct EdgePort<'a> {
    pub(super) context: &'a Context<'a>,
    pub(super) settings: &'a GatewaySettings,
    pub(super) upstreams: &'a Upstreams,
    pub(super) port: i64,
    pub(super) protocol: Protocol,
}

impl<'a> EdgePort<'a> {
    /// Returns the discovery chain of a service; `None`: the gateway's token may not read it.
    pub(super) fn chain(&self, service: &GoStr) -> Option<Chain<'a>> {
        let upstream = self.upstreams.chains.get(&UpstreamId::service(service.clone()))?;
        Some(Chain::new(self.context, upstream, self.upstreams))
    }

    /// Adds the clusters and endpoints of a service. They speak the listener's protocol.
    pub(super) fn add_clusters(&self, service: &GoStr, out: &mut Messages) -> Result<(), TranslateError> {
        let settings = UpstreamSettings { protocol: Some(self.protocol), ..UpstreamSettings::default() };
        let Some(chain) = self.chain(service) else { return Ok(()) };
        out.add_part(service, &self.context.warnings, |out| {
            chain.add_clusters(&settings, &MeshGatewayMode::Inherited, out)
        })
    }

    /// Returns the name in statistics and the cluster of a TCP listener's service; `None`: the listener has nowhere to forward to.
    pub(super) fn tcp_target(&self, service: &GoStr) -> Option<(String, String)> {
        let chain = self.chain(service)?;
        Some((chain.stat_name(), self.context.warnings.ignoring(chain.only_cluster())?))
    }

    /// An HTTP connection manager whose routes come by RDS.
    pub(super) fn http_filter(
        &self,
        name: &str,
        route_name: &str,
        normalizes_requests: bool,
    ) -> Result<Filter, TranslateError> {
        self.context.proxy_filter(Proxying {
            protocol: self.protocol,
            stat_prefix: STAT_PREFIX,
            name,
            routing: Routing::Discovered,
            route_name,
            normalizes_requests,
            ..Proxying::default()
        })
    }

    /// The transport socket of a filter chain. Clients need no certificate.
    pub(super) fn socket(&self, common: CommonTlsContext) -> TransportSocket {
        downstream_socket(CommonTlsContext { alpn_protocols: alpn_protocols(self.protocol), ..common }, false)
    }

    /// The transport socket of a filter chain that presents the gateway's leaf.
    pub(super) fn leaf_socket(&self, leaf: &IssuedCert, parameters: TlsParameters) -> TransportSocket {
        self.socket(self.context.edge_tls(leaf, parameters))
    }

    /// Converts the TLS settings of the listener.
    ///
    /// # Errors
    /// Cipher suites are listed, and TLS 1.3 is the lowest version. Envoy would use other suites than the listed ones.
    pub(super) fn tls_parameters(
        &self,
        min: &TlsVersion,
        max: &TlsVersion,
        suites: &[GoStr],
    ) -> Result<TlsParameters, TranslateError> {
        if !suites.is_empty() && *min == TlsVersion::Tls1_3 {
            let port = self.port;
            return Err(TranslateError::new(format!(
                "the listener on port {port} has CipherSuites, which apply only up to TLS 1.2, and the minimum version {min}"
            )));
        }
        Ok(tls::parameters(min, max, suites))
    }

    /// Adds a listener with these filter chains for each bind address.
    pub(super) fn add_listeners(&self, name: &str, chains: &[FilterChain], inspects_tls: bool, out: &mut Messages) {
        let binds = self.settings.binds.iter().enumerate();
        for (_, bind) in binds.take_while(|(position, _)| self.context.fits_bind(*position, chains)) {
            out.listeners.push(Listener {
                listener_filters: inspects_tls.then(tls_inspector).into_iter().collect(),
                filter_chains: chains.to_vec(),
                ..self.context.listener(name, &bind.host, self.port, TrafficDirection::Outbound)
            });
        }
    }
}

/// Returns the domains of a virtual host: each host, and each host without a port once more with the listener's port, because clients
/// put a port other than 80 and 443 into the `Host` header.
pub(super) fn domains(hosts: Vec<String>, port: i64) -> Vec<String> {
    let with_port = hosts.iter().filter(|host| !host.contains(':')).map(|host| format!("{host}:{port}"));
    let listed: BTreeSet<_> = hosts.iter().collect();
    let added: Vec<_> = with_port.filter(|domain| !listed.contains(domain)).collect();
    [hosts, added].concat()
}

//! The TLS settings of an API gateway's listener, and the certificates that its routes take from SDS servers.
use std::collections::BTreeMap;

use proconsul_structs::{
    __private::entry_fields::{LISTENER_SDS, SERVICE_TLS},
    config_entry::{GatewayTlsConfig, GatewayTlsSdsConfig, HttpRoute, TlsVersion},
};

use super::{
    http_routes::served_hosts,
    ingress::{merged_sds, merged_tls},
};
use crate::{
    needs::gateways::ApiListener,
    translate::{Warnings, values::items},
};

/// A listener's TLS settings, with what it inherits from the gateway.
pub(super) struct ListenerTls {
    /// Versions and cipher suites, and the SDS cluster that routes inherit. `enabled`: the listener speaks TLS.
    pub(super) merged: GatewayTlsConfig,
    /// The listener's certificate, if it comes from an SDS server.
    pub(super) sds: Option<GatewayTlsSdsConfig>,
    /// The routes' certificates, by SNI.
    pub(super) by_host: BTreeMap<String, GatewayTlsSdsConfig>,
}

impl ListenerTls {
    /// Merges the settings, and removes from the listener each route whose certificate cannot be presented.
    pub(super) fn of(gateway: &GatewayTlsConfig, bound: &mut ApiListener, warnings: &Warnings) -> Self {
        let own = &bound.listener.tls;
        let has_entries = !items(&own.certificates).is_empty() || !bound.certificates.is_empty();
        let has_version = own.min_version != TlsVersion::Unspecified || own.max_version != TlsVersion::Unspecified;
        let own = GatewayTlsConfig {
            enabled: has_entries || has_version || !items(&own.cipher_suites).is_empty(),
            sds: LISTENER_SDS.get(&own.rest),
            tls_min_version: own.min_version.clone(),
            tls_max_version: own.max_version.clone(),
            cipher_suites: own.cipher_suites.clone(),
            ..Default::default()
        };
        let mut merged = merged_tls(gateway, Some(&own));
        let sds = merged.sds.clone().filter(|sds| !has_entries && !sds.cert_resource.is_empty());
        merged.enabled |= sds.is_some();
        let mut tls = Self { merged, sds, by_host: BTreeMap::new() };
        let ApiListener { listener, http_routes, tcp_certificate, services, .. } = bound;
        http_routes.retain(|route| {
            let outcome = tls.add_route(route, served_hosts(&listener.hostname, items(&route.hostnames)));
            outcome
                .map_err(|cause| warnings.add(format!("the http-route {:?} is left out: {cause}", route.name)))
                .is_ok()
        });
        match tcp_certificate.as_ref().map(|own| tls.completed(own)) {
            // A TCP listener has one service, so that service's certificate replaces all others.
            Some(Ok(sds)) => tls.sds = Some(sds),
            Some(Err(cause)) => {
                warnings.add(format!("the tcp-route of the listener {:?} is left out: {cause}", listener.name));
                services.clear();
            }
            None => {}
        }
        tls
    }

    /// Returns true if the listener chooses or presents a certificate from an SDS server.
    pub(super) fn uses_sds(&self) -> bool {
        self.sds.is_some() || !self.by_host.is_empty()
    }

    /// Assigns the route's certificate, if it has one, to its host names. Of two routes, the one that was bound first keeps a name.
    fn add_route(&mut self, route: &HttpRoute, hosts: Vec<String>) -> Result<(), &'static str> {
        let services = items(&route.rules).iter().flat_map(|rule| items(&rule.services));
        let mut certificates = services.filter_map(|service| SERVICE_TLS.get(&service.rest)?.sds);
        let Some(own) = certificates.find(|sds| !sds.cert_resource.is_empty()) else { return Ok(()) };
        let sds = self.completed(&own)?;
        let hosts: Vec<_> = hosts.into_iter().map(|host| host.to_ascii_lowercase()).collect();
        if !self.merged.enabled {
            return Err("it has a certificate, and would also be served in plaintext; give the listener a certificate");
        } else if hosts.iter().any(|host| host == "*") {
            return Err("it has a certificate, and no host name to choose it by; set Hostnames");
        } else if hosts.iter().any(|host| self.by_host.get(host).is_some_and(|earlier| *earlier != sds)) {
            return Err("an earlier route has another certificate for one of its host names");
        }
        self.by_host.extend(hosts.into_iter().map(|host| (host, sds.clone())));
        Ok(())
    }

    /// Gives a service's certificate the listener's SDS cluster, unless it names a cluster.
    fn completed(&self, own: &GatewayTlsSdsConfig) -> Result<GatewayTlsSdsConfig, &'static str> {
        let sds = merged_sds(self.merged.sds.as_ref(), Some(own));
        if sds.cluster_name.is_empty() {
            return Err("neither its service nor the listener has a TLS.SDS.ClusterName");
        }
        Ok(sds)
    }
}

//! Routes the HTTP and gRPC checks of a service through its proxy, if the proxy has `expose.checks`.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use proconsul_msgpack::GoStr;
use proconsul_structs::{check::CheckType, service::ServiceKind};
use url::Url;

use super::{CheckEntry, Registrations};
use crate::outbound::client::without_password;

/// The listener of a proxy through which a check is run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Exposure {
    /// The proxy's address. Empty: the check's own host.
    pub(crate) address: GoStr,
    pub(crate) port: i64,
}

impl Registrations {
    /// Gives a listener port to each check that a proxy exposes, and takes it from the others. Call it after every change.
    /// Returns true if a check has changed.
    pub(crate) fn update_exposures(&mut self) -> bool {
        let proxies = self.exposing_proxies();
        let proxy_of = |entry: &CheckEntry| {
            let definition = entry.definition.as_ref()?;
            proxies.get(&entry.check.service_id).filter(|_| !definition.http.is_empty() || !definition.grpc.is_empty())
        };
        let kept = self.checks.values().filter(|entry| proxy_of(entry).is_some());
        let used: BTreeSet<_> = kept.filter_map(|entry| Some(entry.exposure.as_ref()?.port)).collect();
        let mut free = self.rules.expose_ports.clone().filter(|port| *port > 0 && !used.contains(port));
        let (mut without_port, mut has_changed) = (0_usize, false);
        for entry in self.checks.values_mut() {
            let exposure = proxy_of(entry).and_then(|address| {
                let port = entry.exposure.as_ref().map(|old| old.port).or_else(|| free.next());
                without_port += usize::from(port.is_none());
                Some(Exposure { address: address.clone(), port: port? })
            });
            if entry.exposure != exposure {
                Arc::make_mut(entry).exposure = exposure;
                has_changed = true;
            }
        }
        if without_port > 0 {
            tracing::warn!(
                checks = without_port,
                "no port is left to expose checks, so they bypass their proxy; raise ports.expose_max_port"
            );
        }
        has_changed
    }

    /// Returns the address of each proxy that exposes checks, by the ID of its service.
    ///
    /// A proxy's registration is authorised by the name of its destination, not by the ID. So both must match: otherwise any token
    /// could divert the checks of another service to an address of its choice.
    fn exposing_proxies(&self) -> BTreeMap<GoStr, GoStr> {
        let proxies = self.services.values().filter(|entry| {
            let proxy = &entry.service.proxy;
            let destination = || self.services.get(&proxy.destination_service_id).map(|it| &it.service.service);
            entry.service.kind == ServiceKind::ConnectProxy
                && (proxy.expose.checks || entry.central.as_ref().is_some_and(|central| central.expose.checks))
                && destination() == Some(&proxy.destination_service_name)
        });
        proxies
            .map(|entry| (entry.service.proxy.destination_service_id.clone(), entry.service.address.clone()))
            .collect()
    }
}

impl Exposure {
    /// Sets `proxy_http` and `proxy_grpc` to the check's targets with the listener's host and port.
    pub(crate) fn reroute(&self, check: &mut CheckType) {
        if let Some((scheme, rest)) = check.http.to_str().and_then(|url| url.split_once("://")) {
            check.proxy_http = format!("{scheme}://{}", self.replace_authority(rest)).into();
        }
        if !check.grpc.is_empty() {
            check.proxy_grpc = self.replace_authority(&check.grpc.to_str_lossy()).into();
        }
    }

    /// Replaces host and port in `host:port/path?query`.
    fn replace_authority(&self, target: &str) -> String {
        let (authority, rest) = target.split_at(target.find(['/', '?', '#']).unwrap_or(target.len()));
        // The authority ends within a password. The rest of that password would be shown as a path.
        if rest.contains('@') && Url::parse(&format!("http://{authority}")).is_err() {
            return without_password(target);
        }
        let own_host = authority.rsplit_once(':').filter(|(_, port)| !port.contains(']')).map_or(authority, |it| it.0);
        let (address, port) = (self.address.to_str_lossy(), self.port);
        match &*address {
            "" => format!("{own_host}:{port}{rest}"),
            ipv6 if ipv6.contains(':') => format!("[{}]:{port}{rest}", ipv6.trim_matches(['[', ']'])),
            host => format!("{host}:{port}{rest}"),
        }
    }
}

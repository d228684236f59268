//! Names of clusters, server names (SNI) and SPIFFE IDs.
//!
//! Users depend on every name here: Envoy's metrics are named after them, and gateways route by SNI. There is only the namespace
//! `default` and the partition `default`.
use std::fmt::{Display, Write};

/// Cluster of the application behind a sidecar.
pub(crate) const LOCAL_APP_CLUSTER: &str = "local_app";
/// Name of a sidecar's mTLS listener, before its address.
pub(crate) const PUBLIC_LISTENER: &str = "public_listener";
/// Name of the listener to which a transparent proxy's outbound traffic is redirected, before its address.
pub(crate) const OUTBOUND_LISTENER: &str = "outbound_listener";
/// Cluster through which a transparent proxy reaches addresses outside the mesh.
pub(crate) const ORIGINAL_DESTINATION_CLUSTER: &str = "original-destination";
/// Start of the names of an aggregate cluster's members. The member's position and `~` follow.
pub(crate) const FAILOVER_PREFIX: &str = "failover-target~";
/// Start of the names of the clusters through which a mesh gateway serves peers.
pub(crate) const EXPORTED_PREFIX: &str = "exported~";

/// SNI and cluster name of a service, or of one of its subsets if `subset` is not empty.
pub(crate) fn service_sni(service: &str, subset: &str, datacenter: &str, trust_domain: &str) -> String {
    let dot = if subset.is_empty() { "" } else { "." };
    format!("{subset}{dot}{service}.default.{datacenter}.internal.{trust_domain}")
}

/// SNI and cluster name of a prepared query.
pub(crate) fn query_sni(query: &str, datacenter: &str, trust_domain: &str) -> String {
    format!("{query}.default.{datacenter}.query.{trust_domain}")
}

/// Common suffix of the SNIs of a datacenter's services, and the name of the cluster of its mesh gateways.
pub(crate) fn datacenter_sni(datacenter: &str, trust_domain: &str) -> String {
    format!("{datacenter}.internal.{trust_domain}")
}

/// SNI with which `peer` dials a service that the cluster with this trust domain exports.
pub(crate) fn exported_service_sni(service: &str, peer: &str, trust_domain: &str) -> String {
    format!("{service}.default.default.{peer}.external.{trust_domain}")
}

/// Name of the cluster of a service that is imported from `peer`.
pub(crate) fn imported_service_cluster(service: &str, peer: &str, peer_trust_domain: &str) -> String {
    format!("{service}.default.{peer}.external.{peer_trust_domain}")
}

/// SNI and cluster name of one address of a destination, which is a `service-defaults` entry with `Destination`.
pub(crate) fn destination_sni(service: &str, address: &str, datacenter: &str, trust_domain: &str) -> String {
    let label = address.replace([':', '.'], "-");
    format!("destination.{label}.{}", service_sni(service, "", datacenter, trust_domain))
}

/// The name of a service in the statistics of the filters that lead to it.
pub(crate) fn service_stat_name(service: &dyn Display, datacenter: &dyn Display) -> String {
    format!("{service}.default.default.{datacenter}")
}

/// URI in a service's certificates. The path is escaped as Go's `net/url` does it, because Envoy compares the text.
pub(crate) fn service_spiffe_id(service: &str, datacenter: &str, trust_domain: &str) -> String {
    let mut uri = format!("spiffe://{trust_domain}");
    for byte in ["/ns/default/dc/", datacenter, "/svc/", service].into_iter().flat_map(str::bytes) {
        if byte.is_ascii_alphanumeric() || b"-_.~$&+,/:;=@".contains(&byte) {
            uri.push(char::from(byte));
        } else {
            let _ = write!(uri, "%{byte:02X}");
        }
    }
    uri
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_have_consuls_form() {
        let cases = [
            (service_sni("db", "", "dc1", "t.consul"), "db.default.dc1.internal.t.consul"),
            (service_sni("db", "v2", "dc1", "t.consul"), "v2.db.default.dc1.internal.t.consul"),
            (
                destination_sni("db", "fd00::1", "dc1", "t.consul"),
                "destination.fd00--1.db.default.dc1.internal.t.consul",
            ),
            (service_spiffe_id("a b?ü", "dc1", "t.consul"), "spiffe://t.consul/ns/default/dc/dc1/svc/a%20b%3F%C3%BC"),
        ];
        for (name, expected) in cases {
            assert_eq!(name, expected);
        }
    }
}

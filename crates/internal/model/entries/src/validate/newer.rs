//! The fields that Consul has added since 1.21.
use std::collections::HashSet;

use proconsul_msgpack::{GoStr, Rest};
use proconsul_structs::{
    __private::entry_fields::{ECDH_CURVES, GATEWAY_DEFAULTS, GATEWAY_TLS, LISTENER_SDS, SERVICE_LIMITS, SERVICE_TLS},
    config_entry::{ApiGateway, GatewayTlsSdsConfig, HttpRoute, MeshDirectionalTlsConfig, TlsVersion},
};

use super::{defaults::limits, tls};
use crate::refusal::{Verdict, Within, each, is_one_of, items, quoted, require};

/// Key exchanges that Envoy has, under the names that both Envoy and config entries use.
pub const CURVES: [&str; 5] = [HYBRID_CURVE, "X25519", "P-256", "P-384", "P-521"];

/// The post-quantum key exchange, which exists only in TLS 1.3.
const HYBRID_CURVE: &str = "X25519MLKEM768";

pub(super) fn curves(config: &MeshDirectionalTlsConfig) -> Verdict {
    let curves = ECDH_CURVES.get(&config.rest).unwrap_or_default();
    let (min, max) = (&config.tls_min_version, &config.tls_max_version);
    let mut seen = HashSet::new();
    for curve in &curves {
        require!(is_one_of(curve, &CURVES), "unknown ECDH curve {}, use one of [{}]", quoted(curve), CURVES.join(", "));
        require!(seen.insert(curve), "ECDH curve {} is listed twice", quoted(curve));
    }
    require!(
        curves.is_empty() || !matches!(min, TlsVersion::Tls1_0 | TlsVersion::Tls1_1),
        "ECDHCurves need a TLSMinVersion of TLSv1_2 or later, and it is {min}"
    );
    require!(
        curves != [GoStr::from(HYBRID_CURVE)] || *max != TlsVersion::Tls1_2,
        "{HYBRID_CURVE} needs TLS 1.3, and TLSMaxVersion is {max}: add another curve, or raise the version"
    );
    Ok(())
}

pub(super) fn gateway(entry: &ApiGateway) -> Verdict {
    GATEWAY_DEFAULTS.get(&entry.rest).iter().try_for_each(limits).within("Defaults, ")?;
    let inherited = GATEWAY_TLS.get(&entry.rest).unwrap_or_default();
    tls::check(&inherited.tls_min_version, &inherited.tls_max_version, &inherited.cipher_suites).within("TLS, ")?;
    let shared = inherited.sds.clone().unwrap_or_default();
    require!(
        shared.cert_resource.is_empty() || !shared.cluster_name.is_empty(),
        "TLS.SDS.ClusterName is required if CertResource is set"
    );
    for listener in items(&entry.listeners) {
        let (own, place) = (&listener.tls, format!("listener {}", quoted(&listener.name)));
        let version = |own: &TlsVersion, inherited: &TlsVersion| {
            if *own == TlsVersion::Unspecified { inherited.clone() } else { own.clone() }
        };
        tls::check(
            &version(&own.min_version, &inherited.tls_min_version),
            &version(&own.max_version, &inherited.tls_max_version),
            if items(&own.cipher_suites).is_empty() { &inherited.cipher_suites } else { &own.cipher_suites },
        )
        .within(format_args!("{place} with the gateway's TLS settings: "))?;
        let Some(sds) = LISTENER_SDS.get(&own.rest).filter(is_set) else { continue };
        require!(items(&own.certificates).is_empty(), "TLS.SDS and TLS.Certificates exclude each other ({place})");
        require!(
            !sds.cluster_name.is_empty() || !shared.cluster_name.is_empty(),
            "TLS.SDS.ClusterName is required if CertResource is set ({place})"
        );
        require!(
            !sds.cert_resource.is_empty() || !shared.cert_resource.is_empty(),
            "TLS.SDS.CertResource is required if ClusterName is set ({place})"
        );
    }
    Ok(())
}

pub(super) fn http_route(entry: &HttpRoute) -> Verdict {
    each("Rule", ", ", &entry.rules, |rule| each("Service", ", ", &rule.services, |one| service(&one.rest)))?;
    let services = items(&entry.rules).iter().flat_map(|rule| items(&rule.services));
    let certificates: HashSet<_> =
        services.filter_map(|one| certificate(&one.rest)).map(|sds| (sds.cluster_name, sds.cert_resource)).collect();
    require!(
        certificates.len() <= 1,
        "the services of a route have different TLS.SDS settings, but its host names can have only one certificate: \
         use a route for each certificate"
    );
    Ok(())
}

/// Checks the newer fields of an HTTP route's or a TCP route's service.
pub(super) fn service(rest: &Rest) -> Verdict {
    SERVICE_LIMITS.get(rest).iter().try_for_each(limits).within("Limits, ")?;
    require!(
        certificate(rest).is_none_or(|sds| !sds.cert_resource.is_empty()),
        "TLS.SDS.CertResource is required if ClusterName is set"
    );
    Ok(())
}

fn certificate(service: &Rest) -> Option<GatewayTlsSdsConfig> {
    SERVICE_TLS.get(service)?.sds.filter(is_set)
}

fn is_set(sds: &GatewayTlsSdsConfig) -> bool {
    !sds.cluster_name.is_empty() || !sds.cert_resource.is_empty()
}

//! Where the keys of a JWT provider come from: the entry itself, a file beside the proxy, or a URL that needs a cluster.
use std::sync::LazyLock;

use base64::{
    Engine,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use pem::{EncodeConfig, LineEnding, Pem};
use proconsul_entries::key_servers::{needs_system_roots, own_ca};
use proconsul_envoy::{
    cluster::{
        Cluster,
        cluster::{DiscoveryType, DnsLookupFamily},
    },
    core::{BackoffStrategy, DataSource, RetryPolicy, data_source::Specifier},
    http_filters::jwt_authn::v3::{self as jwt_authn, JwksAsyncFetch, jwt_provider::JwksSourceSpecifier},
    tls::{CommonTlsContext, common_tls_context::ValidationContextType, subject_alt_name_matcher::SanType},
};
use proconsul_msgpack::GoStr;
use proconsul_structs::config_entry::{ClusterDiscoveryType, JwksTlsCertTrustedCa, JwtProvider, RemoteJwks};
use prost_types::Duration;
use url::{Host, Url};
use x509_parser::parse_x509_certificate;

use super::Providers;
use crate::translate::{
    TranslateError, Warnings,
    clusters::single_host_cluster,
    tls::{up_to_tls_1_3, upstream_socket, validation},
    values::{duration, file, http_uri, inline, milliseconds, non_empty},
};

/// Longest time for which a new listener may wait for remote keys, in milliseconds. Until then the old intentions stay in force.
const KEYS_WAIT_MS_MAX: i64 = 2000;

/// The system's roots as PEM, which are read when a provider first needs them. Envoy has no default roots, and a path on this node may not
/// exist beside the proxy. A certificate that cannot be parsed is left out, because Envoy would reject all of them.
static SYSTEM_ROOTS: LazyLock<String> = LazyLock::new(|| {
    let roots = proconsul_agent::system_roots().into_iter().filter(|der| parse_x509_certificate(der).is_ok());
    let lines = EncodeConfig::new().set_line_ending(LineEnding::LF);
    roots.map(|der| pem::encode_config(&Pem::new("CERTIFICATE", &*der), lines)).collect()
});

/// Returns a sidecar's clusters for the providers with a remote key set, whether or not an intention names them.
pub(crate) fn clusters(providers: &Providers, warnings: &Warnings) -> Vec<Cluster> {
    clusters_with(providers, || &SYSTEM_ROOTS, warnings)
}

fn clusters_with(providers: &Providers, system_roots: fn() -> &'static str, warnings: &Warnings) -> Vec<Cluster> {
    let cluster_of = |provider: &JwtProvider| {
        let remote = provider.json_web_key_set.as_ref()?.remote.as_ref()?;
        let roots = needs_system_roots(provider).then(system_roots);
        if roots == Some("") {
            warnings.add(format!(
                "the JWT provider {:?} gets no keys, because this node has no system roots to verify its server: give \
                 the provider a TrustedCA, or install the roots and restart the node",
                provider.name
            ));
            return None;
        }
        let cluster = cluster(&provider.name, remote, roots);
        if has_unresolved_host(remote) {
            warnings.add(format!(
                "the JWT provider {:?} gets no keys, because its URI has a host name that Envoy does not resolve: set \
                 DiscoveryType = \"STRICT_DNS\" in its JWKSCluster",
                provider.name
            ));
        }
        if cluster.is_none() {
            warnings.add(format!("the JWT provider {:?} gets no cluster, because its URI has no host", provider.name));
        }
        cluster
    };
    providers.values().filter_map(|provider| cluster_of(provider)).collect()
}

/// Returns true if the URI has a host name, but the cluster is static, as it is without a `JWKSCluster`.
fn has_unresolved_host(remote: &RemoteJwks) -> bool {
    let url = remote.uri.to_str().and_then(|uri| Url::parse(uri).ok());
    remote.jwks_cluster.as_ref().is_none_or(|it| matches!(it.discovery_type, ClusterDiscoveryType::Static))
        && url.is_some_and(|url| url.domain().is_some())
}

pub(super) fn source(provider: &JwtProvider) -> Result<JwksSourceSpecifier, TranslateError> {
    let invalid = |fault| TranslateError::new(format!("the JWT provider {:?} {fault}", provider.name));
    let no_keys = || invalid("has no keys: set JWKS, Filename or URI in its JSONWebKeySet");
    let key_set = provider.json_web_key_set.as_ref().ok_or_else(no_keys)?;
    let Some(local) = &key_set.local else {
        let remote = key_set.remote.as_ref().filter(|remote| !remote.uri.is_empty()).ok_or_else(no_keys)?;
        if cluster(&provider.name, remote, None).is_none() || !remote.uri.iter().all(u8::is_ascii_graphic) {
            return Err(invalid("has a URI without a host, or with characters that must be escaped"));
        }
        return Ok(JwksSourceSpecifier::RemoteJwks(fetched(&provider.name, remote)));
    };
    let keys = if local.jwks.is_empty() {
        file(non_empty(&local.filename).ok_or_else(no_keys)?)
    } else {
        // Go's decoder, which has accepted the entry, skips line breaks.
        let encoded: Vec<u8> = local.jwks.iter().copied().filter(|byte| !b"\r\n".contains(byte)).collect();
        let text = STANDARD.decode(encoded).ok().and_then(|bytes| String::from_utf8(bytes).ok());
        inline(text.filter(|text| has_key(text)).ok_or_else(|| invalid("has a JWKS without a valid key"))?)
    };
    Ok(JwksSourceSpecifier::LocalJwks(keys))
}

/// A source that never has keys, because its cluster does not exist.
pub(super) fn unavailable() -> JwksSourceSpecifier {
    let http_uri =
        Some(http_uri("http://keys.invalid/".to_owned(), "no_jwks_cluster".to_owned(), Some(milliseconds(1))));
    JwksSourceSpecifier::RemoteJwks(jwt_authn::RemoteJwks { http_uri, ..Default::default() })
}

/// Returns true if a key set has a key with all members that Envoy needs.
fn has_key(text: &str) -> bool {
    let is_complete = |key: &serde_json::Value| {
        let members: &[&str] = match key["kty"].as_str() {
            Some("RSA") => &["n", "e"],
            Some("EC") => &["x", "y"],
            Some("OKP") => &["x"],
            Some("oct") => &["k"],
            _ => return false,
        };
        let is_base64 = |text: &str| !text.is_empty() && URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).is_ok();
        members.iter().all(|member| key[*member].as_str().is_some_and(is_base64))
    };
    let set: serde_json::Value = serde_json::from_str(text).unwrap_or_default();
    set["keys"].as_array().is_some_and(|keys| keys.iter().any(is_complete))
}

/// Converts a duration that Envoy needs to be at least a millisecond; `None`: its default applies.
fn interval(span: proconsul_structs::GoDuration) -> Option<Duration> {
    (span.0 >= 1_000_000).then(|| duration(span))
}

fn fetched(provider: &GoStr, remote: &RemoteJwks) -> jwt_authn::RemoteJwks {
    let timeout = milliseconds(remote.request_timeout_ms);
    // A timeout of 0 means none. In a listener that does not wait, a request with a token waits for the keys.
    let is_wait_short = (1..=KEYS_WAIT_MS_MAX).contains(&remote.request_timeout_ms)
        && remote.retry_policy.as_ref().is_none_or(|retries| retries.num_retries <= 0);
    let fast_listener = remote.fetch_asynchronously || !is_wait_short;
    jwt_authn::RemoteJwks {
        http_uri: Some(http_uri(remote.uri.to_string(), cluster_name(provider), Some(timeout))),
        cache_duration: interval(remote.cache_duration),
        async_fetch: Some(JwksAsyncFetch { fast_listener, ..Default::default() }),
        retry_policy: remote.retry_policy.as_ref().map(|retries| RetryPolicy {
            num_retries: Some(u32::try_from(retries.num_retries.max(0)).unwrap_or(u32::MAX)),
            retry_back_off: retries.retry_policy_back_off.as_ref().and_then(|back_off| {
                let base_interval = Some(interval(back_off.base_interval)?);
                Some(BackoffStrategy { base_interval, max_interval: interval(back_off.max_interval) })
            }),
            ..Default::default()
        }),
    }
}

fn cluster_name(provider: &GoStr) -> String {
    format!("jwks_cluster_{provider}")
}

/// `roots` verify an `https` server if the entry has no CA.
fn cluster(provider: &GoStr, remote: &RemoteJwks, roots: Option<&str>) -> Option<Cluster> {
    let url = Url::parse(remote.uri.to_str()?).ok()?;
    let host = match url.host()? {
        Host::Ipv6(address) => address.to_string(),
        other => other.to_string(),
    };
    let is_https = url.scheme() == "https";
    let port = url.port().filter(|port| *port != 0).unwrap_or(if is_https { 443 } else { 80 });
    let settings = remote.jwks_cluster.as_ref();
    let (discovery, family) = match settings.map(|settings| &settings.discovery_type) {
        None | Some(ClusterDiscoveryType::Static) => (DiscoveryType::Static, DnsLookupFamily::Auto),
        Some(ClusterDiscoveryType::LogicalDns) => (DiscoveryType::LogicalDns, DnsLookupFamily::All),
        Some(ClusterDiscoveryType::Eds) => (DiscoveryType::Eds, DnsLookupFamily::Auto),
        Some(ClusterDiscoveryType::OriginalDst) => (DiscoveryType::OriginalDst, DnsLookupFamily::Auto),
        Some(_) => (DiscoveryType::StrictDns, DnsLookupFamily::V4Preferred),
    };
    let mut cluster = single_host_cluster(&cluster_name(provider), discovery, &host, port.into());
    cluster.dns_lookup_family = family.into();
    let seconds = settings.map_or(0, |settings| duration(settings.connect_timeout).seconds);
    cluster.connect_timeout = (seconds > 0).then_some(Duration { seconds, nanos: 0 });
    cluster.transport_socket = is_https.then(|| {
        let ca = own_ca(remote).map_or_else(|| inline(roots.unwrap_or_default()), ca_source);
        // Neither a certificate nor an SNI has the final dot of a name, and an SNI is no IP address.
        let (name, is_domain) = (host.trim_end_matches('.').to_owned(), url.domain().is_some());
        let sni = if is_domain || remote.use_sni { name.clone() } else { String::new() };
        let trusted = validation(ca, &[name], &[if is_domain { SanType::Dns } else { SanType::IpAddress }]);
        let common = CommonTlsContext {
            tls_params: Some(up_to_tls_1_3()),
            validation_context_type: Some(ValidationContextType::ValidationContext(trusted)),
            ..Default::default()
        };
        upstream_socket(common, sni)
    });
    Some(cluster)
}

fn ca_source(ca: &JwksTlsCertTrustedCa) -> DataSource {
    let specifier = (ca.inline_bytes.clone().filter(|bytes| !bytes.is_empty()).map(Specifier::InlineBytes))
        .or_else(|| non_empty(&ca.inline_string).map(Specifier::InlineString))
        .or_else(|| non_empty(&ca.environment_variable).map(Specifier::EnvironmentVariable))
        .or_else(|| non_empty(&ca.filename).map(Specifier::Filename));
    DataSource { specifier, watched_directory: None }
}

#[cfg(test)]
mod tests {
    use proconsul_envoy::{core::transport_socket::ConfigType, tls::UpstreamTlsContext};
    use proconsul_structs::GoDuration;

    use super::*;

    #[test]
    fn durations_keep_their_value() {
        let ten_minutes = GoDuration(600_000_000_000);
        let remote = RemoteJwks { request_timeout_ms: 1500, cache_duration: ten_minutes, ..Default::default() };
        let fetched = fetched(&"sso".into(), &remote);
        assert_eq!(fetched.cache_duration, Some(Duration { seconds: 600, nanos: 0 }));
        assert_eq!(fetched.http_uri.unwrap().timeout, Some(Duration { seconds: 1, nanos: 500_000_000 }));
    }

    #[test]
    fn a_host_name_that_envoy_does_not_resolve_is_reported_with_the_remedy() {
        for (uri, has_cluster, is_reported) in [
            ("https://sso.example/keys", false, true),
            ("https://sso.example/keys", true, false),
            ("https://192.0.2.1/keys", false, false),
        ] {
            let mut provider = JwtProvider::default();
            let jwks_cluster = has_cluster.then(Default::default);
            provider.json_web_key_set.get_or_insert_default().remote =
                Some(RemoteJwks { uri: uri.into(), jwks_cluster, ..Default::default() });
            let warnings = Warnings::default();
            clusters_with(&[("sso".into(), provider.into())].into(), || "roots", &warnings);
            assert_eq!(warnings.into_vec().iter().any(|it| it.contains("STRICT_DNS")), is_reported, "{uri}");
        }
    }

    #[test]
    fn a_server_is_verified_by_its_name_and_without_any_roots_only_its_provider_fails() {
        let provider = |uri: &str, ca: Option<&str>| {
            let trusted_ca = ca.map(|ca| JwksTlsCertTrustedCa { inline_string: ca.into(), ..Default::default() });
            let mut remote = RemoteJwks { uri: uri.into(), ..Default::default() };
            remote.jwks_cluster.get_or_insert_default().tls_certificates.get_or_insert_default().trusted_ca =
                trusted_ca;
            let mut provider = JwtProvider::default();
            provider.json_web_key_set.get_or_insert_default().remote = Some(remote);
            (uri.into(), provider.into())
        };
        let providers =
            [provider("https://[::1]/keys", Some("own")), provider("https://sso.example./keys", None)].into();
        let verified = |cluster: Cluster| {
            let Some(ConfigType::TypedConfig(config)) = cluster.transport_socket.unwrap().config_type else { panic!() };
            let context = proconsul_envoy::unpack::<UpstreamTlsContext>(&config).unwrap();
            (context.common_tls_context.unwrap().validation_context_type.unwrap(), context.sni)
        };
        let expected = [("own", "::1", SanType::IpAddress, ""), ("system", "sso.example", SanType::Dns, "sso.example")];
        let expected = expected.map(|(ca, name, kind, sni)| {
            (
                ValidationContextType::ValidationContext(validation(inline(ca), &[name.to_owned()], &[kind])),
                sni.to_owned(),
            )
        });
        let warnings = Warnings::default();
        assert_eq!(
            Vec::from_iter(clusters_with(&providers, || "system", &warnings).into_iter().map(verified)),
            expected
        );
        assert_eq!(
            Vec::from_iter(clusters_with(&providers, || "", &warnings).into_iter().map(verified)),
            expected[..1]
        );
        assert!(matches!(&warnings.into_vec()[..], [only] if only.contains("no system roots")));
    }

    #[test]
    fn a_cluster_dials_the_host_of_the_uri() {
        for (uri, expected) in [
            ("https://sso.example/keys", Some(("sso.example", 443))),
            ("http://sso.example/keys", Some(("sso.example", 80))),
            ("https://[::1]:8443/keys", Some(("::1", 8443))),
            ("/keys", None),
        ] {
            let found = cluster(&"sso".into(), &RemoteJwks { uri: uri.into(), ..Default::default() }, None);
            let assignment = |(host, port): (&str, i64)| {
                single_host_cluster("jwks_cluster_sso", DiscoveryType::Static, host, port).load_assignment
            };
            assert_eq!(found.map(|cluster| cluster.load_assignment), expected.map(assignment), "{uri}");
        }
    }
}

//! The servers from which sidecars fetch the keys of JWT providers.
use proconsul_structs::config_entry::{JwksTlsCertTrustedCa, JwtProvider, RemoteJwks};

/// Returns the CA that an entry gives for its server. A `CaCertificateProviderInstance` gives none, because Envoy does not implement it.
pub fn own_ca(remote: &RemoteJwks) -> Option<&JwksTlsCertTrustedCa> {
    remote.jwks_cluster.as_ref()?.tls_certificates.as_ref()?.trusted_ca.as_ref()
}

/// Returns true if a provider's keys come from an `https` server that is verified against the system's roots.
pub fn needs_system_roots(provider: &JwtProvider) -> bool {
    let remote = provider.json_web_key_set.as_ref().and_then(|keys| keys.remote.as_ref());
    remote.is_some_and(|remote| is_https(&remote.uri) && own_ca(remote).is_none())
}

/// Returns true if a URI has the scheme `https`, in any letter case.
pub fn is_https(uri: &[u8]) -> bool {
    uri.get(.."https:".len()).is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"https:"))
}

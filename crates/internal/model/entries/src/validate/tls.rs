//! Versions and cipher suites of proxies and gateways.
use proconsul_msgpack::GoStr;
use proconsul_structs::{List, config_entry::TlsVersion};

use crate::refusal::{Verdict, is_one_of, items, require};

/// Versions, the oldest first.
const VERSIONS: &[TlsVersion] = &[TlsVersion::Tls1_0, TlsVersion::Tls1_1, TlsVersion::Tls1_2, TlsVersion::Tls1_3];

/// Cipher suites that Envoy has.
const SUITES: [&str; 14] = [
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
];

pub(super) fn check(min: &TlsVersion, max: &TlsVersion, suites: &List<GoStr>) -> Verdict {
    for version in [min, max] {
        require!(
            !matches!(version, TlsVersion::Invalid | TlsVersion::Unknown(_)),
            "no matching TLS version found for {version}, please specify one of \
             [TLS_AUTO, TLSv1_0, TLSv1_1, TLSv1_2, TLSv1_3]"
        );
    }
    let rank = |version| VERSIONS.iter().position(|known| known == version);
    require!(
        rank(min).zip(rank(max)).is_none_or(|(min, max)| min <= max),
        "configuring max version {max} less than the configured min version {min} is invalid"
    );
    require!(
        items(suites).is_empty() || *min != TlsVersion::Tls1_3,
        "configuring CipherSuites is only applicable to connections negotiated with TLS 1.2 or earlier, \
         TLSMinVersion is set to {min}"
    );
    let unknown: Vec<_> = items(suites).iter().filter(|it| !is_one_of(it, &SUITES)).map(GoStr::to_str_lossy).collect();
    require!(unknown.is_empty(), "no matching Envoy TLS cipher suite found for {}", unknown.join(","));
    Ok(())
}

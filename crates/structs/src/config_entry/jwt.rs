//! The `jwt-provider` config entry, which describes an issuer of JSON Web Tokens (JWTs) and how proxies verify its tokens.

use bytes::Bytes;
use proconsul_msgpack::{GoStr, Rest, Wire};

use super::ConfigEntryKind;
use crate::{GoDuration, List, Map, raft::RaftIndex, text_set::text_set};

/// The `jwt-provider` config entry, which describes an issuer of JSON Web Tokens (JWTs) and how proxies verify its tokens.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct JwtProvider {
    /// The kind of the config entry, which is `jwt-provider`.
    pub kind: ConfigEntryKind,
    /// The name of the JWT provider, by which intentions refer to it.
    pub name: GoStr,
    /// The source of the JSON Web Key Set (JWKS) that verifies the signatures of tokens. Required.
    #[wire("JSONWebKeySet")]
    pub json_web_key_set: Option<JsonWebKeySet>,
    /// The value that a JWT's `iss` claim must have. If empty, any issuer is accepted.
    pub issuer: GoStr,
    /// The accepted audiences. A JWT's `aud` claim must contain one of them. If empty, any audience is accepted.
    pub audiences: List<GoStr>,
    /// Where proxies look for the JWT in a request. If empty, they look for a bearer token in the `Authorization` header, and in the
    /// `access_token` query parameter.
    pub locations: List<JwtLocation>,
    /// Configures forwarding of a verified JWT's payload to the service in a header. If unset, the payload is not forwarded.
    pub forwarding: Option<JwtForwardingConfig>,
    /// The clock skew, in seconds, that is tolerated when checking a JWT's validity period. Zero means the default of 30.
    pub clock_skew_seconds: i64,
    /// Settings for a proxy's cache of verified JWTs. proconsul stores them, but does not apply them to Envoy.
    pub cache_config: Option<JwtCacheConfig>,
    /// Arbitrary key/value metadata, set by the user.
    pub meta: Map<GoStr>,
    /// Hash of the config entry's content, which the server computes when it stores the entry. Zero if it has not been computed.
    pub hash: u64,
    /// The Raft indexes at which the config entry was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// The source of the JSON Web Key Set (JWKS) that verifies JWT signatures. Exactly one of `local` and `remote` must be set.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct JsonWebKeySet {
    /// A key set that is given inline in the config entry, or read from a local file.
    pub local: Option<LocalJwks>,
    /// A key set that is fetched from a remote server.
    pub remote: Option<RemoteJwks>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// A JSON Web Key Set that is given inline or in a local file. Exactly one of `jwks` and `filename` must be set.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalJwks {
    /// The JSON Web Key Set itself, as base64-encoded JSON.
    #[wire("JWKS")]
    pub jwks: GoStr,
    /// Path of a file that contains the JSON Web Key Set. The file must exist on every machine that runs a proxy using this provider.
    pub filename: GoStr,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// Configures how proxies fetch a JSON Web Key Set (JWKS) from a remote server.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct RemoteJwks {
    /// The URI from which the key set is fetched.
    #[wire("URI")]
    pub uri: GoStr,
    /// The timeout for fetching the key set, in milliseconds. Zero means no timeout.
    pub request_timeout_ms: i64,
    /// How long a proxy caches the fetched key set. Zero means the proxy's default of 10 minutes.
    pub cache_duration: GoDuration,
    /// If true, a proxy activates its listener without waiting for the key set, and a request with a token waits for the keys instead.
    ///
    /// If false, the listener waits for the fetch, but only if the fetch has a timeout of at most 2 seconds and no retries.
    pub fetch_asynchronously: bool,
    /// If true, the URI's host is sent as the TLS SNI even if it is an IP address. proconsul sends a domain name as the SNI either way.
    #[wire("UseSNI")]
    pub use_sni: bool,
    /// How a failed fetch of the key set is retried. If unset, it is not retried.
    pub retry_policy: Option<JwksRetryPolicy>,
    /// Settings of the Envoy cluster through which a proxy connects to the JWKS server.
    #[wire("JWKSCluster")]
    pub jwks_cluster: Option<JwksCluster>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// How a proxy retries a failed fetch of a JSON Web Key Set.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct JwksRetryPolicy {
    /// The maximum number of retries of a failed fetch. Zero disables retries.
    pub num_retries: i64,
    /// The backoff between retries. If unset, the proxy's default applies.
    pub retry_policy_back_off: Option<RetryPolicyBackOff>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// The exponential backoff between attempts to fetch a JSON Web Key Set.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct RetryPolicyBackOff {
    /// The base interval of the exponential backoff. Zero means the default of 1 second.
    pub base_interval: GoDuration,
    /// The maximum interval between retries. Zero means ten times `base_interval`.
    pub max_interval: GoDuration,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

text_set! {
    /// The Envoy service discovery type with which a proxy finds the addresses of the server that hosts a JSON Web Key Set.
    pub enum ClusterDiscoveryType {
        /// No type is set, which has the same effect as [`Self::StrictDns`].
        Unset = "",
        /// Resolves the host name through DNS, and uses every returned address.
        StrictDns = "STRICT_DNS",
        /// Uses the configured IP address, without a DNS lookup.
        Static = "STATIC",
        /// Resolves the host name through DNS, and uses the first returned address for each new connection.
        LogicalDns = "LOGICAL_DNS",
        /// Gets the addresses from Envoy's endpoint discovery service (EDS).
        Eds = "EDS",
        /// Uses the original destination address of the redirected downstream connection.
        OriginalDst = "ORIGINAL_DST",
    }
}

/// Settings of the Envoy cluster through which a proxy connects to the server that hosts a JSON Web Key Set (JWKS).
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct JwksCluster {
    /// How the proxy discovers the addresses of the JWKS server.
    pub discovery_type: ClusterDiscoveryType,
    /// The CA certificates that verify the JWKS server's certificate. If unset, the system's root certificates are used.
    #[wire("TLSCertificates")]
    pub tls_certificates: Option<JwksTlsCertificate>,
    /// The timeout for connecting to the JWKS server. Zero means the default of 5 seconds.
    pub connect_timeout: GoDuration,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// The CA certificates that verify the certificate of the server hosting a JSON Web Key Set. Exactly one of the two sources must be set.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct JwksTlsCertificate {
    /// Names an Envoy certificate provider plugin as the source of the CA certificates. proconsul stores this, but does not apply it to
    /// Envoy.
    pub ca_certificate_provider_instance: Option<JwksTlsCertProviderInstance>,
    /// CA certificates that are given inline, in a file or in an environment variable.
    #[wire("TrustedCA")]
    pub trusted_ca: Option<JwksTlsCertTrustedCa>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// An instance of an Envoy certificate provider plugin, which supplies the CA certificates for verifying a JWKS server.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct JwksTlsCertProviderInstance {
    /// The name of the certificate provider instance. If empty, `default` is used.
    pub instance_name: GoStr,
    /// The name of the certificate to get from the provider, such as `ROOTCA` or a domain name.
    pub certificate_name: GoStr,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// The source of the PEM-encoded CA certificates that verify a JWKS server. Exactly one of the four sources must be set.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct JwksTlsCertTrustedCa {
    /// Path of a file that contains the CA certificates.
    pub filename: GoStr,
    /// The name of an environment variable that contains the CA certificates.
    pub environment_variable: GoStr,
    /// The CA certificates, given inline as a string.
    pub inline_string: GoStr,
    /// The CA certificates, given inline as bytes.
    pub inline_bytes: Option<Bytes>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// Where a proxy looks for the JWT in an HTTP request. Exactly one of `header`, `query_param` and `cookie` must be set.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct JwtLocation {
    /// Reads the JWT from a request header.
    pub header: Option<JwtLocationHeader>,
    /// Reads the JWT from a URL query parameter.
    pub query_param: Option<JwtLocationQueryParam>,
    /// Reads the JWT from a cookie.
    pub cookie: Option<JwtLocationCookie>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// An HTTP request header that carries a JWT.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct JwtLocationHeader {
    /// The name of the header that carries the JWT.
    pub name: GoStr,
    /// The text that precedes the JWT in the header's value, such as `Bearer ` with its trailing space.
    pub value_prefix: GoStr,
    /// If true, the header with the JWT is forwarded to the service. If a provider has several header locations, the last one decides for
    /// all.
    pub forward: bool,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// A URL query parameter that carries a JWT.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct JwtLocationQueryParam {
    /// The name of the query parameter that carries the JWT.
    pub name: GoStr,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// A cookie that carries a JWT.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct JwtLocationCookie {
    /// The name of the cookie that carries the JWT.
    pub name: GoStr,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// Configures how a proxy forwards the payload of a verified JWT to the service.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct JwtForwardingConfig {
    /// The name of the request header in which the proxy sends the base64url-encoded JWT payload.
    pub header_name: GoStr,
    /// If true, the base64url-encoded payload in the header is padded with `=`.
    pub pad_forward_payload_header: bool,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// Configures a proxy's cache of JWTs that it has already verified.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct JwtCacheConfig {
    /// The maximum number of verified JWTs in the cache.
    pub size: i64,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

//! The `mesh` config entry, which holds settings that apply to the whole service mesh, such as TLS versions and HTTP request
//! normalization.

use proconsul_msgpack::{GoStr, Rest, Wire};

use super::TlsVersion;
use crate::{List, Map, raft::RaftIndex, text_set::text_set};

/// The `mesh` config entry, which holds settings for the whole service mesh. There is at most one, named `mesh`. Its encoding includes
/// neither the kind nor the name.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct Mesh {
    /// Mesh-wide settings for proxies in transparent mode, in which a service's traffic is redirected through its proxy.
    pub transparent_proxy: TransparentProxyMeshConfig,
    /// If true, other config entries may enable permissive mutual TLS mode, in which proxies also accept connections without mTLS.
    #[wire("AllowEnablingPermissiveMutualTLS")]
    pub allow_enabling_permissive_mutual_tls: bool,
    /// If true, Envoy rejects a route table that refers to an unknown Envoy cluster. Otherwise the table loads, and requests on such a
    /// route fail.
    pub validate_clusters: bool,
    /// Mesh-wide TLS settings for the proxies' incoming and outgoing connections.
    #[wire("TLS")]
    pub tls: Option<MeshTlsConfig>,
    /// Mesh-wide settings for how proxies handle HTTP requests.
    #[wire("HTTP")]
    pub http: Option<MeshHttpConfig>,
    /// Settings for cluster peering, which determine how the servers of peered clusters connect to each other.
    pub peering: Option<PeeringMeshConfig>,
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

/// Mesh-wide settings for proxies in transparent mode, in which a service's traffic is redirected through its proxy.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct TransparentProxyMeshConfig {
    /// If true, transparent proxies allow outbound traffic only to destinations in the service mesh.
    pub mesh_destinations_only: bool,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// Mesh-wide TLS settings for the proxies' incoming and outgoing connections.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct MeshTlsConfig {
    /// TLS settings for the inbound mTLS connections that proxies accept.
    pub incoming: Option<MeshDirectionalTlsConfig>,
    /// TLS settings for the outbound mTLS connections that proxies open.
    pub outgoing: Option<MeshDirectionalTlsConfig>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// The TLS versions and cipher suites that proxies allow in one direction, on either incoming or outgoing connections.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct MeshDirectionalTlsConfig {
    /// The minimum TLS version to allow.
    #[wire("TLSMinVersion")]
    pub tls_min_version: TlsVersion,
    /// The maximum TLS version to allow.
    #[wire("TLSMaxVersion")]
    pub tls_max_version: TlsVersion,
    /// The cipher suites to allow with TLS 1.2 and earlier, by their IANA names. If empty, the proxy's defaults apply.
    pub cipher_suites: List<GoStr>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// Mesh-wide settings for how proxies handle HTTP requests.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct MeshHttpConfig {
    /// If true, proxies omit the `x-forwarded-client-cert` header, which tells a service about the client certificate of a request.
    pub sanitize_x_forwarded_client_cert: bool,
    /// Settings for the inbound HTTP requests that proxies receive.
    pub incoming: Option<MeshDirectionalHttpConfig>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// Mesh-wide HTTP settings for one direction of traffic. They exist only for the inbound requests that proxies receive.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct MeshDirectionalHttpConfig {
    /// How proxies normalize inbound HTTP requests before matching them against L7 intentions (the mesh's access rules).
    pub request_normalization: Option<RequestNormalizationMeshConfig>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// How proxies normalize inbound HTTP requests before matching them against L7 intentions (the mesh's access rules).
///
/// Normalization prevents a client from bypassing a rule by spelling a path differently.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestNormalizationMeshConfig {
    /// If true, proxies do not normalize request paths, so `..`, `\` and unnecessary percent-encoding are left as they are.
    pub insecure_disable_path_normalization: bool,
    /// If true, proxies merge consecutive slashes in a request's path into one.
    pub merge_slashes: bool,
    /// What proxies do with a request whose path contains escaped slashes, such as `%2F`.
    pub path_with_escaped_slashes_action: PathWithEscapedSlashesAction,
    /// What proxies do with a request that has a header with an underscore in its name.
    pub headers_with_underscores_action: HeadersWithUnderscoresAction,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

text_set! {
    /// What a proxy does with a request whose path contains escaped slashes, such as `%2F`.
    pub enum PathWithEscapedSlashesAction {
        /// No action is set, so the proxy's default applies.
        Unset = "",
        /// Explicitly selects the proxy's default action.
        ImplementationSpecific = "IMPLEMENTATION_SPECIFIC_DEFAULT",
        /// Leaves the escaped slashes in the path unchanged.
        KeepUnchanged = "KEEP_UNCHANGED",
        /// Rejects a request whose path contains escaped slashes.
        RejectRequest = "REJECT_REQUEST",
        /// Redirects the client to the same path with the slashes unescaped.
        UnescapeAndRedirect = "UNESCAPE_AND_REDIRECT",
        /// Unescapes the slashes in the path and forwards the request.
        UnescapeAndForward = "UNESCAPE_AND_FORWARD",
    }
}

text_set! {
    /// What a proxy does with a request that has a header with an underscore in its name.
    pub enum HeadersWithUnderscoresAction {
        /// No action is set, which has the same effect as [`Self::Allow`].
        Unset = "",
        /// Allows headers with underscores in their names.
        Allow = "ALLOW",
        /// Rejects a request that has a header with an underscore in its name.
        RejectRequest = "REJECT_REQUEST",
        /// Removes the headers with underscores in their names, and forwards the request.
        DropHeader = "DROP_HEADER",
    }
}

/// Settings for cluster peering, which determine how the servers of peered clusters connect to each other.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct PeeringMeshConfig {
    /// If true, peering traffic between servers goes through mesh gateways, and the servers advertise the gateways' addresses to peered
    /// clusters.
    pub peer_through_mesh_gateways: bool,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

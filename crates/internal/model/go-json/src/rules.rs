//! The table of the ways in which a structure's JSON differs from its wire form. Structures have their Rust names, and fields have their
//! keys on the wire.
//!
//! Source: the struct tags and the `MarshalJSON` and `UnmarshalJSON` methods of Consul 1.21.4.

/// Differences between the JSON of one structure and its shape. Each list is separated by spaces.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rule {
    /// Fields that are neither written nor read.
    pub(crate) hidden: &'static str,
    /// Fields that are written before the others, in this order. Durations among them are written as text, and times and structures
    /// among them are left out when they are zero. Go has this effect from a method that shadows these fields.
    pub(crate) first: &'static str,
    /// Fields with another name in JSON: `Key=name`.
    pub(crate) renamed: &'static str,
    /// Further names that are read: `name=Key`, or only `name` if it is the key in snake case. The field's own name wins unless its
    /// value is zero.
    pub(crate) aliases: &'static str,
    /// Names that are accepted and have no effect.
    pub(crate) ignored: &'static str,
    /// Byte fields that are read as the bytes of a string, not as base64.
    pub(crate) bytes_as_text: &'static str,
    /// Set if the structure has its own decoder in Go.
    pub(crate) decoder: Option<UnknownFields>,
}

/// Treatment of unknown fields by a decoder. A structure's own decoder overrides the route's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum UnknownFields {
    /// An unknown field is an error.
    Refused,
    /// An unknown field is skipped.
    Ignored,
}

const PLAIN: Rule =
    Rule { hidden: "", first: "", renamed: "", aliases: "", ignored: "", bytes_as_text: "", decoder: None };
const STRICT: Rule = Rule { decoder: Some(UnknownFields::Refused), ..PLAIN };
const LENIENT: Rule = Rule { decoder: Some(UnknownFields::Ignored), ..PLAIN };

#[rustfmt::skip]
pub(crate) const RULES: &[(&str, Rule)] = &[
    ("AclAuthMethod", Rule { first: "MaxTokenTTL", ..STRICT }),
    ("AclAuthMethodListStub", Rule { first: "MaxTokenTTL", ..PLAIN }),
    ("AclPolicy", Rule { bytes_as_text: "Hash", ..STRICT }),
    ("AclRole", Rule { bytes_as_text: "Hash", ..STRICT }),
    ("AclTemplatedPolicyVariables", Rule { renamed: "Name=name", ..PLAIN }),
    ("AclToken", Rule { bytes_as_text: "Hash", ..STRICT }),
    ("CaConfiguration", Rule { hidden: "ClusterID", aliases: "force_without_cross_signing", ..STRICT }),
    ("CaRoot", Rule { hidden: "RotatedOutAt", ..PLAIN }),
    ("CheckDefinition", Rule {
        aliases: "args=ScriptArgs script_args deregister_critical_service_after docker_container_id tls_server_name tls_skip_verify \
                  tcp_use_tls grpc_use_tls h2ping_use_tls service_id disable_redirects",
        hidden: "CheckID ProxyHTTP ProxyGRPC",
        ..STRICT
    }),
    ("CheckType", Rule {
        aliases: "args=ScriptArgs script_args deregister_critical_service_after docker_container_id tls_server_name tls_skip_verify \
                  tcp_use_tls grpc_use_tls h2ping_use_tls",
        ignored: "ServiceID service_id",
        ..STRICT
    }),
    ("ConnectProxyConfig", Rule {
        hidden: "MutualTLSMode",
        first: "TransparentProxy AccessLogs",
        aliases: "destination_service_name destination_service_id local_service_address local_service_port local_service_socket_path \
                  mesh_gateway transparent_proxy access_logs",
        ..STRICT
    }),
    ("DeregisterRequest", Rule { ignored: "Address", ..STRICT }),
    ("DiscoveryResolver", Rule { first: "ConnectTimeout", ..STRICT }),
    ("DiscoveryTarget", Rule { first: "ConnectTimeout", ..STRICT }),
    ("ExposePath", Rule { aliases: "listener_port local_path_port parsed_from_check", ..STRICT }),
    ("HealthCheckDefinition", Rule { first: "Interval OutputMaxSize Timeout DeregisterCriticalServiceAfter", ..LENIENT }),
    ("IndexedCaRoots", Rule {
        hidden: "Index LastContact KnownLeader ConsistencyLevel NotModified Backend ResultsFilteredByACLs",
        ..PLAIN
    }),
    ("IndexedIntentions", Rule { hidden: "DataOrigin", ..PLAIN }),
    ("Intention", Rule { first: "CreatedAt UpdatedAt", ignored: "CreatedAt UpdatedAt", bytes_as_text: "Hash", ..STRICT }),
    ("NodeService", Rule { hidden: "LocallyRegisteredAsSidecar", ..PLAIN }),
    ("ProxyDefaults", Rule { hidden: "Protocol", ..PLAIN }),
    ("ServiceConnect", Rule { aliases: "sidecar_service", ..LENIENT }),
    ("ServiceDefinition", Rule { aliases: "enable_tag_override tagged_addresses", ..STRICT }),
    ("ServiceResolver", Rule { first: "ConnectTimeout RequestTimeout", ..STRICT }),
    ("ServiceRouteDestination", Rule { first: "RequestTimeout IdleTimeout", ..STRICT }),
    ("Session", LENIENT),
    ("TxnCheckDefinition", LENIENT),
    ("Upstream", Rule {
        hidden: "IngressHosts",
        aliases: "destination_type destination_partition destination_namespace destination_peer destination_name local_bind_address \
                  local_bind_port local_bind_socket_path local_bind_socket_mode mesh_gateway",
        ..STRICT
    }),
];

/// Config entries that have no field for their kind, and the `Kind` that their JSON begins with.
pub(crate) const KINDS: &[(&str, &str)] =
    &[("ExportedServices", "exported-services"), ("Mesh", "mesh"), ("SamenessGroup", "sameness-group")];

/// Go's names of types, where an error shows one that does not follow from the shape: `Structure.Key` and the name.
pub(crate) const GO_TYPES: &[(&str, &str)] = &[
    ("AclRole.Policies", "[]structs.ACLRolePolicyLink"),
    ("AclToken.Policies", "[]structs.ACLTokenPolicyLink"),
    ("AclToken.Roles", "[]structs.ACLTokenRoleLink"),
    ("CheckType.CheckID", "types.CheckID"),
    ("CoordinateUpdateRequest.Coord", "coordinate.Coordinate"),
    ("DeregisterRequest.CheckID", "types.CheckID"),
    ("HealthCheck.CheckID", "types.CheckID"),
    ("RegisterRequest.Checks", "structs.HealthChecks"),
    ("RegisterRequest.ID", "types.NodeID"),
    ("ServiceDefinition.Checks", "structs.CheckTypes"),
];

/// The types without a name through which Go reads these structures. An error shows them if a body is not an object.
pub(crate) const DECODER_TYPES: &[(&str, &str)] = &[
    ("AclAuthMethod", "struct { MaxTokenTTL interface {}; *structs.Alias }"),
    ("AclPolicy", "struct { Hash string; *structs.Alias }"),
    ("AclRole", "struct { Hash string; *structs.Alias }"),
    ("AclToken", "struct { ExpirationTTL interface {}; Hash string; *structs.Alias }"),
    (
        "CaConfiguration",
        r#"struct { ForceWithoutCrossSigningSnake bool "json:\"force_without_cross_signing\""; *structs.Alias }"#,
    ),
    ("Intention", "struct { Hash string; CreatedAt string; UpdatedAt string; *structs.Alias }"),
];

/// Returns the rule of a structure.
pub(crate) fn rule_of(structure: &str) -> Rule {
    row(RULES, structure).unwrap_or(PLAIN)
}

/// Looks a name up in one of the tables.
pub(crate) fn row<T: Copy>(table: &[(&str, T)], name: &str) -> Option<T> {
    table.iter().find(|(known, _)| *known == name).map(|(_, value)| *value)
}

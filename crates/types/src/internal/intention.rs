//! The rules for evaluating intentions. They are here so that the agent can share them with `proconsul-mesh`, which
//! does not depend on Consul's structures.

/// The source of an intention. A service's intentions are tried in order of precedence, and the first whose source
/// covers the caller applies.
#[derive(Clone, Copy, Debug)]
pub struct Source<'a> {
    /// The name of the peered cluster in which the source service runs, or empty for the local cluster.
    pub peer: &'a [u8],
    /// A namespace, or `*`.
    pub namespace: &'a [u8],
    /// A service, or `*`.
    pub name: &'a [u8],
}

impl Source<'_> {
    /// Returns true if the source matches this service of the local cluster. A source that names a peer never does,
    /// even if the service name is the same.
    pub fn covers(self, namespace: &str, name: &str) -> bool {
        let covers = |pattern: &[u8], value: &str| pattern == b"*" || pattern == value.as_bytes();
        self.peer.is_empty() && covers(self.namespace, namespace) && covers(self.name, name)
    }
}

/// The effect of an intention on the callers that it covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Everything is allowed. This is the only effect that admits a connection without inspecting its requests.
    Allow,
    /// The intention denies all connections and requests from the callers that it matches.
    Deny,
    /// Every request without a valid JWT is denied.
    NeedsToken,
    /// Layer 7 permissions decide on each request.
    ByPermissions,
}

impl Effect {
    /// Returns the effect of an intention, given its action, its number of layer 7 permissions, and whether its config
    /// entry requires a JWT.
    pub fn of(is_allow: bool, permissions: usize, needs_token: bool) -> Self {
        match permissions {
            0 if !is_allow => Self::Deny,
            _ if needs_token => Self::NeedsToken,
            0 => Self::Allow,
            _ => Self::ByPermissions,
        }
    }
}

/// Returns true if an Envoy extension lets an external service accept or reject the inbound traffic of this type of
/// proxy.
///
/// `argument` looks up one of the extension's arguments by name.
pub fn is_inbound_callout<'a>(extension: &[u8], proxy_type: &str, argument: impl Fn(&str) -> Option<&'a str>) -> bool {
    matches!(extension, b"builtin/ext-authz" | b"builtin/ext-proc")
        && argument("ProxyType").filter(|text| !text.is_empty()).unwrap_or("connect-proxy") == proxy_type
        // The Envoy extension's `ListenerType` argument is ignored for a gateway, because all of a gateway's listeners count as outbound
        // although they receive its incoming traffic.
        && (proxy_type != "connect-proxy" || argument("ListenerType") != Some("outbound"))
}

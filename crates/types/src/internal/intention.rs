//! The rules of intentions that the agent shares with `proconsul-mesh`, which compiles none of Consul's structures.

/// The source of an intention. Of the intentions for a service, in order of precedence, the first one that covers a caller decides.
#[derive(Clone, Copy, Debug)]
pub struct Source<'a> {
    /// The peer that has the service, or empty for this cluster.
    pub peer: &'a [u8],
    /// A namespace, or `*`.
    pub namespace: &'a [u8],
    /// A service, or `*`.
    pub name: &'a [u8],
}

impl Source<'_> {
    /// Returns true if the source includes a service of this cluster. A peer's service of the same name does not.
    pub fn covers(self, namespace: &str, name: &str) -> bool {
        let covers = |pattern: &[u8], value: &str| pattern == b"*" || pattern == value.as_bytes();
        self.peer.is_empty() && covers(self.namespace, namespace) && covers(self.name, name)
    }
}

/// The effect of an intention on the callers that it covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Everything is allowed. No other effect allows a whole connection.
    Allow,
    /// Everything is denied.
    Deny,
    /// Every request without a valid JWT is denied.
    NeedsToken,
    /// Layer 7 permissions decide on each request.
    ByPermissions,
}

impl Effect {
    /// Returns the effect of an intention, by its action, its number of permissions and its entry's `JWT`.
    pub fn of(is_allow: bool, permissions: usize, needs_token: bool) -> Self {
        match permissions {
            0 if !is_allow => Self::Deny,
            _ if needs_token => Self::NeedsToken,
            0 => Self::Allow,
            _ => Self::ByPermissions,
        }
    }
}

/// Returns true for an Envoy extension that has an external service decide on the inbound traffic of this type of proxy. `argument`
/// returns the text of one of the extension's arguments.
pub fn is_inbound_callout<'a>(extension: &[u8], proxy_type: &str, argument: impl Fn(&str) -> Option<&'a str>) -> bool {
    matches!(extension, b"builtin/ext-authz" | b"builtin/ext-proc")
        && argument("ProxyType").filter(|text| !text.is_empty()).unwrap_or("connect-proxy") == proxy_type
        // All listeners of a gateway count as outbound.
        && (proxy_type != "connect-proxy" || argument("ListenerType") != Some("outbound"))
}

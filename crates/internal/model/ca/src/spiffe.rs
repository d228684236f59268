//! SPIFFE IDs with Consul's paths.
use std::fmt;

use percent_encoding::percent_decode_str;

use crate::Error;

/// Name of a member of the mesh. It is displayed as its URI.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpiffeId {
    /// Trust domain, as written.
    pub host: String,
    /// Admin partition: `default`, unless the path begins with `/ap/NAME`.
    pub partition: String,
    /// Member that the path names.
    pub identity: Identity,
    /// Path with its escapes.
    path: String,
}

/// Member of the mesh. Escapes in names are resolved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Identity {
    /// `/ns/NAMESPACE/dc/DATACENTER/svc/NAME`.
    Service {
        /// Namespace of the service.
        namespace: String,
        /// Datacenter of the service.
        datacenter: String,
        /// Name of the service.
        name: String,
    },
    /// `/agent/client/dc/DATACENTER/id/NODE`.
    Agent {
        /// Datacenter of the agent.
        datacenter: String,
        /// Name of its node.
        node: String,
    },
    /// `/agent/server/dc/DATACENTER`.
    Server {
        /// Datacenter of the server.
        datacenter: String,
    },
    /// `/gateway/mesh/dc/DATACENTER`.
    MeshGateway {
        /// Datacenter of the gateway.
        datacenter: String,
    },
    /// No path: a CA of the trust domain.
    Authority,
}

impl SpiffeId {
    /// Reads a URI.
    ///
    /// # Errors
    /// It has another scheme or path. A user, query or fragment is refused too, as peers would disagree on the name.
    pub fn parse(uri: &str) -> Result<Self, Error> {
        match uri.split_once(':') {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("spiffe") => {
                Self::after_scheme(rest).ok_or_else(|| Error::SpiffeFormat(uri.to_owned()))
            }
            _ => Err(Error::Scheme),
        }
    }

    fn after_scheme(rest: &str) -> Option<Self> {
        let rest = rest.strip_prefix("//")?;
        let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        if host.contains('@') || rest.contains(|c: char| !c.is_ascii_graphic() || c == '?' || c == '#') {
            return None;
        }
        let segments: Vec<_> = path.split('/').skip(1).collect();
        let (partition, segments) = match segments.as_slice() {
            ["ap", partition, segments @ ..] => (Some(unescape(partition)?), segments),
            segments => (None, segments),
        };
        let identity = match (segments, &partition) {
            (["ns", namespace, "dc", dc, "svc", name], _) => {
                Identity::Service { namespace: unescape(namespace)?, datacenter: unescape(dc)?, name: unescape(name)? }
            }
            (["agent", "client", "dc", dc, "id", node], _) => {
                Identity::Agent { datacenter: unescape(dc)?, node: unescape(node)? }
            }
            (["gateway", "mesh", "dc", dc], _) => Identity::MeshGateway { datacenter: unescape(dc)? },
            (["agent", "server", "dc", dc], None) => Identity::Server { datacenter: unescape(dc)? },
            ([], None) if host.find('.') > Some(0) => Identity::Authority,
            _ => return None,
        };
        let partition = partition.unwrap_or_else(|| "default".to_owned());
        Some(Self { host: host.to_owned(), partition, identity, path: path.to_owned() })
    }
}

impl fmt::Display for SpiffeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "spiffe://{}{}", self.host, self.path)
    }
}

/// Resolves the escapes of a segment. `None`: it is empty, has a broken escape, or is no UTF-8.
fn unescape(segment: &str) -> Option<String> {
    let is_escape = |after: &str| after.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if segment.is_empty() || !segment.split('%').skip(1).all(is_escape) {
        return None;
    }
    percent_decode_str(segment).decode_utf8().ok().map(String::from)
}

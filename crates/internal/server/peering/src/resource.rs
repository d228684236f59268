//! Types of resources, and their form on a stream.
use proconsul_proto::pbpeerstream::{Operation, replication_message::Response};
use prost_types::Any;

/// Largest message that a dialling cluster takes: Consul's bound. No larger one is sent.
pub const MESSAGE_BYTES_MAX: usize = 8 * 1024 * 1024;

/// End of the name under which the mesh gateways stand in for a service's proxies.
pub(crate) const PROXY_SUFFIX: &str = "-sidecar-proxy";

/// Type of resource, in the order in which an exporter sends them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Roots of the sender's certificate authority.
    TrustBundle,
    /// Addresses at which the sender is dialled.
    ServerAddresses,
    /// Names of all exported services.
    ServiceList,
    /// Instances of one service.
    Service,
}

impl Kind {
    /// All types, in the order in which Consul subscribes to them.
    pub const ALL: [Self; 4] = [Self::Service, Self::ServiceList, Self::TrustBundle, Self::ServerAddresses];

    /// Type URL of the resource's message.
    pub fn url(self) -> &'static str {
        match self {
            Self::TrustBundle => "type.googleapis.com/hashicorp.consul.internal.peering.PeeringTrustBundle",
            Self::ServerAddresses => "type.googleapis.com/hashicorp.consul.internal.peering.PeeringServerAddresses",
            Self::ServiceList => "type.googleapis.com/hashicorp.consul.internal.peerstream.ExportedServiceList",
            Self::Service => "type.googleapis.com/hashicorp.consul.internal.peerstream.ExportedService",
        }
    }

    pub(crate) fn of_url(url: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.url() == url)
    }
}

/// Type and id of a resource.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key(pub Kind, pub String);

/// Whole content of a resource, which replaces the previous one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resource {
    /// Type and id.
    pub key: Key,
    /// Encoded message of the type.
    pub content: Vec<u8>,
}

impl Resource {
    /// Message that carries the resource. The peer repeats `nonce` in its answer.
    pub fn into_response(self, nonce: u64) -> Response {
        let Key(kind, resource_id) = self.key;
        Response {
            nonce: format!("{nonce:08x}"),
            resource_url: kind.url().to_owned(),
            resource_id,
            resource: Some(Any { type_url: kind.url().to_owned(), value: self.content }),
            operation: Operation::Upsert.into(),
        }
    }
}

/// Characters of a peer's text that are kept, logged or repeated.
const TEXT_CHARS_MAX: usize = 512;

/// Cuts a text that a peer has chosen.
pub(crate) fn shortened(text: &str) -> String {
    text.chars().take(TEXT_CHARS_MAX).collect()
}

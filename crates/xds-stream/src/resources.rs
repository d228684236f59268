//! The configuration of a proxy, encoded once and shared between streams.
use std::{fmt, sync::Arc};

use prost::Message;
use sha2::{Digest, Sha256};

use super::wire::{field_len, nested, put_field, put_header, repeated, string, varint};

/// A type of xDS resource. The variants are in the order in which additions are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum ResourceType {
    /// `envoy.extensions.transport_sockets.tls.v3.Secret`.
    Secret,
    /// `envoy.config.cluster.v3.Cluster`.
    Cluster,
    /// `envoy.config.endpoint.v3.ClusterLoadAssignment`.
    Endpoints,
    /// `envoy.config.listener.v3.Listener`.
    Listener,
    /// `envoy.config.route.v3.RouteConfiguration`.
    Route,
}

impl ResourceType {
    /// Every type, in the order in which additions are sent.
    pub const ALL: [Self; 5] = [Self::Secret, Self::Cluster, Self::Endpoints, Self::Listener, Self::Route];

    /// The type's URL in requests, responses and `Any`.
    pub const fn url(self) -> &'static str {
        match self {
            Self::Secret => "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret",
            Self::Cluster => "type.googleapis.com/envoy.config.cluster.v3.Cluster",
            Self::Endpoints => "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment",
            Self::Listener => "type.googleapis.com/envoy.config.listener.v3.Listener",
            Self::Route => "type.googleapis.com/envoy.config.route.v3.RouteConfiguration",
        }
    }

    /// Returns the type with this URL.
    pub fn from_url(url: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.url() == url)
    }

    /// The type's name in logs, metrics and reports: `secrets`, `clusters`, `endpoints`, `listeners` or `routes`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Secret => "secrets",
            Self::Cluster => "clusters",
            Self::Endpoints => "endpoints",
            Self::Listener => "listeners",
            Self::Route => "routes",
        }
    }

    /// The type of the resources that Envoy needs again after it has received a resource of this type.
    pub const fn child(self) -> Option<Self> {
        match self {
            Self::Cluster => Some(Self::Endpoints),
            Self::Listener => Some(Self::Route),
            Self::Secret | Self::Endpoints | Self::Route => None,
        }
    }
}

/// Version of a resource: the first 128 bits of the SHA-256 of its bytes. It is printed as 32 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version([u8; 16]);

impl Version {
    /// Stands for a resource that the proxy was told does not exist.
    pub(crate) const ABSENT: Self = Self([0; 16]);

    fn of(bytes: &[u8]) -> Self {
        Self(Sha256::digest(bytes).first_chunk().copied().unwrap_or_default())
    }

    /// Parses a version that a proxy states; `None`: another control plane made it.
    pub fn parse(text: &str) -> Option<Self> {
        let is_ours = text.len() == 32 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        u128::from_str_radix(text, 16).ok().filter(|_| is_ours).map(|number| Self(number.to_be_bytes()))
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

impl fmt::Debug for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// One listener, cluster, route configuration, load assignment or secret, encoded as a response carries it. Clones are cheap.
///
/// Two resources are equal if their types and versions are. `Debug` omits the bytes, which may contain a private key.
#[derive(Clone)]
pub struct Resource(Arc<Encoded>);

struct Encoded {
    kind: ResourceType,
    name: Arc<str>,
    version: Version,
    children: Box<[Box<str>]>,
    /// One element of `DeltaDiscoveryResponse.resources`, with its key and length. The message is at its end.
    entry: Box<[u8]>,
    message_len: usize,
    is_inbound: bool,
}

impl Resource {
    /// Encodes a message of the type `kind`. Its name and its children are read from the message.
    ///
    /// Equal configuration must give equal bytes on every server, or a proxy that reconnects is sent everything again.
    pub fn new(kind: ResourceType, message: &impl Message) -> Self {
        Self::from_encoded(kind, &message.encode_to_vec())
    }

    /// Wraps a message of the type `kind` that is encoded already.
    pub fn from_encoded(kind: ResourceType, message: &[u8]) -> Self {
        // The name is field 1 in all five types.
        let name = string(message, &[1]);
        let version = Version::of(message);
        let version_text = version.to_string();
        let any_len = field_len(kind.url().len()) + field_len(message.len());
        let resource_len = field_len(version_text.len()) + field_len(name.len()) + field_len(any_len);
        let mut entry = Vec::with_capacity(field_len(resource_len));
        put_header(&mut entry, 2, resource_len);
        put_field(&mut entry, 1, version_text.as_bytes());
        put_field(&mut entry, 3, name.as_bytes());
        put_header(&mut entry, 2, any_len);
        put_field(&mut entry, 1, kind.url().as_bytes());
        put_field(&mut entry, 2, message);
        let children = match kind {
            ResourceType::Cluster => endpoints_name(message).map(Box::from).into_iter().collect(),
            ResourceType::Listener => route_names(message),
            _ => Box::default(),
        };
        let (name, entry, message_len) = (name.into(), entry.into(), message.len());
        // `traffic_direction` is `INBOUND`.
        let is_inbound = kind == ResourceType::Listener && varint(message, 16) == 1;
        Self(Arc::new(Encoded { kind, name, version, children, entry, message_len, is_inbound }))
    }

    /// The resource's type.
    pub fn kind(&self) -> ResourceType {
        self.0.kind
    }

    /// The name by which a proxy subscribes to the resource.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    pub(crate) fn shared_name(&self) -> &Arc<str> {
        &self.0.name
    }

    /// The hash of the message.
    pub fn version(&self) -> Version {
        self.0.version
    }

    /// Names of the resources of the [child type](ResourceType::child) that this resource refers to: the load assignment of an EDS
    /// cluster, or the RDS routes of a listener.
    pub fn children(&self) -> impl Iterator<Item = &str> {
        self.0.children.iter().map(|name| &**name)
    }

    /// The encoded message, which may contain a private key.
    pub fn message(&self) -> &[u8] {
        &self.0.entry[self.0.entry.len() - self.0.message_len..]
    }

    /// The bytes that stand for the resource in a `DeltaDiscoveryResponse`.
    pub(crate) fn entry(&self) -> &[u8] {
        &self.0.entry
    }
}

impl PartialEq for Resource {
    fn eq(&self, other: &Self) -> bool {
        (self.kind(), self.version()) == (other.kind(), other.version())
    }
}

impl Eq for Resource {}

impl fmt::Debug for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}({:?}, {})", self.kind(), self.name(), self.version())
    }
}

/// Returns the name of a cluster's load assignment; `None`: the cluster does not use EDS.
fn endpoints_name(cluster: &[u8]) -> Option<&str> {
    const EDS: u64 = 3;
    // `type`, then `eds_cluster_config.service_name`, which defaults to `name`.
    (varint(cluster, 2) == EDS).then(|| match string(cluster, &[3, 2]) {
        "" => string(cluster, &[1]),
        service_name => service_name,
    })
}

/// Returns the sorted names of the route configurations that a listener's HTTP connection managers get by RDS.
fn route_names(listener: &[u8]) -> Box<[Box<str>]> {
    const MANAGER: &str = "/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";
    // `filter_chains` and `default_filter_chain`, their `filters`, the `typed_config` of each, and its `rds.route_config_name`.
    let filters = repeated(listener, 3).chain(repeated(listener, 25)).flat_map(|chain| repeated(chain, 3));
    let managers = filters.filter_map(|filter| nested(filter, &[4])).filter(|any| string(any, &[1]).ends_with(MANAGER));
    let mut names: Vec<_> = managers.filter_map(|any| nested(any, &[2, 3])).map(|rds| string(rds, &[2])).collect();
    names.sort_unstable();
    names.dedup();
    names.into_iter().map(Box::from).collect()
}

/// All resources of one proxy. Clones are cheap, and sets that differ in one type share the lists of the other types.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resources {
    /// One list for each [`ResourceType`], sorted by name.
    lists: [Arc<[Resource]>; 5],
    may_be_empty: [bool; 5],
}

impl Resources {
    /// Collects resources. If several have the same type and name, the last one is kept.
    pub fn new(resources: impl IntoIterator<Item = Resource>) -> Self {
        Self::default().with(resources)
    }

    /// Adds resources, each in place of an earlier resource of its type and name. The lists of other types stay shared.
    #[must_use]
    pub fn with(self, resources: impl IntoIterator<Item = Resource>) -> Self {
        self.with_all(&resources.into_iter().collect::<Vec<_>>())
    }

    fn with_all(mut self, resources: &[Resource]) -> Self {
        for (kind, list) in ResourceType::ALL.into_iter().zip(&mut self.lists) {
            // The sort is stable and `dedup_by` keeps the first element, so the latest resource comes first.
            let mut merged: Vec<_> = resources.iter().rev().filter(|new| new.kind() == kind).cloned().collect();
            if !merged.is_empty() {
                merged.extend(list.iter().cloned());
                merged.sort_by(|a, b| a.name().cmp(b.name()));
                merged.dedup_by(|a, b| a.name() == b.name());
                *list = merged.into();
            }
        }
        self
    }

    /// Declares that a proxy is told if there is no resource of this type, so that it finishes its initialization without waiting.
    /// Otherwise nothing of the type is sent while it has no resource, not even removals.
    ///
    /// Consul allows no clusters for all gateways, and no listeners or routes for ingress and API gateways.
    #[must_use]
    pub fn allowing_empty(mut self, kind: ResourceType) -> Self {
        self.may_be_empty[kind as usize] = true;
        self
    }

    /// Returns whether [`allowing_empty`](Self::allowing_empty) was called for the type.
    pub fn may_be_empty(&self, kind: ResourceType) -> bool {
        self.may_be_empty[kind as usize]
    }

    /// Replaces every resource and every list that `other` has too by the copy in `other`, so that the bytes are in memory once.
    #[must_use]
    pub fn sharing_with(mut self, other: &Self) -> Self {
        for (list, others) in self.lists.iter_mut().zip(&other.lists) {
            *list = if list == others {
                Arc::clone(others)
            } else {
                let shared = |own: &Resource| other.get(own.kind(), own.name()).filter(|same| *same == own).cloned();
                list.iter().map(|own| shared(own).unwrap_or_else(|| own.clone())).collect()
            };
        }
        self
    }

    /// The resources of one type, sorted by name.
    pub fn of(&self, kind: ResourceType) -> &[Resource] {
        &self.lists[kind as usize]
    }

    /// Returns the resource with this type and name.
    pub fn get(&self, kind: ResourceType, name: &str) -> Option<&Resource> {
        let list = self.of(kind);
        list.get(list.binary_search_by(|resource| resource.name().cmp(name)).ok()?)
    }

    /// Returns a hash of the versions of all resources.
    pub fn version(&self) -> Version {
        Version::of(&self.iter().flat_map(|resource| resource.version().0).collect::<Vec<_>>())
    }

    /// Iterates over all resources, by type and name.
    pub fn iter(&self) -> impl Iterator<Item = &Resource> {
        self.lists.iter().flat_map(|list| list.iter())
    }
}

impl FromIterator<Resource> for Resources {
    fn from_iter<I: IntoIterator<Item = Resource>>(resources: I) -> Self {
        Self::new(resources)
    }
}

/// True for a listener of inbound traffic, which is where intentions are enforced.
pub fn is_inbound(resource: &Resource) -> bool {
    resource.0.is_inbound
}

/// Replaces all listeners by these, which are sorted by name. The removal of the last listener is sent too.
pub fn with_listeners(mut resources: Resources, listeners: Arc<[Resource]>) -> Resources {
    resources.may_be_empty[ResourceType::Listener as usize] |= listeners.is_empty();
    resources.lists[ResourceType::Listener as usize] = listeners;
    resources
}

//! Defines which fields of nodes, services and checks a Consul filter expression can select.
//!
//! Names and types follow Consul's Go structs. Raft indexes, localities, opaque configuration and fields that only agents use are not
//! selectable. An expression treats a nil list or map as empty.
use std::{collections::BTreeMap, sync::LazyLock};

use proconsul_bexpr::{Elements, Field, Kind, Mapping, Selectable, Structure, Value};
use proconsul_msgpack::GoStr;

use crate::{
    List, Map, Shared,
    check::HealthCheck,
    health::CheckServiceNode,
    internal::NodeInfo,
    node::Node,
    proxy::{
        AccessLogsConfig, ConnectProxyConfig, EnvoyExtension, ExposeConfig, ExposePath, LogSink, MeshGatewayConfig,
        MeshGatewayMode, ProxyMode, TransparentProxyConfig, Upstream,
    },
    service::{NodeService, ServiceAddress, ServiceConnect, ServiceKind, ServiceNode, Weights},
};

/// Marker type for the filter schema in which fields have the names of Consul's Go structs.
#[derive(Debug)]
pub enum Consul {}

/// Placeholder for a value that is not valid UTF-8, because filter expressions compare strings. No meaningful filter matches it.
const NOT_TEXT: &str = "\u{fffd}";

/// Converts a struct field to the value that a filter expression, such as `Port == 80`, is evaluated against. A nil pointer becomes absent,
/// and a nil list or map becomes empty.
trait Part {
    const KIND: Kind;
    fn part(&self) -> Value<'_, Consul>;
}

/// Presents a nil Go list or map to filter expressions as an empty collection.
struct Nil;

impl Elements<Consul> for Nil {
    fn count(&self) -> usize {
        0
    }
    fn element(&self, _: usize) -> Value<'_, Consul> {
        Value::Absent
    }
}

impl Mapping<Consul> for Nil {
    fn is_empty(&self) -> bool {
        true
    }
    fn has(&self, _: &str) -> bool {
        false
    }
    fn entry(&self, _: &str) -> Value<'_, Consul> {
        Value::Absent
    }
}

impl<T: Selectable<Consul>> Part for List<T> {
    const KIND: Kind = Kind::List(&T::KIND);
    fn part(&self) -> Value<'_, Consul> {
        self.as_ref().map_or(Value::List(&Nil), |list| Value::List(list))
    }
}

impl<T: Selectable<Consul>> Part for Map<T> {
    const KIND: Kind = Kind::Map(&T::KIND);
    fn part(&self) -> Value<'_, Consul> {
        self.as_ref().map_or(Value::Map(&Nil), |map| Value::Map(map))
    }
}

impl<T: Selectable<Consul>> Mapping<Consul> for BTreeMap<GoStr, T> {
    fn is_empty(&self) -> bool {
        self.is_empty()
    }
    fn has(&self, key: &str) -> bool {
        self.contains_key(key.as_bytes())
    }
    fn entry(&self, key: &str) -> Value<'_, Consul> {
        self.get(key.as_bytes()).map_or(Value::Absent, T::value)
    }
}

impl Selectable<Consul> for GoStr {
    const KIND: Kind = Kind::Str;
    fn value(&self) -> Value<'_, Consul> {
        Value::Str(self.to_str().unwrap_or(NOT_TEXT))
    }
}

/// A `Shared<T>` has the same selectable fields as `T`.
impl<T: Selectable<Consul>> Selectable<Consul> for Shared<T> {
    const KIND: Kind = T::KIND;
    fn value(&self) -> Value<'_, Consul> {
        T::value(self)
    }
}

/// Implements [`Part`] for Go's pointers to structs; nil is absent.
macro_rules! pointers {
    ($($to:ty),* $(,)?) => {$(
        impl Part for Option<$to> {
            const KIND: Kind = <$to as Selectable<Consul>>::KIND;
            fn part(&self) -> Value<'_, Consul> {
                self.as_ref().map_or(Value::Absent, Selectable::value)
            }
        }
    )*};
}

pointers!(Shared<Node>, Shared<NodeService>, Weights);

/// Makes string enums selectable in filter expressions, which see each variant as its string on the wire.
macro_rules! words {
    ($($set:ty),* $(,)?) => {$(
        impl Selectable<Consul> for $set {
            const KIND: Kind = Kind::Str;
            fn value(&self) -> Value<'_, Consul> {
                static WORDS: LazyLock<Vec<String>> =
                    LazyLock::new(|| <$set>::KNOWN.iter().map(<$set>::to_string).collect());
                match self {
                    Self::Unknown(word) => word.value(),
                    known => {
                        let place = Self::KNOWN.iter().position(|word| word == known);
                        Value::Str(place.and_then(|place| WORDS.get(place)).map_or(NOT_TEXT, |word| word))
                    }
                }
            }
        }
    )*};
}

words!(ServiceKind, ProxyMode, MeshGatewayMode, LogSink);

/// Lets filter expressions read struct fields of these types, which are never nil, by implementing the conversion trait [`Part`].
macro_rules! direct {
    ($($type:ty),* $(,)?) => {$(
        impl Part for $type {
            const KIND: Kind = <Self as Selectable<Consul>>::KIND;
            fn part(&self) -> Value<'_, Consul> {
                self.value()
            }
        }
    )*};
}

/// Declares which fields of a struct a filter expression can refer to, as `"NameInFilters" => rust_field`.
macro_rules! fields {
    ($type:ty { $($name:literal => $field:ident),* $(,)? }) => {
        impl Selectable<Consul> for $type {
            const KIND: Kind = Kind::Struct({
                &[$(Field { name: $name, kind: kind_of(|item: &$type| &item.$field) }),*]
            });
            fn value(&self) -> Value<'_, Consul> {
                Value::Struct(self)
            }
        }

        impl Structure<Consul> for $type {
            fn field(&self, index: usize) -> Value<'_, Consul> {
                let fields: &[for<'a> fn(&'a $type) -> Value<'a, Consul>] = &[$(|item| item.$field.part()),*];
                fields.get(index).map_or(Value::Absent, |field| field(self))
            }
        }

        direct!($type);
    };
}

/// Kind of the field that `get` returns. The macro cannot name the field's type.
const fn kind_of<T, F: Part>(_get: for<'a> fn(&'a T) -> &'a F) -> Kind {
    F::KIND
}

direct!(GoStr, ServiceKind, ProxyMode, MeshGatewayMode, LogSink, i64, bool);

fields! { Node {
    "ID" => id,
    "Node" => node,
    "Address" => address,
    "Datacenter" => datacenter,
    "Partition" => partition,
    "PeerName" => peer_name,
    "TaggedAddresses" => tagged_addresses,
    "Meta" => meta,
} }

fields! { ServiceNode {
    "ID" => id,
    "Node" => node,
    "Address" => address,
    "Datacenter" => datacenter,
    "TaggedAddresses" => tagged_addresses,
    "NodeMeta" => node_meta,
    "ServiceKind" => service_kind,
    "ServiceID" => service_id,
    "ServiceName" => service_name,
    "ServiceTags" => service_tags,
    "ServiceAddress" => service_address,
    "ServiceTaggedAddresses" => service_tagged_addresses,
    "ServiceWeights" => service_weights,
    "ServiceMeta" => service_meta,
    "ServicePort" => service_port,
    "ServiceSocketPath" => service_socket_path,
    "ServiceEnableTagOverride" => service_enable_tag_override,
    "ServiceProxy" => service_proxy,
    "ServiceConnect" => service_connect,
    "PeerName" => peer_name,
} }

fields! { NodeService {
    "Kind" => kind,
    "ID" => id,
    "Service" => service,
    "Tags" => tags,
    "Address" => address,
    "TaggedAddresses" => tagged_addresses,
    "Meta" => meta,
    "Port" => port,
    "SocketPath" => socket_path,
    "Weights" => weights,
    "EnableTagOverride" => enable_tag_override,
    "Proxy" => proxy,
    "Connect" => connect,
    "PeerName" => peer_name,
} }

fields! { HealthCheck {
    "Node" => node,
    "CheckID" => check_id,
    "Name" => name,
    "Status" => status,
    "Notes" => notes,
    "Output" => output,
    "ServiceID" => service_id,
    "ServiceName" => service_name,
    "ServiceTags" => service_tags,
    "Type" => check_type,
    "Interval" => interval,
    "Timeout" => timeout,
    "ExposedPort" => exposed_port,
    "PeerName" => peer_name,
} }

fields! { CheckServiceNode {
    "Node" => node,
    "Service" => service,
    "Checks" => checks,
} }

fields! { NodeInfo {
    "ID" => id,
    "Node" => node,
    "Partition" => partition,
    "PeerName" => peer_name,
    "Address" => address,
    "TaggedAddresses" => tagged_addresses,
    "Meta" => meta,
    "Services" => services,
    "Checks" => checks,
} }

fields! { ServiceAddress { "Address" => address, "Port" => port } }
fields! { Weights { "Passing" => passing, "Warning" => warning } }
fields! { ServiceConnect { "Native" => native } }

fields! { ConnectProxyConfig {
    "EnvoyExtensions" => envoy_extensions,
    "DestinationServiceName" => destination_service_name,
    "DestinationServiceID" => destination_service_id,
    "LocalServiceAddress" => local_service_address,
    "LocalServicePort" => local_service_port,
    "LocalServiceSocketPath" => local_service_socket_path,
    "Mode" => mode,
    "Upstreams" => upstreams,
    "MeshGateway" => mesh_gateway,
    "Expose" => expose,
    "TransparentProxy" => transparent_proxy,
    "AccessLogs" => access_logs,
} }

fields! { Upstream {
    "DestinationType" => destination_type,
    "DestinationNamespace" => destination_namespace,
    "DestinationPartition" => destination_partition,
    "DestinationPeer" => destination_peer,
    "DestinationName" => destination_name,
    "Datacenter" => datacenter,
    "LocalBindAddress" => local_bind_address,
    "LocalBindPort" => local_bind_port,
    "LocalBindSocketPath" => local_bind_socket_path,
    "LocalBindSocketMode" => local_bind_socket_mode,
    "MeshGateway" => mesh_gateway,
} }

fields! { MeshGatewayConfig { "Mode" => mode } }
fields! { ExposeConfig { "Checks" => checks, "Paths" => paths } }

fields! { ExposePath {
    "ListenerPort" => listener_port,
    "Path" => path,
    "LocalPathPort" => local_path_port,
    "Protocol" => protocol,
    "ParsedFromCheck" => parsed_from_check,
} }

fields! { TransparentProxyConfig {
    "OutboundListenerPort" => outbound_listener_port,
    "DialedDirectly" => dialed_directly,
} }

fields! { AccessLogsConfig {
    "Enabled" => enabled,
    "DisableListenerLogs" => disable_listener_logs,
    "Type" => sink,
    "Path" => path,
    "JSONFormat" => json_format,
    "TextFormat" => text_format,
} }

fields! { EnvoyExtension {
    "Name" => name,
    "Required" => required,
    "ConsulVersion" => consul_version,
    "EnvoyVersion" => envoy_version,
} }

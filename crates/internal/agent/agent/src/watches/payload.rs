//! The JSON that a handler receives.
//!
//! Consul decodes a response into the structures of its Go client and encodes those again, so a handler sees other fields than the
//! HTTP API sends: the order differs, some are missing, and some are present although they are empty. The tables here list the fields
//! of those structures.
use Form::{Any, Duration, Flag, Number, Object, Pointer, Text};
use serde_json::{Map, Value};

use super::WatchType;

/// Type of a field, which decides its zero value.
#[derive(Clone, Copy)]
enum Form {
    Text,
    Number,
    Flag,
    Duration,
    /// A list, a map or bytes, copied as it is.
    Any,
    Object(Fields),
    /// An object that may be null, or a list of objects.
    Pointer(Fields),
}

/// Names and types. A name that ends with `?` is left out while its value is empty.
type Fields = &'static [(&'static str, Form)];

#[rustfmt::skip]
mod tables {
    use super::*;

    pub(super) const KV_PAIR: Fields = &[
        ("Key", Text), ("CreateIndex", Number), ("ModifyIndex", Number), ("LockIndex", Number), ("Flags", Number), ("Value", Any),
        ("Session", Text),
    ];
    pub(super) const NODE: Fields = &[
        ("ID", Text), ("Node", Text), ("Address", Text), ("Datacenter", Text), ("TaggedAddresses", Any), ("Meta", Any),
        ("CreateIndex", Number), ("ModifyIndex", Number), ("Partition?", Text), ("PeerName?", Text), ("Locality?", Pointer(LOCALITY)),
    ];
    const LOCALITY: Fields = &[("Region", Text), ("Zone", Text)];
    pub(super) const SERVICE_ENTRY: Fields = &[("Node", Pointer(NODE)), ("Service", Pointer(SERVICE)), ("Checks", Pointer(CHECK))];
    pub(super) const SERVICE: Fields = &[
        ("Kind?", Text), ("ID", Text), ("Service", Text), ("Tags", Any), ("Meta", Any), ("Port", Number), ("Address", Text),
        ("SocketPath?", Text), ("TaggedAddresses?", Any), ("Weights", Object(&[("Passing", Number), ("Warning", Number)])),
        ("EnableTagOverride", Flag), ("CreateIndex?", Number), ("ModifyIndex?", Number), ("ContentHash?", Text),
        ("Proxy?", Pointer(PROXY)), ("Connect?", Pointer(&[("Native?", Flag), ("SidecarService?", Any)])), ("PeerName?", Text),
        ("Datacenter?", Text), ("Locality?", Pointer(LOCALITY)),
    ];
    const PROXY: Fields = &[
        ("EnvoyExtensions?", Any), ("DestinationServiceName?", Text), ("DestinationServiceID?", Text), ("LocalServiceAddress?", Text),
        ("LocalServicePort?", Number), ("LocalServiceSocketPath?", Text), ("Mode?", Text),
        ("TransparentProxy?", Pointer(&[("OutboundListenerPort?", Number), ("DialedDirectly?", Flag)])), ("Config?", Any),
        ("Upstreams?", Pointer(UPSTREAM)), ("MeshGateway", Object(MESH_GATEWAY)),
        ("Expose", Object(&[("Checks?", Flag), ("Paths?", Pointer(EXPOSE_PATH))])), ("AccessLogs?", Pointer(ACCESS_LOGS)),
    ];
    const UPSTREAM: Fields = &[
        ("DestinationType?", Text), ("DestinationPartition?", Text), ("DestinationNamespace?", Text), ("DestinationPeer?", Text),
        ("DestinationName", Text), ("Datacenter?", Text), ("LocalBindAddress?", Text), ("LocalBindPort?", Number),
        ("LocalBindSocketPath?", Text), ("LocalBindSocketMode?", Text), ("Config?", Any), ("MeshGateway", Object(MESH_GATEWAY)),
        ("CentrallyConfigured?", Flag),
    ];
    const MESH_GATEWAY: Fields = &[("Mode?", Text)];
    const EXPOSE_PATH: Fields = &[
        ("ListenerPort?", Number), ("Path?", Text), ("LocalPathPort?", Number), ("Protocol?", Text), ("ParsedFromCheck", Flag),
    ];
    const ACCESS_LOGS: Fields = &[
        ("Enabled?", Flag), ("DisableListenerLogs?", Flag), ("Type?", Text), ("Path?", Text), ("JSONFormat?", Text),
        ("TextFormat?", Text),
    ];
    pub(super) const CHECK: Fields = &[
        ("Node", Text), ("CheckID", Text), ("Name", Text), ("Status", Text), ("Notes", Text), ("Output", Text), ("ServiceID", Text),
        ("ServiceName", Text), ("ServiceTags", Any), ("Type", Text), ("ExposedPort", Number), ("PeerName?", Text),
        ("Definition", Object(CHECK_DEFINITION)), ("CreateIndex", Number), ("ModifyIndex", Number),
    ];
    const CHECK_DEFINITION: Fields = &[
        ("Interval", Duration), ("Timeout", Duration), ("DeregisterCriticalServiceAfter", Duration), ("HTTP", Text), ("Header", Any),
        ("Method", Text), ("Body", Text), ("TLSServerName", Text), ("TLSSkipVerify", Flag), ("TCP", Text), ("TCPUseTLS", Flag),
        ("UDP", Text), ("GRPC", Text), ("OSService", Text), ("GRPCUseTLS", Flag), ("SessionName?", Text),
    ];
    pub(super) const ROOTS: Fields = &[("ActiveRootID", Text), ("TrustDomain", Text), ("Roots", Pointer(ROOT))];
    const ROOT: Fields = &[
        ("ID", Text), ("Name", Text), ("RootCert", Text), ("Active", Flag), ("CreateIndex", Number), ("ModifyIndex", Number),
    ];
    pub(super) const LEAF: Fields = &[
        ("SerialNumber", Text), ("CertPEM?", Text), ("PrivateKeyPEM?", Text), ("Service", Text), ("ServiceURI", Text),
        ("ValidAfter", Text), ("ValidBefore", Text), ("CreateIndex", Number), ("ModifyIndex", Number),
    ];
}

/// Returns the payload for a response of the HTTP API, in compact JSON with Go's escapes.
pub(super) fn encode(kind: WatchType, mut data: Value) -> String {
    if kind == WatchType::Key {
        data = data.get_mut(0).map(Value::take).unwrap_or_default();
    }
    let form = match kind {
        WatchType::Key | WatchType::KeyPrefix => Pointer(tables::KV_PAIR),
        WatchType::Services | WatchType::Event => Any,
        WatchType::Nodes => Pointer(tables::NODE),
        WatchType::Service => Pointer(tables::SERVICE_ENTRY),
        WatchType::Checks => Pointer(tables::CHECK),
        WatchType::ConnectRoots => Pointer(tables::ROOTS),
        WatchType::ConnectLeaf => Pointer(tables::LEAF),
        WatchType::AgentService => Pointer(tables::SERVICE),
    };
    proconsul_go_json::marshal(&convert(form, data), "")
}

fn convert(form: Form, value: Value) -> Value {
    match (form, value) {
        (Pointer(_), Value::Array(items)) => items.into_iter().map(|item| convert(form, item)).collect(),
        (Object(fields) | Pointer(fields), Value::Object(object)) => convert_object(fields, object),
        (Object(fields), _) => convert_object(fields, Map::new()),
        (Text, Value::Null) => "".into(),
        (Number, Value::Null) => 0.into(),
        (Flag, Value::Null) => false.into(),
        (Duration, value) if is_empty(Text, &value) => "0s".into(),
        (_, value) => value,
    }
}

fn convert_object(fields: Fields, mut object: Map<String, Value>) -> Value {
    let field = |&(name, form): &(&str, Form)| {
        let key = name.trim_end_matches('?');
        let value = convert(form, object.get_mut(key).map(Value::take).unwrap_or_default());
        (key == name || !is_empty(form, &value)).then(|| (key.to_owned(), value))
    };
    Value::Object(fields.iter().filter_map(field).collect())
}

fn is_empty(form: Form, value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_u64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(object) => object.is_empty() && matches!(form, Any),
    }
}

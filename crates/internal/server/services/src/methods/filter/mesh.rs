//! Fields of `service-defaults` and of intentions that filter expressions can select, read from their wire form.
use std::{collections::BTreeMap, marker::PhantomData};

use proconsul_bexpr::{
    Field, Kind,
    Kind::{List, Map, Str, Uint},
    Selectable, Structure, Value,
};
use proconsul_msgpack::{GoStr, Value as Untyped};
use proconsul_netrpc::Fault;
use proconsul_structs::{
    Shared,
    config_entry::ConfigEntry,
    filter::Consul,
    intention::Intention,
    proxy::{EnvoyExtension, ExposeConfig, MeshGatewayConfig, TransparentProxyConfig},
};
use serde::Serialize;

use super::RowFilter;
use crate::central::as_value;

macro_rules! fields {
    ($($($name:ident)+: $kind:expr;)+) => {
        Kind::Struct(&[$($(Field { name: stringify!($name), kind: $kind },)+)+])
    };
}

const INT: Kind = Kind::Int(64);
const MESH_GATEWAY: Kind = <MeshGatewayConfig as Selectable<Consul>>::KIND;

const UPSTREAM: Kind = fields! {
    Name Peer EnvoyListenerJSON EnvoyClusterJSON Protocol BalanceOutboundConnections: Str;
    ConnectTimeoutMs: INT;
    Limits: fields! { MaxConnections MaxPendingRequests MaxConcurrentRequests: INT; };
    PassiveHealthCheck: fields! {
        Interval BaseEjectionTime: INT;
        MaxFailures EnforcingConsecutive5xx MaxEjectionPercent: Uint(32);
    };
    MeshGateway: MESH_GATEWAY;
};

/// Record with a table of selectable fields.
pub(crate) trait Filtered: Serialize {
    const FIELDS: Kind;
}

/// Of all kinds, only `service-defaults` can be filtered.
impl Filtered for ConfigEntry {
    const FIELDS: Kind = fields! {
        Kind Name Protocol Mode MutualTLSMode ExternalSNI BalanceInboundConnections: Str;
        MaxInboundConnections LocalConnectTimeoutMs LocalRequestTimeoutMs: INT;
        TransparentProxy: <TransparentProxyConfig as Selectable<Consul>>::KIND;
        MeshGateway: MESH_GATEWAY;
        Expose: <ExposeConfig as Selectable<Consul>>::KIND;
        UpstreamConfig: fields! { Overrides: List(&UPSTREAM); Defaults: UPSTREAM; };
        Destination: fields! { Addresses: List(&Str); Port: INT; };
        EnvoyExtensions: List(&<EnvoyExtension as Selectable<Consul>>::KIND);
        Meta: Map(&Str);
        Hash: Uint(64);
    };
}

impl Filtered for Shared<Intention> {
    const FIELDS: Kind = fields! {
        ID Description Action: Str;
        SourceNS SourceName SourcePartition SourcePeer SourceSamenessGroup SourceType: Str;
        DestinationNS DestinationName DestinationPartition: Str;
        Meta: Map(&Str);
        Precedence: INT;
    };
}

/// Keeps the records that match the expression; all, if it is empty.
pub(crate) fn matching<T: Filtered>(expression: &GoStr, records: Vec<T>) -> Result<Vec<T>, Fault> {
    if expression.is_empty() {
        return Ok(records);
    }
    let (filter, mut kept) = (RowFilter::<Row<T>>::new(expression)?, Vec::new());
    for record in records {
        if filter.matches(&Row(Cell::new(&T::FIELDS, &as_value(&record).unwrap_or_default()), PhantomData))? {
            kept.push(record);
        }
    }
    Ok(kept)
}

struct Row<T>(Cell, PhantomData<T>);

impl<T: Filtered> Selectable<Consul> for Row<T> {
    const KIND: Kind = T::FIELDS;

    fn value(&self) -> Value<'_, Consul> {
        self.0.value()
    }
}

/// Copy of a selectable value.
enum Cell {
    Scalar(Value<'static, Consul>),
    Text(GoStr),
    List(Vec<Cell>),
    Map(BTreeMap<GoStr, Cell>),
    Struct(Vec<Cell>),
}

impl Cell {
    fn new(kind: &Kind, value: &Untyped) -> Self {
        let field = |field: &Field| Self::new(&field.kind, value.get(field.name).unwrap_or(&Untyped::Nil));
        match (kind, value) {
            (Kind::Struct(fields), Untyped::Map(_)) => Self::Struct(fields.iter().map(field).collect()),
            (List(item), Untyped::List(items)) => Self::List(items.iter().map(|one| Self::new(item, one)).collect()),
            (List(_), _) => Self::List(Vec::new()),
            (Map(item), Untyped::Map(pairs)) => {
                Self::Map(pairs.iter().map(|(key, one)| (key.clone(), Self::new(item, one))).collect())
            }
            (Map(_), _) => Self::Map(BTreeMap::new()),
            (_, Untyped::Str(text)) => Self::Text(text.clone()),
            (_, Untyped::Bool(truth)) => Self::Scalar(Value::Bool(*truth)),
            (Uint(_), Untyped::Int(number)) => Self::Scalar(Value::Uint(number.unsigned_abs())),
            (Kind::Int(_), Untyped::Uint(number)) => Self::Scalar(Value::Int(number.cast_signed())),
            (_, Untyped::Int(number)) => Self::Scalar(Value::Int(*number)),
            (_, Untyped::Uint(number)) => Self::Scalar(Value::Uint(*number)),
            _ => Self::Scalar(Value::Absent),
        }
    }
}

impl Selectable<Consul> for Cell {
    /// Never consulted: expressions are bound to the kind of the [`Row`].
    const KIND: Kind = Str;

    fn value(&self) -> Value<'_, Consul> {
        match self {
            Self::Scalar(value) => *value,
            Self::Text(text) => text.value(),
            Self::List(items) => Value::List(items),
            Self::Map(pairs) => Value::Map(pairs),
            Self::Struct(_) => Value::Struct(self),
        }
    }
}

impl Structure<Consul> for Cell {
    fn field(&self, index: usize) -> Value<'_, Consul> {
        let Self::Struct(fields) = self else { return Value::Absent };
        fields.get(index).map_or(Value::Absent, Self::value)
    }
}

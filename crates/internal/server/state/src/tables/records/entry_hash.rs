//! `Hash` of a config entry, by which datacenters compare their copies.
//!
//! It is a tree of 64-bit FNV-1 hashes over Go's names of types and fields and their values. The types are read from the
//! entries' [`Shape`]s. Source: `mitchellh/hashstructure`, in the version that Consul 1.21.4 uses.

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock},
};

use proconsul_msgpack::{GoStr, Shape, Shaped, StructShape, Value};
use proconsul_structs::{
    List,
    catalog::ServiceName,
    config_entry::{BoundApiGateway, ConfigEntry, ResourceReference},
};
use serde::Serialize;

const FNV_OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0100_0000_01b3;

/// Fields of an entry that do not count.
const IGNORED: [&str; 3] = ["Hash", "CreateIndex", "ModifyIndex"];

/// Parts of proconsul's type names, with their spelling in Go.
const SPELLINGS: [(&str, &str); 14] = [
    ("Api", "API"),
    ("Http", "HTTP"),
    ("Json", "JSON"),
    ("Jwks", "JWKS"),
    ("Jwt", "JWT"),
    ("Sds", "SDS"),
    ("Tcp", "TCP"),
    ("Tls", "TLS"),
    ("TrustedCa", "TrustedCA"),
    ("Url", "URL"),
    ("ProxyDefaults", "Proxy"),
    ("ServiceDefaults", "Service"),
    ("FailoverPolicy", "ServiceResolverFailoverPolicy"),
    ("PrioritizeByLocality", "ServiceResolverPrioritizeByLocality"),
];

/// Types within entries that embed Go's empty `EnterpriseMeta`, as every entry does.
const WITH_TENANCY: [&str; 8] = [
    "HttpService",
    "IngressService",
    "LinkedService",
    "ResourceReference",
    "ServiceName",
    "SourceIntention",
    "TcpService",
    "UpstreamConfig",
];

static TYPES_BY_KIND: LazyLock<BTreeMap<GoStr, GoType>> = LazyLock::new(|| match ConfigEntry::shape() {
    Shape::OneOf(kinds) => kinds.arms.iter().map(|kind| (kind.word.into(), GoType::of(kind.shape))).collect(),
    _ => BTreeMap::new(),
});

/// Hashes all of an entry but its indexes and its hash. Unknown fields count too. Zero for an unknown kind.
pub fn hash(entry: &ConfigEntry) -> u64 {
    let Some(go_type) = TYPES_BY_KIND.get(&GoStr::from(&entry.kind())) else { return 0 };
    let hash = go_type.hash(&fields_of(entry));
    match entry {
        // Fields are combined by XOR, so that one can be exchanged afterwards.
        ConfigEntry::BoundApiGateway(bound) => hash ^ field("Services", 0) ^ field("Services", bound_services(bound)),
        _ => hash,
    }
}

macro_rules! hash_field {
    ($($kind:ident)+) => {
        /// Sets the field `Hash` from the other fields.
        pub fn set_hash(entry: &mut ConfigEntry) {
            let hash = hash(entry);
            match entry {
                $(ConfigEntry::$kind(entry) => Arc::make_mut(&mut entry.0).hash = hash,)+
                ConfigEntry::Unknown(_) => {}
            }
        }

        /// The field `Hash`; zero for an unknown kind.
        pub fn stored_hash(entry: &ConfigEntry) -> u64 {
            match entry {
                $(ConfigEntry::$kind(entry) => entry.hash,)+
                ConfigEntry::Unknown(_) => 0,
            }
        }
    };
}

hash_field! {
    ProxyDefaults ServiceDefaults ServiceRouter ServiceSplitter ServiceResolver IngressGateway TerminatingGateway
    ServiceIntentions Mesh ExportedServices SamenessGroup ApiGateway BoundApiGateway InlineCertificate
    FileSystemCertificate HttpRoute TcpRoute JwtProvider
}

/// Fields of an entry as an untyped map; nil if they pass the decoder's limits. `Services` of a bound gateway is left nil, as
/// its keys are not text.
pub fn fields_of(entry: &ConfigEntry) -> Value {
    match entry {
        ConfigEntry::ProxyDefaults(nested) => untyped(&***nested),
        ConfigEntry::BoundApiGateway(bound) => untyped(&BoundApiGateway { services: None, ..(**bound).clone() }),
        other => untyped(other),
    }
}

fn untyped(structure: &impl Serialize) -> Value {
    proconsul_msgpack::from_slice(&proconsul_msgpack::to_vec(structure).unwrap_or_default()).unwrap_or_default()
}

fn bound_services(bound: &BoundApiGateway) -> u64 {
    let (key, value) = (GoType::of(ServiceName::shape), GoType::of(List::<ResourceReference>::shape));
    let services = bound.services.iter().flat_map(|services| &services.0);
    services.fold(0, |all, (name, routes)| all ^ pair(key.hash(&untyped(name)), value.hash(&untyped(routes))))
}

/// Facts about a Go type that its values do not show on the wire.
enum GoType {
    Plain,
    Uint32,
    Float32,
    Bytes,
    Collection(Box<GoType>),
    Struct { seed: u64, fields: Vec<(&'static str, GoType)> },
}

impl GoType {
    fn of(shape: fn() -> Shape) -> Self {
        match shape() {
            Shape::Int { bits: 32, .. } => Self::Uint32,
            Shape::Float { bits: 32 } => Self::Float32,
            Shape::Bytes => Self::Bytes,
            // A time has no public fields, so only its presence counts.
            Shape::Time => Self::Struct { seed: fnv("Time"), fields: Vec::new() },
            Shape::Optional(content) | Shape::Nested(content) => Self::of(content),
            Shape::List(item) | Shape::Map(item) | Shape::Pairs(_, item) => Self::Collection(Box::new(Self::of(item))),
            Shape::Struct(structure) => Self::of_struct(&structure()),
            _ => Self::Plain,
        }
    }

    fn of_struct(shape: &StructShape) -> Self {
        let is_entry = shape.get("Hash").is_some();
        let name = SPELLINGS.iter().fold(shape.name.to_owned(), |name, (ours, gos)| name.replace(ours, gos));
        let mut seed = fnv(if is_entry { name + "ConfigEntry" } else { name });
        if is_entry || WITH_TENANCY.contains(&shape.name) {
            seed ^= field("EnterpriseMeta", fnv("EnterpriseMeta"));
        }
        let counted = shape.fields.iter().filter(|field| !IGNORED.contains(&field.key));
        Self::Struct { seed, fields: counted.map(|field| (field.key, Self::of(field.shape))).collect() }
    }

    fn hash(&self, value: &Value) -> u64 {
        let item = if let Self::Collection(item) = self { item } else { &Self::Plain };
        match (self, value) {
            (Self::Collection(_) | Self::Bytes, Value::Nil) => 0,
            (_, Value::Nil) => fnv(0_i64.to_le_bytes()),
            (Self::Struct { seed, fields }, _) => {
                fields.iter().fold(seed ^ unknown(value, fields), |all, (key, of)| {
                    all ^ field(key, of.hash(value.get(key).unwrap_or(&Value::Nil)))
                })
            }
            (Self::Uint32, Value::Int(number)) => fnv((*number as u32).to_le_bytes()),
            (Self::Uint32, Value::Uint(number)) => fnv((*number as u32).to_le_bytes()),
            (Self::Float32, Value::F64(number)) => fnv((*number as f32).to_le_bytes()),
            (Self::Bytes, Value::Str(bytes)) => byte_list(bytes),
            (_, Value::Bytes(bytes) | Value::Ext { data: bytes, .. }) => byte_list(bytes),
            (_, Value::Bool(truth)) => fnv([u8::from(*truth)]),
            (_, Value::Int(number)) => fnv(number.to_le_bytes()),
            (_, Value::Uint(number)) => fnv(number.to_le_bytes()),
            (_, Value::F32(number)) => fnv(number.to_le_bytes()),
            (_, Value::F64(number)) => fnv(number.to_le_bytes()),
            (_, Value::Str(text)) => fnv(text),
            (_, Value::List(items)) => items.iter().map(|one| item.hash(one)).fold(0, pair),
            (_, Value::Pairs(pairs)) => {
                pairs.iter().fold(0, |all, (key, one)| all ^ pair(item.hash(key), item.hash(one)))
            }
            (_, Value::Map(pairs)) => pairs.iter().fold(0, |all, (key, one)| all ^ field(key, item.hash(one))),
        }
    }
}

/// Hashes the fields of a structure that are not among `known`; zero if there are none. Nil counts as missing.
fn unknown(structure: &Value, known: &[(&str, GoType)]) -> u64 {
    let Value::Map(fields) = structure else { return 0 };
    let is_known = |key: &GoStr| known.iter().map(|(name, _)| name).chain(&IGNORED).any(|name| key == name);
    let unknown = fields.iter().filter(|(key, value)| !value.is_nil() && !is_known(key));
    unknown.fold(0, |all, (key, value)| all ^ field(key, GoType::Plain.hash(value)))
}

fn byte_list(bytes: &[u8]) -> u64 {
    bytes.iter().map(|byte| fnv([*byte])).fold(0, pair)
}

pub(super) fn field(name: impl AsRef<[u8]>, hash: u64) -> u64 {
    pair(fnv(name), hash)
}

fn pair(first: u64, second: u64) -> u64 {
    fnv([first.to_le_bytes(), second.to_le_bytes()].as_flattened())
}

pub(super) fn fnv(bytes: impl AsRef<[u8]>) -> u64 {
    bytes.as_ref().iter().fold(FNV_OFFSET, |hash, byte| hash.wrapping_mul(FNV_PRIME) ^ u64::from(*byte))
}

//! Fields that Consul has added to config entries since 1.21, in one table.
//!
//! The Rust structs have no members for these fields, which stay in each struct's `rest` map of unknown fields. Code that reads or writes
//! entries through their `Shape` (the run-time description of a type) uses [`extended`]. Code that acts on a field reads it through the
//! field's constant: `INVERT.get(&header.rest)`.
//!
//! Source: the structures of Consul's Go client, version 1.35.0.

use std::{fmt, marker::PhantomData};

use proconsul_msgpack::{
    GoStr, Rest, Shape, Shaped, StructShape, Value, Verbatim, Wire, from_slice, internal::decoding_leniently, to_vec,
};
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    List,
    config_entry::{
        ApiGatewayListener, ConfigEntry, GatewayServiceTlsConfig, GatewayTlsConfig, GatewayTlsSdsConfig,
        PassiveHealthCheck, UpstreamLimits,
    },
};

/// A release series of Consul, such as 2.1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Series(pub u64, pub u64);

impl fmt::Display for Series {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}

/// How a config entry field from a Consul version after 1.21 affects proxies, and so what is lost if another program drops the field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The config entry field only tunes a proxy, as a limit does. If the field is dropped, the same requests still reach the same
    /// services.
    Tuning,
    /// The config entry field affects routing or security. If the field is dropped, requests take another route, or connections use
    /// different TLS settings or no TLS.
    Essential,
    /// The field is stored and returned by reads, but it does not affect the configuration of any proxy.
    StoredOnly,
}

/// Describes one config entry field that Consul added after version 1.21.
#[derive(Clone, Copy, Debug)]
pub struct NewerField {
    /// Rust's names of the structures that have the field.
    pub structures: &'static [&'static str],
    /// The field's key on the wire.
    pub key: &'static str,
    /// Returns the run-time description of the field's type.
    pub shape: fn() -> Shape,
    /// The first Consul release series that has the field.
    pub since: Series,
    /// Whether this config entry field tunes the proxies that proconsul configures, changes their routing or security, or is only stored.
    pub effect: Effect,
    /// Returns true if an encoded value has the field's type.
    pub accepts: fn(&[u8]) -> bool,
}

/// Typed access to one field in a struct's `rest`, the map that holds the encoded fields for which the struct has no member.
#[derive(Debug)]
pub struct Key<T>(&'static str, PhantomData<fn() -> T>);

impl<T: Serialize + DeserializeOwned> Key<T> {
    /// Returns the field's value; `None` if it is missing, nil or of another type.
    pub fn get(&self, rest: &Rest) -> Option<T> {
        let value = rest.get(self.0.as_bytes())?.as_bytes();
        decoding_leniently(|| from_slice::<Option<T>>(value)).ok().flatten()
    }

    /// Stores `value` under this key in `rest`, a struct's map of unknown fields. `None` removes the key.
    pub fn set(&self, rest: &mut Rest, value: Option<T>) {
        match value.and_then(|value| to_vec(&value).ok()) {
            Some(encoded) => rest.insert(GoStr::from_static(self.0), Verbatim::from_encoding(encoded.into())),
            None => rest.remove(self.0.as_bytes()),
        };
    }
}

fn accepts<T: DeserializeOwned>(value: &[u8]) -> bool {
    decoding_leniently(|| from_slice::<Option<T>>(value)).is_ok()
}

/// Declares a `Key` constant for each config entry field added after Consul 1.21, and the `FIELDS` table.
///
/// Write `as TYPE` for a field that is not a pointer in Go, so that its zero value means that it is not set.
macro_rules! fields {
    (@shape $value:ty) => { <Option<$value>>::shape };
    (@shape $value:ty, $shape:ty) => { <$shape>::shape };
    ($(
        $(#[doc = $doc:literal])*
        $name:ident: $value:ty $(as $shape:ty)? = $key:literal in $structures:expr, ($major:literal, $minor:literal), $effect:ident;
    )+) => {
        $($(#[doc = $doc])* pub const $name: Key<$value> = Key($key, PhantomData);)+

        /// All known config entry fields that Consul added after version 1.21.
        pub const FIELDS: &[NewerField] = &[$(NewerField {
            structures: &$structures,
            key: $key,
            shape: fields!(@shape $value $(, $shape)?),
            since: Series($major, $minor),
            effect: Effect::$effect,
            accepts: accepts::<$value>,
        },)+];
    };
}

fields! {
    /// Largest size of the headers of a request, in KiB.
    MAX_REQUEST_HEADERS_KB: u32 = "MaxRequestHeadersKB" in ["ServiceDefaults", "ApiGatewayListener"], (1, 22), Tuning;
    /// Consecutive 5xx responses that eject an instance. It takes precedence over `MaxFailures`.
    CONSECUTIVE_5XX: u32 = "Consecutive5xx" in ["PassiveHealthCheck"], (2, 0), Tuning;
    /// Consecutive responses with 502, 503 or 504 that eject an instance.
    CONSECUTIVE_GATEWAY_FAILURE: u32 = "ConsecutiveGatewayFailure" in ["PassiveHealthCheck"], (2, 0), Tuning;
    /// Probability, in percent, that an instance is ejected once it reaches the `ConsecutiveGatewayFailure` threshold.
    ENFORCING_GATEWAY_FAILURE: u32 = "EnforcingConsecutiveGatewayFailure" in ["PassiveHealthCheck"], (2, 0), Tuning;
    /// Default upstream limits for all services behind an API gateway.
    GATEWAY_DEFAULTS: UpstreamLimits = "Defaults" in ["ApiGateway"], (2, 0), Tuning;
    /// Upstream limits for one backend service of an HTTP or TCP route.
    SERVICE_LIMITS: UpstreamLimits = "Limits" in ["HttpService", "TcpService"], (2, 0), Tuning;
    /// The passive health check (outlier detection) settings inside an upstream's limits.
    LIMITS_HEALTH_CHECK: PassiveHealthCheck = "PassiveHealthCheck" in ["UpstreamLimits"], (2, 1), Tuning;
    /// TLS settings that the listeners of an API gateway inherit.
    GATEWAY_TLS: GatewayTlsConfig = "TLS" in ["ApiGateway"], (2, 1), Essential;
    /// A listener's certificate from an SDS server.
    LISTENER_SDS: GatewayTlsSdsConfig = "SDS" in ["ApiGatewayTlsConfiguration"], (2, 0), Essential;
    /// The certificate for the host names of a route.
    SERVICE_TLS: GatewayServiceTlsConfig = "TLS" in ["HttpService", "TcpService"], (2, 0), Essential;
    /// Inverts an HTTP header match, so that it matches the requests that it otherwise would not.
    INVERT: bool as bool = "Invert" in ["HttpHeaderMatch"], (2, 1), Essential;
    /// The ECDH curves that proxies allow for the TLS key exchange.
    ECDH_CURVES: Vec<GoStr> = "ECDHCurves" in ["MeshDirectionalTlsConfig"], (2, 1), Essential;
    /// Turns external authorization on or off for an API gateway or for one rule of an HTTP route.
    EXT_AUTHZ: ExtAuthz = "ExtAuthz" in ["ApiGateway", "HttpFilters"], (2, 1), StoredOnly;
    /// Configures Envoy's external processing filter for one rule of an HTTP route.
    EXT_PROC: Vec<ExtProcFilter> = "ExtProc" in ["HttpFilters"], (2, 1), StoredOnly;
}

/// The `ExtAuthz` setting of a config entry, which turns external authorization on or off for an API gateway or an HTTP route's rule.
#[derive(Wire, Clone, Debug, Default)]
pub struct ExtAuthz {
    enabled: Option<bool>,
}

/// The settings of one Envoy external processing filter, in the `ExtProc` list of an HTTP route's rule.
#[derive(Wire, Clone, Debug, Default)]
pub struct ExtProcFilter {
    stat_prefix: GoStr,
    mode: GoStr,
    overrides: Option<ExtProcOverrides>,
}

#[derive(Wire, Clone, Debug, Default)]
struct ExtProcOverrides {
    processing: Option<ExtProcProcessing>,
    #[wire("GRPCInitialMetadata")]
    grpc_initial_metadata: List<ExtProcMetadata>,
}

#[derive(Wire, Clone, Debug, Default)]
struct ExtProcMetadata {
    key: GoStr,
    value: GoStr,
}

#[derive(Wire, Clone, Debug, Default)]
struct ExtProcProcessing {
    request: Option<ExtProcDirection>,
    response: Option<ExtProcDirection>,
}

#[derive(Wire, Clone, Debug, Default)]
struct ExtProcDirection {
    headers_mode: GoStr,
    body_mode: GoStr,
    trailers_mode: GoStr,
    max_body_bytes: i64,
}

/// Looks up a field added after Consul 1.21 by the Rust name of its struct and its key on the wire.
pub fn find(structure: &str, key: &[u8]) -> Option<&'static NewerField> {
    FIELDS.iter().find(|field| field.key.as_bytes() == key && field.structures.contains(&structure))
}

/// Adds the fields that Consul introduced after 1.21 to a struct's type description. They come last, and are omitted when they are empty.
pub fn extended(shape: StructShape) -> StructShape {
    if !shape.keeps_rest {
        return shape;
    }
    let name = shape.name;
    let own = FIELDS.iter().filter(|field| field.structures.contains(&name));
    own.fold(shape, |shape, field| shape.field(field.key, "", field.shape).omit_empty()).finish()
}

/// Returns true if a field's value is nil or a zero value, and so counts as not set.
///
/// An optional scalar (a pointer in Go) that holds zero does count as set: `Consecutive5xx = 0` differs from the default.
pub fn is_unset(shape: fn() -> Shape, value: &Value) -> bool {
    match (shape(), value) {
        (_, Value::Nil) => true,
        (Shape::Optional(content), Value::List(_) | Value::Map(_)) => is_unset(content, value),
        (Shape::Optional(_), _) => false,
        (Shape::Struct(structure), Value::Map(fields)) => {
            let structure = extended(structure());
            fields.iter().all(|(key, value)| is_unset(shape_at(&structure, key).unwrap_or(Value::shape), value))
        }
        (_, Value::List(items)) => items.is_empty(),
        (_, Value::Map(pairs)) => pairs.is_empty(),
        (_, Value::Str(text)) => text.is_empty(),
        (_, value) => matches!(value, Value::Bool(false) | Value::Int(0) | Value::Uint(0)),
    }
}

fn shape_at(structure: &StructShape, key: &GoStr) -> Option<fn() -> Shape> {
    Some(structure.get(key.to_str()?)?.shape)
}

/// Returns true for a listener with the protocol `http2` or `grpc`, which Consul has since 2.1.
pub fn speaks_http2(listener: &ApiGatewayListener) -> bool {
    matches!(GoStr::from(&listener.protocol).as_bytes(), b"http2" | b"grpc")
}

/// A field that a config entry sets but that Consul 1.21 does not have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UsedField {
    /// The field's path in the config entry, such as `Rules[0].Matches[1].Headers[0].Invert`.
    pub path: String,
    /// The first Consul release series that has the field, or `None` if the field is not listed in [`FIELDS`].
    pub since: Option<Series>,
    /// Whether this config entry field tunes the proxies that proconsul configures, changes their routing or security, or is only stored.
    pub effect: Effect,
}

/// Lists the fields that a config entry sets but that Consul 1.21 does not have.
pub fn used_by(entry: &ConfigEntry) -> Vec<UsedField> {
    let mut used = Vec::new();
    let Shape::OneOf(kinds) = ConfigEntry::shape() else { return used };
    let encoded = match entry {
        ConfigEntry::ProxyDefaults(nested) => to_vec(&***nested),
        other => to_vec(other),
    };
    let fields = encoded.ok().and_then(|encoded| from_slice::<Value>(&encoded).ok());
    if let Some((arm, fields)) = kinds.arm(&entry.kind().to_string()).zip(fields) {
        collect("", arm.shape, &fields, &mut used);
    }
    if let ConfigEntry::ApiGateway(gateway) = entry {
        let newer = gateway.listeners.iter().flatten().enumerate().filter(|(_, listener)| speaks_http2(listener));
        used.extend(newer.map(|(at, listener)| UsedField {
            path: format!("Listeners[{at}].Protocol = {}", listener.protocol),
            since: Some(Series(2, 1)),
            effect: Effect::Essential,
        }));
    }
    used
}

fn collect(path: &str, shape: fn() -> Shape, value: &Value, used: &mut Vec<UsedField>) {
    match (shape(), value) {
        (Shape::Optional(content) | Shape::Nested(content), _) => collect(path, content, value, used),
        (Shape::List(item), Value::List(items)) => {
            items.iter().enumerate().for_each(|(at, one)| collect(&format!("{path}[{at}]"), item, one, used));
        }
        (Shape::Map(item), Value::Map(pairs)) => {
            pairs.iter().for_each(|(key, one)| collect(&format!("{path}[{key}]"), item, one, used));
        }
        (Shape::Struct(structure), Value::Map(fields)) => {
            let (structure, dot) = (structure(), if path.is_empty() { "" } else { "." });
            for (key, value) in fields {
                let (known, newer) = (shape_at(&structure, key), find(structure.name, key));
                let shape = known.or(newer.map(|field| field.shape)).unwrap_or(Value::shape);
                let has_parts = matches!(value, Value::List(_) | Value::Map(_));
                if (known.is_some() && !has_parts) || (known.is_none() && is_unset(shape, value)) {
                    continue;
                }
                let path = format!("{path}{dot}{key}");
                if known.is_none() {
                    let effect = newer.map_or(Effect::StoredOnly, |field| field.effect);
                    used.push(UsedField { path: path.clone(), since: newer.map(|field| field.since), effect });
                }
                collect(&path, shape, value, used);
            }
        }
        _ => {}
    }
}

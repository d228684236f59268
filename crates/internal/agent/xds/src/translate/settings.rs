//! The keys of the opaque `Config` maps of a proxy and of its upstreams.
//!
//! Consul does not validate these maps on registration. Keys match in any letter case, and values are converted weakly, so that
//! `"5000"` is a number. A value that cannot be converted is reported and the key keeps its default; the other keys still count.
use proconsul_entries::loose::{self, Mode};
use proconsul_msgpack::{GoStr, Rest, Value};
use proconsul_structs::{
    __private::entry_fields::{CONSECUTIVE_5XX, CONSECUTIVE_GATEWAY_FAILURE, ENFORCING_GATEWAY_FAILURE},
    GoDuration,
    config_entry::{PassiveHealthCheck, UpstreamLimits},
    proxy::{MeshGatewayMode, Opaque},
};

use super::{Warnings, newer::request_headers_kb};

/// Connect timeout for the application and for upstreams without a discovery chain, unless a key sets another.
pub(crate) const DEFAULT_CONNECT_TIMEOUT_MS: i64 = 5000;

/// The protocol of a service, as far as proxies distinguish protocols.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Protocol {
    /// `tcp`, and every name that is not known.
    #[default]
    Tcp,
    /// `http`.
    Http,
    /// `http2`.
    Http2,
    /// `grpc`.
    Grpc,
}

impl Protocol {
    /// Returns the protocol with this lower-case name.
    pub(crate) fn named(name: &[u8]) -> Self {
        match name {
            b"http" => Self::Http,
            b"http2" => Self::Http2,
            b"grpc" => Self::Grpc,
            _ => Self::Tcp,
        }
    }

    /// Returns whether Envoy handles the traffic as HTTP requests.
    pub(crate) fn is_http(self) -> bool {
        self != Self::Tcp
    }

    /// Returns whether the protocol needs HTTP/2.
    pub(crate) fn is_http2(self) -> bool {
        matches!(self, Self::Http2 | Self::Grpc)
    }
}

/// Reads the keys of one opaque map. Each method takes all spellings of a key, the preferred one first.
pub(crate) struct Keys<'a> {
    pairs: Vec<(&'a GoStr, &'a Value)>,
    warnings: &'a Warnings,
}

impl<'a> Keys<'a> {
    /// Reads `config`, and reports values of the wrong type to `warnings`.
    pub(crate) fn of(config: &'a Opaque, warnings: &'a Warnings) -> Self {
        Self { pairs: config.iter().flatten().collect(), warnings }
    }

    /// Returns a value as it is. A list of one item counts as that item, since HCL makes a list of every block.
    pub(crate) fn value(&self, names: &[&str]) -> Option<&'a Value> {
        let find = |name: &&str| {
            let exact = self.pairs.iter().find(|(key, _)| **key == *name);
            exact.or_else(|| self.pairs.iter().find(|(key, _)| key.eq_ignore_ascii_case(name.as_bytes())))
        };
        match names.iter().find_map(find)?.1 {
            Value::Nil => None,
            Value::List(items) if items.len() == 1 => items.first(),
            value => Some(value),
        }
    }

    /// Returns a text, which is empty if the key is missing.
    pub(crate) fn text(&self, names: &[&str]) -> String {
        let text =
            self.value(names).and_then(|value| self.checked(names, loose::decode::<GoStr>(value, Mode::Weak).ok()));
        text.map(|text| text.to_string()).unwrap_or_default()
    }

    /// Returns an integer.
    pub(crate) fn integer(&self, names: &[&str]) -> Option<i64> {
        let value = self.value(names)?;
        let number = match value.as_str() {
            Some("") => Some(0),
            Some(text) => go_integer(text),
            None => loose::decode(value, Mode::Weak).ok(),
        };
        self.checked(names, number)
    }

    /// Returns a truth value, which is false if the key is missing.
    pub(crate) fn flag(&self, names: &[&str]) -> bool {
        self.value(names).and_then(|value| self.checked(names, loose::decode(value, Mode::Weak).ok())).unwrap_or(false)
    }

    /// Returns a duration, which is written like `"10s"` or as nanoseconds.
    pub(crate) fn duration(&self, names: &[&str]) -> Option<GoDuration> {
        let value = self.value(names)?;
        self.checked(names, loose::decode(value, Mode::Document).ok())
    }

    /// Returns the keys of a nested map.
    pub(crate) fn map(&self, names: &[&str]) -> Option<Self> {
        let pairs = match self.value(names)? {
            Value::Map(pairs) => Some(pairs.iter().map(|(key, value)| (key, value)).collect()),
            _ => None,
        };
        Some(Self { pairs: self.checked(names, pairs)?, warnings: self.warnings })
    }

    fn checked<T>(&self, names: &[&str], converted: Option<T>) -> Option<T> {
        if converted.is_none() {
            let key = names.first().copied().unwrap_or_default();
            self.warnings
                .add(format!("the key {key} of a proxy's or upstream's Config has the wrong type and is ignored"));
        }
        converted
    }
}

/// Parses an integer as Go writes it: with a sign, and with `0x`, `0o`, `0b` or `0` for another base.
pub(crate) fn go_integer(text: &str) -> Option<i64> {
    let (sign, digits) = text.strip_prefix('-').map_or((1, text.strip_prefix('+').unwrap_or(text)), |rest| (-1, rest));
    let (radix, digits) = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, digits.get(2..)?),
        [b'0', b'o' | b'O', ..] => (8, digits.get(2..)?),
        [b'0', b'b' | b'B', ..] => (2, digits.get(2..)?),
        [b'0', _, ..] => (8, digits),
        _ => (10, digits),
    };
    let is_plain = !digits.starts_with(['+', '-']) && !digits.ends_with('_') && !digits.contains("__");
    let is_plain = is_plain && !(radix == 10 && digits.starts_with('_'));
    let magnitude = i128::from_str_radix(&digits.replace('_', ""), radix).ok().filter(|_| is_plain)?;
    i64::try_from(sign * magnitude).ok()
}

/// The keys of a proxy's `Config` that affect its resources. Other keys affect its bootstrap, or only gateways.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ProxySettings {
    /// `protocol`: the protocol of the service behind the proxy.
    pub(crate) protocol: Protocol,
    /// `envoy_public_listener_json`: replaces the public listener, except for TLS and intentions.
    pub(crate) public_listener_json: String,
    /// `envoy_listener_tracing_json`: replaces the tracing of HTTP connection managers.
    pub(crate) listener_tracing_json: String,
    /// `envoy_local_cluster_json`: replaces the application's cluster.
    pub(crate) local_cluster_json: String,
    /// `local_connect_timeout_ms`, or its default.
    pub(crate) local_connect_timeout_ms: i64,
    /// `local_request_timeout_ms`; 0 turns the timeout off.
    pub(crate) local_request_timeout_ms: Option<i64>,
    /// `local_idle_timeout_ms`; 0 turns the timeout off.
    pub(crate) local_idle_timeout_ms: Option<i64>,
    /// `bind_address`: where inbound listeners bind, if not at the registered address.
    pub(crate) bind_address: String,
    /// `bind_port`: where the public listener binds, if not at the registered port.
    pub(crate) bind_port: Option<i64>,
    /// `max_inbound_connections`, if it is positive.
    pub(crate) max_inbound_connections: Option<i64>,
    /// `balance_inbound_connections`.
    pub(crate) balances_inbound_exactly: bool,
    /// `xds_fetch_timeout_ms`: how long Envoy waits for first endpoints and routes; 0 is for ever.
    pub(crate) fetch_timeout_ms: Option<i64>,
    /// `max_request_headers_kb`, for all HTTP listeners of the proxy.
    pub(crate) max_request_headers_kb: Option<u32>,
}

impl ProxySettings {
    /// Reads a proxy's `Config`.
    pub(crate) fn read(config: &Opaque, warnings: &Warnings) -> Self {
        let keys = Keys::of(config, warnings);
        let positive = |name| keys.integer(&[name]).filter(|number| *number > 0);
        Self {
            protocol: Protocol::named(keys.text(&["protocol"]).to_lowercase().as_bytes()),
            public_listener_json: keys.text(&["envoy_public_listener_json"]),
            listener_tracing_json: keys.text(&["envoy_listener_tracing_json"]),
            local_cluster_json: keys.text(&["envoy_local_cluster_json"]),
            local_connect_timeout_ms: positive("local_connect_timeout_ms").unwrap_or(DEFAULT_CONNECT_TIMEOUT_MS),
            local_request_timeout_ms: keys.integer(&["local_request_timeout_ms"]),
            local_idle_timeout_ms: keys.integer(&["local_idle_timeout_ms"]),
            bind_address: keys.text(&["bind_address"]),
            bind_port: keys.integer(&["bind_port"]).filter(|port| *port != 0),
            max_inbound_connections: positive("max_inbound_connections"),
            balances_inbound_exactly: is_exact_balance(
                &keys,
                &["balance_inbound_connections", "balanceinboundconnections"],
            ),
            fetch_timeout_ms: keys.integer(&["xds_fetch_timeout_ms"]).filter(|timeout| *timeout >= 0),
            max_request_headers_kb: request_headers_kb(keys.integer(&["max_request_headers_kb"]), warnings),
        }
    }
}

/// The keys of an upstream's `Config`, into which the `UpstreamConfig` of `service-defaults` is merged.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct UpstreamSettings {
    /// `protocol`; `None`: the discovery chain or the peer decides.
    pub(crate) protocol: Option<Protocol>,
    /// `envoy_listener_json`: replaces the upstream's listener.
    pub(crate) listener_json: String,
    /// `envoy_cluster_json`: replaces the upstream's cluster, except for TLS.
    pub(crate) cluster_json: String,
    /// `connect_timeout_ms`, if it is positive.
    pub(crate) connect_timeout_ms: Option<i64>,
    /// `limits`: circuit breakers.
    pub(crate) limits: Option<UpstreamLimits>,
    /// `passive_health_check`: outlier detection.
    pub(crate) passive_health_check: Option<PassiveHealthCheck>,
    /// `mesh_gateway.mode`.
    pub(crate) mesh_gateway_mode: MeshGatewayMode,
    /// `balance_outbound_connections`.
    pub(crate) balances_outbound_exactly: bool,
}

impl UpstreamSettings {
    /// Reads an upstream's `Config`.
    pub(crate) fn read(config: &Opaque, warnings: &Warnings) -> Self {
        let keys = Keys::of(config, warnings);
        let protocol = keys.text(&["protocol"]).to_lowercase();
        let limit_keys = keys.map(&["limits"]);
        let check_in =
            |keys: &Keys<'_>| keys.map(&["passive_health_check", "passivehealthcheck"]).as_ref().map(health_check);
        let mode = keys.map(&["mesh_gateway", "meshgateway"]).map(|gateway| gateway.text(&["mode"]));
        Self {
            protocol: (!protocol.is_empty()).then(|| Protocol::named(protocol.as_bytes())),
            listener_json: keys.text(&["envoy_listener_json", "envoylistenerjson"]),
            cluster_json: keys.text(&["envoy_cluster_json", "envoyclusterjson"]),
            connect_timeout_ms: keys
                .integer(&["connect_timeout_ms", "connecttimeoutms"])
                .filter(|timeout| *timeout > 0),
            limits: limit_keys.as_ref().map(limits),
            passive_health_check: check_in(&keys).or_else(|| check_in(limit_keys.as_ref()?)),
            mesh_gateway_mode: GoStr::from(mode.unwrap_or_default()).into(),
            balances_outbound_exactly: is_exact_balance(
                &keys,
                &["balance_outbound_connections", "balanceoutboundconnections"],
            ),
        }
    }
}

fn limits(keys: &Keys<'_>) -> UpstreamLimits {
    UpstreamLimits {
        max_connections: keys.integer(&["max_connections", "maxconnections"]),
        max_pending_requests: keys.integer(&["max_pending_requests", "maxpendingrequests"]),
        max_concurrent_requests: keys.integer(&["max_concurrent_requests", "maxconcurrentrequests"]),
        ..Default::default()
    }
}

fn health_check(keys: &Keys<'_>) -> PassiveHealthCheck {
    let count = |names: &[&str]| keys.integer(names).map(|number| number as u32);
    let mut rest = Rest::new();
    for (key, names) in [
        (CONSECUTIVE_5XX, ["consecutive_5xx", "consecutive5xx"]),
        (CONSECUTIVE_GATEWAY_FAILURE, ["consecutive_gateway_failure", "consecutivegatewayfailure"]),
        (ENFORCING_GATEWAY_FAILURE, ["enforcing_consecutive_gateway_failure", "enforcingconsecutivegatewayfailure"]),
    ] {
        key.set(&mut rest, count(&names));
    }
    PassiveHealthCheck {
        interval: keys.duration(&["interval"]).unwrap_or_default(),
        max_failures: count(&["max_failures", "maxfailures"]).unwrap_or(0),
        enforcing_consecutive_5xx: count(&["enforcing_consecutive_5xx", "enforcingconsecutive5xx"]),
        max_ejection_percent: count(&["max_ejection_percent", "maxejectionpercent"]),
        base_ejection_time: keys.duration(&["base_ejection_time", "baseejectiontime"]),
        rest,
    }
}

fn is_exact_balance(keys: &Keys<'_>, names: &[&str]) -> bool {
    let balance = keys.text(names);
    if !matches!(balance.as_str(), "" | "exact_balance") {
        keys.warnings.add(format!("the connection balance {balance:?} is ignored: only \"exact_balance\" is known"));
    }
    balance == "exact_balance"
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn config(pairs: Vec<(&str, Value)>) -> Opaque {
        Some(pairs.into_iter().map(|(key, value)| (key.into(), value)).collect())
    }

    fn text(text: &str) -> Value {
        Value::Str(text.into())
    }

    #[test]
    fn a_value_of_the_wrong_type_costs_only_its_own_key() {
        let warnings = Warnings::default();
        let pairs = vec![
            ("Protocol", text("HTTP2")),
            ("bind_port", text("many")),
            ("local_request_timeout_ms", text("0")),
            ("max_inbound_connections", Value::F64(7.0)),
        ];
        let expected = ProxySettings {
            protocol: Protocol::Http2,
            local_connect_timeout_ms: 5000,
            local_request_timeout_ms: Some(0),
            max_inbound_connections: Some(7),
            ..Default::default()
        };
        assert_eq!(ProxySettings::read(&config(pairs), &warnings), expected);
        assert!(matches!(warnings.into_vec().as_slice(), [one] if one.contains("bind_port")));
    }

    #[test]
    fn blocks_of_hcl_and_structures_of_central_configuration_read_alike() {
        let block = |pairs: [(&str, Value); 2]| Value::Map(pairs.map(|(key, value)| (key.into(), value)).into());
        let hcl = Value::List(vec![block([("interval", text("2s")), ("max_failures", text("3"))])]);
        let central = block([("Interval", Value::Int(2_000_000_000)), ("MaxFailures", Value::Uint(3))]);
        for value in [hcl, central] {
            let settings = UpstreamSettings::read(&config(vec![("passive_health_check", value)]), &Warnings::default());
            let check = settings.passive_health_check.unwrap();
            assert_eq!((check.interval, check.max_failures), (GoDuration(2_000_000_000), 3));
        }
    }

    #[test]
    fn integers_take_their_base_from_the_prefix() {
        let valid =
            [("0", 0), ("0660", 0o660), ("0o660", 0o660), ("0x1F", 31), ("0b11", 3), ("-12", -12), ("1_000", 1000)];
        for (text, number) in valid {
            assert_eq!(go_integer(text), Some(number), "{text}");
        }
        for text in ["", "-", "0x", "08", "1.5", "--1", "0x-1", "_1", "1_", "9223372036854775808"] {
            assert_eq!(go_integer(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn integers_survive_printing_and_no_text_panics(number: i64, text in "[-+_0-9a-fox\u{e9}]{0,45}") {
            prop_assert_eq!(go_integer(&number.to_string()), Some(number));
            let _ = go_integer(&text);
        }
    }
}

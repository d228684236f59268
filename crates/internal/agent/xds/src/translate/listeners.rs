//! Listeners, their filter chains, and the filters that have no settings.
use proconsul_envoy::{
    core::{Address, TrafficDirection, TransportSocket},
    listener::{
        Filter, FilterChain, FilterChainMatch, Listener, ListenerFilter, filter,
        listener::{ConnectionBalanceConfig, connection_balance_config},
        listener_filter,
    },
    listener_filters::{
        http_inspector::v3::HttpInspector, original_dst::v3::OriginalDst, tls_inspector::v3::TlsInspector,
    },
    pack,
};
use proconsul_structs::proxy::Upstream;
use prost_types::Any;

use super::{
    Context,
    settings::go_integer,
    values::{pipe_address, socket_address},
};

impl Context<'_> {
    /// A listener on a TCP port, without filter chains. An empty `host` means 127.0.0.1.
    ///
    /// Its name is `name:host:port`. Envoy cannot move a listener, so another address has to give another name.
    pub(crate) fn listener(&self, name: &str, host: &str, port: i64, direction: TrafficDirection) -> Listener {
        let host = if host.is_empty() { "127.0.0.1" } else { host };
        self.listener_at(format!("{name}:{host}:{port}"), socket_address(host, port), direction)
    }

    /// An outbound listener at the port or Unix socket of an upstream, without filter chains.
    pub(crate) fn upstream_listener(&self, name: &str, upstream: &Upstream) -> Listener {
        let direction = TrafficDirection::Outbound;
        if upstream.local_bind_port != 0 || upstream.local_bind_socket_path.is_empty() {
            return self.listener(
                name,
                &upstream.local_bind_address.to_str_lossy(),
                upstream.local_bind_port,
                direction,
            );
        }
        let path = upstream.local_bind_socket_path.to_str_lossy();
        let mode = go_integer(&upstream.local_bind_socket_mode.to_str_lossy()).and_then(|mode| mode.try_into().ok());
        self.listener_at(format!("{name}:{path}"), Some(pipe_address(&path, mode.unwrap_or(0))), direction)
    }

    fn listener_at(&self, name: String, address: Option<Address>, direction: TrafficDirection) -> Listener {
        let access_log = self.listener_logs.clone();
        Listener { name, address, access_log, traffic_direction: direction.into(), ..Default::default() }
    }
}

/// Spreads a listener's connections evenly over Envoy's worker threads, if `is_wanted`.
pub(crate) fn exact_balance(is_wanted: bool) -> Option<ConnectionBalanceConfig> {
    let exact = connection_balance_config::BalanceType::ExactBalance(Default::default());
    is_wanted.then_some(ConnectionBalanceConfig { balance_type: Some(exact) })
}

/// A filter chain. Without `matching` it takes every connection, and without `tls` it leaves the bytes as they are.
pub(crate) fn filter_chain(
    matching: Option<FilterChainMatch>,
    filters: Vec<Filter>,
    tls: Option<TransportSocket>,
) -> FilterChain {
    FilterChain { filter_chain_match: matching, filters, transport_socket: tls, ..Default::default() }
}

/// Matches connections by SNI. The listener needs the [`tls_inspector`].
pub(crate) fn matching_sni(server_names: Vec<String>) -> FilterChainMatch {
    FilterChainMatch { server_names, ..Default::default() }
}

/// A network filter.
pub(crate) fn network_filter(name: &str, config: Any) -> Filter {
    Filter { name: name.to_owned(), config_type: Some(filter::ConfigType::TypedConfig(config)) }
}

/// The listener filter that reads the SNI of a connection.
pub(crate) fn tls_inspector() -> ListenerFilter {
    listener_filter("envoy.filters.listener.tls_inspector", pack(&TlsInspector::default()))
}

/// The listener filter that detects the HTTP version of a connection.
pub(crate) fn http_inspector() -> ListenerFilter {
    listener_filter("envoy.filters.listener.http_inspector", pack(&HttpInspector::default()))
}

/// The listener filter that restores the address that a connection had before it was redirected to Envoy.
pub(crate) fn original_destination() -> ListenerFilter {
    listener_filter("envoy.filters.listener.original_dst", pack(&OriginalDst::default()))
}

fn listener_filter(name: &str, config: Any) -> ListenerFilter {
    let config_type = Some(listener_filter::ConfigType::TypedConfig(config));
    ListenerFilter { name: name.to_owned(), config_type, ..Default::default() }
}

//! Settings of a client's HTTP/2 connections.
use std::{fmt, sync::Arc, time::Duration};

use http::{
    HeaderValue,
    uri::{Authority, Scheme},
};
use proconsul_http2::client::{Config, Session};

use super::HealthCaller;
use crate::{
    Peer,
    liveness::{PING_INTERVAL_MAX, SILENCE, Timing, now},
};

/// Largest window that HTTP/2 allows.
const WINDOW_BYTES_MAX: u32 = (1 << 31) - 1;
/// The default of [`Http2Settings::stream_window_bytes`]. With less, bidirectional streams through HAProxy can deadlock.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;
/// Longest time of the keepalive. It stands for "never", and keeps sums of times from overflowing.
const KEEPALIVE_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// The default of [`Http2Settings::keepalive_timeout`].
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(40);
/// Longest silence before one of the quick probes of another gRPC server. So a call causes three: after 250, 750 and 1,750 ms. Tomcat
/// closes a connection after about ten `SETTINGS` frames without data between them.
const QUICK_PROBE_SILENCE_MAX: Duration = Duration::from_secs(1);

/// Returns `:scheme` and `:authority` of the requests to a server.
pub type Origin = Arc<dyn Fn(&Peer) -> (Scheme, Authority) + Send + Sync>;

/// Settings of the connections of a channel from [`Router::grpc`](crate::Router::grpc). A value outside of HTTP/2's range is clamped.
#[derive(Clone)]
#[non_exhaustive]
pub struct Http2Settings {
    /// Bytes of a response that may arrive before they are read. The default is 2 MiB.
    pub stream_window_bytes: u32,
    /// The same for a whole connection. The default, HTTP/2's largest window, is no limit, so an unread stream stops no other.
    pub connection_window_bytes: u32,
    /// Stream windows grow with the link up to 16 MiB, and shrink to 256 KiB while a connection has 64 MiB unread.
    /// This is the default. The windows are fixed anyway if one of the two sizes above is changed.
    pub adapts_windows: bool,
    /// Calls on one connection, unless the server allows fewer. A further call opens another connection. The default is 2,000.
    pub streams_max: usize,
    /// Connections to one server. Further calls share them, and wait only at the server's own limit of streams. The default is 32.
    pub connections_max: usize,
    /// Size of the largest frame that the server may send. The default is 16 KiB.
    pub frame_bytes_max: u32,
    /// Size of the largest headers or trailers of a response. The default is 1 MiB, because a status may repeat its request.
    pub header_list_bytes_max: u32,
    /// Longest silence of a server with calls in flight before it is probed. The default is 8 s. A probe is a SETTINGS frame, which a
    /// server has to acknowledge, and which gRPC's limit on pings does not count.
    pub keepalive_interval: Duration,
    /// Silence after a probe at which the connection is closed. The default is 40 s, and it grows with the measured round trip.
    pub keepalive_timeout: Duration,
    /// A connection without calls is probed too, and stays open.
    pub keepalive_while_idle: bool,
    /// The keepalive applies to every server, as it also does if one of its three settings is changed. By default it applies only to the
    /// servers of `proconsul-rpc`. Any other server gets three probes after each call, and its silence closes no connection.
    pub keepalive_for_all_servers: bool,
    /// With several servers of `proconsul-rpc`, calls avoid those whose `grpc.health.v1` service reports `NOT_SERVING`. This is the default.
    pub watches_health: bool,
    /// With `watches_health`, every other gRPC server is watched too, and a server whose watch fails is avoided (gRFC A17).
    pub watches_health_of_all_servers: bool,
    /// Makes the calls of health watches.
    pub(crate) health_caller: Option<HealthCaller>,
    /// Dropping a response cancels the rest of its request. By default a stream of requests goes on until it ends.
    pub cancels_upload_with_response: bool,
    /// A request whose URI has an authority is sent with it, in place of the authority of [`origin`](Self::origin).
    pub keeps_request_authority: bool,
    /// Time limit of a new connection, up to the server's first frame. The default is 15 s.
    pub connect_timeout: Duration,
    /// Text in front of this library's own `user-agent`.
    pub user_agent: Option<HeaderValue>,
    /// The default is `http` and the server's address.
    pub origin: Option<Origin>,
    /// The value of `keepalive_timeout` that its user has not changed.
    pub(crate) default_keepalive_timeout: Duration,
    /// Silence after a new call before the first probe.
    pub(crate) first_probe: Duration,
    /// The servers are Consul's, or stand in for them. They bear any number of probes and resets.
    pub(crate) is_consul_port: bool,
}

impl Default for Http2Settings {
    fn default() -> Self {
        Self {
            stream_window_bytes: STREAM_WINDOW_BYTES,
            connection_window_bytes: WINDOW_BYTES_MAX,
            adapts_windows: true,
            streams_max: 2000,
            connections_max: 32,
            frame_bytes_max: 16 << 10,
            header_list_bytes_max: 1 << 20,
            keepalive_interval: PING_INTERVAL_MAX,
            keepalive_timeout: KEEPALIVE_TIMEOUT,
            keepalive_while_idle: false,
            keepalive_for_all_servers: false,
            watches_health: true,
            watches_health_of_all_servers: false,
            health_caller: None,
            cancels_upload_with_response: false,
            keeps_request_authority: false,
            connect_timeout: crate::pool::CONNECT_TIMEOUT,
            user_agent: None,
            origin: None,
            default_keepalive_timeout: KEEPALIVE_TIMEOUT,
            first_probe: SILENCE,
            is_consul_port: false,
        }
    }
}

impl Http2Settings {
    /// Returns the settings for Consul's servers: one connection, on which each forwarded stream has its own back pressure. Their
    /// `keepalive_timeout` includes the silence before the ping.
    pub(crate) fn for_consul() -> Self {
        Self {
            connections_max: 1,
            keepalive_interval: Duration::from_secs(5),
            watches_health: false,
            cancels_upload_with_response: true,
            keeps_request_authority: true,
            is_consul_port: true,
            ..Self::default()
        }
    }

    /// Begins a connection.
    pub(crate) fn session(&self) -> Session {
        let config = self.config();
        let has_defaults = (config.stream_window, config.connection_window) == (STREAM_WINDOW_BYTES, WINDOW_BYTES_MAX);
        if self.adapts_windows && has_defaults { Session::adaptive(config, now) } else { Session::new(config) }
    }

    fn config(&self) -> Config {
        Config {
            stream_window: self.stream_window_bytes.clamp(1, WINDOW_BYTES_MAX),
            connection_window: self.connection_window_bytes.clamp(1, WINDOW_BYTES_MAX),
            frame_bytes_max: self.frame_bytes_max.clamp(1 << 14, (1 << 24) - 1),
            header_bytes_max: self.header_list_bytes_max,
        }
    }

    /// Returns the times of the probes. `is_known`: the server is Consul's or has announced itself as `proconsul-rpc`'s.
    pub(crate) fn timing(&self, is_known: bool) -> Timing {
        let has_keepalive = is_known
            || self.keepalive_for_all_servers
            || self.keepalive_while_idle
            || (self.keepalive_interval, self.keepalive_timeout) != (PING_INTERVAL_MAX, self.default_keepalive_timeout);
        Timing {
            first_ping: self.first_probe,
            doubles_up_to: if is_known { Duration::MAX } else { QUICK_PROBE_SILENCE_MAX },
            interval_max: if has_keepalive {
                self.keepalive_interval.clamp(SILENCE, KEEPALIVE_MAX)
            } else {
                KEEPALIVE_MAX
            },
            keepalive_timeout: has_keepalive.then(|| self.keepalive_timeout.min(KEEPALIVE_MAX)),
            counts_whole_silence: self.is_consul_port,
            ..Timing::DEFAULT
        }
    }
}

/// The settings that only `proconsul-rpc` chooses.
pub trait Http2SettingsExt {
    /// Returns the defaults with another keepalive timeout, which like the default one applies only to the servers of `proconsul-rpc`.
    fn with_default_keepalive_timeout(timeout: Duration) -> Self;

    /// Sets the function that makes the calls of health watches.
    fn set_health_caller(&mut self, caller: HealthCaller);
}

impl Http2SettingsExt for Http2Settings {
    fn with_default_keepalive_timeout(timeout: Duration) -> Self {
        Self { keepalive_timeout: timeout, default_keepalive_timeout: timeout, ..Self::default() }
    }

    fn set_health_caller(&mut self, caller: HealthCaller) {
        self.health_caller = Some(caller);
    }
}

impl fmt::Debug for Http2Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Http2Settings").field("streams_max", &self.streams_max).finish_non_exhaustive()
    }
}

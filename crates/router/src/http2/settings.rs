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
/// Upper limit for the keepalive's durations. It stands for "never", and keeps sums of times from overflowing.
const KEEPALIVE_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// The default of [`Http2Settings::keepalive_timeout`].
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(40);
/// Limits the liveness probes (`SETTINGS` frames) that are sent to a third-party gRPC server while a call waits for its response.
///
/// Their interval doubles only up to this value, so a call causes at most three probes, after 250, 750 and 1,750 ms, unless the user has
/// turned the keepalive on.
///
/// Their number must be small, because Tomcat closes a connection after about ten `SETTINGS` frames without data between them.
const QUICK_PROBE_SILENCE_MAX: Duration = Duration::from_secs(1);

/// Returns `:scheme` and `:authority` of the requests to a server.
pub type Origin = Arc<dyn Fn(&Peer) -> (Scheme, Authority) + Send + Sync>;

/// Settings of the connections of a channel from [`Router::grpc`](crate::Router::grpc). A value outside of HTTP/2's range is clamped.
#[derive(Clone)]
#[non_exhaustive]
pub struct Http2Settings {
    /// The flow-control window of a stream: how many bytes of a response may arrive before the caller reads them. The default is 2 MiB.
    pub stream_window_bytes: u32,
    /// The flow-control window of a whole connection. The default is HTTP/2's maximum, so that an unread stream never blocks other streams.
    pub connection_window_bytes: u32,
    /// Adapts the stream windows to the link. They grow up to 16 MiB, and shrink to 256 KiB while a connection has 64 MiB of unread data.
    ///
    /// This is on by default. It has no effect if `stream_window_bytes` or `connection_window_bytes` is changed.
    pub adapts_windows: bool,
    /// Maximum number of concurrent calls on one connection, unless the server allows fewer. A further call opens another connection. The
    /// default is 2,000.
    pub streams_max: usize,
    /// Maximum number of connections to one server. Beyond it, calls share these connections regardless of `streams_max`, and wait only at
    /// the server's own limit of streams. The default is 32.
    pub connections_max: usize,
    /// Size of the largest frame that the server may send. The default is 16 KiB.
    pub frame_bytes_max: u32,
    /// Maximum size of a response's headers or trailers. The default is 1 MiB, because an error status may quote the whole request.
    pub header_list_bytes_max: u32,
    /// A server with calls in flight is probed at the latest after it has sent nothing for this long. The default is 8 s.
    ///
    /// A probe is a SETTINGS frame. A server has to acknowledge it, and it does not count towards gRPC's limit on pings.
    pub keepalive_interval: Duration,
    /// The connection is closed if the server sends nothing for this long after a probe. The default is 40 s. A margin that follows the
    /// measured round-trip time is added.
    pub keepalive_timeout: Duration,
    /// Probes a connection even while it has no calls, and keeps it open.
    pub keepalive_while_idle: bool,
    /// Turns the keepalive on for every gRPC server. Changing `keepalive_interval`, `keepalive_timeout` or `keepalive_while_idle` has the
    /// same effect.
    ///
    /// By default, the keepalive applies only to `proconsul-rpc` servers. Any other server gets at most three liveness probes (`SETTINGS`
    /// frames) after each call, and its connection is not closed if it fails to acknowledge them.
    pub keepalive_for_all_servers: bool,
    /// Makes calls avoid a `proconsul-rpc` server whose `grpc.health.v1` service reports `NOT_SERVING`, if there are several servers. This
    /// is on by default.
    pub watches_health: bool,
    /// Makes `watches_health` also check the `grpc.health.v1` status of servers that are not built with `proconsul-rpc`. Calls then also
    /// avoid a server whose health `Watch` call fails, as in gRFC A17.
    pub watches_health_of_all_servers: bool,
    /// A function that sends the requests of health watches, so that it can add headers such as a token.
    pub(crate) health_caller: Option<HealthCaller>,
    /// Dropping a response cancels the rest of its request. By default a stream of requests goes on until it ends.
    pub cancels_upload_with_response: bool,
    /// If true, a request whose URI has an authority is sent with that `:authority`, instead of the authority from
    /// [`origin`](Self::origin).
    pub keeps_request_authority: bool,
    /// Time limit of a new connection, up to the server's first frame. The default is 15 s.
    pub connect_timeout: Duration,
    /// Text in front of this library's own `user-agent`.
    pub user_agent: Option<HeaderValue>,
    /// Chooses the `:scheme` and `:authority` of the requests to a server. The default is `http` and the server's address.
    pub origin: Option<Origin>,
    /// The default of `keepalive_timeout`. It is compared with that field to find out whether the user has changed the timeout.
    pub(crate) default_keepalive_timeout: Duration,
    /// After a new call begins, the first keepalive probe is sent once the server has sent nothing for this long.
    pub(crate) first_probe: Duration,
    /// The servers are Consul's, or are compatible with them. Such servers tolerate any number of keepalive `SETTINGS` frames and stream
    /// resets.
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
    /// Returns the settings for Consul's servers.
    ///
    /// They use one connection, on which each forwarded stream has separate backpressure. With these settings, `keepalive_timeout` is
    /// counted from the last bytes that the server sent, and not from the keepalive probe.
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

    /// Creates the HTTP/2 protocol state for a new connection.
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

    /// Returns the timing of the keepalive probes. `is_known` says that the server is Consul's, or has identified itself as a
    /// `proconsul-rpc` server.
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
    /// Returns the default settings, with `timeout` as the default of `keepalive_timeout`.
    ///
    /// Setting that field directly would count as a user's request to use the keepalive with third-party gRPC servers too. This function
    /// leaves the keepalive off for them.
    fn with_default_keepalive_timeout(timeout: Duration) -> Self;

    /// Sets the function that sends the gRPC health `Watch` requests, so that it can add headers such as a token.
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

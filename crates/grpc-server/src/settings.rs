//! The settings of a server's gRPC connections, such as keepalive, windows and limits. Consul's ports use fixed values,
//! and other programs can change the defaults.
use std::time::Duration;

use proconsul_types::GrpcListener;

use crate::{
    CLIENT_PING_MIN, CLIENT_PING_MIN_AT_REST, EXTERNAL_KEEPALIVE_TIMEOUT, EXTERNAL_STREAMS_MAX, HEADER_LIST_BYTES_MAX,
    INTERNAL_STREAMS_MAX, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, UNFINISHED_BYTES_MAX,
    http2::{
        APPLICATION_UNREAD_BYTES_MAX, APPLICATION_WINDOW_BYTES, INITIAL_WINDOW_BYTES, RECEIVE_WINDOW_BYTES,
        WINDOW_BYTES_MAX,
    },
    rules::Rules,
};

/// Shortest keepalive interval and connection age, so that no setting floods clients with pings or reconnections.
const PERIOD_MIN: Duration = Duration::from_millis(100);
/// The longest period that is stored: a century. Longer times also mean "never", and could overflow an `Instant`.
const PERIOD_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);
/// Default keepalive interval of a server. Source: gRFC A8.
const DEFAULT_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2 * 60 * 60);

/// The settings of a server's gRPC connections. A value outside its documented range is clamped to that range.
///
/// ```
/// # use proconsul_grpc_server::GrpcServerSettings;
/// use std::time::Duration;
///
/// let settings = GrpcServerSettings::default()
///     .keepalive(Duration::from_secs(60), Duration::from_secs(10))
///     .min_client_ping_interval(Duration::from_secs(10));
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct GrpcServerSettings {
    pub(crate) rules: &'static Rules,
    pub(crate) keepalive_interval: Duration,
    pub(crate) keepalive_timeout: Duration,
    client_ping_min: Duration,
    permits_idle_pings: bool,
    pub(crate) stream_window: u32,
    /// If true, the streams' windows grow beyond `stream_window` when the link needs it.
    pub(crate) adapts_windows: bool,
    pub(crate) connection_window: u32,
    /// The limit on concurrent streams. `None` selects the listener's default.
    streams_max: Option<u32>,
    /// The limit on a request message. With `None`, only each service's own decoder has a limit.
    pub(crate) message_bytes_max: Option<usize>,
    pub(crate) header_bytes_max: u32,
    pub(crate) age_max: Option<Duration>,
    pub(crate) age_grace: Option<Duration>,
    pub(crate) idle_max: Option<Duration>,
    /// When a connection has more unread request bytes than this, a call gets no window until its handler begins to
    /// read.
    pub(crate) unread_bytes_max: u32,
}

impl Default for GrpcServerSettings {
    fn default() -> Self {
        Self {
            rules: &Rules::APPLICATION,
            keepalive_interval: DEFAULT_KEEPALIVE_INTERVAL,
            keepalive_timeout: EXTERNAL_KEEPALIVE_TIMEOUT,
            client_ping_min: Duration::ZERO,
            permits_idle_pings: true,
            stream_window: RECEIVE_WINDOW_BYTES,
            adapts_windows: true,
            connection_window: APPLICATION_WINDOW_BYTES,
            streams_max: None,
            message_bytes_max: None,
            header_bytes_max: HEADER_LIST_BYTES_MAX,
            age_max: None,
            age_grace: None,
            idle_max: None,
            unread_bytes_max: APPLICATION_UNREAD_BYTES_MAX,
        }
    }
}

impl GrpcServerSettings {
    /// Pings a client that has been silent for `interval`, and closes its connection if it stays silent for `timeout`.
    ///
    /// A client that is still reading a backlog of responses does not count as silent. The defaults are gRPC's: 2 hours
    /// and 20 s. Both values are at least 100 ms. An interval of `Duration::MAX` turns the pings off; TCP keepalive
    /// still detects a host that has disappeared.
    ///
    /// ```
    /// # use proconsul_grpc_server::GrpcServerSettings;
    /// # use std::time::Duration;
    /// let settings = GrpcServerSettings::default().keepalive(Duration::from_secs(60), Duration::from_secs(10));
    /// ```
    pub fn keepalive(self, interval: Duration, timeout: Duration) -> Self {
        let [keepalive_interval, keepalive_timeout] =
            [interval, timeout].map(|time| time.clamp(PERIOD_MIN, PERIOD_MAX));
        Self { keepalive_interval, keepalive_timeout, ..self }
    }

    /// Enforces a minimum time between a client's pings, as in gRFC A8.
    ///
    /// The third early ping without a response in between closes the connection with `too_many_pings`. By default there
    /// is no minimum, and only a flood of 1,000 pings a second closes the connection.
    ///
    /// ```
    /// # use proconsul_grpc_server::GrpcServerSettings;
    /// # use std::time::Duration;
    /// let settings = GrpcServerSettings::default().min_client_ping_interval(Duration::from_secs(10));
    /// ```
    pub fn min_client_ping_interval(self, interval: Duration) -> Self {
        Self { client_ping_min: interval, ..self }
    }

    /// With `false`, a client without calls may ping only every two hours. The default is `true`.
    ///
    /// ```
    /// # use proconsul_grpc_server::GrpcServerSettings;
    /// let settings = GrpcServerSettings::default().permit_pings_without_calls(false);
    /// ```
    pub fn permit_pings_without_calls(self, permit: bool) -> Self {
        Self { permits_idle_pings: permit, ..self }
    }

    /// Sets each stream's flow-control window: the request bytes that a client may send before the handler reads them.
    ///
    /// The range is 64 KiB to 64 MiB. By default the window starts at 1 MiB, and grows up to 16 MiB if the link needs
    /// it. A window that you set never grows.
    ///
    /// Windows shrink to as little as 65 KiB while a connection has 16 MiB unread, or the server is short of memory. At
    /// the server's memory limit, a request may get no window until its handler begins to read it.
    ///
    /// ```
    /// # use proconsul_grpc_server::GrpcServerSettings;
    /// let settings = GrpcServerSettings::default().stream_window(4 << 20);
    /// ```
    pub fn stream_window(self, bytes: u32) -> Self {
        Self { stream_window: bytes.clamp(INITIAL_WINDOW_BYTES, WINDOW_BYTES_MAX), adapts_windows: false, ..self }
    }

    /// Sets the connection's flow-control window: the request bytes that may be in flight on one connection.
    ///
    /// The range is 64 KiB to 64 MiB, and the default is 16 MiB. Bytes stop counting as soon as they arrive, so a
    /// request that is not read does not block other requests.
    ///
    /// ```
    /// # use proconsul_grpc_server::GrpcServerSettings;
    /// let settings = GrpcServerSettings::default().connection_window(32 << 20);
    /// ```
    pub fn connection_window(self, bytes: u32) -> Self {
        Self { connection_window: bytes.clamp(INITIAL_WINDOW_BYTES + 1, WINDOW_BYTES_MAX), ..self }
    }

    /// Sets the number of concurrent calls of one connection: 1 to 65,536. The default is 65,536, and 2,048 on the external listener.
    ///
    /// ```
    /// # use proconsul_grpc_server::GrpcServerSettings;
    /// let settings = GrpcServerSettings::default().max_concurrent_streams(1000);
    /// ```
    pub fn max_concurrent_streams(self, streams: u32) -> Self {
        Self { streams_max: Some(streams.clamp(1, INTERNAL_STREAMS_MAX)), ..self }
    }

    /// Limits the size of a request message on the wire, for all services. A larger message fails with
    /// `RESOURCE_EXHAUSTED`.
    ///
    /// The limit can be at most 256 MiB. Each generated service also has its own limit of 4 MiB, which only its
    /// `max_decoding_message_size` raises. A request in `grpc-web-text` counts as one message, at its decoded size.
    ///
    /// ```
    /// # use proconsul_grpc_server::GrpcServerSettings;
    /// let settings = GrpcServerSettings::default().max_request_message_size(1 << 20);
    /// ```
    pub fn max_request_message_size(self, bytes: usize) -> Self {
        Self { message_bytes_max: Some(bytes.min(UNFINISHED_BYTES_MAX)), ..self }
    }

    /// Limits the size of a request's headers and metadata, in bytes. The range is 1 KiB to 1 MiB, which is the
    /// default.
    ///
    /// ```
    /// # use proconsul_grpc_server::GrpcServerSettings;
    /// let settings = GrpcServerSettings::default().max_header_list_size(16 << 10);
    /// ```
    pub fn max_header_list_size(self, bytes: u32) -> Self {
        Self { header_bytes_max: bytes.clamp(1024, HEADER_LIST_BYTES_MAX), ..self }
    }

    /// Asks a client to reconnect, with a `GOAWAY`, when its connection reaches this age. Calls in progress continue.
    ///
    /// The age is at least 100 ms. It varies randomly by 10 % for each connection, so that clients do not all reconnect
    /// at once. By default there is no limit.
    ///
    /// ```
    /// # use proconsul_grpc_server::GrpcServerSettings;
    /// # use std::time::Duration;
    /// let settings = GrpcServerSettings::default().max_connection_age(Duration::from_secs(1800));
    /// ```
    pub fn max_connection_age(self, age: Duration) -> Self {
        Self { age_max: Some(age.clamp(PERIOD_MIN, PERIOD_MAX)), ..self }
    }

    /// Closes a connection this long after it has reached its [maximum age](Self::max_connection_age), and cancels its
    /// remaining calls. By default they may run to their end.
    ///
    /// ```
    /// # use proconsul_grpc_server::GrpcServerSettings;
    /// # use std::time::Duration;
    /// let settings = GrpcServerSettings::default().max_connection_age_grace(Duration::from_secs(60));
    /// ```
    pub fn max_connection_age_grace(self, grace: Duration) -> Self {
        Self { age_grace: Some(grace.min(PERIOD_MAX)), ..self }
    }

    /// Closes a connection gracefully when it has had no call for this time, which is at least 100 ms. By default an
    /// idle connection stays open.
    ///
    /// ```
    /// # use proconsul_grpc_server::GrpcServerSettings;
    /// # use std::time::Duration;
    /// let settings = GrpcServerSettings::default().max_connection_idle(Duration::from_secs(900));
    /// ```
    pub fn max_connection_idle(self, idle: Duration) -> Self {
        Self { idle_max: Some(idle.clamp(PERIOD_MIN, PERIOD_MAX)), ..self }
    }

    /// Scales a connection's limits to the server's memory limit of `bytes_max`. Data that is already in flight cannot
    /// be held back, so the connection's window must be a small part of that limit.
    pub(crate) fn within_memory(self, bytes_max: usize) -> Self {
        let part = |divisor: usize| u32::try_from(bytes_max / divisor).unwrap_or(u32::MAX);
        Self {
            connection_window: self.connection_window.min(part(8)),
            unread_bytes_max: part(2).clamp(APPLICATION_UNREAD_BYTES_MAX, 1 << 31),
            ..self
        }
    }

    /// Returns Consul's settings for a listener.
    pub(crate) fn of_consul(listener: GrpcListener) -> Self {
        let is_external = listener == GrpcListener::External;
        Self {
            rules: &Rules::CONSUL,
            keepalive_interval: KEEPALIVE_INTERVAL,
            keepalive_timeout: if is_external { EXTERNAL_KEEPALIVE_TIMEOUT } else { KEEPALIVE_TIMEOUT },
            client_ping_min: CLIENT_PING_MIN,
            permits_idle_pings: false,
            connection_window: RECEIVE_WINDOW_BYTES,
            ..Self::default().on(listener)
        }
    }

    /// Fills in the defaults that depend on the listener.
    pub(crate) fn on(self, listener: GrpcListener) -> Self {
        let external = (listener == GrpcListener::External).then_some(EXTERNAL_STREAMS_MAX);
        Self { streams_max: self.streams_max.or(external), ..self }
    }

    pub(crate) fn streams_max(&self) -> u32 {
        self.streams_max.unwrap_or(INTERNAL_STREAMS_MAX)
    }

    /// Returns the least time between two pings of a client.
    pub(crate) fn client_ping_min(&self, has_calls: bool) -> Duration {
        if has_calls || self.permits_idle_pings { self.client_ping_min } else { CLIENT_PING_MIN_AT_REST }
    }
}

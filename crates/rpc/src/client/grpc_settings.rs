//! Settings of a client's gRPC connections.
use std::{sync::Arc, time::Duration};

use http::{
    HeaderValue,
    uri::{self, Authority},
};
use proconsul_router::{Peer, grpc::Http2Settings, internal::Http2SettingsExt};

use super::{
    channel::HealthClient,
    target::{Scheme, Target},
};

/// The largest value that `max_connections_per_server` accepts. Larger values are clamped.
const CONNECTIONS_PER_SERVER_MAX: usize = 1024;

/// The HTTP/2 settings of a client's gRPC connections, for [`ClientBuilder::grpc_settings`](crate::ClientBuilder::grpc_settings). A value
/// outside its valid range is clamped.
///
/// ```
/// use std::time::Duration;
///
/// let settings = proconsul_rpc::GrpcClientSettings::default()
///     .keepalive(Duration::from_secs(5), Duration::from_secs(20))
///     .keepalive_while_idle(true);
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct GrpcClientSettings {
    http2: Http2Settings,
    authority: Option<Authority>,
}

impl Default for GrpcClientSettings {
    fn default() -> Self {
        Self { http2: Http2Settings::with_default_keepalive_timeout(crate::server::KEEPALIVE_TIME), authority: None }
    }
}

impl GrpcClientSettings {
    /// Enables the keepalive for all servers, and sets its times.
    ///
    /// While calls are in flight, the client probes a server after at most `interval` of silence. The minimum interval is 250 ms. If the
    /// server then neither sends nor accepts any bytes for `timeout`, plus a few round trips, the client closes the connection.
    ///
    /// A probe is a `SETTINGS` frame instead of a `PING`, so it cannot trigger a server's `too_many_pings`.
    ///
    /// By default, the keepalive applies only to `proconsul-rpc` servers, with an interval of 8 s and a timeout of 120 s. A connection to
    /// any other server or proxy is not closed merely because it is silent.
    ///
    /// ```
    /// # use proconsul_rpc::GrpcClientSettings;
    /// # use std::time::Duration;
    /// let settings = GrpcClientSettings::default().keepalive(Duration::from_secs(5), Duration::from_secs(20));
    /// ```
    pub fn keepalive(mut self, interval: Duration, timeout: Duration) -> Self {
        self.http2.keepalive_interval = interval;
        self.http2.keepalive_timeout = timeout;
        self.http2.keepalive_for_all_servers = true;
        self
    }

    /// Sets whether connections without calls are probed too, and kept open. `true` also enables the keepalive for all servers.
    ///
    /// ```
    /// # use proconsul_rpc::GrpcClientSettings;
    /// let settings = GrpcClientSettings::default().keepalive_while_idle(true);
    /// ```
    pub fn keepalive_while_idle(mut self, enabled: bool) -> Self {
        self.http2.keepalive_while_idle = enabled;
        self
    }

    /// Sets a fixed flow-control window for each stream, in bytes. The window is how much of a response can arrive before you read it.
    ///
    /// By default, the window is adaptive. It starts at 2 MiB, grows up to 16 MiB if the link needs that, and shrinks while a connection
    /// has 64 MiB of unread data.
    ///
    /// ```
    /// # use proconsul_rpc::GrpcClientSettings;
    /// let settings = GrpcClientSettings::default().stream_window(4 << 20);
    /// ```
    pub fn stream_window(mut self, bytes: u32) -> Self {
        self.http2.stream_window_bytes = bytes;
        self.http2.adapts_windows = false;
        self
    }

    /// Sets the flow-control window of each connection, in bytes. The default is HTTP/2's maximum.
    ///
    /// If the window is smaller than the sum of the streams' windows, unread streams can block the connection's other calls. Any value
    /// below the default also disables the adaptive sizing of stream windows.
    ///
    /// ```
    /// # use proconsul_rpc::GrpcClientSettings;
    /// let settings = GrpcClientSettings::default().connection_window(1 << 30);
    /// ```
    pub fn connection_window(mut self, bytes: u32) -> Self {
        self.http2.connection_window_bytes = bytes;
        self
    }

    /// Limits the concurrent calls on one connection. The default is 2,000, and the minimum is 1. At this limit, or at the server's limit
    /// if that is lower, the client opens another connection.
    ///
    /// ```
    /// # use proconsul_rpc::GrpcClientSettings;
    /// let settings = GrpcClientSettings::default().max_concurrent_streams(100);
    /// ```
    pub fn max_concurrent_streams(mut self, streams: u32) -> Self {
        self.http2.streams_max = streams.max(1) as usize;
        self
    }

    /// Limits the connections to one server, from 1 to 1,024. The default is 32.
    ///
    /// Once the limit is reached, further calls use the existing connections even if that exceeds
    /// [`max_concurrent_streams`](Self::max_concurrent_streams). Calls wait only if the server's own limit on concurrent streams is
    /// reached.
    ///
    /// ```
    /// # use proconsul_rpc::GrpcClientSettings;
    /// let settings = GrpcClientSettings::default().max_connections_per_server(8);
    /// ```
    pub fn max_connections_per_server(mut self, connections: usize) -> Self {
        self.http2.connections_max = connections.clamp(1, CONNECTIONS_PER_SERVER_MAX);
        self
    }

    /// Sets the size of the largest frame that a server may send, in bytes. The default is 16 KiB.
    ///
    /// ```
    /// # use proconsul_rpc::GrpcClientSettings;
    /// let settings = GrpcClientSettings::default().max_frame_size(64 << 10);
    /// ```
    pub fn max_frame_size(mut self, bytes: u32) -> Self {
        self.http2.frame_bytes_max = bytes;
        self
    }

    /// Limits the size of a response's headers or trailers, in bytes. The default is 1 MiB, and the minimum is 1 KiB.
    ///
    /// ```
    /// # use proconsul_rpc::GrpcClientSettings;
    /// let settings = GrpcClientSettings::default().max_header_list_size(16 << 10);
    /// ```
    pub fn max_header_list_size(mut self, bytes: u32) -> Self {
        self.http2.header_list_bytes_max = bytes.max(1024);
        self
    }

    /// Enables or disables client-side health checking.
    ///
    /// With health checking, a client that has several servers calls `grpc.health.v1.Health/Watch` with its token, and avoids servers that
    /// report `NOT_SERVING`. By default, it checks only `proconsul-rpc` servers. With `false`, it checks no server.
    ///
    /// With `true`, it checks every server, as in gRFC A17. The `Watch` calls then pass through the client's layers. A server is also
    /// avoided if its `Watch` fails with any status other than `UNIMPLEMENTED`. Each connection watches the status of the whole server, and
    /// the status of each service that is called on that connection.
    ///
    /// ```
    /// # use proconsul_rpc::GrpcClientSettings;
    /// let settings = GrpcClientSettings::default().watch_health(false);
    /// ```
    pub fn watch_health(mut self, enabled: bool) -> Self {
        self.http2.watches_health = enabled;
        self.http2.watches_health_of_all_servers = enabled;
        self
    }

    /// Sets whether dropping a call's stream of responses also cancels its stream of requests. By default, the client sends the remaining
    /// requests, as tonic does.
    ///
    /// ```
    /// # use proconsul_rpc::GrpcClientSettings;
    /// let settings = GrpcClientSettings::default().cancel_upload_with_response(true);
    /// ```
    pub fn cancel_upload_with_response(mut self, enabled: bool) -> Self {
        self.http2.cancels_upload_with_response = enabled;
        self
    }

    /// Sets whether a request keeps the authority of its own URI, which is useful in a proxy. By default, the channel's
    /// [`authority`](Self::authority) replaces it, as in tonic.
    ///
    /// ```
    /// # use proconsul_rpc::GrpcClientSettings;
    /// let settings = GrpcClientSettings::default().keep_request_authority(true);
    /// ```
    pub fn keep_request_authority(mut self, enabled: bool) -> Self {
        self.http2.keeps_request_authority = enabled;
        self
    }

    /// Prepends `text` to the header `user-agent`.
    ///
    /// ```
    /// # use proconsul_rpc::GrpcClientSettings;
    /// let settings = GrpcClientSettings::default().user_agent(http::HeaderValue::from_static("billing/2.1"));
    /// ```
    pub fn user_agent(mut self, text: HeaderValue) -> Self {
        self.http2.user_agent = Some(text);
        self
    }

    /// Sets the `:authority` of all requests, for a proxy that routes by it. The default is the server's host and port, as given to the
    /// builder.
    ///
    /// ```
    /// # use proconsul_rpc::GrpcClientSettings;
    /// let settings = GrpcClientSettings::default().authority(http::uri::Authority::from_static("shop.example"));
    /// ```
    pub fn authority(mut self, authority: Authority) -> Self {
        self.authority = Some(authority);
        self
    }

    pub(super) fn into_http2(self, has_tls: bool, connect_timeout: Duration, health: &HealthClient) -> Http2Settings {
        let Self { mut http2, authority } = self;
        let scheme = if has_tls { uri::Scheme::HTTPS } else { uri::Scheme::HTTP };
        http2.connect_timeout = connect_timeout;
        http2.set_health_caller(health.caller(http2.watches_health_of_all_servers));
        http2.origin =
            Some(Arc::new(move |server| (scheme.clone(), authority.clone().unwrap_or_else(|| authority_of(server)))));
        http2
    }
}

fn authority_of(server: &Peer) -> Authority {
    let target = Target::of_name(&server.name).ok().filter(|target| target.scheme != Scheme::Unix);
    target.and_then(|target| target.place.parse().ok()).unwrap_or(Authority::from_static("localhost"))
}

//! Settings of a client's gRPC connections.
use std::{sync::Arc, time::Duration};

use http::{
    HeaderValue,
    uri::{self, Authority},
};
use proconsul_router::{Peer, grpc::Http2Settings};

use super::{
    channel::HealthClient,
    target::{Scheme, Target},
};

/// Most connections to one server that can be set.
const CONNECTIONS_PER_SERVER_MAX: usize = 1024;

/// Settings of a client's gRPC connections, for [`ClientBuilder::grpc_settings`](crate::ClientBuilder::grpc_settings). A value outside its
/// range, or HTTP/2's, is moved to the nearest end of that range.
///
/// ```
/// use std::time::Duration;
///
/// let settings = proconsul_rpc::GrpcClientSettings::default()
///     .keepalive(Duration::from_secs(5), Duration::from_secs(20))
///     .keepalive_while_idle(true);
/// ```
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct GrpcClientSettings {
    http2: Http2Settings,
    authority: Option<Authority>,
}

impl GrpcClientSettings {
    /// Probes a server with calls in flight after at most `interval` of silence, and closes the connection if it stays silent for
    /// `timeout`, or longer on a slow link. The interval is at least 250 ms. A probe is a `SETTINGS` frame, which gRPC's limit on pings
    /// does not count.
    ///
    /// By default only the servers of this crate have a keepalive, of 8 s and 40 s. Any other server or proxy gets at most three probes
    /// after each call, and its silence closes no connection.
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

    /// With `true`, a connection without calls is probed too, and stays open. That turns the keepalive on for every server.
    ///
    /// ```
    /// # use proconsul_rpc::GrpcClientSettings;
    /// let settings = GrpcClientSettings::default().keepalive_while_idle(true);
    /// ```
    pub fn keepalive_while_idle(mut self, enabled: bool) -> Self {
        self.http2.keepalive_while_idle = enabled;
        self
    }

    /// Sets the bytes of a response that may arrive before they are read. The default is 2 MiB.
    ///
    /// ```
    /// # use proconsul_rpc::GrpcClientSettings;
    /// let settings = GrpcClientSettings::default().stream_window(4 << 20);
    /// ```
    pub fn stream_window(mut self, bytes: u32) -> Self {
        self.http2.stream_window_bytes = bytes;
        self
    }

    /// Sets the same for a whole connection. By default there is no limit. With less than the sum of its calls' windows, unread streams can stop
    /// the other calls.
    ///
    /// ```
    /// # use proconsul_rpc::GrpcClientSettings;
    /// let settings = GrpcClientSettings::default().connection_window(1 << 30);
    /// ```
    pub fn connection_window(mut self, bytes: u32) -> Self {
        self.http2.connection_window_bytes = bytes;
        self
    }

    /// Sets the number of calls on one connection, unless the server allows fewer. A further call opens another connection. The default is
    /// 2,000, and the least is 1.
    ///
    /// ```
    /// # use proconsul_rpc::GrpcClientSettings;
    /// let settings = GrpcClientSettings::default().max_concurrent_streams(100);
    /// ```
    pub fn max_concurrent_streams(mut self, streams: u32) -> Self {
        self.http2.streams_max = streams.max(1) as usize;
        self
    }

    /// Sets the number of connections to one server: 1 to 1,024, and 32 by default. While all are full, calls wait.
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

    /// Sets the size of a response's headers or trailers, in bytes. The default is 1 MiB, and the least is 1 KiB.
    ///
    /// ```
    /// # use proconsul_rpc::GrpcClientSettings;
    /// let settings = GrpcClientSettings::default().max_header_list_size(16 << 10);
    /// ```
    pub fn max_header_list_size(mut self, bytes: u32) -> Self {
        self.http2.header_list_bytes_max = bytes.max(1024);
        self
    }

    /// Sets whether a client with several servers watches their health service, and avoids those that are `NOT_SERVING`. By default it
    /// watches only the servers of this crate. A watch has the client's token, and is started again when it ends.
    ///
    /// With `true`, every server is watched, as gRFC A17 has it: the watches also pass the client's layers, and a server whose watch fails
    /// with another status than `UNIMPLEMENTED` is avoided. Each connection has one watch, and one more for each service that it calls.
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

    /// With `true`, dropping a stream of responses also cancels the stream of requests. By default that goes on until it ends, as on tonic.
    ///
    /// ```
    /// # use proconsul_rpc::GrpcClientSettings;
    /// let settings = GrpcClientSettings::default().cancel_upload_with_response(true);
    /// ```
    pub fn cancel_upload_with_response(mut self, enabled: bool) -> Self {
        self.http2.cancels_upload_with_response = enabled;
        self
    }

    /// With `true`, a request whose URI has an authority, as a forwarded one does, keeps it. By default it gets the
    /// [channel's](Self::authority), as on tonic.
    ///
    /// ```
    /// # use proconsul_rpc::GrpcClientSettings;
    /// let settings = GrpcClientSettings::default().keep_request_authority(true);
    /// ```
    pub fn keep_request_authority(mut self, enabled: bool) -> Self {
        self.http2.keeps_request_authority = enabled;
        self
    }

    /// Puts a text in front of this library's `user-agent`.
    ///
    /// ```
    /// # use proconsul_rpc::GrpcClientSettings;
    /// let settings = GrpcClientSettings::default().user_agent(http::HeaderValue::from_static("billing/2.1"));
    /// ```
    pub fn user_agent(mut self, text: HeaderValue) -> Self {
        self.http2.user_agent = Some(text);
        self
    }

    /// Sets the `:authority` of all requests, for a proxy that routes by it. The default is the host and the port as they were written.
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
        http2.health_caller = Some(health.caller(http2.watches_health_of_all_servers));
        http2.origin =
            Some(Arc::new(move |server| (scheme.clone(), authority.clone().unwrap_or_else(|| authority_of(server)))));
        http2
    }
}

fn authority_of(server: &Peer) -> Authority {
    let target = Target::of_name(&server.name).ok().filter(|target| target.scheme != Scheme::Unix);
    target.and_then(|target| target.place.parse().ok()).unwrap_or(Authority::from_static("localhost"))
}

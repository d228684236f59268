//! Keepalive settings for connections to service instances, with which a client detects a dead host within 30 s.
use std::{io, time::Duration};

use proconsul_mux::internal::send_promptly;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

/// How long a connection may be silent before a keepalive probe is sent, either by TCP or as a protocol-level ping.
pub(crate) const INTERVAL: Duration = Duration::from_secs(8);

/// How long keepalive probes may go unanswered before the connection is closed.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(16);

/// The number of unanswered TCP keepalive probes after which the connection is closed.
const PROBES: u32 = 4;

/// Turns on `TCP_NODELAY` and TCP's keepalive.
pub(crate) fn configure_stream(tcp: &TcpStream) -> io::Result<()> {
    let keepalive = TcpKeepalive::new().with_time(INTERVAL).with_interval(TIMEOUT / PROBES).with_retries(PROBES);
    SockRef::from(tcp).set_tcp_keepalive(&keepalive)?;
    tcp.set_nodelay(true)
}

/// Configures a socket for HTTP. Besides enabling keepalive, on Linux it sets `TCP_USER_TIMEOUT`, as gRFC A18 does.
///
/// TCP sends no keepalive probes while data is unacknowledged. Without that timeout, a request to a host that has just died would be
/// retransmitted for about 15 minutes.
pub(crate) fn configure_http(tcp: &TcpStream) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    SockRef::from(tcp).set_tcp_user_timeout(Some(INTERVAL + TIMEOUT))?;
    // Limit the unsent data that the kernel buffers. With megabytes buffered, an upload to a slow reader would appear to stall, and then
    // appear to finish long before its data was sent.
    send_promptly(tcp)?;
    configure_stream(tcp)
}

//! The keepalives by which a client notices a dead host within 30 s.
use std::{io, time::Duration};

use proconsul_mux::internal::send_promptly;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

/// Silence after which a connection is probed, by TCP or by a ping.
pub(crate) const INTERVAL: Duration = Duration::from_secs(8);

/// Further silence after which the connection is closed.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(16);

/// Number of TCP's probes within that time.
const PROBES: u32 = 4;

/// Turns on `TCP_NODELAY` and TCP's keepalive.
pub(crate) fn configure_stream(tcp: &TcpStream) -> io::Result<()> {
    let keepalive = TcpKeepalive::new().with_time(INTERVAL).with_interval(TIMEOUT / PROBES).with_retries(PROBES);
    SockRef::from(tcp).set_tcp_keepalive(&keepalive)?;
    tcp.set_nodelay(true)
}

/// Also limits the time for which sent data may go unacknowledged, as gRFC A18 does. TCP sends no keepalive meanwhile, so
/// a request to a host that has just died would be retransmitted for a quarter of an hour.
pub(crate) fn configure_http(tcp: &TcpStream) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    SockRef::from(tcp).set_tcp_user_timeout(Some(INTERVAL + TIMEOUT))?;
    // With megabytes in the kernel, an upload to a slow reader would seem to stall, and then to end long before it has left.
    send_promptly(tcp)?;
    configure_stream(tcp)
}

//! The gRPC server pajamax in its fastest mode, with handlers on the connection's thread. The service does what its generated code does.
use std::{
    net::{SocketAddr, TcpListener, TcpStream},
    thread,
    time::Duration,
};

use anyhow::{Result, ensure};
use bytes::Bytes;
use pajamax_prost::Message;

use crate::{net::ANY_PORT, with_tonic::PATH};

/// pajamax needs each request in one frame and never enlarges HTTP/2's window, so the requests in flight must stay far below the window.
pub const IN_FLIGHT_BYTES_MAX: usize = 16_000;

struct Mirror;

impl pajamax::PajamaxService for Mirror {
    fn route(&self, path: &[u8]) -> Option<usize> {
        (path == PATH.as_bytes()).then_some(0)
    }

    fn handle(&self, _: usize, request: &[u8], stream: u32) -> Result<(), pajamax::error::Error> {
        pajamax::local_build_response(stream, Ok(Bytes::decode(request)?))
    }

    fn is_dispatch_mode(&self) -> bool {
        false
    }
}

pub fn serve() -> Result<SocketAddr> {
    // pajamax takes no listener, and does not report its port.
    let address = TcpListener::bind(ANY_PORT)?.local_addr()?;
    let config = pajamax::Config::new().max_concurrent_connections(usize::MAX).max_flush_requests(1000);
    let server = thread::spawn(move || config.add_service(Mirror).serve(address));
    while TcpStream::connect(address).is_err() {
        ensure!(!server.is_finished(), "pajamax cannot listen on {address}");
        thread::sleep(Duration::from_millis(1));
    }
    Ok(address)
}

//! Heap memory of an idle TLS connection of the server port, beside tokio-rustls (decision 0036):
//! `cargo bench --profile dev -p proconsul-mux --bench against_tokio_rustls`.
//!
//! tokio-rustls runs on a plain connection of a second port, so both figures include the connection's task and its entry in the
//! registry. Neither includes the cipher contexts, which aws-lc allocates in C.
#![allow(clippy::unwrap_used)]

use std::{
    alloc::System,
    io,
    net::{Ipv4Addr, SocketAddr},
    pin::Pin,
};

use proconsul_mux::{
    Reason, Route,
    driver::{self, Accepted, Listener, Registry, Serve},
};
use proconsul_tls::{
    Dial, Incoming, Outgoing, Policy, Settings, Tls,
    create::{self, CaRequest, CertRequest, Kind},
};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
};
use tokio_rustls::{
    TlsAcceptor, TlsConnector,
    rustls::{ClientConfig, client::Resumption},
};

#[global_allocator]
static COUNTED: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const CONNECTIONS: usize = 100;

/// Type bytes.
const RPC: u8 = 0;
const TLS: u8 = 3;

/// Returns each byte to the client. With an acceptor, it runs tokio-rustls on the connection.
struct Echo(Option<TlsAcceptor>);

impl Serve for Echo {
    fn serves(&self, _: Route) -> bool {
        true
    }

    fn serve(&self, Accepted { io, .. }: Accepted) -> impl Future<Output = Reason> + Send {
        // Boxed, so that a connection has no room for the other kind, nor for a handshake that is over.
        let serving: Pin<Box<dyn Future<Output = io::Result<()>> + Send>> = match &self.0 {
            None => Box::pin(async move { echo(&mut { io }).await }),
            Some(acceptor) => {
                let handshake = Box::pin(acceptor.accept(io));
                Box::pin(async move {
                    let mut io = handshake.await?;
                    io.read_u8().await?;
                    echo(&mut io).await
                })
            }
        };
        async move {
            let _closed = serving.await;
            Reason::PeerClosed
        }
    }
}

async fn echo(io: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<()> {
    loop {
        let byte = io.read_u8().await?;
        io.write_u8(byte).await?;
        io.flush().await?;
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let tls = mutual_tls();
    let acceptor = TlsAcceptor::from(tls.incoming(Incoming::TypeByte).unwrap());
    let Dial { config, name } = tls.outgoing(Outgoing::TypeByte { dc: "dc1" }).unwrap().unwrap();
    let mut config = ClientConfig::clone(&config);
    config.resumption = Resumption::disabled();
    let dial = Dial { config: config.into(), name };

    let mut sockets = Vec::with_capacity(2 * (CONNECTIONS + 1));
    let ours = held_bytes(start_port(Some(tls), Echo(None)), TLS, &dial, &mut sockets).await;
    let theirs = held_bytes(start_port(None, Echo(Some(acceptor))), RPC, &dial, &mut sockets).await;
    println!("{:28} {:>9} {:>12} {:>6}", "heap bytes", "proconsul", "tokio-rustls", "ratio");
    println!("{:28} {ours:9} {theirs:12} {:6.2}", "held by an idle connection", ours as f64 / theirs as f64);
}

/// Both ends use one server certificate, and verify it.
fn mutual_tls() -> Tls {
    let folder = tempfile::tempdir().unwrap();
    let ca = create::ca(&CaRequest::default()).unwrap();
    let request = CertRequest { kind: Kind::Server { node: None }, ..CertRequest::default() };
    let pair = create::cert(&request, &ca.cert_pem, &ca.key_pem).unwrap();
    let file = |name: &str, text: &str| {
        std::fs::write(folder.path().join(name), text).unwrap();
        Some(folder.path().join(name))
    };
    let internal_rpc = Policy {
        ca_file: file("ca.pem", &ca.cert_pem),
        cert_file: file("cert.pem", &pair.cert_pem),
        key_file: file("key.pem", &pair.key_pem),
        verify_incoming: true,
        verify_server_hostname: true,
        ..Policy::default()
    };
    Tls::load(Settings { internal_rpc, datacenter: "dc1".into(), ..Settings::default() }).unwrap()
}

fn start_port(tls: Option<Tls>, handler: Echo) -> SocketAddr {
    let listener = Listener::bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let address = listener.address();
    let settings = driver::Settings { tls, max_conns_per_client: 0, ..driver::Settings::default() };
    tokio::spawn(driver::serve(listener, settings, Registry::new(), handler, std::future::pending()));
    address
}

/// Returns the heap bytes that a port holds for each connection. Only the descriptors of the clients stay, in `sockets`.
async fn held_bytes(port: SocketAddr, first_byte: u8, dial: &Dial, sockets: &mut Vec<std::net::TcpStream>) -> usize {
    let connect = async || {
        let socket = TcpStream::connect(port).await?.into_std()?;
        socket.set_nodelay(true)?;
        let mut io = TcpStream::from_std(socket.try_clone()?)?;
        io.write_u8(first_byte).await?;
        let mut io = TlsConnector::from(dial.config.clone()).connect(dial.name.clone(), io).await?;
        io.write_all(&[RPC, 7]).await?;
        io.flush().await?;
        assert_eq!(io.read_u8().await?, 7);
        io::Result::Ok(socket)
    };
    // The thread's buffer is allocated once, by the first connection.
    sockets.push(connect().await.unwrap());
    let region = Region::new(COUNTED);
    for _ in 0..CONNECTIONS {
        sockets.push(connect().await.unwrap());
    }
    let change = region.change();
    (change.bytes_allocated - change.bytes_deallocated) / CONNECTIONS
}

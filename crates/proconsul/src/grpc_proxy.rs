//! `proconsul grpc-proxy`: a plain local port in front of a server's internal gRPC.
//!
//! Source: Consul's `tools/internal-grpc-proxy`, which supports one server, without TLS.
mod relay; // copies bytes both ways
mod targets; // choice of a server, and explanation if none accepts

use std::{
    io::Write,
    net::SocketAddr,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, bail};
use clap::Args;
use proconsul_mux::{
    Route,
    driver::dial::Via,
    internal::{Quiet, row_of},
};
use proconsul_tls::{Outgoing, Policy, Settings, Tls};
use serde_json::json;
use tokio::{
    net::{TcpListener, TcpStream},
    runtime,
    signal::unix::{SignalKind, signal},
    sync::{Semaphore, watch},
    time::{sleep, timeout},
};

use relay::relay;
use targets::Targets;

/// Most simultaneous connections; others wait until a connection closes.
pub(crate) const CONNECTIONS_MAX: usize = 256;

/// Time for connections to end after SIGINT or SIGTERM.
pub(crate) const GRACE: Duration = Duration::from_secs(5);

/// Time without traffic after which a connection counts as idle, and is closed when the proxy stops.
pub(crate) const IDLE_TIME: Duration = Duration::from_millis(500);

/// Pause after a failure to accept, for example for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Arguments of `proconsul grpc-proxy`.
#[derive(Debug, Args)]
#[command(
    after_help = "The address to use is printed alone on the standard output; all else goes to the standard error.
SIGINT or SIGTERM: accepts no more connections, lets busy connections finish, and stops after 5s at the latest."
)]
pub(crate) struct Arguments {
    /// RPC addresses of the servers to forward connections to; the default port is 8300. The next one is tried if one does not
    /// answer.
    #[arg(value_name = "HOST:PORT", required = true, value_parser = crate::address::server)]
    pub(crate) servers: Vec<String>,
    /// Address to listen on; port 0: the operating system chooses. Every client that can connect there has the permissions of
    /// the client certificate.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:0")]
    pub(crate) listen: SocketAddr,
    /// Connect with TLS after type byte 3.
    #[arg(long, conflicts_with = "alpn")]
    pub(crate) tls: bool,
    /// Connect with TLS by the ALPN name consul/rpc-grpc, which needs a client certificate.
    #[arg(long)]
    pub(crate) alpn: bool,
    /// CA certificates to verify the servers' certificates with (PEM).
    #[arg(long, value_name = "FILE")]
    pub(crate) ca_file: Option<PathBuf>,
    /// Directory of CA certificates (PEM).
    #[arg(long, value_name = "DIR", conflicts_with = "ca_file")]
    pub(crate) ca_path: Option<PathBuf>,
    /// Client certificate (PEM).
    #[arg(long, value_name = "FILE", requires = "client_key")]
    pub(crate) client_cert: Option<PathBuf>,
    /// Key of the client certificate (PEM).
    #[arg(long, value_name = "FILE", requires = "client_cert")]
    pub(crate) client_key: Option<PathBuf>,
    /// Datacenter of the servers. Their certificates must have the name server.DC.DOMAIN.
    #[arg(long, value_name = "NAME", default_value = "dc1")]
    pub(crate) dc: String,
    /// Domain of the servers, the last part of that name.
    #[arg(long, value_name = "NAME", default_value = "consul")]
    pub(crate) domain: String,
    /// Node name of the server; with --alpn its certificate must have NODE.server.DC.DOMAIN.
    #[arg(long, value_name = "NAME", default_value = "*", hide_default_value = true)]
    pub(crate) node: String,
    /// Accept any name in a certificate of the CA, as Consul does without verify_server_hostname.
    #[arg(long, requires = "tls")]
    pub(crate) any_name: bool,
    /// Time limit for connecting to a server, handshake included.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = crate::config::internal::parse_duration)]
    pub(crate) timeout: Duration,
}

pub(crate) fn run(arguments: &Arguments, json: bool) -> Result<()> {
    let targets = Targets::new(arguments.servers.clone(), via(arguments)?, arguments.timeout);
    let runtime = runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(serve(arguments, targets, json))
}

/// Loads the certificates, and chooses the transport to servers.
fn via(arguments: &Arguments) -> Result<Via> {
    if !arguments.tls && !arguments.alpn {
        if crate::api::environment_asks_for_tls()? {
            return crate::rpc::TlsArguments::of_proxy(arguments).via_to(Route::InternalGrpc);
        }
        if arguments.ca_file.is_some() || arguments.ca_path.is_some() || arguments.client_cert.is_some() {
            bail!("certificates apply only to TLS: pass --tls (type byte 3) or --alpn");
        }
        return Ok(Via::Plain);
    }
    if arguments.ca_file.is_none() && arguments.ca_path.is_none() {
        bail!("TLS needs a CA to check servers with: give --ca-file or --ca-path");
    }
    let settings = Settings {
        internal_rpc: Policy {
            ca_file: arguments.ca_file.clone(),
            ca_path: arguments.ca_path.clone(),
            cert_file: arguments.client_cert.clone(),
            key_file: arguments.client_key.clone(),
            verify_outgoing: true,
            verify_server_hostname: !arguments.any_name,
            ..Policy::default()
        },
        datacenter: arguments.dc.clone(),
        domain: arguments.domain.clone(),
        ..Settings::default()
    };
    let tls = Tls::load(settings)?;
    let to = if arguments.alpn {
        let name = row_of(Route::InternalGrpc).and_then(|row| row.alpn).context("the route has an ALPN name")?;
        Outgoing::Alpn { name, dc: &arguments.dc, node: &arguments.node }
    } else {
        Outgoing::TypeByte { dc: &arguments.dc }
    };
    let dial = tls.outgoing(to)?.context("these settings lead to no TLS")?;
    Ok(if arguments.alpn { Via::Native(dial) } else { Via::TypeByte(dial) })
}

async fn serve(arguments: &Arguments, targets: Targets, json: bool) -> Result<()> {
    // Registered first, so that a signal during the start is not lost.
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let listener = TcpListener::bind(arguments.listen)
        .await
        .map_err(|error| anyhow!("failed to listen on {} (--listen): {error}", arguments.listen))?;
    let address = listener.local_addr()?;
    announce(address, &targets, json)?;
    let stop = watch::Sender::new(false);
    let proxy = Arc::new(Proxy {
        targets,
        permits: Semaphore::new(CONNECTIONS_MAX),
        recent: Quiet::default(),
        stopping: stop.subscribe(),
    });
    tokio::select! {
        _ = interrupt.recv() => eprintln!("SIGINT: stopping"),
        _ = terminate.recv() => eprintln!("SIGTERM: stopping"),
        () = accept(listener, &proxy) => {}
    }
    stop.send_replace(true);
    drop(proxy);
    // Each connection holds a receiver of `stop`, so it is closed when the last one has ended.
    tokio::select! {
        ended = timeout(GRACE, stop.closed()) => if ended.is_err() {
            eprintln!("connections that are still busy after {GRACE:?} are closed");
        },
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    Ok(())
}

/// Prints the address alone on the standard output, and an explanation on the standard error.
fn announce(address: SocketAddr, targets: &Targets, json: bool) -> Result<()> {
    eprintln!("forwarding connections to {targets}; stop with Ctrl-C. Use this address:");
    if !address.ip().is_loopback() {
        eprintln!("Warning: {address} is open to other machines, which need no certificate to connect through it");
    }
    let mut out = std::io::stdout().lock();
    if json {
        writeln!(out, "{}", json!({"address": address.to_string()}))?;
    } else {
        writeln!(out, "{address}")?;
    }
    out.flush()?;
    Ok(())
}

/// State that all connections share.
struct Proxy {
    targets: Targets,
    permits: Semaphore,
    /// Recent messages, so that a client that retries does not fill the log.
    recent: Quiet<String>,
    stopping: watch::Receiver<bool>,
}

async fn accept(listener: TcpListener, proxy: &Arc<Proxy>) {
    loop {
        let Ok(permit) = proxy.permits.acquire().await else { return };
        match listener.accept().await {
            Ok((client, from)) => {
                permit.forget(); // given back when the connection has ended
                let proxy = Arc::clone(proxy);
                tokio::spawn(async move {
                    if let Err(error) = pass_on(client, from, &proxy).await {
                        proxy.report(from, &format!("{error:#}"));
                    }
                    proxy.permits.add_permits(1);
                });
            }
            Err(error) => {
                eprintln!("failed to accept a connection: {error}");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Serves one connection until it ends.
async fn pass_on(client: TcpStream, from: SocketAddr, proxy: &Proxy) -> Result<()> {
    let mut stopping = proxy.stopping.clone();
    client.set_nodelay(true)?;
    let server = tokio::select! {
        server = proxy.targets.connect() => server?,
        // A dropped sender also means that the proxy stops.
        _ = stopping.wait_for(|stopping| *stopping) => return Ok(()),
    };
    for failure in &server.failures {
        proxy.report(from, &format!("skipped a server: {failure}"));
    }
    relay(client, server, stopping).await
}

impl Proxy {
    fn report(&self, from: SocketAddr, error: &str) {
        if let Some(repeated) = self.recent.pass(error.to_owned(), Instant::now()) {
            let again = if repeated > 0 { format!(" (and {repeated} more recently)") } else { String::new() };
            eprintln!("connection from {from}: {error}{again}");
        }
    }
}

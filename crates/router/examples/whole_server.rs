//! A complete server and its client. One port with mutual TLS serves net/rpc, gRPC and a web page.
//!
//! `cargo run -p proconsul-router --example whole_server` starts both, and lets two clients call. Outside
//! this repository, it needs these dependencies:
//!
//! ```toml
//! [dependencies]
//! axum = "0.8"
//! proconsul-mux = { path = "../proconsul/crates/mux", features = ["axum", "tonic"] }
//! proconsul-netrpc = { path = "../proconsul/crates/netrpc" }
//! proconsul-router = { path = "../proconsul/crates/router" }
//! tokio = { version = "1", features = ["full"] }
//! tonic = "0.14"
//! tonic-health = "0.14"
//! ```
//!
//! The client here calls only net/rpc. Call gRPC with tonic or `proconsul-rpc`: the channels of `Client::router` begin with
//! Consul's type byte 8, for which this port has no route. `proconsul-rpc` sends the byte 3 before TLS on net/rpc, so
//! for its service traits and calls by name, add `tls_after_byte(3)` to the port.
use std::{error::Error, net::SocketAddr, sync::Arc};

use proconsul_mux::rustls::crypto::aws_lc_rs::default_provider;
use proconsul_mux::rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use proconsul_mux::rustls::{ClientConfig, RootCertStore, ServerConfig, server::WebPkiClientVerifier};
use proconsul_mux::tls::create::{self, CaRequest, CertRequest, Kind, Pair};
use proconsul_mux::{Match, Port};
use proconsul_netrpc::{Request, SESSION_BYTE, Server};
use proconsul_router::{Client, Policy};
use tokio::net::TcpListener;

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;
type Certificate = CertificateDer<'static>;

/// The certificate that a connection's handshake has verified.
struct Caller(Certificate);

/// Any client with a certificate of the CA may list the jobs, and only `admin` may stop one.
async fn serve(listener: TcpListener, tls: ServerConfig, admin: Certificate, stop: impl Future) -> Result<()> {
    let jobs = Server::builder()
        .method("Jobs.List", async |_, (): ()| Ok(["backup"]))
        .method("Jobs.Stop", async move |request: Request, job: String| match request.extension() {
            Some(Caller(certificate)) if *certificate == admin => Ok(format!("{job} is stopped")),
            _ => Err("Permission denied".into()),
        })
        .method("Status.Ping", async |_, (): ()| Ok(())) // the router's health check
        .build();
    let mut port = Port::new(listener).tls(tls);

    tokio::spawn(port.route("net/rpc", [Match::Byte(SESSION_BYTE)]).serve(async move |connection| -> Result<()> {
        let caller = Caller(connection.peer_certificates().first().ok_or("no certificate")?.clone());
        let (peer, stopping) = (connection.peer_addr(), connection.stopping());
        Ok(jobs.with_extension(caller).serve_session(connection, peer).until(stopping).await?)
    }));

    let (_reporter, health) = tonic_health::server::health_reporter();
    let grpc = tonic::transport::Server::builder().add_service(health);
    tokio::spawn(grpc.serve_with_incoming_shutdown(port.route("grpc", [Match::Http2]), port.stopping()));

    let site = axum::Router::new().route("/", axum::routing::get(async || "1 job"));
    let web = axum::serve(port.route("web", [Match::Http1]), site);
    tokio::spawn(web.with_graceful_shutdown(port.stopping()).into_future());

    Ok(port.run(stop).await?)
}

/// A real client lists all servers, and the router then balances the calls and fails over.
fn client(server: SocketAddr, tls: ClientConfig) -> Result<Client> {
    let builder = Client::builder().servers([server]).type_byte(SESSION_BYTE).policy(Policy::SERVICE);
    Ok(builder.tls(tls, "localhost".try_into()?).tls_first().build()?)
}

/// A certificate authority in memory. A real program reads its certificates from files.
struct Authority(Pair);

impl Authority {
    fn issue(&self, kind: Kind) -> Result<(Certificate, PrivateKeyDer<'static>)> {
        let pair = create::cert(&CertRequest { kind, ..CertRequest::default() }, &self.0.cert_pem, &self.0.key_pem)?;
        let certificate = Certificate::from_pem_slice(pair.cert_pem.as_bytes())?;
        Ok((certificate, PrivateKeyDer::from_pem_slice(pair.key_pem.as_bytes())?))
    }

    fn roots(&self) -> Result<Arc<RootCertStore>> {
        let mut roots = RootCertStore::empty();
        roots.add(Certificate::from_pem_slice(self.0.cert_pem.as_bytes())?)?;
        Ok(Arc::new(roots))
    }

    fn server(&self) -> Result<ServerConfig> {
        let (certificate, key) = self.issue(Kind::Server { node: None })?;
        let verifier = WebPkiClientVerifier::builder_with_provider(self.roots()?, default_provider().into()).build()?;
        Ok(ServerConfig::builder_with_provider(default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(verifier)
            .with_single_cert(vec![certificate], key)?)
    }

    fn client(&self) -> Result<(Certificate, ClientConfig)> {
        let (certificate, key) = self.issue(Kind::Client)?;
        let builder = ClientConfig::builder_with_provider(default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(self.roots()?);
        Ok((certificate.clone(), builder.with_client_auth_cert(vec![certificate], key)?))
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let authority = Authority(create::ca(&CaRequest::default())?);
    let ((admin, admins_tls), (_, guests_tls)) = (authority.client()?, authority.client()?);
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let (address, (stop, stopped)) = (listener.local_addr()?, tokio::sync::oneshot::channel::<()>());
    let server = tokio::spawn(serve(listener, authority.server()?, admin, stopped));

    for (name, tls) in [("the admin", admins_tls), ("a guest", guests_tls)] {
        let client = client(address, tls)?;
        let jobs: Vec<String> = client.read("Jobs.List", &()).await?;
        match client.write::<String>("Jobs.Stop", &jobs[0]).await {
            Ok(reply) => println!("{name}: {reply}"),
            Err(error) => println!("{name}: {error}"),
        }
    }
    drop(stop);
    server.await?
}

#[cfg(test)]
#[path = "whole_server/tests.rs"]
mod tests;

//! An echo protocol and a tonic server on one port, in clear and over TLS: `shared_port ADDRESS CERT.pem KEY.pem`.
use proconsul_mux::rustls::crypto::aws_lc_rs::default_provider;
use proconsul_mux::rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use proconsul_mux::{Match, Port, rustls::ServerConfig};
use tokio::{io, net::TcpListener};

type Error = Box<dyn std::error::Error + Send + Sync>;

async fn serve(listener: TcpListener, tls: ServerConfig, stop: impl Future) -> Result<(), Error> {
    let mut port = Port::new(listener).optional_tls(tls);

    let echo = port.route("echo", [Match::Byte(1), Match::Alpn("acme/echo")]);
    tokio::spawn(echo.serve(async |connection| {
        let stopping = connection.stopping();
        let (mut reader, mut writer) = io::split(connection);
        tokio::select! {
            copied = io::copy(&mut reader, &mut writer) => copied.map(drop),
            () = stopping => Ok(()),
        }
    }));

    let (_reporter, health) = tonic_health::server::health_reporter();
    let grpc = tonic::transport::Server::builder().add_service(health);
    tokio::spawn(grpc.serve_with_incoming_shutdown(port.route("grpc", [Match::Http2]), port.stopping()));

    Ok(port.run(stop).await?) // returns when the connections have closed
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let [_, address, cert, key] = &Vec::from_iter(std::env::args())[..] else {
        return Err("usage: shared_port ADDRESS CERT.pem KEY.pem".into());
    };
    let chain = CertificateDer::pem_file_iter(cert)?.collect::<Result<_, _>>()?;
    let key = PrivateKeyDer::from_pem_file(key)?;
    let builder =
        ServerConfig::builder_with_provider(default_provider().into()).with_safe_default_protocol_versions()?;
    let tls = builder.with_no_client_auth().with_single_cert(chain, key)?;
    serve(TcpListener::bind(address).await?, tls, tokio::signal::ctrl_c()).await
}

#[cfg(test)]
mod tests;

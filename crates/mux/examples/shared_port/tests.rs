#[path = "../../tests/it/port/certs.rs"]
mod certs;

use proconsul_mux::Dialler;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use self::certs::{CERTS, over_tls, server_config};
use super::*;

/// Returns endpoints in clear, over TLS, and over TLS with a client certificate.
fn endpoints(address: std::net::SocketAddr) -> Result<[Endpoint; 3], Error> {
    let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(&CERTS.ca.cert_pem)).domain_name("localhost");
    let mutual = tls.clone().identity(Identity::from_pem(&CERTS.leaf.cert_pem, &CERTS.leaf.key_pem));
    let at = |scheme| Endpoint::from_shared(format!("{scheme}://{address}"));
    Ok([at("http")?, at("https")?.tls_config(tls)?, at("https")?.tls_config(mutual)?])
}

#[tokio::test]
async fn both_protocols_are_served_in_clear_and_over_tls_until_the_stop() -> Result<(), Error> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let (address, (stop, stopped)) = (listener.local_addr()?, tokio::sync::oneshot::channel::<()>());
    let server = tokio::spawn(serve(listener, server_config(), stopped));
    let (mut echoes, mut channels) = (Vec::new(), Vec::new());
    for dialler in [Dialler::new(Match::Byte(1)), over_tls(Match::Byte(1)), over_tls(Match::Alpn("acme/echo"))] {
        let mut echo = dialler.connect(address).await?;
        echo.write_u32(7).await?;
        assert_eq!(echo.read_u32().await?, 7);
        echoes.push(echo);
    }
    for endpoint in endpoints(address)? {
        let mut health = HealthClient::new(endpoint.connect().await?);
        health.check(HealthCheckRequest::default()).await?;
        channels.push(health);
    }
    drop(stop);
    for mut echo in echoes {
        assert_eq!(echo.read(&mut [0]).await?, 0, "a clean end, also over TLS");
    }
    server.await??;
    for mut health in channels {
        health.check(HealthCheckRequest::default()).await.unwrap_err();
    }
    Ok(())
}

#[tokio::test]
async fn tonic_sees_addresses_and_peer_certificates() -> Result<(), Error> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let (address, (saw, seen)) = (listener.local_addr()?, std::sync::mpsc::channel());
    let mut port = Port::new(listener).optional_tls(server_config());
    let health = tonic_health::server::health_reporter().1;
    let health = tonic::service::interceptor::InterceptedService::new(health, move |request: tonic::Request<()>| {
        saw.send((request.local_addr(), request.remote_addr().map(|peer| peer.ip()), request.peer_certs())).unwrap();
        Ok(request)
    });
    let grpc = tonic::transport::Server::builder().add_service(health);
    tokio::spawn(grpc.serve_with_incoming(port.route("grpc", [Match::Http2])));
    tokio::spawn(port.run(std::future::pending::<()>()));
    let chain = vec![CertificateDer::from_pem_slice(CERTS.leaf.cert_pem.as_bytes())?];
    for (endpoint, chain) in endpoints(address)?.into_iter().zip([None, None, Some(chain.into())]) {
        HealthClient::new(endpoint.connect().await?).check(HealthCheckRequest::default()).await?;
        assert_eq!(seen.try_recv()?, (Some(address), Some(address.ip()), chain));
    }
    Ok(())
}

#[test]
fn the_readme_shows_this_program() {
    let program = include_str!("main.rs").split_once('\n').unwrap().1.split_once("\n#[cfg(test)]").unwrap().0;
    assert!(include_str!("../../README.md").contains(program));
}

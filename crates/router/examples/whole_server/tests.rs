use std::time::Duration;

use hyper_util::rt::TokioIo;
use proconsul_mux::Dialler;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use super::*;

#[tokio::test]
async fn one_port_serves_all_three_protocols_and_a_certificate_authorizes_a_call() -> Result<()> {
    let authority = Authority(create::ca(&CaRequest::default())?);
    let ((admin, admins_tls), (_, guests_tls)) = (authority.client()?, authority.client()?);
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let (address, (stop, stopped)) = (listener.local_addr()?, tokio::sync::oneshot::channel::<()>());
    let server = tokio::spawn(serve(listener, authority.server()?, admin, stopped));

    assert_eq!(client(address, admins_tls)?.write::<String>("Jobs.Stop", "backup").await?, "backup is stopped");
    let guest = client(address, guests_tls.clone())?;
    assert_eq!(guest.read::<Vec<String>>("Jobs.List", &()).await?, ["backup"]);
    assert_eq!(guest.write::<String>("Jobs.Stop", "backup").await.unwrap_err().answered(), Some("Permission denied"));

    let name = || "localhost".try_into().unwrap();
    let without_certificate = ClientConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(authority.roots()?)
        .with_no_client_auth();
    let stranger = Client::builder().servers([address]).tls(without_certificate, name()).tls_first();
    stranger.retry_for(Duration::ZERO).build()?.read::<Vec<String>>("Jobs.List", &()).await.unwrap_err();

    let mut browser = Dialler::new(Match::Http1).tls(guests_tls.clone(), name()).connect(address).await?;
    browser.write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").await?;
    let mut page = String::new();
    browser.read_to_string(&mut page).await?;
    assert!(page.ends_with("1 job"), "{page}");

    let http2 = Dialler::new(Match::Http2).tls(guests_tls, name());
    let dial = tower::service_fn(move |_| {
        let http2 = http2.clone();
        async move { http2.connect(address).await.map(TokioIo::new) }
    });
    let channel = tonic::transport::Endpoint::from_static("http://localhost").connect_with_connector(dial).await?;
    HealthClient::new(channel).check(HealthCheckRequest::default()).await?;

    drop(stop);
    server.await?
}

#[test]
fn the_program_runs_to_its_end() -> Result<()> {
    main()
}

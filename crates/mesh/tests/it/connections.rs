//! How long a server keeps the connections of its callers.
use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, SystemTime},
};

use proconsul_rpc::{Certificates, Client, Listener, ServerBuilder};
use rcgen::{CertificateParams, Issuer, KeyPair, SanType};
use serde_json::json;
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, DuplexStream},
    time::{Instant, sleep},
};

use crate::{
    datacenter::{Datacenter, throughout, until},
    service::{OpenStreams, ProbeClient, RawCaller, grpc_caller, serve, server},
};

/// Makes a request on an open HTTP/1 connection, and returns true if it gets 200.
async fn is_served(io: &mut BufReader<impl AsyncRead + AsyncWrite + Unpin>) -> bool {
    let exchange = async {
        io.write_all(b"HEAD / HTTP/1.1\r\nHost: a\r\n\r\n").await.ok()?;
        io.flush().await.ok()?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            io.read_line(&mut head).await.ok().filter(|length| *length > 0)?;
        }
        Some(head)
    };
    exchange.await.is_some_and(|head| head.starts_with("HTTP/1.1 200"))
}

/// Connects with both RPC systems, which the returned streams keep busy.
async fn open_streams(address: SocketAddr, caller: &RawCaller) -> (Client, OpenStreams) {
    let client = Client::builder().servers([address]).tls(Certificates::rustls_client(caller.0.clone()));
    let client = client.hold(Duration::ZERO).build().await.unwrap();
    let streams = OpenStreams::open(&client).await;
    (client, streams)
}

#[tokio::test]
#[ignore = "needs time"]
async fn an_expired_caller_is_drained_at_the_next_renewal_and_its_streams_finish() {
    let root_key = KeyPair::generate().unwrap();
    let connect = json!({"enabled": true, "ca_config": {"private_key": root_key.serialize_pem()}});
    let datacenter = Datacenter::with(json!({"connect": connect})).await;
    datacenter.shop_to("billing", "allow").await;
    let instance = serve(&datacenter.join("billing").await, "a").await;
    let roots = datacenter.get("connect/ca/roots").await;
    let issuer = Issuer::from_ca_cert_pem(roots["Roots"][0]["RootCert"].as_str().unwrap(), root_key).unwrap();
    let id = format!("spiffe://{}/ns/default/dc/dc1/svc/shop", roots["TrustDomain"].as_str().unwrap());
    let caller_until = |expiry: SystemTime| {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        params.subject_alt_names = vec![SanType::URI(id.clone().try_into().unwrap())];
        params.not_after = expiry.into();
        RawCaller::with_certificate(&params.signed_by(&key, &issuer).unwrap().pem(), &key.serialize_pem())
    };

    // The handshakes have to precede the expiry, also on a starved machine.
    let expiry = SystemTime::now() + Duration::from_secs(15);
    let [expiring, lasting] = [expiry, expiry + Duration::from_secs(3600)].map(caller_until);
    let mut http = BufReader::new(expiring.connect(instance.address()).await.unwrap());
    assert!(is_served(&mut http).await);
    let (client, mut streams) = open_streams(instance.address(), &expiring).await;
    let mut lasting_http = BufReader::new(lasting.connect(instance.address()).await.unwrap());
    assert!(is_served(&mut lasting_http).await);

    // As in an outage of the CA, nothing is renewed, so nothing is closed.
    until("the certificate expires", async || SystemTime::now() > expiry).await;
    throughout("the expired caller is served", async || {
        is_served(&mut http).await
            && grpc_caller(&client).await.is_ok()
            && ProbeClient::new(&client).label().await.is_ok()
    })
    .await;

    let config = json!({"PrivateKey": KeyPair::generate().unwrap().serialize_pem()});
    datacenter.put("connect/ca/configuration", json!({"Provider": "consul", "Config": config})).await;
    until("HTTP/1 is closed", async || !is_served(&mut http).await).await;
    until("gRPC takes no call", async || grpc_caller(&client).await.is_err()).await;
    until("net/rpc takes no call", async || ProbeClient::new(&client).label().await.is_err()).await;
    streams.echo(2).await;
    assert!(is_served(&mut lasting_http).await);
}

#[tokio::test(start_paused = true)]
async fn a_pooled_connection_is_also_kept_before_its_first_request() {
    let identity = rcgen::generate_simple_self_signed(["a".to_owned()]).unwrap();
    let (certificate, key) = (identity.cert.pem(), identity.signing_key.serialize_pem());
    let (near, far) = tokio::io::duplex(16 * 1024);
    let arrivals = futures_util::stream::iter([Ok::<DuplexStream, std::io::Error>(far)]);
    let server = server("a").tls(Certificates::from_pem(&*certificate, &*certificate, &*key));
    let _server = server.listen(Listener::incoming(arrivals)).await.unwrap();
    let connector = tokio_rustls::TlsConnector::from(Arc::new(RawCaller::with_certificate(&certificate, &key).0));
    let mut near = BufReader::new(connector.connect("a".try_into().unwrap(), near).await.unwrap());
    sleep(Duration::from_secs(3600)).await;
    assert!(is_served(&mut near).await);
}

/// Returns the time after which a server closes an HTTP/1 connection, which sends `then` a minute after its first response.
async fn time_until_close(server: ServerBuilder, then: &str) -> Duration {
    let (near, far) = tokio::io::duplex(4096);
    let arrivals = futures_util::stream::iter([Ok::<DuplexStream, std::io::Error>(far)]);
    let _server = server.listen(Listener::incoming(arrivals)).await.unwrap();
    let mut near = BufReader::new(near);
    assert!(is_served(&mut near).await);
    let began = Instant::now();
    sleep(Duration::from_secs(60)).await;
    near.write_all(then.as_bytes()).await.unwrap();
    near.read_to_end(&mut Vec::new()).await.unwrap();
    Duration::from_secs(began.elapsed().as_secs())
}

#[tokio::test(start_paused = true)]
async fn an_idle_http1_connection_outlasts_a_sidecars_pool_but_a_begun_head_has_30_seconds() {
    let seconds = Duration::from_secs;
    assert_eq!(time_until_close(server("a"), "").await, seconds(65 * 60));
    assert_eq!(time_until_close(server("a").http1_idle_timeout(seconds(120)), "").await, seconds(120));
    assert_eq!(time_until_close(server("a").http1_idle_timeout(None), "GET / HT").await, seconds(90));
}

#[tokio::test(start_paused = true)]
async fn the_first_head_of_a_connection_has_30_seconds_too() {
    let (mut near, far) = tokio::io::duplex(4096);
    let arrivals = futures_util::stream::iter([Ok::<DuplexStream, std::io::Error>(far)]);
    let _server = server("a").listen(Listener::incoming(arrivals)).await.unwrap();
    let began = Instant::now();
    near.write_all(b"GET / HTTP/1.1\r\n").await.unwrap();
    near.read_to_end(&mut Vec::new()).await.unwrap();
    assert_eq!(began.elapsed().as_secs(), 30);
}

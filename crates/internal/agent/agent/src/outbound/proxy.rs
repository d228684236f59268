//! Connections through the proxy that `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY` choose.
use std::sync::LazyLock;

use proconsul_http_client::{Proxies, TunnelError, open_tunnel};
use tokio::net::TcpStream;
use url::Url;

use super::{
    client::{basic_credentials, endpoint_of},
    dial::{Endpoint, Stream, without_delay},
};

pub(super) static ENVIRONMENT: LazyLock<Proxies> = LazyLock::new(|| Proxies::read(|name| std::env::var(name).ok()));

/// Connects to a proxy. Only proxies that speak plain HTTP are supported.
pub(super) async fn connect(proxy: &Url) -> Result<TcpStream, String> {
    if proxy.scheme() != "http" {
        return Err(format!(
            "proxyconnect tcp: unsupported proxy scheme {:?}; use an http:// proxy or NO_PROXY",
            proxy.scheme()
        ));
    }
    endpoint_of(proxy).connect().await.map_err(|error| format!("proxyconnect tcp: {error}"))
}

/// Opens a stream for TLS or HTTP/2: directly, or as a tunnel through the proxy for HTTPS.
pub(crate) async fn connect_or_tunnel(server: Endpoint<'_>) -> Result<Box<dyn Stream>, String> {
    let Endpoint { host, port } = server;
    let address = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    // A host that is empty or has a zone makes no URL, and only this machine can reach it.
    match Url::parse(&format!("https://{address}")).ok().and_then(|url| ENVIRONMENT.for_url(&url)) {
        Some(proxy) => Box::pin(tunnel(proxy, &address)).await,
        None => Ok(Box::new(without_delay(server.connect().await?))),
    }
}

async fn tunnel(proxy: &Url, address: &str) -> Result<Box<dyn Stream>, String> {
    match open_tunnel(without_delay(connect(proxy).await?), address, basic_credentials(proxy)).await {
        Ok(tunnel) => Ok(Box::new(tunnel)),
        Err(TunnelError::Refused(status)) => Err(format!("proxyconnect tcp: {status}")),
        Err(TunnelError::NoResponse(cause)) => Err(format!("proxyconnect tcp: {cause}")),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::outbound::test_targets::{listen, read_request};

    #[tokio::test]
    async fn a_tunnel_keeps_what_follows_the_response_and_a_refusal_has_its_status() {
        let (listener, address) = listen().await;
        let proxy = format!("http://u:p%40@{address}").parse().unwrap();
        for (response, expected) in [
            ("HTTP/1.1 200 OK\r\n\r\nearly", "early"),
            ("HTTP/1.0 200 OK\n\nearly", "early"),
            ("HTTP/1.1 403 Basic dTpwQA==\r\n\r\n", "proxyconnect tcp: 403 Forbidden"),
            ("HTTP/1.1 204 No Content\r\n\r\n", "proxyconnect tcp: 204 No Content"),
        ] {
            let serve = async {
                let (mut client, _) = listener.accept().await.unwrap();
                let request = read_request(&mut client).await;
                client.write_all(response.as_bytes()).await.unwrap();
                request
            };
            let read = async {
                let mut text = String::new();
                tunnel(&proxy, "web.test:1").await?.read_to_string(&mut text).await.unwrap();
                Ok::<_, String>(text)
            };
            let (request, text) = tokio::join!(serve, read);
            let fields = "Host: web.test:1\r\nProxy-Authorization: Basic dTpwQA==";
            assert_eq!(request, format!("CONNECT web.test:1 HTTP/1.1\r\n{fields}\r\n\r\n"));
            assert_eq!(text.unwrap_or_else(|error| error), expected);
        }
    }

    #[test]
    fn no_proxy_and_loopback_bypass_the_proxy() {
        let proxies = Proxies::read(|name| match name {
            "http_proxy" => Some("proxy.test:3128".into()),
            "NO_PROXY" => Some("Whole.test, .sub.test,10.1.0.0/16,port.test:81,192.0.2.1".into()),
            _ => None,
        });
        let cases = [
            ("http://other.test/", true),
            ("https://other.test/", false),
            ("http://localhost/", false),
            ("http://[::1]/", false),
            ("http://whole.test/", false),
            ("http://a.whole.test/", false),
            ("http://awhole.test/", true),
            ("http://sub.test/", true),
            ("http://a.sub.test/", false),
            ("http://10.1.2.3/", false),
            ("http://10.2.2.3/", true),
            ("http://port.test:81/", false),
            ("http://port.test/", true),
            ("http://192.0.2.1/", false),
        ];
        for (url, is_proxied) in cases {
            assert_eq!(proxies.for_url(&url.parse().unwrap()).is_some(), is_proxied, "{url}");
        }
    }
}

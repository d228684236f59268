//! Connections through the proxy that `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY` choose.
use std::sync::LazyLock;

use http::HeaderValue;
use proconsul_http_client::Proxies;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use url::Url;

use super::{client::endpoint_of, go_error_text};

/// Size of a proxy's response to `CONNECT`.
const CONNECT_RESPONSE_BYTES_MAX: usize = 16 << 10;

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

/// Asks a proxy for a tunnel to the host of `url`.
pub(super) async fn open_tunnel(
    stream: &mut TcpStream,
    url: &Url,
    credentials: Option<HeaderValue>,
) -> Result<(), String> {
    let failed = |error| format!("proxyconnect tcp: {}", go_error_text(&error));
    let target = format!("{}:{}", url.host_str().unwrap_or_default(), endpoint_of(url).port);
    let mut request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n");
    if let Some(credentials) = credentials.as_ref().and_then(|value| value.to_str().ok()) {
        request += &format!("Proxy-Authorization: {credentials}\r\n");
    }
    stream.write_all((request + "\r\n").as_bytes()).await.map_err(failed)?;
    // The target is silent until it gets the ClientHello, so nothing follows the proxy's response.
    let mut response = Vec::with_capacity(512);
    while !response.windows(4).any(|end| end == b"\r\n\r\n") {
        if response.len() > CONNECT_RESPONSE_BYTES_MAX || stream.read_buf(&mut response).await.map_err(failed)? == 0 {
            return Err("proxyconnect tcp: unexpected EOF".into());
        }
    }
    let response = String::from_utf8_lossy(&response);
    match response.lines().next().and_then(|line| line.split_once(' ')) {
        Some((_, status)) if status.starts_with("200") => Ok(()),
        status => Err(format!("proxyconnect tcp: {:.128}", status.map_or("malformed response", |(_, status)| status))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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

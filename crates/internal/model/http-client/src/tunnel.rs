//! Tunnels through an HTTP proxy, by the method CONNECT (RFC 9110, section 9.3.6).
use std::error::Error;

use hyper::{
    Request, StatusCode,
    client::conn::http1::Builder,
    header::{HOST, HeaderValue, PROXY_AUTHORIZATION},
    upgrade::{self, Upgraded},
};
use hyper_util::rt::TokioIo;

use crate::{Stream, drive};

/// Reason why a proxy has opened no tunnel.
#[derive(Debug)]
pub enum TunnelError {
    /// The proxy has responded with this status. Its reason phrase and its body are left out, because an error page may repeat the
    /// request with its credentials.
    Refused(StatusCode),
    /// No valid response has arrived.
    NoResponse(Box<dyn Error + Send + Sync>),
}

impl<E: Error + Send + Sync + 'static> From<E> for TunnelError {
    fn from(cause: E) -> Self {
        Self::NoResponse(cause.into())
    }
}

/// Asks the proxy at the other end of `stream` for a tunnel to `server`, which is `host:port`. The tunnel keeps the bytes that have
/// arrived together with the response, such as a server's `SETTINGS`.
///
/// # Errors
/// The proxy refuses, or does not respond in HTTP/1.
pub async fn open_tunnel(
    stream: impl Stream + 'static,
    server: &str,
    credentials: Option<HeaderValue>,
) -> Result<TokioIo<Upgraded>, TunnelError> {
    let mut request = Request::connect(server).header(HOST, server).body(String::new())?;
    request.headers_mut().extend(credentials.map(|credentials| (PROXY_AUTHORIZATION, credentials)));
    let (mut sender, connection) = Builder::new().title_case_headers(true).handshake(TokioIo::new(stream)).await?;
    // The connection's future ends at the upgrade, and reports its errors to the request too.
    drive(connection.with_upgrades(), async {
        let response = sender.send_request(request).await?;
        // hyper makes no tunnel of status 204, and neither does Go.
        if !response.status().is_success() || response.status() == StatusCode::NO_CONTENT {
            return Err(TunnelError::Refused(response.status()));
        }
        Ok(TokioIo::new(upgrade::on(response).await?))
    })
    .await
}

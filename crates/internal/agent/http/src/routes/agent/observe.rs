//! Metrics and the log.
use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use proconsul_agent::host::{Access, LogLevel, TokenKind};

use super::require_agent_read;
use crate::{json::Style, prelude::*};

const PROMETHEUS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Consul's streams have no content type.
const NO_CONTENT_TYPE: &str = "";

/// Time between two checks of a stream's token.
const TOKEN_CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn metrics(request: &Request) -> Result<Response> {
    require_agent_read(request).await?;
    let is_named = request.param("format").is_some_and(|format| *format == *"prometheus");
    if !is_named && !request.header("accept").is_some_and(accepts_prometheus) {
        return Ok(Response::plain(&request.host().metrics()));
    }
    let Some(text) = request.host().prometheus_metrics() else {
        // Consul's status is 200 here, without a body.
        request.set_header("x-consul-reason", "Prometheus is not enabled since its retention time is not positive");
        return Ok(Response::empty());
    };
    Ok(Response::bytes(PROMETHEUS_TEXT, text))
}

/// True if an `Accept` header names a format of Prometheus. The version `0.4.0`, for `0.0.4`, is what Consul looks for.
fn accepts_prometheus(accept: &[u8]) -> bool {
    accept.split(|&byte| byte == b',').any(|media| {
        let mut parts = media.split(|&byte| byte == b';').map(<[u8]>::trim_ascii);
        let kind = parts.next().unwrap_or_default();
        kind.eq_ignore_ascii_case(b"application/openmetrics-text")
            || (kind.eq_ignore_ascii_case(b"text/plain") && parts.next() == Some(b"version=0.4.0"))
    })
}

pub(super) async fn stream_metrics(request: &Request) -> Result<Response> {
    require_agent_read(request).await?;
    let intervals = stream::unfold(Arc::clone(request.host()), |host| async move {
        let interval = host.next_metrics().await?;
        let json: io::Result<Bytes> = Document::plain(&interval).encode_now(Style::Pretty).map_err(io::Error::other);
        Some((json, host))
    });
    Ok(Response::stream(NO_CONTENT_TYPE, Box::pin(intervals.take_until(permission_lost(request)))))
}

pub(super) async fn monitor(request: &Request) -> Result<Response> {
    require_agent_read(request).await?;
    let name = request.param("loglevel").map_or("INFO".into(), GoStr::to_str_lossy);
    let level = LogLevel::parse(&name).ok_or_else(|| Error::bad_request(format!("Unknown log level: {name}")))?;
    let mut lines = request.host().monitor(level, request.has("logjson"))?;
    let lines = stream::poll_fn(move |cx| lines.poll_recv(cx).map(|line| line.map(Ok)));
    Ok(Response::stream(NO_CONTENT_TYPE, Box::pin(lines.take_until(permission_lost(request)))))
}

/// Completes when a new request with the same token would be rejected.
fn permission_lost(request: &Request) -> impl Future<Output = ()> + use<> {
    let host = Arc::clone(request.host());
    let node = request.node_name().clone();
    let own = request.own_token();
    async move {
        loop {
            tokio::time::sleep(TOKEN_CHECK_INTERVAL).await;
            let token = if own.is_anonymous() { host.token(TokenKind::Default) } else { own.clone() };
            if !host.rights(&token).await.is_ok_and(|rights| rights.allows(Access::AgentRead(&node))) {
                tracing::info!("closed a stream of logs or metrics, because its token no longer has agent:read");
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_media_types_that_consul_knows_select_prometheus() {
        for (accept, expected) in [
            ("application/openmetrics-text;version=1.0.0,text/plain;version=0.0.4;q=0.5,*/*;q=0.1", true),
            ("text/html, Application/OpenMetrics-Text", true),
            ("text/plain; version=0.4.0", true),
            ("text/plain;version=0.0.4", false),
            ("text/plain", false),
            (",;,", false),
        ] {
            assert_eq!(accepts_prometheus(accept.as_bytes()), expected, "{accept}");
        }
    }
}

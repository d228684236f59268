//! One request on one connection.
use std::{
    error::Error,
    io::{self, Write},
};

use bytes::Bytes;
use flate2::write::MultiGzDecoder;
use http::{
    HeaderMap, Request, StatusCode,
    header::{CONTENT_ENCODING, LOCATION},
    response::Parts,
};
use http_body_util::{BodyExt, Full};
use hyper::ext::ReasonPhrase;
use proconsul_http_client::{Connection, drive};
use tokio::time::{Instant, timeout_at};

use super::{dial::Stream, go_error_text, go_stream::GoStream, response_head::HEAD_BYTES_MAX, tail::Tail};

/// Bytes of a response body that are read, after decompression. The connection is closed then, and the status counts.
pub(crate) const BODY_BYTES_MAX: usize = 8 << 20;

/// Limits of one request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) deadline: Instant,
    /// Bytes at the end of the body that are kept.
    pub(crate) kept_bytes: usize,
    /// The body of a redirect is not read.
    pub(crate) follows_redirects: bool,
}

/// Extension of a request whose response is decompressed if it has the coding gzip.
#[derive(Clone, Copy)]
pub(crate) struct DecodesGzip;

/// Reason why a request has no response.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    TimedOut,
    Other(String),
}

/// A response. Its body may be incomplete.
#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) head: Parts,
    pub(crate) body: Tail,
    /// Reason why the body is incomplete, unless that is its size.
    pub(crate) body_failure: Option<Failure>,
    /// Only HTTP/2 fills them.
    pub(crate) trailers: HeaderMap,
    gzip: Option<Box<MultiGzDecoder<Vec<u8>>>>,
}

impl Response {
    fn new(head: Parts, limits: Limits, decodes: Option<DecodesGzip>) -> Self {
        let coding = head.headers.get(CONTENT_ENCODING).filter(|it| it.as_bytes().eq_ignore_ascii_case(b"gzip"));
        let gzip = decodes.and(coding).map(|_| Box::new(MultiGzDecoder::new(Vec::new())));
        Self { head, body: Tail::new(limits.kept_bytes), body_failure: None, trailers: HeaderMap::new(), gzip }
    }

    /// Adds bytes to the body. The decoder takes only as many at a time as fill its buffer, so the limit holds within one chunk too.
    fn push(&mut self, mut chunk: &[u8]) -> Result<(), String> {
        let Some(gzip) = &mut self.gzip else {
            self.body.push(chunk);
            return Ok(());
        };
        while !chunk.is_empty() && self.body.total() < BODY_BYTES_MAX {
            let taken = gzip.write(chunk).and_then(|taken| gzip.flush().map(|()| taken));
            self.body.push(&std::mem::take(gzip.get_mut()));
            chunk = &chunk[taken.ok().filter(|taken| *taken > 0).ok_or("gzip: invalid data")?..];
        }
        Ok(())
    }

    /// Returns the code with its reason phrase: `200 OK`.
    pub(crate) fn status_text(&self) -> String {
        let sent = self.head.extensions.get::<ReasonPhrase>().map(|reason| String::from_utf8_lossy(reason.as_bytes()));
        let reason = sent.as_deref().or(self.head.status.canonical_reason()).unwrap_or_default();
        let reason: String = reason.chars().take(128).collect();
        format!("{} {reason}", self.head.status.as_u16())
    }

    /// Returns the target of a redirect.
    pub(crate) fn location(&self) -> Option<&[u8]> {
        let is_redirect = matches!(self.head.status.as_u16(), 301 | 302 | 303 | 307 | 308);
        self.head.headers.get(LOCATION).map(|value| value.as_bytes()).filter(|value| is_redirect && !value.is_empty())
    }

    fn wants_more(&self, limits: Limits) -> bool {
        let is_skipped = limits.follows_redirects && self.location().is_some();
        !is_skipped && self.head.status != StatusCode::SWITCHING_PROTOCOLS && self.body.total() < BODY_BYTES_MAX
    }
}

/// Awaits one step of a request.
pub(crate) async fn before<T>(deadline: Instant, step: impl Future<Output = Result<T, String>>) -> Result<T, Failure> {
    timeout_at(deadline, step).await.map_err(|_| Failure::TimedOut)?.map_err(Failure::Other)
}

/// Sends a request over HTTP/1.1. Its URI is written as it is, and it must have a `Host` field.
pub(crate) async fn http1(
    stream: Box<dyn Stream>,
    request: Request<Bytes>,
    limits: Limits,
) -> Result<Response, Failure> {
    let decodes = request.extensions().get().copied();
    let mut builder = hyper::client::conn::http1::Builder::new();
    builder.title_case_headers(true);
    let stream = Box::new(GoStream::new(stream, request.extensions().get().cloned().unwrap_or_default()));
    let sent = before(limits.deadline, async {
        let mut connection = Connection::open(stream, &builder).await.map_err(hyper_error_text)?;
        Ok((connection.send(request.map(Full::new)).await.map_err(hyper_error_text)?, connection))
    });
    let (received, mut connection) = sent.await?;
    let (head, mut body) = received.into_parts();
    let mut response = Response::new(head, limits, decodes);
    let read = connection.during(async {
        while response.wants_more(limits) {
            let Some(frame) = body.frame().await else { break };
            if let Some(chunk) = frame.map_err(hyper_error_text)?.data_ref() {
                response.push(chunk)?;
            }
        }
        Ok(())
    });
    let body_failure = before(limits.deadline, read).await.err();
    Ok(Response { body_failure, ..response })
}

type H2Connection = h2::client::Connection<Box<dyn Stream>, Bytes>;

/// Sends HTTP/2's preface.
pub(crate) async fn h2_handshake(
    stream: Box<dyn Stream>,
) -> Result<(h2::client::SendRequest<Bytes>, H2Connection), String> {
    let handshake =
        h2::client::Builder::new().enable_push(false).max_header_list_size(HEAD_BYTES_MAX).handshake(stream);
    Box::pin(handshake).await.map_err(h2_error_text)
}

/// Sends a request over HTTP/2. Its URI must be absolute.
pub(crate) async fn http2(
    stream: Box<dyn Stream>,
    request: Request<Bytes>,
    limits: Limits,
) -> Result<Response, Failure> {
    let decodes = request.extensions().get().copied();
    let (sender, connection) = before(limits.deadline, h2_handshake(stream)).await?;
    drive(Box::pin(connection), async {
        let received = before(limits.deadline, async {
            let (head, content) = request.into_parts();
            let mut sender = sender.ready().await.map_err(h2_error_text)?;
            let sent = sender.send_request(Request::from_parts(head, ()), content.is_empty());
            let (response, mut upload) = sent.map_err(h2_error_text)?;
            if !content.is_empty() {
                upload.send_data(content, true).map_err(h2_error_text)?;
            }
            response.await.map_err(h2_error_text)
        });
        let (head, mut body) = received.await?.into_parts();
        let mut response = Response::new(head, limits, decodes);
        let read = before(limits.deadline, async {
            while response.wants_more(limits) {
                let Some(chunk) = body.data().await.transpose().map_err(h2_error_text)? else {
                    response.trailers = body.trailers().await.map_err(h2_error_text)?.unwrap_or_default();
                    break;
                };
                response.push(&chunk)?;
                body.flow_control().release_capacity(chunk.len()).map_err(h2_error_text)?;
            }
            Ok(())
        });
        let body_failure = read.await.err();
        Ok(Response { body_failure, ..response })
    })
    .await
}

fn hyper_error_text(error: hyper::Error) -> String {
    match error.source().and_then(|source| source.downcast_ref::<io::Error>()) {
        Some(error) if error.kind() == io::ErrorKind::UnexpectedEof => "EOF".into(),
        Some(error) => go_error_text(error),
        None if error.is_parse() => format!("net/http: HTTP/1.x transport connection broken: {error}"),
        None if error.is_incomplete_message() || error.is_canceled() => "EOF".into(),
        None => error.to_string(),
    }
}

pub(crate) fn h2_error_text(error: h2::Error) -> String {
    error.get_io().map_or_else(|| error.to_string(), go_error_text)
}

//! Sends batches of spans to an OpenTelemetry collector. Each batch gets a new connection, which uses HTTP/1 or gRPC, in plaintext or with
//! TLS.
//!
//! The clients that come with `opentelemetry-otlp` are not used, because they would pull in a second version of reqwest and tonic's
//! transport, and would install a process-wide TLS provider.
use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{
    HeaderMap, HeaderValue, Request, Response, StatusCode, Version,
    header::{CONTENT_ENCODING, CONTENT_TYPE, HOST, TE},
};
use http_body_util::{BodyExt, Full, Limited};
use hyper::{
    body::Incoming,
    client::conn::{http1, http2},
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use opentelemetry_http::{HttpClient, HttpError};
use parking_lot::Mutex;
use percent_encoding::percent_decode;
use proconsul_http_client::{Connection, Stream, drive};
use proconsul_layers::internal::status_name;
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{
        CertificateDer, PrivateKeyDer, ServerName,
        pem::{self, PemObject},
    },
};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::{
    Error,
    environment::{Environment, Protocol, invalid},
};

/// The maximum size of a response body from the OpenTelemetry collector.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

/// The length of the prefix before each gRPC message: one byte for the compression flag, and four for the message's length.
const GRPC_PREFIX_BYTES: usize = 5;

/// The maximum number of characters that are logged of a gRPC error message from the OpenTelemetry collector.
const MESSAGE_CHARS_MAX: usize = 512;

/// An HTTP response extension that holds the description of a gRPC failure. It is absent if the gRPC status was `OK`.
#[derive(Clone)]
struct GrpcFailure(String);

#[derive(Debug)]
pub(crate) struct Collector {
    is_grpc: bool,
    timeout: Duration,
    tls: Arc<ClientConfig>,
    /// The cause of the last request's failure, kept for the log. `opentelemetry-otlp` itself would report only a generic network error or
    /// an HTTP status.
    last_error: Arc<Mutex<Option<String>>>,
}

impl Collector {
    pub(crate) fn new(environment: &Environment) -> Result<Self, Error> {
        let is_grpc = environment.protocol == Protocol::Grpc;
        let mut tls = tls_config(environment)?;
        tls.alpn_protocols = vec![if is_grpc { "h2" } else { "http/1.1" }.into()];
        Ok(Self { is_grpc, timeout: environment.timeout, tls: Arc::new(tls), last_error: Arc::default() })
    }

    pub(crate) fn last_error(&self) -> Arc<Mutex<Option<String>>> {
        Arc::clone(&self.last_error)
    }

    async fn exchange(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let is_tls = request.uri().scheme_str() == Some("https");
        let host = request.uri().host().ok_or("the URL has no host")?.trim_matches(['[', ']']).to_owned();
        let port = request.uri().port_u16().unwrap_or(if is_tls { 443 } else { 80 });
        let tcp = TcpStream::connect((host.as_str(), port)).await?;
        tcp.set_nodelay(true)?;
        let stream: Box<dyn Stream> = match is_tls {
            true => {
                Box::new(TlsConnector::from(Arc::clone(&self.tls)).connect(ServerName::try_from(host)?, tcp).await?)
            }
            false => Box::new(tcp),
        };
        if self.is_grpc { by_grpc(stream, request).await } else { by_http(stream, request).await }
    }
}

#[async_trait::async_trait]
impl HttpClient for Collector {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let timed = tokio::time::timeout(self.timeout, self.exchange(request)).await;
        let result = timed.unwrap_or_else(|_| Err(format!("no response within {:?}", self.timeout).into()));
        *self.last_error.lock() = match &result {
            Ok(response) => response.extensions().get().map(|GrpcFailure(text)| text.clone()),
            Err(error) => Some(error.to_string()),
        };
        result
    }
}

async fn by_http(stream: Box<dyn Stream>, mut request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
    let url = request.uri().clone();
    let authority = url.authority().and_then(|authority| authority.as_str().rsplit('@').next()).unwrap_or_default();
    request.headers_mut().insert(HOST, HeaderValue::from_str(authority)?);
    *request.uri_mut() = url.path_and_query().map_or("/", |target| target.as_str()).parse()?;
    let mut connection = Connection::open(stream, &http1::Builder::new()).await?;
    let response = connection.send(request.map(Full::new)).await?;
    Ok(connection.during(read(response)).await?.0)
}

/// Sends the protobuf body of an OTLP/HTTP request as a unary gRPC call.
///
/// It converts the result to an HTTP response, with status 200 for success, 503 for a retryable error, and 400 for any other error.
async fn by_grpc(stream: Box<dyn Stream>, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
    let (mut head, message) = request.into_parts();
    let encoding = head.headers.remove(CONTENT_ENCODING);
    let framed = [&[u8::from(encoding.is_some())][..], &u32::try_from(message.len())?.to_be_bytes(), &message].concat();
    head.headers.extend(encoding.map(|encoding| (http::HeaderName::from_static("grpc-encoding"), encoding)));
    head.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    head.headers.insert(TE, HeaderValue::from_static("trailers"));
    head.version = Version::HTTP_2;
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
    let call =
        async { read(sender.send_request(Request::from_parts(head, Full::new(Bytes::from(framed)))).await?).await };
    let (mut response, trailers) = drive(connection, call).await?;
    let field = |name| trailers.get(name).or_else(|| response.headers().get(name)).map(HeaderValue::as_bytes);
    let code = field("grpc-status").and_then(|digits| str::from_utf8(digits).ok()?.parse().ok());
    let message = percent_decode(field("grpc-message").unwrap_or_default()).decode_utf8_lossy();
    let message: String = message.chars().take(MESSAGE_CHARS_MAX).collect();
    let failure = match code {
        Some(0) => None,
        Some(code) => Some(format!("the collector responded with {}: {message}", status_name(code))),
        None => Some(format!("the collector responded with HTTP status {} and no gRPC status", response.status())),
    };
    if let Some(failure) = failure {
        response.extensions_mut().insert(GrpcFailure(failure));
    }
    *response.status_mut() = match code {
        Some(0) => StatusCode::OK,
        // These codes are CANCELLED, DEADLINE_EXCEEDED, ABORTED, OUT_OF_RANGE, UNAVAILABLE and DATA_LOSS, which OTLP defines as retryable.
        Some(1 | 4 | 10 | 11 | 14 | 15) => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::BAD_REQUEST,
    };
    Ok(response.map(|body| body.slice(body.len().min(GRPC_PREFIX_BYTES)..)))
}

/// Reads a response, and returns it with its trailers.
async fn read(response: Response<Incoming>) -> Result<(Response<Bytes>, HeaderMap), HttpError> {
    let (head, body) = response.into_parts();
    let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await?;
    let trailers = body.trailers().cloned().unwrap_or_default();
    Ok((Response::from_parts(head, body.to_bytes()), trailers))
}

fn tls_config(environment: &Environment) -> Result<ClientConfig, Error> {
    const CA: &str = "OTEL_EXPORTER_OTLP_CERTIFICATE";
    const CERTIFICATE: &str = "OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE";
    let certificates = |name, file| {
        let read = CertificateDer::pem_file_iter(file).and_then(Iterator::collect::<Result<Vec<_>, _>>);
        read.map_err(|error| unreadable(name, &error))
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(match &environment.ca_file {
        Some(file) => certificates(CA, file)?,
        None => rustls_native_certs::load_native_certs().certs,
    });
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| invalid(CA, error))?.with_root_certificates(roots);
    let Some((chain, key)) = &environment.identity else { return Ok(builder.with_no_client_auth()) };
    let key = PrivateKeyDer::from_pem_file(key).map_err(|error| unreadable("OTEL_EXPORTER_OTLP_CLIENT_KEY", &error))?;
    builder.with_client_auth_cert(certificates(CERTIFICATE, chain)?, key).map_err(|error| invalid(CERTIFICATE, error))
}

/// Returns the error for an unreadable PEM file in the environment variable `name`. It omits the parser's syntax errors, because they quote
/// the damaged line, which may be a whole private key.
fn unreadable(name: &str, error: &pem::Error) -> Error {
    match error {
        pem::Error::Io(_) | pem::Error::NoItemsFound => invalid(name, format!("its file is not readable PEM: {error}")),
        _ => invalid(name, "its file is not readable PEM: copy it again, with its line ends"),
    }
}

#[cfg(test)]
mod tests {
    use hyper::{server::conn::http2::Builder, service::service_fn};

    use super::*;

    #[test]
    fn a_key_that_has_lost_its_line_ends_is_not_quoted() {
        let error = PrivateKeyDer::from_pem_slice(b"-----BEGIN PRIVATE KEY----- secret\n").unwrap_err();
        assert!(matches!(error, pem::Error::IllegalSectionStart { .. }));
        assert!(unreadable("KEY", &error).to_string().ends_with("with its line ends"));
    }

    #[tokio::test]
    async fn a_batch_is_one_grpc_message_and_its_status_decides_on_a_retry() {
        for (code, is_gzip, expected, name) in [
            ("0", false, 200, None),
            ("0", true, 200, None),
            ("14", false, 503, Some("UNAVAILABLE")),
            ("16", false, 400, Some("UNAUTHENTICATED")),
        ] {
            let (ours, theirs) = tokio::io::duplex(4096);
            let export = move |request: Request<Incoming>| async move {
                let (head, body) = request.into_parts();
                assert_eq!(
                    (head.uri.path(), head.headers[CONTENT_TYPE].as_bytes()),
                    ("/Export", &b"application/grpc"[..])
                );
                assert_eq!(head.headers.contains_key("grpc-encoding"), is_gzip);
                assert_eq!(body.collect().await?.to_bytes()[..], [u8::from(is_gzip), 0, 0, 0, 2, 7, 8]);
                let trailers = [("grpc-status", code), ("grpc-message", "no%20key")];
                let trailers =
                    HeaderMap::from_iter(trailers.map(|(name, text)| (name.parse().unwrap(), text.parse().unwrap())));
                let body =
                    Full::new(Bytes::from_static(&[0, 0, 0, 0, 1, 9])).with_trailers(async { Some(Ok(trailers)) });
                Ok::<_, hyper::Error>(Response::new(body))
            };
            tokio::spawn(Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(theirs), service_fn(export)));
            let mut request = Request::post("http://collector/Export").body(Bytes::from_static(&[7, 8])).unwrap();
            request.headers_mut().extend(is_gzip.then_some((CONTENT_ENCODING, HeaderValue::from_static("gzip"))));
            let response = by_grpc(Box::new(ours), request).await.unwrap();
            assert_eq!((response.status().as_u16(), &response.body()[..]), (expected, &[9][..]), "{code}");
            let failure = response.extensions().get().map(|GrpcFailure(text)| text.clone());
            assert_eq!(failure, name.map(|name| format!("the collector responded with {name}: no key")));
        }
    }
}

//! Validates the headers of a request, in the same order and with the same error messages as grpc-go.
use std::time::Duration;

use http::{HeaderMap, Method, StatusCode, Version, header, request::Parts};
use proconsul_http2::fields;
use proconsul_types::internal::GoQuoted;
use tonic::{Code, Status, body::Body};

use crate::{rules::Rules, timeout};

/// The response to a request whose headers are not valid for gRPC.
#[derive(Debug)]
pub(crate) struct InvalidHeaders {
    http: StatusCode,
    status: Status,
}

impl InvalidHeaders {
    pub(crate) fn into_response(self) -> http::Response<Body> {
        let mut response = self.status.into_http();
        *response.status_mut() = self.http;
        response
    }
}

/// Checks the headers and reads the client's timeout.
///
/// # Errors
/// The content type, the timeout or the HTTP method is not valid for gRPC.
pub(crate) fn read(parts: &Parts, rules: &Rules) -> Result<Option<Duration>, Box<InvalidHeaders>> {
    let refuse = |http, code, text: String| Err(Box::new(InvalidHeaders { http, status: Status::new(code, text) }));
    let content_type = content_type(&parts.headers);
    if !(is_grpc(content_type) || rules.serves_grpc_web && is_grpc_web(&parts.headers)) {
        let text = format!("invalid gRPC request content-type {}", GoQuoted(&String::from_utf8_lossy(content_type)));
        return refuse(StatusCode::UNSUPPORTED_MEDIA_TYPE, Code::InvalidArgument, text);
    }
    let timeout = match fields::find(&parts.headers, "grpc-timeout") {
        None => None,
        Some(value) => match timeout::decode(&String::from_utf8_lossy(value.as_bytes())) {
            Ok(timeout) => Some(timeout),
            Err(text) => return refuse(StatusCode::BAD_REQUEST, Code::Internal, text),
        },
    };
    if parts.method != Method::POST {
        let method = GoQuoted(parts.method.as_str());
        let text = format!("Received a HEADERS frame with :method {method} which should be POST");
        return refuse(StatusCode::METHOD_NOT_ALLOWED, Code::Internal, text);
    }
    Ok(timeout)
}

/// Returns true for a request in gRPC-Web, or in gRPC over HTTP/2.
pub(crate) fn is_for_grpc(parts: &Parts) -> bool {
    parts.version == Version::HTTP_2 && is_grpc(content_type(&parts.headers)) || is_grpc_web(&parts.headers)
}

/// Returns true if a CORS preflight announces the header that clients of gRPC-Web send.
pub(crate) fn announces_grpc_web(headers: &HeaderMap) -> bool {
    let mut announced = headers.get_all(header::ACCESS_CONTROL_REQUEST_HEADERS).into_iter();
    announced.any(|names| names.to_str().is_ok_and(|names| names.contains("grpc-web")))
}

fn content_type(headers: &HeaderMap) -> &[u8] {
    headers.get(header::CONTENT_TYPE).map_or(&[], |value| value.as_bytes())
}

/// Returns true if the content type is gRPC-Web, binary or as text.
pub fn is_grpc_web(headers: &HeaderMap) -> bool {
    content_type(headers).starts_with(b"application/grpc-web")
}

/// Returns true if the body is gRPC-Web in base64.
pub(crate) fn is_grpc_web_text(headers: &HeaderMap) -> bool {
    content_type(headers).starts_with(b"application/grpc-web-text")
}

/// Accepts `application/grpc`, alone or with a subtype. Every subtype means protobuf, as in grpc-go.
fn is_grpc(content_type: &[u8]) -> bool {
    const BASE: &[u8] = b"application/grpc";
    let Some(base) = content_type.get(..BASE.len()) else { return false };
    base.eq_ignore_ascii_case(BASE) && matches!(content_type.get(BASE.len()), None | Some(b'+' | b';'))
}

/// Splits a path into service and method, as grpc-go does. `None`: either part is missing.
#[inline]
pub fn split_path(path: &str) -> Option<(&str, &str)> {
    let path = path.strip_prefix('/').unwrap_or(path);
    // Scan backwards byte by byte. A method name is short, so this is faster than `rsplit_once`.
    let slash = path.bytes().rposition(|byte| byte == b'/')?;
    Some((&path[..slash], &path[slash + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn heading(
        method: Method,
        headers: &[(&'static str, &'static str)],
    ) -> Result<Option<Duration>, (u16, Code, String)> {
        let mut request = http::Request::builder().method(method).uri("/a.B/C");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let (parts, ()) = request.body(()).expect("a request").into_parts();
        read(&parts, &Rules::CONSUL)
            .map_err(|error| (error.http.as_u16(), error.status.code(), error.status.message().to_owned()))
    }

    #[test]
    fn headers_that_make_no_call_are_answered_in_gos_words() {
        let grpc = ("content-type", "application/grpc");
        assert_eq!(heading(Method::POST, &[grpc]), Ok(None));
        assert_eq!(heading(Method::POST, &[("content-type", "application/grpc+proto")]), Ok(None));
        assert_eq!(heading(Method::POST, &[grpc, ("grpc-timeout", "1S")]), Ok(Some(Duration::from_secs(1))));
        let refused = |status, code, text: &str| Err((status, code, text.to_owned()));
        assert_eq!(
            heading(Method::POST, &[("content-type", "application/grpcx")]),
            refused(415, Code::InvalidArgument, "invalid gRPC request content-type \"application/grpcx\"")
        );
        assert_eq!(
            heading(Method::POST, &[]),
            refused(415, Code::InvalidArgument, "invalid gRPC request content-type \"\"")
        );
        assert_eq!(
            heading(Method::GET, &[grpc]),
            refused(405, Code::Internal, "Received a HEADERS frame with :method \"GET\" which should be POST")
        );
        assert_eq!(
            heading(Method::POST, &[grpc, ("grpc-timeout", "x")]),
            refused(400, Code::Internal, "malformed grpc-timeout: transport: timeout string is too short: \"x\"")
        );
    }

    #[test]
    fn a_path_is_a_service_and_a_method() {
        assert_eq!(split_path("/a.B/C"), Some(("a.B", "C")));
        assert_eq!(split_path("a.B/C"), Some(("a.B", "C")));
        assert_eq!(split_path("/a/b/C"), Some(("a/b", "C")));
        assert_eq!(split_path("//"), Some(("", "")));
        assert_eq!(split_path("/nopath"), None);
        assert_eq!(split_path("/"), None);
    }
}

//! An HTTP request with its redirects, as Go's client sends it. Every request has a separate connection.
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request,
    header::{
        ACCEPT_ENCODING, AUTHORIZATION, CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, HOST, PROXY_AUTHORIZATION,
        RANGE, REFERER, TRANSFER_ENCODING, WWW_AUTHENTICATE,
    },
};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use proconsul_types::internal::GoQuoted;
use url::{Position, Url};

use super::{
    dial::{Endpoint, Stream},
    exchange::{self, DecodesGzip, Failure, Limits, Response, before},
    go_stream::Spellings,
    proxy,
    tls::{Alpn, TlsClient, TlsOptions},
};

/// Requests of one chain of redirects.
const REQUESTS_MAX: usize = 10;

/// Size of a redirect's target. It may become part of a check's output.
const LOCATION_BYTES_MAX: usize = 8 << 10;

/// Characters that a request line cannot have in its query, and those that Go also escapes in a path.
const QUERY_ESCAPES: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>');
const PATH_ESCAPES: &AsciiSet = &QUERY_ESCAPES.add(b'\\').add(b'^').add(b'`').add(b'{').add(b'|').add(b'}');

const AMBIGUOUS_PASSWORD: &str =
    "request failed; check the scheme, and percent-encode / ? # in a password and @ in a path";

/// A validated request. It has no `Debug`, as its URL and headers may hold secrets.
#[derive(Clone)]
pub(crate) struct HttpRequest {
    pub(crate) method: Method,
    url: Url,
    /// Zone of an IPv6 host, which [`Url`] cannot hold. It selects the interface, and is not sent.
    zone: Option<String>,
    /// The path and the query, as they are sent.
    target: String,
    /// The URL as it was written, without its password.
    pub(crate) shown_url: String,
    pub(crate) headers: HeaderMap,
    spellings: Spellings,
    pub(crate) body: Bytes,
}

impl HttpRequest {
    /// An empty `method` is GET. `headers` are names with one value each.
    pub(crate) fn new(method: &str, url: &str, headers: &[(&[u8], &[u8])]) -> Result<Self, String> {
        let method = Method::from_bytes(if method.is_empty() { b"GET" } else { method.as_bytes() })
            .map_err(|_| format!("net/http: invalid method {}", GoQuoted(method)))?;
        let (shown_url, written_target) = (without_password(url), written_target(url));
        let failed = |why: String| error_text(&method, &shown_url, &why);
        let (url, zone) = split_zone(url);
        // Go reads an empty host as this machine.
        let url = match Url::parse(&url.replacen("://:", "://localhost:", usize::from(has_empty_host(&url)))) {
            Ok(url) => url,
            Err(url::ParseError::RelativeUrlWithoutBase) => {
                return Err(failed("unsupported protocol scheme \"\"".into()));
            }
            Err(error) => return Err(format!("parse {}: {error}", GoQuoted(&shown_url))),
        };
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            let invalid = |part| {
                failed(format!("net/http: invalid header field {part} {}", GoQuoted(&String::from_utf8_lossy(name))))
            };
            let name = HeaderName::from_bytes(name).map_err(|_| invalid("name"))?;
            let value = HeaderValue::from_bytes(value.trim_ascii()).map_err(|_| invalid("value for"))?;
            // The length of the body decides the framing.
            if name != CONTENT_LENGTH && name != TRANSFER_ENCODING {
                map.try_append(name, value).map_err(|_| failed("net/http: too many header fields".into()))?;
            }
        }
        let target = written_target.unwrap_or_else(|| normalized_target(&url));
        Ok(Self {
            method,
            url,
            zone,
            target,
            shown_url,
            headers: map,
            spellings: Spellings::default(),
            body: Bytes::new(),
        })
    }

    /// Sets a header field unless it has a value.
    pub(crate) fn set_default(&mut self, name: HeaderName, value: &'static str) {
        if self.headers.get(&name).is_none_or(HeaderValue::is_empty) {
            let _ = self.headers.try_insert(name, HeaderValue::from_static(value));
        }
    }

    /// Has HTTP/1 send these names of header fields as they are written, and not in title case.
    pub(crate) fn keep_spelling<'a>(&mut self, names: impl Iterator<Item = &'a [u8]>) {
        let is_generated =
            |name: &[u8]| [HOST, CONNECTION, CONTENT_LENGTH].iter().any(|own| name.eq_ignore_ascii_case(own.as_ref()));
        self.spellings = Spellings(names.filter(|name| !is_generated(name)).map(Bytes::copy_from_slice).collect());
    }

    /// Leaves only the scheme, the host and the port of the URL in error texts.
    pub(crate) fn hide_path(&mut self) {
        self.shown_url = self.url.origin().ascii_serialization();
    }

    /// Sends the request, and follows redirects if the limits say so.
    pub(crate) async fn send(&self, tls: &TlsClient, options: &TlsOptions, limits: Limits) -> Result<Response, String> {
        let mut redirected = None;
        let mut sent = 0;
        loop {
            let request = redirected.as_ref().unwrap_or(self);
            let failed = |why: &str| error_text(&self.method, &request.shown_url, why);
            let response = request.send_once(tls, options, limits).await.map_err(|failure| match failure {
                Failure::TimedOut => {
                    failed("context deadline exceeded (Client.Timeout exceeded while awaiting headers)")
                }
                // The cause names the host and the port, which may be parts of the password.
                Failure::Other(_) if request.has_ambiguous_password() => failed(AMBIGUOUS_PASSWORD),
                Failure::Other(why) => failed(&why),
            })?;
            sent += 1;
            let Some(location) = response.location().filter(|_| limits.follows_redirects) else { return Ok(response) };
            if location.len() > LOCATION_BYTES_MAX {
                return Err(failed("failed to parse Location header: too long"));
            }
            let location = String::from_utf8_lossy(location);
            if sent == REQUESTS_MAX {
                let why = format!("stopped after {REQUESTS_MAX} redirects");
                return Err(error_text(&self.method, &without_password(&location), &why));
            }
            let next = request.redirect(response.head.status.as_u16(), &location, &self.url);
            redirected = Some(next.map_err(|error| failed(&format!("failed to parse Location header: {error}")))?);
        }
    }

    fn has_ambiguous_password(&self) -> bool {
        self.url[Position::BeforePath..].contains('@') && self.shown_url.contains(":***@")
    }

    /// Returns the request that follows a redirect. Credentials go only to the host of the `first` URL and to its subdomains.
    fn redirect(&self, status: u16, location: &str, first: &Url) -> Result<Self, url::ParseError> {
        let (location, zone) = split_zone(location);
        let url = self.url.join(&location)?;
        let zone = zone.or_else(|| self.zone.clone().filter(|_| url.host() == self.url.host()));
        let mut next = Self {
            shown_url: without_password(url.as_str()),
            target: normalized_target(&url),
            url,
            zone,
            ..self.clone()
        };
        if !matches!(status, 307 | 308) {
            next.body = Bytes::new();
            next.headers.remove(CONTENT_TYPE);
            next.method = if self.method == Method::HEAD { Method::HEAD } else { Method::GET };
        }
        let subdomain = endpoint_of(&next.url).host.strip_suffix(endpoint_of(first).host);
        // On another link, the same address belongs to another host.
        if next.zone != self.zone
            || !subdomain.is_some_and(|subdomain| subdomain.is_empty() || subdomain.ends_with('.'))
        {
            for name in
                [AUTHORIZATION, PROXY_AUTHORIZATION, WWW_AUTHENTICATE, COOKIE, HeaderName::from_static("cookie2")]
            {
                next.headers.remove(name);
            }
        }
        if Url::parse(&location).is_ok() {
            next.headers.remove(HOST);
        }
        let referer = format!("{}://{}", self.url.scheme(), &self.url[Position::BeforeHost..Position::AfterQuery]);
        let is_downgrade = self.url.scheme() == "https" && next.url.scheme() == "http";
        match HeaderValue::try_from(referer) {
            Ok(referer) if !is_downgrade => drop(next.headers.try_insert(REFERER, referer)),
            _ => drop(next.headers.remove(REFERER)),
        }
        Ok(next)
    }

    async fn send_once(&self, tls: &TlsClient, options: &TlsOptions, limits: Limits) -> Result<Response, Failure> {
        let endpoint = endpoint_of(&self.url);
        let zoned = self.zone.as_ref().map(|zone| format!("{}%{zone}", endpoint.host));
        let server = Endpoint { host: zoned.as_deref().unwrap_or(endpoint.host), ..endpoint };
        let plain_proxy =
            proxy::ENVIRONMENT.for_url(&self.url).filter(|_| self.url.scheme() == "http" && zoned.is_none());
        let connect = async {
            match (self.url.scheme(), plain_proxy) {
                ("http", Some(proxy)) => Ok((Box::new(proxy::connect(proxy).await?) as Box<dyn Stream>, false)),
                ("http", None) => Ok((Box::new(server.connect().await?) as Box<dyn Stream>, false)),
                ("https", _) => Box::pin(connect_tls(server, tls, options)).await,
                (other, _) => Err(format!("unsupported protocol scheme {}", GoQuoted(other))),
            }
        };
        let (stream, is_h2) = before(limits.deadline, connect).await?;
        let request = self.to_wire(is_h2, plain_proxy).map_err(|error| Failure::Other(error.to_string()))?;
        match is_h2 {
            true => Box::pin(exchange::http2(stream, request, limits)).await,
            false => Box::pin(exchange::http1(stream, request, limits)).await,
        }
    }

    fn to_wire(&self, is_h2: bool, plain_proxy: Option<&Url>) -> Result<Request<Bytes>, http::Error> {
        let custom_host = self.headers.get(HOST).and_then(|host| host.to_str().ok()).filter(|host| !host.is_empty());
        let host = custom_host.unwrap_or(&self.url[Position::BeforeHost..Position::AfterPort]);
        let path = self.target.as_str();
        let mut request = Request::builder().method(&self.method).extension(self.spellings.clone());
        request = match is_h2 || plain_proxy.is_some() {
            true => request.uri(format!("{}://{host}{path}", self.url.scheme())),
            false => request.uri(path),
        };
        if !is_h2 {
            request = request.header(HOST, host.as_bytes());
            if !self.headers.get_all(CONNECTION).iter().any(|value| value.as_bytes().eq_ignore_ascii_case(b"close")) {
                request = request.header(CONNECTION, "close");
            }
        }
        let is_of_connection =
            |name: &str| matches!(name, "connection" | "keep-alive" | "proxy-connection" | "upgrade" | "te");
        for (name, value) in &self.headers {
            if name != HOST && !(is_h2 && is_of_connection(name.as_str())) {
                request = request.header(name, value);
            }
        }
        if let Some(credentials) = basic_credentials(&self.url).filter(|_| !self.headers.contains_key(AUTHORIZATION)) {
            request = request.header(AUTHORIZATION, credentials);
        }
        if let Some(credentials) = plain_proxy.and_then(basic_credentials) {
            request = request.header(PROXY_AUTHORIZATION, credentials);
        }
        if !self.body.is_empty() || [Method::POST, Method::PUT, Method::PATCH].contains(&self.method) {
            request = request.header(CONTENT_LENGTH, self.body.len());
        }
        // A request that chooses its own coding, or a part of the content, gets the bytes as they are.
        if self.method != Method::HEAD
            && !self.headers.contains_key(ACCEPT_ENCODING)
            && !self.headers.contains_key(RANGE)
        {
            request = request.header(ACCEPT_ENCODING, "gzip").extension(DecodesGzip);
        }
        request.body(self.body.clone())
    }
}

/// Also returns true if the server chose HTTP/2.
async fn connect_tls(
    server: Endpoint<'_>,
    tls: &TlsClient,
    options: &TlsOptions,
) -> Result<(Box<dyn Stream>, bool), String> {
    let stream = tls.handshake(proxy::connect_or_tunnel(server).await?, server.host, options, Alpn::H2OrHttp1).await?;
    let is_h2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
    Ok((Box::new(stream), is_h2))
}

pub(super) fn endpoint_of(url: &Url) -> Endpoint<'_> {
    let host = url.host_str().unwrap_or_default().trim_start_matches('[').trim_end_matches(']');
    Endpoint { host, port: url.port_or_known_default().unwrap_or_default() }
}

/// Splits `http://[fe80::1%25eth0]/` into `http://[fe80::1]/` and `eth0` (RFC 6874).
fn split_zone(url: &str) -> (String, Option<String>) {
    let split = || {
        let (scheme, rest) = url.split_once("//").filter(|(scheme, _)| !scheme.contains(['/', '?', '#']))?;
        let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        let (user, host) = authority.split_at(authority.rfind('@').map_or(0, |at| at + 1));
        let (literal, port) = host.strip_prefix('[')?.split_once(']')?;
        let (ip, zone) = literal.split_once("%25")?;
        let zone = percent_decode_str(zone).decode_utf8().ok()?;
        Some((format!("{scheme}//{user}[{ip}]{port}{path}"), Some(zone.into_owned())))
    };
    split().unwrap_or_else(|| (url.to_owned(), None))
}

/// Returns the path and the query of a URL as Go sends them. [`Url`] would resolve `..` and backslashes, and escape `'`.
fn written_target(url: &str) -> Option<String> {
    let (_, rest) = url.trim().split('#').next()?.split_once("://")?;
    let target = &rest[rest.find(['/', '?']).filter(|at| *at > 0)?..];
    let (path, query) = target.split_at(target.find('?').unwrap_or(target.len()));
    let path = if path.is_empty() { "/" } else { path };
    Some(format!("{}{}", utf8_percent_encode(path, PATH_ESCAPES), utf8_percent_encode(query, QUERY_ESCAPES)))
}

fn normalized_target(url: &Url) -> String {
    url[Position::BeforePath..Position::AfterQuery].to_owned()
}

fn has_empty_host(url: &str) -> bool {
    url.split_once("://").is_some_and(|(_, rest)| rest.strip_prefix(':').is_some_and(|rest| !rest.contains('@')))
}

pub(super) fn basic_credentials(url: &Url) -> Option<HeaderValue> {
    if url.username().is_empty() && url.password().is_none() {
        return None;
    }
    let pair = format!("{}:{}", url.username(), url.password().unwrap_or_default());
    HeaderValue::try_from(format!("Basic {}", STANDARD.encode(percent_decode_str(&pair).collect::<Vec<u8>>()))).ok()
}

/// Replaces the password of a URL by `***`. The URL need not be valid, nor have a scheme.
///
/// A password may contain an unescaped `/`, `?`, `#` or `@`, so it extends to the last `@`. The exception is a URL that begins with
/// an unmistakable host, such as `http://10.0.0.1:80/users/a@b`.
pub(crate) fn without_password(url: &str) -> String {
    let start =
        url.split_once(':').filter(|(_, rest)| rest.starts_with("//")).map_or(0, |(it, _)| it.len() + "://".len());
    let (scheme, rest) = url.split_at(start);
    let masked = rest
        .rsplit_once('@')
        .filter(|_| !begins_with_host(rest))
        .and_then(|(credentials, host)| Some(format!("{scheme}{}:***@{host}", credentials.split_once(':')?.0)));
    masked.unwrap_or_else(|| url.to_owned())
}

fn begins_with_host(text: &str) -> bool {
    let authority = text.split(['/', '?', '#']).next().unwrap_or_default();
    match authority.rsplit_once(':') {
        _ if authority.is_empty() || authority.contains('@') => false,
        Some((host, port)) => port.parse::<u16>().is_ok() && (host == "localhost" || host.contains(['.', '['])),
        None => !text[authority.len()..].starts_with("//"),
    }
}

/// Returns the text of Go's `url.Error`: `Get "http://web/": EOF`.
fn error_text(method: &Method, url: &str, why: &str) -> String {
    let (initial, rest) = method.as_str().split_at_checked(1).unwrap_or_default();
    format!("{initial}{} {}: {why}", rest.to_ascii_lowercase(), GoQuoted(url))
}

//! The routes of a [`Port`](super::Port), and the matching of a new connection to one of them.
use crate::{
    ForeignProtocol, Posture, Reason,
    driver::detect::{Choice, begins_http1},
    routes::{H2, HTTP2_PREFACE, TLS_BYTE, row_of_byte},
    verdict::CLIENT_HELLO,
};

const HTTP1: &str = "http/1.1";
const HTTP1_0: &str = "http/1.0";

/// The ALPN names of all versions of HTTP.
#[cfg(feature = "tls")]
pub(super) const HTTP_NAMES: [&str; 3] = [H2, HTTP1, HTTP1_0];

/// The first letters of HTTP's standard methods.
const HTTP1_FIRST_BYTES: &[u8] = b"CDGHOPT";

/// A way in which a client chooses a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Match {
    /// A type byte, which the client sends first, either in plaintext or inside TLS. The port consumes this byte, so the handler does
    /// not see it.
    Byte(u8),
    /// An ALPN protocol name that the TLS handshake negotiates. The client need not send anything, so the server may write first.
    Alpn(&'static str),
    /// An HTTP/1 request line, or the ALPN name `http/1.1` or `http/1.0`.
    Http1,
    /// The HTTP/2 preface, or the ALPN name `h2`. This includes gRPC.
    Http2,
}

impl Match {
    pub(in crate::driver) fn alpn(self) -> Option<&'static str> {
        match self {
            Self::Byte(_) => None,
            Self::Alpn(name) => Some(name),
            Self::Http1 => Some(HTTP1),
            Self::Http2 => Some(H2),
        }
    }

    /// Returns false for an ALPN name that TLS cannot carry.
    pub(in crate::driver) fn is_valid(self) -> bool {
        self.alpn().is_none_or(|name| (1..=usize::from(u8::MAX)).contains(&name.len()))
    }

    /// Returns true if this protocol's connections can start with `byte`, so that using `byte` as a type byte would conflict with it.
    fn begins_with(self, byte: u8) -> bool {
        match self {
            Self::Byte(own) => own == byte,
            Self::Alpn(_) => false,
            Self::Http1 => HTTP1_FIRST_BYTES.contains(&byte),
            Self::Http2 => HTTP2_PREFACE[0] == byte,
        }
    }

    fn overlaps(self, other: Self) -> bool {
        match (self, other) {
            (Self::Byte(byte), other) | (other, Self::Byte(byte)) => other.begins_with(byte),
            _ => self.alpn() == other.alpn(),
        }
    }
}

/// The reason why a [`Port`](super::Port) cannot serve its routes.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct RouteError(String);

/// The routes of a port. A route is identified by its index in `routes`.
#[derive(Debug, Default)]
pub(super) struct RouteTable {
    pub(super) routes: Vec<(String, Vec<Match>)>,
    pub(super) has_tls: bool,
    /// `Port::optional_tls` was called after `Port::tls`, which `check` reports as an error.
    pub(super) has_tls_conflict: bool,
    pub(super) tls_byte: Option<u8>,
}

impl RouteTable {
    fn matches(&self) -> impl Iterator<Item = (usize, Match)> {
        self.routes.iter().enumerate().flat_map(|(at, (_, ways))| ways.iter().map(move |way| (at, *way)))
    }

    pub(super) fn find(&self, wanted: Match) -> Option<usize> {
        self.matches().find(|(_, way)| *way == wanted).map(|(at, _)| at)
    }

    /// Checks that the TLS settings agree, that each route can be reached, and that no connection could belong to two routes.
    pub(super) fn check(&self) -> Result<(), RouteError> {
        if self.has_tls_conflict {
            return Err(RouteError(
                "`optional_tls` would serve in clear what `tls` protects: call only one of them".into(),
            ));
        }
        if self.tls_byte.is_some() && !self.has_tls {
            return Err(RouteError("the port has `tls_after_byte`, but would serve in clear: call `tls` too".into()));
        }
        for (at, (name, ways)) in self.routes.iter().enumerate() {
            let fail = |problem: String| Err(RouteError(format!("the route {name:?} {problem}")));
            if !ways.iter().any(|way| self.has_tls || !matches!(way, Match::Alpn(_))) {
                return fail("cannot be reached: give it a type byte, or an ALPN name on a port with TLS".into());
            }
            for way in ways {
                if !way.is_valid() {
                    return fail(format!("has {way:?}: an ALPN name needs 1 to 255 bytes"));
                }
                if self.has_tls && self.tls_byte.into_iter().chain([CLIENT_HELLO]).any(|byte| way.begins_with(byte)) {
                    return fail(format!("has {way:?}, whose first byte starts TLS on this port: choose another byte"));
                }
                if let Some((rival, its)) = self.matches().find(|(other, its)| *other < at && its.overlaps(*way)) {
                    let rival = &self.routes[rival].0;
                    return fail(format!("has {way:?}, which overlaps with {its:?} of {rival:?}: change one of them"));
                }
            }
        }
        Ok(())
    }

    /// Matches the bytes received so far against the routes. Returns `None` if more bytes are needed.
    pub(super) fn by_first_bytes(&self, ahead: &[u8], on: Posture) -> Option<Choice> {
        let first = *ahead.first()?;
        if let Some(route) = self.find(Match::Byte(first)) {
            return Some(Choice::TypeByte(route));
        }
        if first == CLIENT_HELLO || Some(first) == self.tls_byte {
            return Some(match first {
                _ if on.inside_tls => Choice::Refuse(Reason::TlsInTls),
                _ if !self.has_tls => Choice::Refuse(Reason::Stray(ForeignProtocol::Tls)),
                _ if Some(first) == self.tls_byte => Choice::Row(row_of_byte(TLS_BYTE)?),
                _ => Choice::ClientHello,
            });
        }
        if let Some(route) = self.find(Match::Http2)
            && HTTP2_PREFACE.iter().zip(ahead).all(|(expected, byte)| expected == byte)
        {
            return (ahead.len() >= HTTP2_PREFACE.len()).then_some(Choice::Own(route));
        }
        match self.find(Match::Http1) {
            Some(route) if begins_http1(ahead)? => Some(Choice::Http1(route)),
            _ => Some(Choice::Refuse(Reason::UnknownByte)),
        }
    }

    pub(super) fn by_alpn(&self, agreed: &str) -> Option<usize> {
        let named = self.matches().find(|(_, way)| way.alpn() == Some(agreed)).map(|(at, _)| at);
        named.or_else(|| self.find(Match::Http1).filter(|_| agreed == HTTP1_0))
    }

    /// Returns the ALPN names that the port supports, in order of preference.
    ///
    /// Browsers and curl offer both HTTP versions, while gRPC clients offer only `h2`. So if HTTP/1 and HTTP/2 are separate routes, the
    /// port prefers `http/1.1`, which keeps browsers away from the gRPC server.
    #[cfg(feature = "tls")]
    pub(super) fn alpn_names(&self) -> impl Iterator<Item = &'static str> {
        let last = if self.by_alpn(HTTP1) == self.by_alpn(H2) { HTTP1 } else { H2 };
        let names = || self.matches().filter_map(|(_, way)| way.alpn());
        let oldest = self.find(Match::Http1).map(|_| HTTP1_0);
        names().filter(move |name| *name != last).chain(names().filter(move |name| *name == last)).chain(oldest)
    }
}

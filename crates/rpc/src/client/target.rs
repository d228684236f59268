//! Parses a server's address as the user writes it: `host:port`, an HTTP or HTTPS URL, or a Unix socket.
use std::{io, net::SocketAddr};

use crate::server::unix_path;

/// The separator in the router's name for a server, such as `shop:7000 at 10.0.0.7:7000`. It stands between the text that the user has
/// written and one of the resolved addresses.
const AT: &str = " at ";

/// A server, as [`ClientBuilder::servers`](crate::ClientBuilder::servers) takes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Target<'t> {
    pub(super) scheme: Scheme,
    /// The host, followed by the port if the user has written a port. For a Unix socket, it is the path.
    pub(super) place: &'t str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scheme {
    None,
    Http,
    Https,
    Unix,
}

impl<'t> Target<'t> {
    pub(super) fn parse(text: &'t str) -> io::Result<Self> {
        let invalid = |why: &str| Err(io::Error::new(io::ErrorKind::InvalidInput, why));
        let (scheme, place) = match (unix_path(text), text.split_once("://")) {
            (Some(""), _) => return invalid("the socket has no path"),
            (Some(path), _) => return Ok(Self { scheme: Scheme::Unix, place: path }),
            (_, None) => (Scheme::None, text),
            (_, Some((scheme, rest))) if scheme.eq_ignore_ascii_case("http") => (Scheme::Http, rest),
            (_, Some((scheme, rest))) if scheme.eq_ignore_ascii_case("https") => (Scheme::Https, rest),
            _ => return invalid("a URL begins with http://, https:// or unix://"),
        };
        let place = place.strip_suffix('/').unwrap_or(place);
        if place.is_empty() || place.contains(['/', '?', '#', '@', ' ']) {
            return invalid("it needs a host, and can have no user, path or query");
        }
        Ok(Self { scheme, place })
    }

    /// Returns a server's name for the router, such as `shop:7000 at 10.0.0.7:7000`, from the `text` that the user has configured and one
    /// `address` that it resolves to.
    ///
    /// The name includes `text`, so that the scheme and the host can be parsed from it when dialling. The address is normally left out if
    /// `text` already has it, or if it is the `0.0.0.0:N` that stands in for a Unix socket or an unresolved name.
    pub(super) fn name(text: &str, address: SocketAddr) -> String {
        let is_made_up = address.ip().is_unspecified();
        let says_all = Target::parse(text)
            .is_ok_and(|target| (is_made_up && !text.contains(AT)) || target.place.parse() == Ok(address));
        if says_all { text.to_owned() } else { format!("{text}{AT}{address}") }
    }

    /// Parses a name that [`name`](Self::name) has returned, and ignores any appended address.
    pub(super) fn of_name(name: &'t str) -> io::Result<Self> {
        Self::parse(
            name.rsplit_once(AT)
                .filter(|(_, address)| address.parse::<SocketAddr>().is_ok())
                .map_or(name, |(text, _)| text),
        )
    }

    /// Returns `host:port`. If a URL has no port, the scheme's default port is used.
    pub(super) fn host_and_port(self) -> String {
        match (self.scheme, self.without_port()) {
            (Scheme::Http, None) => format!("{}:80", self.place),
            (Scheme::Https, None) => format!("{}:443", self.place),
            _ => self.place.to_owned(),
        }
    }

    /// Returns the host in the form that a certificate uses, without a port or IPv6 brackets. For a Unix socket it returns `localhost`, as
    /// gRPC's own libraries do.
    pub(super) fn host(self) -> &'t str {
        match self.scheme {
            Scheme::Unix => "localhost",
            _ => self.without_port().unwrap_or(self.place).trim_matches(['[', ']']),
        }
    }

    /// Returns true if the host is a DNS name, rather than an IP address or a Unix socket.
    pub(super) fn is_looked_up(self) -> bool {
        self.scheme != Scheme::Unix && self.host().parse::<std::net::IpAddr>().is_err()
    }

    /// Returns the host without its port, or `None` if the target has no port.
    fn without_port(self) -> Option<&'t str> {
        self.place.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')).map(|(host, _)| host)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_has_its_host_and_port() {
        for (text, scheme, host, host_and_port) in [
            ("shop:7000", Scheme::None, "shop", "shop:7000"),
            ("unix:7000", Scheme::None, "unix", "unix:7000"),
            ("http://shop/", Scheme::Http, "shop", "shop:80"),
            ("HTTPS://[::1]", Scheme::Https, "::1", "[::1]:443"),
            ("https://[::1]:7000", Scheme::Https, "::1", "[::1]:7000"),
            ("unix:///run/a.sock", Scheme::Unix, "localhost", "/run/a.sock"),
            ("unix:a.sock", Scheme::Unix, "localhost", "a.sock"),
        ] {
            let target = Target::parse(text).unwrap();
            assert_eq!((target.scheme, target.host(), &*target.host_and_port()), (scheme, host, host_and_port));
        }
        for text in ["", "ftp://shop", "http://", "http://shop/v1", "https://user@shop", "unix://"] {
            Target::parse(text).expect_err(text);
        }
    }

    #[test]
    fn the_routers_name_keeps_the_target() {
        let parts = ["unix:", "https://", "http://", "/", AT, "shop", "127.0.0.1", ":", "7000", "[", "]", "é"];
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..5000 {
            let text: String = (0..random.usize(..6)).filter_map(|_| random.choice(parts)).collect();
            if let Ok(target) = Target::parse(&text) {
                for ip in [[127, 0, 0, 1], [0; 4]] {
                    assert_eq!(Target::of_name(&Target::name(&text, (ip, 7000).into())).ok(), Some(target), "{text}");
                }
            }
        }
    }
}

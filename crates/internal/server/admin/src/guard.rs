//! Access checks, on a request's head alone.
//!
//! Every program on the machine can reach a loopback port, and so can every web page in a browser there. Web pages are rejected by their
//! `Origin` header, and by their `Host` header if a foreign name resolves to loopback (DNS rebinding). Programs of other users need a
//! token to change anything. The server's ACLs decide what they may read: see [`access`](crate::access).
use hyper::{
    HeaderMap, StatusCode, Uri,
    header::{HOST, HeaderName, ORIGIN},
};

use crate::Token;

/// Header that carries the token.
pub const TOKEN_HEADER: &str = "X-Proconsul-Token";

/// The same name in lower case, for lookups.
pub(crate) static TOKEN: HeaderName = HeaderName::from_static("x-proconsul-token");

/// Access rules of a listener.
#[derive(Clone, Debug)]
pub(crate) enum Guard {
    /// For a unix socket: only its owner can open it.
    UnixSocket,
    /// For a loopback port: clients must name the listener by one of its `authorities`, and need the token for changes.
    Loopback { authorities: [String; 3], port: u16, token: Token },
}

/// Reason for refusing a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Denied {
    /// It names another host than this listener, or none, or several.
    Host,
    /// It comes from a web page of another origin.
    Origin,
    /// It would change something, and has no token or a wrong one.
    Token,
}

impl Denied {
    pub(crate) const fn status(self) -> StatusCode {
        StatusCode::FORBIDDEN
    }

    /// Text of the answer.
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::Host => "Host must be 127.0.0.1, [::1] or localhost, with this listener's port\n",
            Self::Origin => "cross-origin requests are denied\n",
            Self::Token => {
                "this takes the token of the admin listener in X-Proconsul-Token: the server writes it to admin-token in its data \
                 directory, or prints it with --dev. If ACLs are enabled, an ACL token is accepted too\n"
            }
        }
    }
}

impl Guard {
    /// Rules for a socket that only its owner can open.
    pub(crate) fn for_unix_socket() -> Self {
        Self::UnixSocket
    }

    /// Rules for a loopback port.
    pub(crate) fn for_loopback(port: u16, token: Token) -> Self {
        let authorities = ["127.0.0.1", "[::1]", "localhost"].map(|host| format!("{host}:{port}"));
        Self::Loopback { authorities, port, token }
    }

    /// Checks that a request may be answered at all.
    ///
    /// # Errors
    /// The reason why it may not.
    pub(crate) fn admit(&self, uri: &Uri, headers: &HeaderMap) -> Result<(), Denied> {
        let origins: Vec<&[u8]> = headers.get_all(ORIGIN).iter().map(|value| value.as_bytes()).collect();
        if matches!(self, Self::UnixSocket) {
            // A web page cannot have a unix socket as its origin.
            return if origins.is_empty() { Ok(()) } else { Err(Denied::Origin) };
        }
        let mut hosts = headers.get_all(HOST).iter().map(|value| value.as_bytes());
        let (Some(host), None) = (hosts.next(), hosts.next()) else { return Err(Denied::Host) };
        // A request may name its host in the first line too.
        let line = uri.authority().map(|authority| authority.as_str().as_bytes());
        if !self.is_ours(host) || !line.is_none_or(|line| self.is_ours(line)) {
            return Err(Denied::Host);
        }
        match origins.as_slice() {
            [] => Ok(()),
            [origin] if origin.strip_prefix(b"http://").is_some_and(|host| self.is_ours(host)) => Ok(()),
            _ => Err(Denied::Origin),
        }
    }

    /// Checks that a request which was admitted comes from the server's owner, who may do everything.
    ///
    /// # Errors
    /// It came over TCP, without the admin token.
    pub(crate) fn permit(&self, headers: &HeaderMap) -> Result<(), Denied> {
        let Self::Loopback { token, .. } = self else { return Ok(()) };
        let mut told = headers.get_all(&TOKEN).iter();
        match (told.next(), told.next()) {
            (Some(told), None) if token.is(told.as_bytes()) => Ok(()),
            _ => Err(Denied::Token),
        }
    }

    /// Returns whether `authority` names this listener.
    fn is_ours(&self, authority: &[u8]) -> bool {
        let Self::Loopback { authorities, port, .. } = self else { return true };
        authorities.iter().any(|ours| {
            let bare = ours.strip_suffix(":80").filter(|_| *port == 80); // browsers leave the default port out
            let ours = [Some(ours.as_str()), bare];
            ours.into_iter().flatten().any(|ours| ours.as_bytes().eq_ignore_ascii_case(authority))
        })
    }
}

#[cfg(test)]
mod tests;

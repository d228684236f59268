//! Creates the client's tracing span for one attempt of a call, with the OpenTelemetry attributes that identify the server.
use std::net::{IpAddr, SocketAddr};

use proconsul_trace::{ErrorType, Span, internal::error_type};

use super::DISCARD_PREFIX;
use crate::{Cause, Peer};

/// Starts the client span of an attempt at this server. The span records only if the current trace is being recorded.
pub(crate) fn attempt(to: &Peer, method: &str) -> Span {
    let mut span = Span::client(|| method.to_owned().into());
    if span.is_recording() {
        span.set("rpc.system.name", "netrpc");
        span.set("rpc.method", method.to_owned());
        set_server(&mut span, to);
        span.set("consul.server.name", to.name.to_string());
        span.set("consul.server.datacenter", to.datacenter.to_string());
    }
    span
}

/// Adds the server to a client's span. By OpenTelemetry's conventions, `server.address` is the name or path that the
/// user has configured, and `network.peer.address` is the address that it has resolved to.
pub(crate) fn set_server(span: &mut Span, server: &Peer) {
    let ip = server.address.ip().to_canonical();
    let is_made_up = ip.is_unspecified() || matches!(ip, IpAddr::V6(ip) if ip.to_bits() >> 64 == DISCARD_PREFIX);
    let (host, port) = match target_of(&server.name) {
        Some(target) => target,
        None if is_made_up => (&*server.name, None),
        None => return span.set_server(server.address),
    };
    span.set("server.address", host.to_owned());
    if let Some(port) = port {
        span.set("server.port", i64::from(port));
    }
    if !is_made_up {
        span.set("network.peer.address", ip.to_string());
        span.set("network.peer.port", i64::from(server.address.port()));
    }
}

/// Parses the name of a user-configured server into a host and a port, or into a Unix socket's path.
///
/// Such a name is `host:port` or a URL, to which `proconsul-rpc` appends ` at ADDRESS`. Returns `None` for any other name, such as a node
/// name.
fn target_of(name: &str) -> Option<(&str, Option<u16>)> {
    let resolved = name.rsplit_once(" at ").filter(|(_, address)| address.parse::<SocketAddr>().is_ok());
    let target = resolved.map_or(name, |(target, _)| target);
    if let Some(path) = target.strip_prefix("unix:").filter(|rest| rest.parse::<u16>().is_err()) {
        return Some((path.strip_prefix("//").unwrap_or(path), None));
    }
    let (scheme, place) = target.trim_end_matches('/').split_once("://").unwrap_or(("", target.trim_end_matches('/')));
    let (host, port) = match place.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?))) {
        Some(written) => written,
        None if scheme.eq_ignore_ascii_case("http") => (place, 80),
        None if scheme.eq_ignore_ascii_case("https") => (place, 443),
        None => return None,
    };
    Some((host.trim_matches(['[', ']']), Some(port)))
}

impl ErrorType for Cause {
    fn error_type(&self) -> &'static str {
        match self {
            Self::Answered(_) | Self::Refused(_) => error_type(self.message().as_bytes()),
            Self::Unreachable(_) | Self::Dial(_) => "unreachable",
            Self::Open(_) | Self::Lost(_) | Self::Stream(_) | Self::Connection(_) | Self::ClosedByPeer => {
                "connection_lost"
            }
            Self::Frozen(_) | Self::TimedOut(_) => "timeout",
            Self::Busy(_) | Self::TooManyCalls(_) | Self::TooManyConnections(_) => "busy",
            Self::CutOff => "no_leader",
            Self::NoRoute(_) | Self::NoInstance(_) | Self::Unresolved(_) | Self::EmptySplit(_) => "no_server",
            Self::Unlisted | Self::Avoided => "cancelled",
            #[cfg(feature = "grpc")]
            Self::Grpc(..) => "_OTHER",
            Self::Closed | Self::Encode(_) | Self::Decode(_) | Self::Nonsense(_) => "_OTHER",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_configured_name_has_a_target() {
        for (name, expected) in [
            ("shop:7000 at 10.0.0.7:7000", Some(("shop", Some(7000)))),
            ("unix:7000", Some(("unix", Some(7000)))),
            ("[::1]:7000", Some(("::1", Some(7000)))),
            ("HTTPS://[::1]/ at [::1]:443", Some(("::1", Some(443)))),
            ("unix:///run/at home.sock", Some(("/run/at home.sock", None))),
            ("server-1", None),
        ] {
            assert_eq!(target_of(name), expected, "{name}");
        }
    }
}

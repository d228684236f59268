//! The fixed list of reasons for which a connection is closed, each with advice for operators.
use std::fmt;

use crate::ForeignProtocol;

/// Stage that a connection had reached when it ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Stage {
    /// The connection was rejected before it reached a handler.
    Refused,
    /// The connection ended during the TLS handshake, or while the port waited for the type byte that follows the handshake.
    Handshake,
    /// The connection ended after it had reached a handler.
    Ended,
}

impl Stage {
    /// Returns the stage's name as the documentation spells it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Refused => "refused",
            Self::Handshake => "handshake",
            Self::Ended => "ended",
        }
    }
}

/// Generates `Reason` and its accessors from one table, so that no variant can lack a label, stage, log level, description or advice.
macro_rules! reasons {
    ($($reason:ident = $label:literal, $stage:ident, $loud:literal, $what:literal, $advice:literal;)*) => {
        /// The reason why a connection was closed. The list is fixed, and each reason has a metric label and advice for operators.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Reason {
            /// The client speaks a protocol that this port does not serve.
            Stray(ForeignProtocol),
            $(
                #[doc = $what]
                $reason,
            )*
        }

        /// All reasons except `Reason::Stray`, whose values are listed in `ForeignProtocol::ALL`.
        const PLAIN: &[Reason] = &[$(Reason::$reason),*];

        impl Reason {
            const fn facts(self) -> (&'static str, Stage, bool, &'static str, &'static str) {
                match self {
                    Self::Stray(stray) => (stray.label(), Stage::Refused, true, stray.what(), stray.advice()),
                    $(Self::$reason => ($label, Stage::$stage, $loud, $what, $advice),)*
                }
            }
        }
    };
}

// The columns are: the metric label; the stage; whether the close is logged as a warning (at most once a minute for each peer); what
// happened; and advice for the operator.
reasons! {
    Empty = "empty", Refused, false,
        "the client closed without a byte, or after a TLS handshake without a byte inside",
        "nothing: a probe of a load balancer or a port scan";
    FirstByteTimeout = "first_byte_timeout", Refused, true,
        "no byte came within rpc_handshake_timeout",
        "see what opens connections and sends nothing; a slow network may want a larger limits.rpc_handshake_timeout";
    UnknownByte = "unknown_byte", Refused, true,
        "no route begins with the first byte",
        "clients of this port begin with a type byte (0 to 9) or a TLS ClientHello: is the client meant for another port?";
    Retired = "retired", Refused, true,
        "only other editions or versions of Consul use this route",
        "upgrade the client, or keep an enterprise edition's gossip away from here";
    PlaintextForbidden = "plaintext_forbidden", Refused, true,
        "the connection is plaintext, and this port requires TLS",
        "give the client certificates and verify_outgoing = true, or set tls.internal_rpc.verify_incoming = false";
    TlsInTls = "tls_in_tls", Refused, true,
        "a TLS handshake was requested inside TLS",
        "the client wraps twice: let it write a route's own type byte after the handshake";
    NoCertificate = "no_certificate", Refused, true,
        "the client asked for TLS, and this server has no certificate",
        "set tls.internal_rpc cert_file and key_file here, or turn verify_outgoing off at the client";
    NoAlpn = "no_alpn", Refused, true,
        "the TLS handshake agreed on no ALPN name, so it selects no route",
        "let the client offer a consul/... name, or write type byte 3 before its handshake";
    NotAServer = "not_a_server", Refused, true,
        "the client's certificate is not a server's, and the route is for servers only",
        "give that server a certificate for server.<datacenter>.<domain>; client agents must not use this route";
    NotServed = "not_served", Refused, true,
        "the client sent a request on a route that this server does not serve",
        "use a server that serves the route (`proconsul routes` shows which are served)";
    PrefaceTimeout = "preface_timeout", Refused, true,
        "an HTTP/2 preface was begun and not finished within rpc_handshake_timeout",
        "identify the client; on a slow network, raise limits.rpc_handshake_timeout";
    TooManyConnections = "max_conns_per_client", Refused, true,
        "the client has as many connections as rpc_max_conns_per_client allows",
        "see what keeps them open (`proconsul conns`), or raise limits.rpc_max_conns_per_client (on a gRPC port: limits.grpc_max_conns_per_client)";
    OutOfDescriptors = "out_of_descriptors", Refused, true,
        "no connection can be accepted: the process or the system is out of descriptors or memory",
        "raise the limit of open files (LimitNOFILE, ulimit -n); connections wait in the kernel until then";
    TlsTimeout = "tls_timeout", Handshake, true,
        "the TLS handshake was not done within rpc_handshake_timeout",
        "look for a stalled client; on a slow network, raise limits.rpc_handshake_timeout";
    InnerByteTimeout = "inner_byte_timeout", Handshake, true,
        "no type byte came within rpc_handshake_timeout inside TLS",
        "after type byte 3 and the handshake, the client has to write a route's type byte";
    TlsCutOff = "tls_cut_off", Handshake, true,
        "the client closed in the middle of the TLS handshake",
        "its log should show why: often it does not trust this server's certificate, or gave up waiting";
    TlsNotTls = "tls_not_tls", Handshake, true,
        "what came in place of a TLS handshake is not TLS",
        "is the client meant for another port, or without TLS?";
    TlsVersion = "tls_version", Handshake, true,
        "client and server have no TLS version in common",
        "upgrade the client, or lower tls_min_version if it is 1.3";
    TlsCipher = "tls_cipher", Handshake, true,
        "client and server have no cipher suite, key exchange or signature scheme in common",
        "see tls_cipher_suites on both sides, and the kind of the server's key";
    TlsAlpn = "tls_alpn", Handshake, true,
        "the client offers only ALPN names that this port does not know",
        "is the client meant for another port? `proconsul routes` shows the names";
    TlsNoClientCertificate = "tls_no_client_cert", Handshake, true,
        "the client presented no certificate, but one is required",
        "give it cert_file and key_file; ALPN routes always require one, type byte 3 only with verify_incoming";
    TlsCertificateExpired = "tls_cert_expired", Handshake, true,
        "the client's certificate has expired",
        "renew it, and compare the clocks";
    TlsCertificateNotYetValid = "tls_cert_not_yet_valid", Handshake, true,
        "the client's certificate is not valid yet",
        "compare the clocks of both sides";
    TlsUnknownCa = "tls_unknown_ca", Handshake, true,
        "the client's certificate is signed by a CA that is not known here",
        "let both sides have the same CA in ca_file or ca_path; send intermediate certificates along";
    TlsCertificatePurpose = "tls_cert_purpose", Handshake, true,
        "the client's certificate is not for client authentication",
        "issue it with the extended key usage clientAuth";
    TlsBadCertificate = "tls_bad_cert", Handshake, true,
        "the client's certificate or its signature is not acceptable",
        "the detail says what is wrong with it";
    TlsRefusedByPeer = "tls_refused_by_peer", Handshake, true,
        "the client rejected this server's certificate or parameters with an alert",
        "the alert is in the detail: unknown_ca or bad_certificate mean that the client's CA or the expected name differ";
    TlsFailed = "tls_failed", Handshake, true,
        "the TLS handshake failed in another way",
        "the detail says how";
    PeerClosed = "peer_closed", Ended, false,
        "the peer closed the connection",
        "nothing";
    Reset = "reset", Ended, false,
        "the connection failed or was reset",
        "nothing, unless it happens often: then look at the network or a middlebox's idle timeout";
    Idle = "idle", Ended, false,
        "the peer was idle for as long as its route allows",
        "nothing";
    Malformed = "malformed", Ended, true,
        "the peer sent data that is not a request on its route",
        "see what the peer is and which version it runs";
    RequestRefused = "request_refused", Ended, true,
        "a request was answered with an error that closes its connection: no such method here, or a body that cannot be decoded",
        "see which version the peer runs; `proconsul rpc list --served` shows the methods, and byte 7 has two of its own";
    SlowRequest = "slow_request", Ended, true,
        "a request was not complete in time after its first byte",
        "look for a stalled peer or network";
    SlowReader = "slow_reader", Ended, true,
        "the peer read nothing for too long",
        "see whether the peer is stuck";
    YamuxViolation = "yamux_violation", Ended, true,
        "the peer broke the rules of yamux",
        "see what the peer is and which version it runs";
    YamuxGoAway = "yamux_go_away", Ended, true,
        "the peer closed its yamux session with an error",
        "its log says why";
    YamuxKeepalive = "yamux_keepalive", Ended, false,
        "the peer did not answer a ping of its yamux session",
        "nothing, unless it happens often: the peer or the network path to it failed silently";
    Http2Violation = "http2_violation", Ended, true,
        "the peer broke the rules of HTTP/2, or does not speak it",
        "see what the peer is: this route carries gRPC";
    Http2Keepalive = "http2_keepalive", Ended, false,
        "the peer did not answer a ping of its HTTP/2 connection",
        "nothing, unless it happens often: the peer or the network path to it failed silently";
    Http2Pings = "http2_pings", Ended, true,
        "the peer pinged its HTTP/2 connection more often than it may",
        "set the client's keepalive to 15 s or more, and to none while it has no calls";
    Stopped = "stopped", Ended, false,
        "this server is shutting down",
        "nothing";
    Killed = "killed", Ended, true,
        "an operator closed the connection",
        "nothing";
    TlsReloaded = "tls_reloaded", Ended, true,
        "the TLS settings were reloaded, and would now refuse this connection",
        "nothing if the peer connects again; otherwise the detail says what it lacks";
    Internal = "internal", Ended, true,
        "the connection's handler failed unexpectedly",
        "report it with the log around it: it is a defect of this server";
}

impl Reason {
    /// Returns every reason for closing a connection, in the order in which the documentation lists them.
    pub fn all() -> impl Iterator<Item = Self> {
        PLAIN.iter().copied().chain(ForeignProtocol::ALL.iter().copied().map(Self::Stray))
    }

    /// Returns the reason's label in metrics. Labels are stable, and consist of the characters `[a-z_0-9]`.
    pub const fn label(self) -> &'static str {
        self.facts().0
    }

    /// Returns how far a connection that closes for this reason had got: rejected at the start, in its TLS handshake, or being served.
    pub const fn stage(self) -> Stage {
        self.facts().1
    }

    /// Returns true if a close for this reason is logged as a warning, and false if it is logged at debug level.
    pub const fn is_loud(self) -> bool {
        self.facts().2
    }

    /// Returns a description of what happened.
    pub const fn what(self) -> &'static str {
        self.facts().3
    }

    /// Returns advice for the operator.
    pub const fn advice(self) -> &'static str {
        self.facts().4
    }
}

/// Writes the description, then the advice in parentheses.
impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.advice() {
            "nothing" => f.write_str(self.what()),
            advice => write!(f, "{} ({advice})", self.what()),
        }
    }
}

impl From<ForeignProtocol> for Reason {
    fn from(stray: ForeignProtocol) -> Self {
        Self::Stray(stray)
    }
}

#[cfg(test)]
mod tests;

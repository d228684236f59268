//! Recognizes from its first bytes that a client speaks a protocol meant for another port, so that the log can name that protocol.

/// Maximum number of a connection's first bytes that are examined to recognize a foreign protocol.
pub const FOREIGN_PROTOCOL_BYTES: usize = 16;

/// Generates the enum `ForeignProtocol` from a table of the protocols that this port does not serve, each with a description and advice for
/// the operator.
macro_rules! strays {
    ($($stray:ident = $label:literal, $what:literal, $advice:literal;)*) => {
        /// A protocol that this port does not serve.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum ForeignProtocol {
            $(
                #[doc = $what]
                $stray,
            )*
        }

        impl ForeignProtocol {
            /// All protocols.
            pub const ALL: &[Self] = &[$(Self::$stray),*];

            const fn facts(self) -> (&'static str, &'static str, &'static str) {
                match self {
                    $(Self::$stray => ($label, $what, $advice),)*
                }
            }
        }
    };
}

// The protocols that clients may speak to this port by mistake. The columns are the metric label, a description of the client, and advice
// for the operator.
strays! {
    Http1 = "stray_http1", "the client speaks HTTP/1: a browser, a health check, or `consul` with this port in its address",
        "use the HTTP API's port, 8500 unless ports.http says otherwise";
    Http2 = "stray_http2", "the client speaks HTTP/2 without a type byte: a gRPC client",
        "use the gRPC port, 8502 or with TLS 8503, or set rpc.http2_preface = true";
    Ssh = "stray_ssh", "the client speaks SSH",
        "see which client mistakes this port for 22";
    ProxyHeader = "stray_proxy", "a load balancer sends the PROXY protocol",
        "turn it off in the load balancer";
    Tls = "stray_tls", "the client begins with a TLS ClientHello, and this server has no CA and certificate to answer it",
        "set tls.internal_rpc ca_file, cert_file and key_file here, or turn verify_outgoing off at the client";
    Memberlist = "stray_gossip", "the client speaks gossip (memberlist, Serf)",
        "use the Serf ports, 8301 and 8302: is this port in somebody's retry_join?";
    Redis = "stray_redis", "the client speaks Redis's protocol",
        "see which client mistakes this port for 6379";
    Postgres = "stray_postgres", "the client speaks PostgreSQL's protocol",
        "see which client mistakes this port for 5432";
    Smtp = "stray_smtp", "the client speaks SMTP",
        "see which client mistakes this port for 25";
    Rdp = "stray_rdp", "the client speaks RDP",
        "see which client mistakes this port for 3389: often a port scan";
}

/// The bytes with which a protocol starts. `any` lists the offsets in `start` that are wildcards.
struct Pattern {
    start: &'static [u8],
    any: &'static [usize],
    stray: ForeignProtocol,
}

impl Pattern {
    /// Returns true if `bytes` matches the pattern up to the length of the shorter of the two.
    fn agrees(&self, bytes: &[u8]) -> bool {
        let mut pairs = self.start.iter().zip(bytes).enumerate();
        pairs.all(|(at, (expected, byte))| expected == byte || self.any.contains(&at))
    }
}

const fn exact(start: &'static [u8], stray: ForeignProtocol) -> Pattern {
    Pattern { start, any: &[], stray }
}

/// The patterns of all known foreign protocols. The first match wins.
///
/// Some patterns start with one of Consul's type bytes. The bytes that follow distinguish them from a real client of that route.
const TABLE: &[Pattern] = &[
    exact(b"PRI * HTTP/2", ForeignProtocol::Http2),
    exact(b"PROXY ", ForeignProtocol::ProxyHeader),
    exact(b"\r\n\r\n\0\r\nQUIT\n", ForeignProtocol::ProxyHeader),
    exact(b"GET ", ForeignProtocol::Http1),
    exact(b"PUT ", ForeignProtocol::Http1),
    exact(b"POST ", ForeignProtocol::Http1),
    exact(b"HEAD ", ForeignProtocol::Http1),
    exact(b"DELETE ", ForeignProtocol::Http1),
    exact(b"OPTIONS ", ForeignProtocol::Http1),
    exact(b"CONNECT ", ForeignProtocol::Http1),
    exact(b"PATCH ", ForeignProtocol::Http1),
    exact(b"TRACE ", ForeignProtocol::Http1),
    exact(b"SSH-", ForeignProtocol::Ssh),
    exact(b"\x16\x03", ForeignProtocol::Tls),
    // A memberlist TCP stream starts in one of three ways: a message type followed by msgpack (a ping, a push/pull of state, or a
    // compressed message); the header of an encrypted stream, with its length and version; or a label, with its length.
    Pattern { start: b"\x00\x82\xa4Node", any: &[1], stray: ForeignProtocol::Memberlist },
    Pattern { start: b"\x00\x82\xa5SeqNo", any: &[1], stray: ForeignProtocol::Memberlist },
    exact(b"\x06\x83\xa4Join", ForeignProtocol::Memberlist),
    exact(b"\x06\x83\xa5Nodes", ForeignProtocol::Memberlist),
    exact(b"\x09\x82\xa4Algo", ForeignProtocol::Memberlist),
    Pattern { start: b"\x0a\x00\x00\x00\x00\x00", any: &[2, 3, 4], stray: ForeignProtocol::Memberlist },
    Pattern { start: b"\x0a\x00\x00\x00\x00\x01", any: &[2, 3, 4], stray: ForeignProtocol::Memberlist },
    Pattern { start: b"\xf4\x01a", any: &[1, 2], stray: ForeignProtocol::Memberlist },
    Pattern { start: b"*1\r\n$", any: &[1], stray: ForeignProtocol::Redis },
    exact(b"PING\r\n", ForeignProtocol::Redis),
    // PostgreSQL's SSLRequest, and its startup message for protocol 3.0, whose length varies.
    exact(b"\x00\x00\x00\x08\x04\xd2\x16\x2f", ForeignProtocol::Postgres),
    Pattern { start: b"\x00\x00\x00\x54\x00\x03\x00\x00", any: &[2, 3], stray: ForeignProtocol::Postgres },
    exact(b"EHLO ", ForeignProtocol::Smtp),
    exact(b"HELO ", ForeignProtocol::Smtp),
    // RDP starts with a TPKT header, followed by an X.224 connection request.
    Pattern { start: b"\x03\x00\x00\x13\x0e\xe0", any: &[3, 4], stray: ForeignProtocol::Rdp },
];

impl ForeignProtocol {
    /// Returns the protocol that begins with these bytes, if it is known. Only the first [`FOREIGN_PROTOCOL_BYTES`] matter.
    pub fn classify(first: &[u8]) -> Option<Self> {
        let fits = |pattern: &&Pattern| first.len() >= pattern.start.len() && pattern.agrees(first);
        TABLE.iter().find(fits).map(|pattern| pattern.stray)
    }

    /// Returns true if `first` is an incomplete prefix of a known protocol, so that reading more bytes might identify that protocol.
    ///
    /// It returns false once [`classify`](Self::classify) recognizes the bytes, or once there are [`FOREIGN_PROTOCOL_BYTES`] of them.
    pub fn may_become(first: &[u8]) -> bool {
        let open = |pattern: &Pattern| first.len() < pattern.start.len() && pattern.agrees(first);
        Self::classify(first).is_none() && TABLE.iter().any(open)
    }

    /// Returns the protocol's label in metrics.
    pub const fn label(self) -> &'static str {
        self.facts().0
    }

    /// Returns a description, for the log, of the kind of client that speaks this protocol.
    pub const fn what(self) -> &'static str {
        self.facts().1
    }

    /// Returns advice for the operator.
    pub const fn advice(self) -> &'static str {
        self.facts().2
    }

    /// Returns the error response to send to the client before its connection is closed. Only HTTP/1 clients get one.
    pub const fn answer(self) -> Option<&'static str> {
        match self {
            Self::Http1 => Some(HTTP1_ANSWER),
            _ => None,
        }
    }
}

/// The response to a client that speaks HTTP/1.
const HTTP1_ANSWER: &str = "HTTP/1.1 400 Bad Request\r\n\
    Content-Type: text/plain; charset=utf-8\r\n\
    Content-Length: 130\r\n\
    Connection: close\r\n\
    \r\n\
    This is a Consul server's RPC port, and it does not speak HTTP/1.\n\
    The HTTP API is on port 8500, unless ports.http says otherwise.\n";

#[cfg(test)]
mod tests;

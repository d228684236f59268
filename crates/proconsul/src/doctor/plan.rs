//! List of connections to make, derived from the route table, so that a new route is tried too.
use proconsul_mux::{
    ROUTES, Route, Row, Then, TlsPolicy,
    internal::{H2, HTTP2_PREFACE},
};
use proconsul_netrpc::internal::write_request_header;
use proconsul_types::RequestSeq;
use proconsul_yamux::internal::{Flags, Header, Kind};

use super::facts::{Port, Probe, Request, Way};

/// Type byte of TLS with the port's own policy.
pub(super) const TLS: u8 = 3;

/// Type byte of TLS for clients without a certificate.
pub(super) const TLS_INSECURE: u8 = 7;

/// Label of the probe that sends nothing: it finds servers that speak first, or close at once.
pub(super) const GREETING: &str = "(silence)";

/// Connections that tell whether this is a server port at all. They go first, so that a port of another service gets only these.
pub(super) fn first() -> Vec<Probe> {
    let server =
        |route, way, byte, request| Probe { port: Port::Server, route, way, byte, request, certificate: false };
    vec![
        server(GREETING, Way::Plain, None, Request::Nothing),
        server("rpc", Way::Plain, Some(0), Request::Ping),
        server("rpc", Way::TypeByte(TLS), Some(0), Request::Ping),
        server("http2", Way::Plain, None, Request::Settings),
    ]
}

/// All other connections, in the order of the route table; those in TLS also with the client's certificate, if there is one.
pub(super) fn rest(certificate: bool) -> Vec<Probe> {
    let mut probes = Vec::new();
    for row in ROUTES {
        probes.extend(ways(row).map(|(way, byte)| Probe {
            port: Port::Server,
            route: row.label,
            way,
            byte,
            request: request(row),
            certificate: false,
        }));
        if row.then == Then::StartTls(TlsPolicy::Insecure) {
            let way = Way::TypeByte(TLS_INSECURE);
            probes.push(Probe {
                port: Port::Server,
                route: "auto_encrypt",
                way,
                byte: None,
                request: Request::Sign,
                certificate: false,
            });
        }
    }
    let with: Vec<Probe> = probes
        .iter()
        .filter(|probe| certificate && !matches!(probe.way, Way::Plain | Way::TypeByte(TLS_INSECURE)))
        .map(|probe| Probe { certificate: true, ..*probe })
        .collect();
    let done = first();
    probes.retain(|probe| !done.contains(probe));
    probes.extend(with);
    probes
}

/// Transports and type bytes that lead to a row's route: its byte in clear, its byte within TLS, its ALPN name.
fn ways(row: &'static Row) -> impl Iterator<Item = (Way, Option<u8>)> {
    let (plain, inner, native) = match row.then {
        Then::StartTls(TlsPolicy::Verify) => (None, None, None), // a transport, no route
        Then::StartTls(TlsPolicy::Insecure) => (None, Some((Way::TypeByte(TLS_INSECURE), None)), None),
        // Its byte belongs to the preface.
        _ if row.alpn == Some(H2) => (Some((Way::Plain, None)), None, Some((Way::Native(H2), None))),
        _ => (
            row.byte.map(|byte| (Way::Plain, Some(byte))),
            row.byte.map(|byte| (Way::TypeByte(TLS), Some(byte))),
            row.alpn.map(|name| (Way::Native(name), None)),
        ),
    };
    plain.into_iter().chain(inner).chain(native)
}

/// Request for a route: it is answered, and changes nothing.
fn request(row: &Row) -> Request {
    match row.then {
        Then::Serve(Route::RpcSingle) | Then::StartTls(_) => Request::Ping,
        Then::Serve(Route::RpcMulti) => Request::StreamPing,
        Then::Serve(Route::InternalGrpc | Route::RaftForwarding) => Request::Settings,
        Then::Serve(Route::Snapshot) => Request::Snapshot,
        Then::Serve(_) | Then::Retired => Request::Nothing,
    }
}

/// Connections to the gRPC ports, in clear and in TLS; in TLS also with the client's certificate, if there is one.
pub(super) fn grpc(certificate: bool) -> Vec<Probe> {
    let probe = |port, way, certificate| Probe {
        port,
        route: "grpc",
        way,
        byte: None,
        request: Request::Settings,
        certificate,
    };
    let mut probes = vec![probe(Port::Grpc, Way::Plain, false), probe(Port::GrpcTls, Way::Native(H2), false)];
    if certificate {
        probes.push(probe(Port::GrpcTls, Way::Native(H2), true));
    }
    probes
}

impl Request {
    /// Encoded request.
    pub(super) fn bytes(self) -> Vec<u8> {
        match self {
            Self::Nothing => Vec::new(),
            Self::Ping => call("Status.Ping"),
            Self::Sign => call("AutoEncrypt.Sign"),
            Self::StreamPing => {
                let call = call("Status.Ping");
                let length = call.len() as u32; // a few dozen
                let frame = |kind, flags, length| Header { kind, flags, stream: 1, length }.encode();
                let open = frame(Kind::WindowUpdate, Flags::SYN, 0);
                [&open[..], &frame(Kind::Data, Flags::NONE, length), &call].concat()
            }
            // Type 4, no flags, stream 0, nothing set.
            Self::Settings => [&HTTP2_PREFACE[..], &[0, 0, 0, 4, 0, 0, 0, 0, 0]].concat(),
            // A map of one field, Op, which is 0: save.
            Self::Snapshot => b"\x81\xa2Op\x00".to_vec(),
        }
    }
}

/// Encodes a net/rpc request without arguments.
fn call(method: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    write_request_header(&mut bytes, method, RequestSeq(1), None);
    bytes.push(0x80); // an empty map
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_of_the_route_table_is_walked_by_byte_in_tls_and_by_name() {
        let all: Vec<Probe> = first().into_iter().chain(rest(true)).collect();
        for row in ROUTES {
            let mine = |way: Way, byte: Option<u8>, certificate: bool| {
                all.iter().filter(|p| p.way == way && p.byte == byte && p.certificate == certificate).count()
            };
            if row.then == Then::StartTls(TlsPolicy::Verify) {
                continue;
            }
            if let Some(byte) = row.byte
                && byte <= proconsul_mux::internal::LAST_TYPE_BYTE
                && byte != TLS_INSECURE
            {
                assert_eq!(mine(Way::Plain, Some(byte), false), 1, "{}", row.label);
                assert_eq!(mine(Way::TypeByte(TLS), Some(byte), false), 1, "{}", row.label);
                assert_eq!(mine(Way::TypeByte(TLS), Some(byte), true), 1, "{}", row.label);
            }
            if let Some(name) = row.alpn {
                assert_eq!(mine(Way::Native(name), None, false), 1, "{}", row.label);
                assert_eq!(mine(Way::Native(name), None, true), 1, "{}", row.label);
            }
        }
        assert_eq!(all.iter().filter(|probe| probe.way == Way::TypeByte(TLS_INSECURE)).count(), 2);
        for (at, probe) in all.iter().enumerate() {
            assert!(!all[at + 1..].contains(probe), "{probe:?} is made twice");
        }
    }

    #[test]
    fn without_a_client_certificate_none_is_shown() {
        assert!(rest(false).iter().chain(&grpc(false)).all(|probe| !probe.certificate));
    }

    #[test]
    fn no_request_changes_anything() {
        for request in
            [Request::Nothing, Request::Ping, Request::StreamPing, Request::Sign, Request::Settings, Request::Snapshot]
        {
            let bytes = request.bytes();
            let names = |text: &[u8]| bytes.windows(text.len()).any(|window| window == text);
            assert!(!names(b"Apply") && !names(b"Register"), "{request:?}");
        }
        assert_eq!(Request::Ping.bytes(), b"\x82\xa3Seq\x01\xadServiceMethod\xabStatus.Ping\x80");
    }
}

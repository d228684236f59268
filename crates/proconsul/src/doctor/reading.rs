//! Interprets the result of probing one route: it was reached, it was refused, or another protocol responded.
use proconsul_msgpack::{Decoder, Value};
use proconsul_netrpc::internal::ResponseHeader;
use proconsul_yamux::internal::{HEADER_BYTES, Header, Kind};
use rustls::AlertDescription;

use super::{
    certificate::printable,
    facts::{End, Facts, NoTls, Outcome, Port, Probe, Request, Unconnected, Way},
};

/// Meaning of an outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    /// The route answered.
    Reached(Answer),
    /// The route is silent, which is normal for it once it is reached.
    ReachedSilent,
    /// The server closed the connection.
    Refused,
    /// The server refused with a TLS alert.
    RefusedWith(AlertDescription),
    /// Both sides have no TLS version or cipher suite in common.
    Incompatible(String),
    /// Reason why this side could not go on. The server refused nothing.
    Unchecked(String),
    /// The connection is open, and an expected answer did not come.
    Silent,
    /// The port speaks another protocol.
    OtherProtocol(OtherProtocol),
    /// No TCP connection was made.
    Unconnected(Unconnected),
}

/// Answer of a route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    /// The expected answer.
    Well,
    /// An error text.
    Error(String),
}

/// Protocol that answered instead of a server port's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum OtherProtocol {
    Http1,
    Ssh,
    /// HTTP/2: a gRPC port sends its SETTINGS unasked.
    Http2,
    /// Gossip of a Serf port.
    Gossip,
    /// A TLS record in answer to bytes in clear.
    Tls,
    /// Name of another protocol in which the server speaks first.
    Named(&'static str),
    /// First bytes of an unknown protocol.
    Unknown(Vec<u8>),
}

/// First bytes that servers of other protocols send.
const OTHER_PROTOCOLS: &[(&[u8], OtherProtocol)] = &[
    (b"HTTP/", OtherProtocol::Http1),
    (b"SSH-", OtherProtocol::Ssh),
    (b"\x09\x82\xa4Algo", OtherProtocol::Gossip), // a compressed answer of memberlist's
    (b"\x02\x82\xa7Payload", OtherProtocol::Gossip),
    (b"\x02\x82\xa5SeqNo", OtherProtocol::Gossip),
    (b"\x15\x03", OtherProtocol::Tls),
    (b"\x16\x03", OtherProtocol::Tls),
    (b"220", OtherProtocol::Named("SMTP or FTP")),
    (b"+OK", OtherProtocol::Named("POP3")),
    (b"* OK", OtherProtocol::Named("IMAP")),
    (b"-ERR", OtherProtocol::Named("Redis")),
    (b"AMQP", OtherProtocol::Named("AMQP")),
];

/// Unknown bytes that are shown at most.
const SHOWN_BYTES: usize = 16;

impl OtherProtocol {
    /// Tells whether the bytes begin a known other protocol.
    pub(super) fn is_known(bytes: &[u8]) -> bool {
        !matches!(Self::classify(bytes), Self::Unknown(_))
    }

    /// Names the protocol of a server's first bytes.
    pub(super) fn classify(bytes: &[u8]) -> Self {
        if is_settings(bytes) {
            return Self::Http2;
        }
        let known = OTHER_PROTOCOLS.iter().find(|(start, _)| bytes.starts_with(start));
        known.map_or_else(|| Self::Unknown(bytes[..bytes.len().min(SHOWN_BYTES)].to_vec()), |(_, named)| named.clone())
    }

    /// The protocol's name, or the first bytes of an unknown one.
    pub(super) fn words(&self) -> String {
        match self {
            Self::Http1 => "HTTP/1".to_owned(),
            Self::Ssh => "SSH".to_owned(),
            Self::Http2 => "HTTP/2".to_owned(),
            Self::Gossip => "gossip".to_owned(),
            Self::Tls => "TLS".to_owned(),
            Self::Named(name) => (*name).to_owned(),
            Self::Unknown(bytes) => format!("\"{}\"", bytes.escape_ascii()),
        }
    }
}

/// Tells whether the bytes begin with an HTTP/2 SETTINGS frame of stream 0.
fn is_settings(bytes: &[u8]) -> bool {
    matches!(bytes, [0, _, length, 4, 0 | 1, 0, 0, 0, 0, ..] if length % 6 == 0)
}

/// Decodes the answer to a request; `None` if it is incomplete or no answer.
pub(super) fn answer(request: Request, bytes: &[u8]) -> Option<Answer> {
    match request {
        Request::Nothing => None,
        Request::Settings => is_settings(bytes).then_some(Answer::Well),
        Request::Ping | Request::Sign => reply(bytes),
        Request::StreamPing => reply(&stream_data(bytes)),
        Request::Snapshot => {
            let Value::Map(fields) = Decoder::new(bytes).decode::<Value>().ok()? else { return None };
            let error = fields.into_iter().find(|(name, _)| name.as_bytes() == b"Error")?.1;
            let Value::Str(error) = error else { return None };
            Some(text(&error.to_str_lossy()))
        }
    }
}

fn reply(bytes: &[u8]) -> Option<Answer> {
    let header: ResponseHeader = Decoder::new(bytes).decode().ok()?;
    // An answer repeats the request's Seq; any other map that decodes does not.
    (header.seq == 1).then(|| text(&header.error.to_str_lossy()))
}

fn text(error: &str) -> Answer {
    if error.is_empty() { Answer::Well } else { Answer::Error(printable(error)) }
}

/// Contents of the complete data frames of stream 1.
fn stream_data(mut bytes: &[u8]) -> Vec<u8> {
    let mut data = Vec::new();
    while let Some((header, rest)) = bytes.split_first_chunk::<HEADER_BYTES>() {
        let Ok(header) = Header::decode(header) else { break };
        let length = if header.kind == Kind::Data { header.length as usize } else { 0 };
        let Some(body) = rest.get(..length) else { break };
        if header.stream == 1 {
            data.extend_from_slice(body);
        }
        bytes = &rest[length..];
    }
    data
}

/// Interprets one outcome by itself.
pub(super) fn read(probe: &Probe, outcome: &Outcome) -> Reading {
    match outcome {
        Outcome::Unconnected(why) => Reading::Unconnected(why.clone()),
        Outcome::NoTls { why, .. } => match why {
            NoTls::Alert(alert) => Reading::RefusedWith(*alert),
            NoTls::Closed => Reading::Refused,
            NoTls::Silent => Reading::Silent,
            NoTls::NotTls(bytes) => Reading::OtherProtocol(OtherProtocol::classify(bytes)),
            NoTls::Incompatible(text) => Reading::Incompatible(text.clone()),
            NoTls::Other(text) => Reading::Unchecked(text.clone()),
        },
        Outcome::Received { bytes, end, .. } => match (answer(probe.request, bytes), end) {
            (Some(answer), _) => Reading::Reached(answer),
            (None, _) if !bytes.is_empty() && stream_begun(probe, bytes) => {
                if *end == End::Open {
                    Reading::Silent
                } else {
                    Reading::Refused
                }
            }
            (None, _) if !bytes.is_empty() => Reading::OtherProtocol(OtherProtocol::classify(bytes)),
            (None, End::Alert(AlertDescription::CloseNotify) | End::Closed) => Reading::Refused,
            (None, End::Alert(alert)) => Reading::RefusedWith(*alert),
            (None, End::Garbled(text)) => Reading::Unchecked(text.clone()),
            (None, End::Open) if probe.request == Request::Nothing => Reading::ReachedSilent,
            (None, End::Open) => Reading::Silent,
        },
    }
}

/// Tells whether a yamux session answers with frames, though not with a reply.
fn stream_begun(probe: &Probe, bytes: &[u8]) -> bool {
    probe.request == Request::StreamPing
        && bytes.first_chunk::<HEADER_BYTES>().is_some_and(|header| Header::decode(header).is_ok())
}

/// Interprets all outcomes. Silence counts as reached only if the server answers on another route of the same transport: a port
/// that nobody serves is silent, too.
pub(super) fn read_all(facts: &Facts) -> Vec<(Probe, Reading)> {
    let mut readings: Vec<(Probe, Reading)> =
        facts.probed.iter().map(|(probe, outcome)| (*probe, read(probe, outcome))).collect();
    let speaks = readings.clone();
    for (probe, reading) in &mut readings {
        let alike = |other: &Probe| {
            other.port == probe.port && other.certificate == probe.certificate && same_kind(other.way, probe.way)
        };
        if *reading == Reading::ReachedSilent && !speaks.iter().any(|(other, heard)| alike(other) && heard.is_answer())
        {
            *reading = Reading::Silent;
        }
    }
    readings
}

fn same_kind(a: Way, b: Way) -> bool {
    matches!((a, b), (Way::Native(_), Way::Native(_))) || a == b
}

impl Reading {
    /// The route exists and accepted the connection.
    pub(super) fn is_reached(&self) -> bool {
        matches!(self, Self::Reached(_) | Self::ReachedSilent)
    }

    /// The server refused the connection.
    pub(super) fn is_refused(&self) -> bool {
        matches!(self, Self::Refused | Self::RefusedWith(_) | Self::Incompatible(_))
    }

    fn is_answer(&self) -> bool {
        matches!(self, Self::Reached(_))
    }
}

/// Judges by the first connections whether the port is a server port: it answers or refuses, and speaks no other protocol.
pub(super) fn is_server_port(facts: &Facts) -> bool {
    let readings = read_all(facts);
    let server = |reading: &Reading| reading.is_answer() || (reading.is_refused());
    readings.iter().any(|(probe, reading)| probe.port == Port::Server && server(reading))
        && !readings
            .iter()
            .any(|(_, reading)| matches!(reading, Reading::OtherProtocol(protocol) if *protocol != OtherProtocol::Tls))
        && !readings.iter().any(|(probe, reading)| probe.route == super::plan::GREETING && *reading == Reading::Refused)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::plan::{first, rest};

    proptest::proptest! {
        #[test]
        fn no_bytes_of_a_peer_panic_nor_reach_a_terminal_raw(bytes in proptest::collection::vec(proptest::num::u8::ANY, 0..600), cut in 0usize..64) {
            // Alone, and after the first bytes of each kind of answer.
            let starts: [&[u8]; 5] = [b"", b"\x83\xa5Error\xda\x00\x20", b"\0\0\0\0\0\0\0\x01\0\0\x01\0", b"\x81\xa5Error", b"\x15\x03"];
            for start in starts {
                let bytes = [&start[..start.len().saturating_sub(cut)], &bytes].concat();
                for request in [Request::Nothing, Request::Ping, Request::StreamPing, Request::Sign, Request::Settings, Request::Snapshot] {
                    for end in [End::Open, End::Closed] {
                        if let Reading::Reached(Answer::Error(told)) = read(&probe(request), &heard(&bytes, end)) {
                            proptest::prop_assert!(!told.chars().any(char::is_control));
                        }
                    }
                }
            }
            let _certificate = crate::doctor::certificate::Certificate::read(&bytes);
        }
    }

    fn probe(request: Request) -> Probe {
        let all: Vec<Probe> = first().into_iter().chain(rest(true)).collect();
        *all.iter().find(|probe| probe.request == request).expect("each question is asked")
    }

    fn heard(bytes: &[u8], end: End) -> Outcome {
        Outcome::Received { tls: None, bytes: bytes.to_vec(), end }
    }

    #[test]
    fn bytes_and_ends_are_read_as_what_they_mean() {
        let pong = b"\x83\xa5Error\xa0\xa3Seq\x01\xadServiceMethod\xabStatus.Ping\x80";
        let no = b"\x83\xa5Error\xa2no\xa3Seq\x01\xadServiceMethod\xabStatus.Ping\x80";
        let ack = b"\x00\x01\x00\x02\x00\x00\x00\x01\x00\x00\x00\x00";
        let data = [&b"\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00"[..], &[pong.len() as u8], pong].concat();
        let settings = b"\x00\x00\x06\x04\x00\x00\x00\x00\x00\x00\x05\x00\x00@\x00";
        let dc = b"\x82\xa7Backend\x00\xa5Error\xa4nope";
        use {Answer::*, Reading::*};
        for (request, bytes, end, expected) in [
            (Request::Ping, &pong[..], End::Open, Reached(Well)),
            (Request::Ping, no, End::Closed, Reached(Error("no".to_owned()))),
            (Request::Ping, b"", End::Open, Silent),
            (Request::Ping, b"", End::Closed, Refused),
            (
                Request::Ping,
                b"",
                End::Alert(AlertDescription::CertificateRequired),
                RefusedWith(AlertDescription::CertificateRequired),
            ),
            (Request::Ping, b"", End::Alert(AlertDescription::CloseNotify), Refused),
            (Request::Ping, b"\x80", End::Open, OtherProtocol(super::OtherProtocol::Unknown(vec![0x80]))),
            (Request::StreamPing, &[&ack[..], &data].concat(), End::Open, Reached(Well)),
            (Request::StreamPing, ack, End::Open, Silent),
            (Request::StreamPing, ack, End::Closed, Refused),
            (Request::Settings, settings, End::Open, Reached(Well)),
            (Request::Snapshot, dc, End::Closed, Reached(Error("nope".to_owned()))),
            (Request::Nothing, b"", End::Open, ReachedSilent),
            (Request::Nothing, settings, End::Open, OtherProtocol(super::OtherProtocol::Http2)),
            (Request::Nothing, b"SSH-2.0-OpenSSH_9.2\r\n", End::Open, OtherProtocol(super::OtherProtocol::Ssh)),
            (Request::Ping, b"\x09\x82\xa4Algo\x00\xa3Buf", End::Closed, OtherProtocol(super::OtherProtocol::Gossip)),
            (
                Request::Settings,
                b"HTTP/1.1 400 Bad Request\r\n",
                End::Closed,
                OtherProtocol(super::OtherProtocol::Http1),
            ),
            (Request::Settings, b"\x15\x03\x01\x00\x02\x02\x46", End::Closed, OtherProtocol(super::OtherProtocol::Tls)),
        ] {
            assert_eq!(read(&probe(request), &heard(bytes, end)), expected, "{request:?} {bytes:02x?}");
        }
    }

    #[test]
    fn an_answer_is_taken_only_when_it_is_whole() {
        let pong = b"\x83\xa5Error\xa0\xa3Seq\x01\xadServiceMethod\xabStatus.Ping";
        for cut in 0..pong.len() {
            assert_eq!(answer(Request::Ping, &pong[..cut]), None, "{cut}");
        }
        assert_eq!(answer(Request::Ping, pong), Some(Answer::Well));
    }

    #[test]
    fn silence_is_an_answer_only_where_others_answer() {
        let raft = Probe { request: Request::Nothing, route: "raft", ..probe(Request::Ping) };
        let mut facts = Facts { probed: vec![(raft, heard(b"", End::Open))], ..Facts::default() };
        assert_eq!(read_all(&facts)[0].1, Reading::Silent);
        let pong = b"\x83\xa5Error\xa0\xa3Seq\x01\xadServiceMethod\xabStatus.Ping\x80";
        facts.probed.push((probe(Request::Ping), heard(pong, End::Open)));
        assert_eq!(read_all(&facts)[0].1, Reading::ReachedSilent);
    }
}

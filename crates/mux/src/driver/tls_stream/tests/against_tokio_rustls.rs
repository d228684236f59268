//! Compares [`TlsStream`] with tokio-rustls, by running the same client over the same pipe against each (decision 0036).
use tokio_rustls::{Accept, TlsAcceptor, server};

use super::*;

impl OnPipe for Accept<Pipe> {
    fn pipe(&mut self) -> &mut Pipe {
        self.get_mut().expect("a handshake in progress")
    }
}

impl OnPipe for server::TlsStream<Pipe> {
    fn pipe(&mut self) -> &mut Pipe {
        self.get_mut().0
    }
}

fn connect_to_tokio_rustls(piece: usize, room: usize, fragment: Option<usize>) -> Pair<server::TlsStream<Pipe>> {
    let acceptor = TlsAcceptor::from(TLS.incoming(Incoming::TypeByte).expect("a certificate"));
    let mut pair = Pair::new(acceptor.accept(Pipe::new(piece, room)), fragment);
    loop {
        if let Poll::Ready(server) = Pin::new(&mut pair.server).poll(&mut context()) {
            return Pair { client: pair.client, server: server.expect("a handshake"), received: pair.received };
        }
        pair.run_client().expect("valid records");
    }
}

/// What happens to the client's last record, before the connection ends.
#[derive(Clone, Copy, Debug)]
enum Ending {
    CloseNotify,
    /// Only so many of its bytes arrive.
    CutOff(usize),
    FlippedBit {
        at: usize,
        bit: u8,
    },
    Replayed,
}

/// Plaintext of the last record, and the length of that record in TLS 1.3.
const LAST: &[u8] = b"last";
const LAST_RECORD_BYTES: usize = 5 + LAST.len() + 1 + 16;

/// After an error, tokio-rustls writes only once. So the pipe must take a whole alert in one piece.
const ALERT_RECORD_BYTES: usize = 5 + 2 + 1 + 16;

fn ending() -> impl Strategy<Value = Ending> {
    prop_oneof![
        1 => Just(Ending::CloseNotify),
        1 => (0..=LAST_RECORD_BYTES).prop_map(Ending::CutOff),
        // Half of these damage the header.
        3 => (prop_oneof![0..5_usize, 5..LAST_RECORD_BYTES], 0..8_u8).prop_map(|(at, bit)| Ending::FlippedBit { at, bit }),
        1 => Just(Ending::Replayed),
    ]
}

/// How a connection has ended.
#[derive(Debug, PartialEq)]
struct Outcome {
    /// What the server has read of the last record.
    last: Vec<u8>,
    server_error: Option<(io::ErrorKind, Option<Error>)>,
    /// The alert that the client has received.
    client_error: Option<Error>,
}

impl<S: OnPipe + AsyncRead + AsyncWrite + Unpin> Pair<S> {
    /// Flushes the server, because tokio-rustls needs that, and runs the client.
    fn flush(&mut self) -> Result<(), Error> {
        while Pin::new(&mut self.server).poll_flush(&mut context()).is_pending() {
            self.run_client()?;
        }
        self.run_client()
    }

    /// Lets the server echo each message, and returns all that the client has received.
    fn echo(&mut self, messages: &[(usize, bool)], read_room: usize) -> Vec<u8> {
        for &(length, updates_keys) in messages {
            if updates_keys {
                self.client.refresh_traffic_keys().expect("TLS 1.3");
            }
            self.send(&(0..length).map(|at| (at % 251) as u8).collect::<Vec<_>>());
            while let Poll::Ready(plaintext) = self.read(read_room) {
                let mut rest = &plaintext.expect("plaintext")[..];
                assert!(!rest.is_empty(), "the connection is open");
                while !rest.is_empty() {
                    if let Poll::Ready(count) = self.write(rest) {
                        rest = &rest[count.expect("written")..];
                    }
                    self.flush().expect("valid records");
                }
            }
        }
        std::mem::take(&mut self.received)
    }

    fn end(&mut self, ending: Ending) -> Outcome {
        self.send(LAST);
        let mut last = Vec::new();
        let input = &mut self.server.pipe().input;
        assert_eq!(input.len(), LAST_RECORD_BYTES);
        match ending {
            Ending::CloseNotify => self.client.send_close_notify(),
            Ending::CutOff(length) => input.truncate(length),
            Ending::FlippedBit { at, bit } => input[at] ^= 1 << bit,
            Ending::Replayed => {
                let record = input.clone();
                last = done(self.read(100)).expect("plaintext");
                self.server.pipe().input = record;
            }
        }
        self.run_client().expect("valid records");
        self.server.pipe().has_ended = true;
        let server_error = loop {
            match done(self.read(100)) {
                Ok(plaintext) if plaintext.is_empty() => break None,
                Ok(plaintext) => last.extend(plaintext),
                Err(error) => break Some((error.kind(), tls_error(&error).cloned())),
            }
        };
        Outcome { last, server_error, client_error: self.flush().err() }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn plaintext_errors_and_alerts_are_those_of_tokio_rustls(
        piece in prop_oneof![ALERT_RECORD_BYTES..100_usize, 100..100_000_usize],
        room in 500..100_000_usize,
        fragment in prop::option::of(32..400_usize),
        read_room in prop_oneof![50..2000_usize, 2000..100_000_usize],
        messages in prop::collection::vec((prop_oneof![3 => 1..300_usize, 1 => 300..40_000_usize], any::<bool>()), 1..3),
        ending in ending(),
    ) {
        let mut ours = Pair::connect(piece, room, fragment);
        let mut theirs = connect_to_tokio_rustls(piece, room, fragment);
        let expected = theirs.echo(&messages, read_room);
        prop_assert_eq!(expected.len(), messages.iter().map(|(length, _)| length).sum::<usize>());
        prop_assert!(ours.echo(&messages, read_room) == expected);
        prop_assert_eq!(ours.end(ending), theirs.end(ending));
    }
}

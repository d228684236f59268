//! Tests [`TlsStream`] against a rustls client, over a pipe in which the tests split, block and corrupt the data.
mod against_tokio_rustls; // the same client against tokio-rustls
mod client; // `TlsStream` as a client of tokio-rustls

use std::{
    collections::VecDeque,
    io::{Read, Write},
    sync::LazyLock,
    task::Waker,
};

use proconsul_tls::{
    Dial, Incoming, Outgoing, Policy, Settings, Tls,
    create::{self, CaRequest, CertRequest, Kind},
    internal::tls_error,
};
use proptest::prelude::*;
use tokio_rustls::rustls::{AlertDescription, ClientConfig, ClientConnection, Error};

use super::*;

/// Both ends use one server certificate, and verify it.
static TLS: LazyLock<Tls> = LazyLock::new(|| {
    let folder = tempfile::tempdir().expect("a folder");
    let ca = create::ca(&CaRequest::default()).expect("a CA");
    let request = CertRequest { kind: Kind::Server { node: None }, ..CertRequest::default() };
    let pair = create::cert(&request, &ca.cert_pem, &ca.key_pem).expect("a certificate");
    let file = |name: &str, text: &str| {
        std::fs::write(folder.path().join(name), text).expect("written");
        Some(folder.path().join(name))
    };
    let internal_rpc = Policy {
        ca_file: file("ca.pem", &ca.cert_pem),
        cert_file: file("cert.pem", &pair.cert_pem),
        key_file: file("key.pem", &pair.key_pem),
        verify_incoming: true,
        verify_server_hostname: true,
        ..Policy::default()
    };
    Tls::load(Settings { internal_rpc, datacenter: "dc1".into(), ..Settings::default() }).expect("loads")
});

/// The server's socket. It moves at most `piece` bytes a call, and holds at most `room` written bytes.
struct Pipe {
    input: VecDeque<u8>,
    has_ended: bool,
    output: VecDeque<u8>,
    piece: usize,
    room: usize,
    reads: usize,
}

impl Pipe {
    fn new(piece: usize, room: usize) -> Self {
        Self { input: VecDeque::new(), has_ended: false, output: VecDeque::new(), piece, room, reads: 0 }
    }
}

impl AsyncRead for Pipe {
    fn poll_read(mut self: Pin<&mut Self>, _: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let count = self.input.len().min(self.piece).min(into.remaining());
        if count == 0 && !self.has_ended {
            return Poll::Pending;
        }
        self.reads += 1;
        self.input.read_exact(into.initialize_unfilled_to(count))?;
        into.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Pipe {
    fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match bytes.len().min(self.piece).min(self.room - self.output.len()) {
            0 => Poll::Pending,
            count => Poll::Ready(self.output.write(&bytes[..count])),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// A server whose socket is a [`Pipe`].
trait OnPipe {
    fn pipe(&mut self) -> &mut Pipe;
}

impl OnPipe for TlsStream<Pipe> {
    fn pipe(&mut self) -> &mut Pipe {
        &mut self.io
    }
}

struct Pair<S = TlsStream<Pipe>> {
    client: ClientConnection,
    server: S,
    /// Plaintext that the client has received.
    received: Vec<u8>,
}

fn context() -> Context<'static> {
    Context::from_waker(Waker::noop())
}

impl Pair {
    /// Completes a handshake.
    fn connect(piece: usize, room: usize, fragment: Option<usize>) -> Self {
        let config = TLS.incoming(Incoming::TypeByte).expect("a certificate");
        let mut pair = Self::new(TlsStream::new(config, Pipe::new(piece, room)).expect("a session"), fragment);
        while pair.server.poll_handshake(&mut context()).map(|done| done.expect("a handshake")).is_pending() {
            pair.run_client().expect("valid records");
        }
        pair
    }

    fn buffered_capacity(&self) -> usize {
        let session = &self.server.session;
        session.incomplete().len() + session.unread.capacity() + session.unsent.capacity()
    }
}

impl<S: OnPipe> Pair<S> {
    /// Gives a server a client, whose records have at most `fragment` bytes.
    fn new(server: S, fragment: Option<usize>) -> Self {
        let Dial { config, name } = TLS.outgoing(Outgoing::TypeByte { dc: "dc1" }).expect("a name").expect("a dial");
        let mut config = ClientConfig::clone(&config);
        config.max_fragment_size = fragment;
        config.resumption = tokio_rustls::rustls::client::Resumption::disabled();
        let mut client = ClientConnection::new(config.into(), name).expect("a client");
        client.set_buffer_limit(None);
        Self { client, server, received: Vec::new() }
    }

    /// Lets the client read what the server has written, and write what it has to send.
    fn run_client(&mut self) -> Result<(), Error> {
        while !self.server.pipe().output.is_empty() {
            self.client.read_tls(&mut self.server.pipe().output).expect("room");
            self.client.process_new_packets()?;
            // The read ends with `WouldBlock` while the connection is open.
            let _ = self.client.reader().read_to_end(&mut self.received);
        }
        while self.client.wants_write() {
            self.client.write_tls(&mut self.server.pipe().input).expect("room");
        }
        Ok(())
    }

    fn send(&mut self, plaintext: &[u8]) {
        self.client.writer().write_all(plaintext).expect("no limit");
        self.run_client().expect("valid records");
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Pair<S> {
    fn read(&mut self, room: usize) -> Poll<io::Result<Vec<u8>>> {
        let mut bytes = vec![0; room];
        let mut buffer = ReadBuf::new(&mut bytes);
        ready!(Pin::new(&mut self.server).poll_read(&mut context(), &mut buffer))?;
        Poll::Ready(Ok(buffer.filled().to_vec()))
    }

    fn write(&mut self, plaintext: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.server).poll_write(&mut context(), plaintext)
    }
}

fn done<T>(polled: Poll<T>) -> T {
    let Poll::Ready(result) = polled else { panic!("pending") };
    result
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

    /// The server echoes. It never flushes, and the client updates its keys between messages.
    #[test]
    fn plaintext_is_the_same_however_it_is_cut_and_an_idle_connection_holds_no_buffer(
        piece in prop_oneof![7..100_usize, 100..100_000_usize],
        room in 500..100_000_usize,
        fragment in prop::option::of(32..400_usize),
        read_room in prop_oneof![50..2000_usize, 2000..100_000_usize],
        messages in prop::collection::vec((prop_oneof![1..100_usize, 100..90_000_usize], any::<bool>()), 1..4),
    ) {
        let mut pair = Pair::connect(piece, room, fragment);
        let (mut sent, mut echo) = (Vec::new(), Vec::new());
        for (length, updates_keys) in messages {
            if updates_keys {
                pair.client.refresh_traffic_keys().expect("TLS 1.3");
            }
            let message: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
            pair.send(&message);
            sent.extend(message);
            for round in 0.. {
                prop_assert!(round < 100_000, "no progress");
                if let Poll::Ready(plaintext) = pair.read(read_room) {
                    echo.extend(plaintext.expect("plaintext"));
                }
                if !echo.is_empty() && let Poll::Ready(count) = pair.write(&echo) {
                    echo.drain(..count.expect("written"));
                }
                pair.run_client().expect("valid records");
                if pair.received.len() >= sent.len() {
                    break;
                }
            }
            prop_assert!(pair.received == sent);
            prop_assert_eq!(pair.buffered_capacity(), 0);
        }
    }

    #[test]
    fn a_vectored_write_makes_the_records_of_a_contiguous_one(
        lengths in prop::collection::vec(prop_oneof![0..20_usize, 16_370..16_400_usize, 0..80_000_usize], 1..8),
    ) {
        let parts: Vec<Vec<u8>> = lengths.iter().map(|length| (0..*length).map(|at| (at % 251) as u8).collect()).collect();
        let slices: Vec<_> = parts.iter().map(|part| IoSlice::new(part)).collect();
        let [mut vectored, mut contiguous] = [(); 2].map(|()| Pair::connect(usize::MAX, usize::MAX, None));
        for pair in [&mut vectored, &mut contiguous] {
            pair.run_client().expect("valid records");
        }
        let taken = done(Pin::new(&mut vectored.server).poll_write_vectored(&mut context(), &slices)).expect("written");
        prop_assert_eq!(taken, done(contiguous.write(&parts.concat())).expect("written"));
        prop_assert_eq!(vectored.server.io.output.len(), contiguous.server.io.output.len());
        vectored.run_client().expect("valid records");
        prop_assert!(vectored.received == parts.concat()[..taken]);
    }
}

#[test]
fn many_records_take_one_read_of_the_socket() {
    let mut pair = Pair::connect(usize::MAX, usize::MAX, None);
    (0..60).for_each(|_| pair.send(&[7; 1000]));
    let before = pair.server.io.reads;
    assert_eq!(done(pair.read(TRANSFER_BYTES_MAX)).expect("plaintext").len(), 60_000);
    assert_eq!(pair.server.io.reads - before, 1);
}

#[test]
fn a_damaged_record_ends_the_connection_for_good_and_gets_an_alert() {
    let mut pair = Pair::connect(usize::MAX, usize::MAX, None);
    pair.send(b"genuine");
    let genuine = pair.server.io.input.clone();
    *pair.server.io.input.back_mut().expect("a record") ^= 1;
    assert_eq!(tls_error(&done(pair.read(100)).expect_err("damaged")), Some(&Error::DecryptError));
    assert_eq!(pair.run_client(), Err(Error::AlertReceived(AlertDescription::BadRecordMac)));
    pair.server.io.input = genuine;
    assert!(done(pair.read(100)).is_err() && done(pair.write(b"more")).is_err());
}

#[test]
fn only_close_notify_is_a_clean_end() {
    let mut pair = Pair::connect(usize::MAX, usize::MAX, None);
    pair.send(b"last");
    pair.server.io.has_ended = true;
    assert_eq!(done(pair.read(100)).expect("plaintext"), b"last");
    assert_eq!(done(pair.read(100)).expect_err("cut off").kind(), io::ErrorKind::UnexpectedEof);

    let mut pair = Pair::connect(usize::MAX, usize::MAX, None);
    pair.send(b"last");
    pair.client.send_close_notify();
    pair.run_client().expect("valid records");
    pair.server.io.input.extend(b"ignored");
    for expected in [&b"la"[..], b"st", b"", b""] {
        assert_eq!(done(pair.read(2)).expect("plaintext"), expected);
    }
    // The other direction stays open until the server closes it.
    assert_eq!(done(pair.write(b"reply")).expect("written"), 5);
    done(Pin::new(&mut pair.server).poll_shutdown(&mut context())).expect("closed");
    pair.run_client().expect("valid records");
    assert_eq!(pair.received, b"reply");
    assert_eq!(pair.client.reader().read(&mut [0]).expect("a clean end"), 0);
    assert!(done(pair.write(b"more")).is_err());
}

#[test]
fn a_client_that_does_not_read_blocks_the_writer() {
    let mut pair = Pair::connect(usize::MAX, 4096, None);
    pair.run_client().expect("valid records");
    assert_eq!(done(pair.write(&[7; 200_000])).expect("written"), TRANSFER_BYTES_MAX);
    assert!(pair.write(&[7]).is_pending());
}

#[test]
fn a_handshake_message_in_tiny_records_is_limited() {
    let config = TLS.incoming(Incoming::TypeByte).expect("a certificate");
    let mut session = Session::new(UnbufferedServerConnection::new(config).expect("a connection"));
    // The header of a ClientHello of 60,000 bytes, and then one byte a record.
    let mut records = vec![22, 3, 1, 0, 4, 1, 0, 0xea, 0x60];
    records.extend([22, 3, 1, 0, 1, 0].repeat(INCOMPLETE_BYTES_MAX / 6));
    let error = session.receive(&mut records, &mut ReadBuf::new(&mut [])).expect_err("too long");
    assert!(error.to_string().contains("buffer full"), "{error}");
    assert!(session.incomplete().is_empty());
}

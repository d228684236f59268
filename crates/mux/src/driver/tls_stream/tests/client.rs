//! [`ClientTlsStream`] against a server on tokio-rustls.
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio_rustls::{TlsAcceptor, server};

use super::*;

type Client = Box<ClientTlsStream<DuplexStream>>;
type Server = server::TlsStream<DuplexStream>;

/// Runs a test on a paused clock, so that a lost wake-up fails it at once.
fn run(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let limited = async { tokio::time::timeout(Duration::from_secs(1), test).await };
    runtime.expect("a runtime").block_on(limited).expect("both sides go on");
}

/// Returns both handshakes on a pipe that holds `room` bytes. The server's records have at most `fragment` bytes.
fn handshakes(
    dc: &str,
    room: usize,
    fragment: Option<usize>,
) -> (impl Future<Output = io::Result<Client>>, impl Future<Output = io::Result<Server>>) {
    let (near, far) = tokio::io::duplex(room);
    let mut config = ServerConfig::clone(&TLS.incoming(Incoming::TypeByte).expect("a certificate"));
    config.max_fragment_size = fragment;
    let dial = TLS.outgoing(Outgoing::TypeByte { dc }).expect("a name").expect("a dial");
    (ClientTlsStream::connect(dial, near), TlsAcceptor::from(Arc::new(config)).accept(far))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    /// The client never flushes.
    #[test]
    fn a_client_gets_its_echo_however_it_is_cut_and_only_close_notify_is_a_clean_end(
        room in prop_oneof![200..1000_usize, 1000..100_000_usize],
        fragment in prop::option::of(100..400_usize),
        length in prop_oneof![1..300_usize, 300..140_000_usize],
        updates_keys: bool,
        notifies: bool,
    ) {
        let message = Vec::from_iter((0..251).cycle().take(length));
        let (client, server) = handshakes("dc1", room, fragment);
        let calling = async {
            let (mut reader, mut writer) = tokio::io::split(client.await?);
            let mut echo = Vec::new();
            let (written, end) = tokio::join!(writer.write_all(&message), reader.read_to_end(&mut echo));
            assert_eq!(end.err().map(|error| error.kind()), (!notifies).then_some(io::ErrorKind::UnexpectedEof));
            assert!(echo == message);
            written
        };
        let serving = async {
            let mut server = server.await?;
            let mut received = vec![0; length];
            server.read_exact(&mut received).await?;
            if updates_keys {
                server.get_mut().1.refresh_traffic_keys().expect("TLS 1.3");
            }
            server.write_all(&received).await?;
            server.flush().await?;
            if notifies { server.shutdown().await? } else { server.get_mut().0.shutdown().await? }
            Ok(server)
        };
        run(async { drop(tokio::try_join!(calling, serving).expect("an echo")) });
    }
}

#[test]
fn a_client_rejects_another_name_and_sends_its_alert() {
    run(async {
        let (client, server) = handshakes("dc2", 1 << 16, None);
        let (client, server) = tokio::join!(client, server);
        assert!(matches!(tls_error(&client.expect_err("another name")), Some(Error::InvalidCertificate(_))));
        assert!(matches!(tls_error(&server.expect_err("an alert")), Some(Error::AlertReceived(_))));
    });
}

#[test]
fn a_forged_record_ends_a_client_for_good_and_gets_an_alert() {
    run(async {
        let (client, server) = handshakes("dc1", 1 << 16, None);
        let (mut client, mut server) = tokio::try_join!(client, server).expect("a handshake");
        server.get_mut().0.write_all(&[&[23, 3, 3, 0, 20][..], &[0; 20]].concat()).await.expect("room");
        assert_eq!(tls_error(&client.read_u8().await.expect_err("forged")), Some(&Error::DecryptError));
        server.write_all(b"genuine").await.expect("room");
        assert!(client.read_u8().await.is_err() && client.write_u8(1).await.is_err());
        let alert = server.read_u8().await.expect_err("an alert");
        assert_eq!(tls_error(&alert), Some(&Error::AlertReceived(AlertDescription::BadRecordMac)));
    });
}

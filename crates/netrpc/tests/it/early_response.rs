//! A server that closes a stream before it has read a large request.
use std::time::Duration;

use proconsul_netrpc::{CallError, Client, MultiplexedClient, RequestSeq, internal::write_error};
use proconsul_yamux::{Config, Connection, Side};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, duplex},
    time::{sleep, timeout},
};

const SECOND: Duration = Duration::from_secs(1);

async fn reject<IO: AsyncRead + AsyncWrite + Unpin>(mut io: IO, responds: bool) -> IO {
    io.read_u8().await.unwrap();
    if responds {
        let mut response = Vec::new();
        write_error(&mut response, b"wrong type", RequestSeq(1), b"T.Put");
        io.write_all(&response).await.unwrap();
    }
    io.shutdown().await.unwrap();
    io
}

#[tokio::test(start_paused = true)]
async fn a_call_ends_when_the_server_closes_its_stream_and_grants_no_window() {
    let ((here, there), large) = (duplex(65_536), "x".repeat(4 << 20));
    let (session, mut incoming, driver) = Connection::new(there, Side::Server, Config::default());
    tokio::spawn(driver);
    let client = MultiplexedClient::new(here);
    for (responds, expected) in [(true, "wrong type"), (false, "closed it during the request")] {
        let server = async { reject(incoming.accept().await.unwrap(), responds).await };
        let (result, _unread) = tokio::join!(timeout(SECOND, client.call::<()>("T.Put", &large)), server);
        assert!(result.unwrap().unwrap_err().to_string().ends_with(expected));
        sleep(SECOND).await;
        assert_eq!(session.streams(), 0);
    }
}

#[tokio::test]
async fn the_servers_error_is_preferred_to_that_of_the_write() {
    let (here, there) = duplex(4096);
    tokio::spawn(async { drop(reject(there, true).await) });
    let mut client = Client::new(here);
    assert_eq!(client.call::<()>("T.Put", &"x".repeat(65_536)).await.unwrap_err().to_string(), "wrong type");
    assert!(matches!(client.call::<()>("T.Put", "").await, Err(CallError::Broken)));
}

//! Lingering close: closes a rejected connection in such a way that the client can still read the error response.
use std::time::Duration;

use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    time::timeout,
};

/// How long a rejected client is given to read the error response and close its side of the connection.
pub const LINGERING_CLOSE_MAX: Duration = Duration::from_secs(1);

/// Maximum number of bytes that are read and discarded from a rejected client before its connection is closed.
pub(crate) const LINGERING_CLOSE_BYTES_MAX: usize = 64 * 1024;

/// The larger time and byte limits for a client whose certificate is rejected.
///
/// In TLS 1.3, the client considers its handshake complete before the server checks the certificate. So the client sends its first
/// requests before it reads the alert.
#[cfg(feature = "tls")]
const AFTER_CERTIFICATE_ALERT: (Duration, usize) = (Duration::from_secs(5), 1 << 20);

/// Writes `answer`, shuts down the write side, and discards input until the client closes. It gives up after [`LINGERING_CLOSE_MAX`], or
/// after 64 KiB of input.
///
/// Closing a socket with unread data would send a TCP reset, which could make the client lose `answer`.
pub async fn close<IO: AsyncRead + AsyncWrite + Unpin>(io: IO, answer: &[u8]) {
    close_within(io, answer, (LINGERING_CLOSE_MAX, LINGERING_CLOSE_BYTES_MAX)).await;
}

/// Closes the connection of a client whose certificate was rejected. Sends `alert`, the unsent rest of the TLS alert, and then discards
/// input for up to 5 s or 1 MiB so that the client can read it.
#[cfg(feature = "tls")]
pub(super) async fn close_after_certificate_alert<IO: AsyncRead + AsyncWrite + Unpin>(io: IO, alert: &[u8]) {
    close_within(io, alert, AFTER_CERTIFICATE_ALERT).await;
}

async fn close_within<IO: AsyncRead + AsyncWrite + Unpin>(
    mut io: IO,
    answer: &[u8],
    (time_max, bytes_max): (Duration, usize),
) {
    let exchange = async {
        io.write_all(answer).await?;
        io.shutdown().await?;
        let mut bytes = [0; 256];
        let mut taken = 0;
        while taken < bytes_max {
            match io.read(&mut bytes).await? {
                0 => break,
                count => taken += count,
            }
        }
        std::io::Result::Ok(())
    };
    // Errors are ignored: the connection is closed either way.
    let _done = timeout(time_max, exchange).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_client_that_is_slow_to_send_its_request_reads_the_alert_and_is_closed_in_the_end() {
        let (mut client, server) = tokio::io::duplex(1024);
        let closing = tokio::spawn(close_after_certificate_alert(server, b"alert"));
        tokio::time::sleep(3 * LINGERING_CLOSE_MAX).await;
        client.write_all(&vec![0; 2 * LINGERING_CLOSE_BYTES_MAX]).await.unwrap();
        let mut read = Vec::new();
        client.read_to_end(&mut read).await.unwrap();
        assert_eq!(read, b"alert");
        closing.await.unwrap();
    }
}

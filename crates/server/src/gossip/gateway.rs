//! Receives the gossip of other datacenters, which mesh gateways deliver to the server port.
use std::{io, net::SocketAddr, time::Duration};

use proconsul_gossip::Pool;
use proconsul_mux::Reason;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite},
    time::timeout,
};

/// Longest packet, in bytes.
pub const GATEWAY_PACKET_BYTES_MAX: u32 = 4 * 1024 * 1024;

/// Time after which a connection without packets is closed.
pub const GATEWAY_IDLE_MAX: Duration = Duration::from_secs(120);

/// Takes packets, each after its length in four bytes, until the connection ends.
pub(crate) async fn packets(pool: &Pool, mut io: impl AsyncRead + Unpin, from: SocketAddr) -> Reason {
    let mut packet = Vec::new();
    loop {
        match timeout(GATEWAY_IDLE_MAX, read_packet(&mut io, &mut packet)).await {
            Ok(Ok(())) => pool.receive_packet(from, &packet),
            Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => return Reason::Malformed,
            Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => return Reason::PeerClosed,
            Ok(Err(_)) => return Reason::Reset,
            Err(_) => return Reason::SlowRequest,
        }
    }
}

async fn read_packet(io: &mut (impl AsyncRead + Unpin), packet: &mut Vec<u8>) -> io::Result<()> {
    let length = io.read_u32().await?;
    if length > GATEWAY_PACKET_BYTES_MAX {
        return Err(io::ErrorKind::InvalidData.into());
    }
    packet.clear();
    // The buffer grows with what arrives, not with what is declared.
    let read = io.take(length.into()).read_to_end(packet).await?;
    if read == length as usize { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}

/// Answers one stream, as on the pool's own port.
pub(crate) async fn stream(pool: &Pool, io: impl AsyncRead + AsyncWrite + Unpin, from: SocketAddr) -> Reason {
    pool.serve_stream(io, from).await;
    Reason::PeerClosed
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    #[tokio::test]
    async fn packets_are_bounded_and_follow_each_other() {
        let (mut there, mut here) = tokio::io::duplex(64);
        there.write_all(b"\0\0\0\x02ab\0\0\0\0\xff\0\0\0").await.unwrap();
        let mut packet = Vec::new();
        read_packet(&mut here, &mut packet).await.unwrap();
        assert_eq!(packet, b"ab");
        read_packet(&mut here, &mut packet).await.unwrap();
        assert_eq!(packet, b"");
        assert_eq!(read_packet(&mut here, &mut packet).await.unwrap_err().kind(), io::ErrorKind::InvalidData);
        there.write_all(b"\0\0\0\x02a").await.unwrap();
        drop(there);
        assert_eq!(read_packet(&mut here, &mut packet).await.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }
}

//! The network between a client and one server.
use std::{future::pending, pin::pin, time::Duration};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf, duplex, split},
    sync::{mpsc, watch},
    time::{Instant, sleep, sleep_until},
};

const PACKET_BYTES: usize = 4096;
/// The buffers are deep, so a sender sees nothing of a narrow link's progress.
const PACKETS_MAX: usize = 256;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Link {
    pub(crate) round_trip: Duration,
    pub(crate) bytes_per_second: Option<u32>,
    /// Connections are accepted, and nothing is delivered.
    pub(crate) is_frozen: bool,
    /// A proxy near the client accepts every connection, and closes it if the server is down.
    pub(crate) has_proxy: bool,
    /// A change closes the open connections.
    pub(crate) cuts: u32,
    /// A change silences the open connections for good, as when a NAT forgets them.
    pub(crate) losses: u32,
}

/// Returns the client's end of a connection over this link.
pub(crate) fn relay(link: watch::Receiver<Link>, server: DuplexStream) -> DuplexStream {
    let (client, near) = duplex(PACKET_BYTES * 16);
    let (from_client, to_client) = split(near);
    let (from_server, to_server) = split(server);
    let Link { cuts, losses, .. } = *link.borrow();
    for (from, to) in [(from_client, to_server), (from_server, to_client)] {
        let mut link = link.clone();
        tokio::spawn(async move {
            let carried = pin!(carry(link.clone(), from, to));
            let changed = link.wait_for(|link| (link.cuts, link.losses) != (cuts, losses));
            let is_lost = async { changed.await.is_ok_and(|link| link.losses != losses) };
            tokio::select! {
                biased;
                is_lost = is_lost => if is_lost {
                    pending::<()>().await;
                },
                () = carried => {}
            }
        });
    }
    client
}

async fn carry(mut link: watch::Receiver<Link>, mut from: ReadHalf<DuplexStream>, mut to: WriteHalf<DuplexStream>) {
    let (sent, mut arriving) = mpsc::channel(PACKETS_MAX);
    let settings = link.clone();
    let read = async move {
        let mut buffer = vec![0; PACKET_BYTES];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            let due = Instant::now() + settings.borrow().round_trip / 2;
            let _closed = sent.send((due, buffer[..length].to_vec())).await;
        }
    };
    let write = async move {
        while let Some((due, bytes)) = arriving.recv().await {
            if Instant::now() < due {
                sleep_until(due).await;
            }
            let rate = link.wait_for(|link| !link.is_frozen).await.ok().and_then(|link| link.bytes_per_second);
            if let Some(rate) = rate {
                sleep(Duration::from_secs(bytes.len() as u64) / rate).await;
            }
            let _closed = to.write_all(&bytes).await;
        }
        let _closed = to.shutdown().await;
    };
    futures_util::future::join(read, write).await;
}

//! Copies bytes between client and server until both have ended.
use std::{
    io,
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
};

use anyhow::{Context, Result};
use proconsul_mux::driver::dial::Dialled;
use proconsul_tls::internal::io_in_words;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, split},
    net::TcpStream,
    sync::{oneshot, watch},
    time::sleep,
};

use super::{IDLE_TIME, targets::Server};

/// Buffer size of each direction.
const PIECE_BYTES: usize = 16 * 1024;

/// Length of the fixed text that an HTTP/2 client begins with.
const PREFACE_BYTES: u64 = 24;

/// Side whose connection failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Side {
    Client,
    Server,
}

/// Copies bytes both ways. When one side ends, the end is forwarded and the other direction continues. Once `stopping` is true,
/// the connection ends after [`IDLE_TIME`] without traffic.
///
/// # Errors
/// The server closed without sending anything, or its connection failed. A client that disconnects is no error.
pub(super) async fn relay(client: TcpStream, server: Server, mut stopping: watch::Receiver<bool>) -> Result<()> {
    let Server { io, first, mut refusal, may_require_tls, .. } = server;
    let answered = AtomicU64::new(first.len() as u64);
    let moved = AtomicU64::new(0);
    let both = both_ways(client, io, &first, may_require_tls, &answered, &moved);
    let idle = async {
        // A dropped sender also means that the proxy stops.
        drop(stopping.wait_for(|stopping| *stopping).await);
        loop {
            let before = (moved.load(Ordering::Relaxed), answered.load(Ordering::Relaxed));
            sleep(IDLE_TIME).await;
            if before == (moved.load(Ordering::Relaxed), answered.load(Ordering::Relaxed)) {
                return;
            }
        }
    };
    let ended = tokio::select! {
        ended = both => ended,
        () = idle => return Ok(()),
    };
    let silent = answered.load(Ordering::Relaxed) == 0;
    match ended {
        Ok(Last::Server) | Err((Side::Client, _)) => Ok(()),
        Ok(Last::Client) if !silent => Ok(()),
        // The server ended first, without sending anything.
        Ok(Last::Client) => Err(refusal.into()),
        Err((Side::Server, error)) if silent => {
            refusal.told = Some(io_in_words(&error));
            Err(refusal.into())
        }
        Err((Side::Server, error)) => Err(error).context("the connection to the server failed"),
    }
}

/// Side that ended last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Last {
    Client,
    Server,
}

/// Copies both directions until both have ended. If the server `may_require_tls`, it gets only the preface of HTTP/2 until it has sent
/// something: the bytes after the preface may have a token.
async fn both_ways(
    client: TcpStream,
    server: Dialled,
    first: &[u8],
    may_require_tls: bool,
    answered: &AtomicU64,
    moved: &AtomicU64,
) -> Result<Last, (Side, io::Error)> {
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = split(server);
    to_client.write_all(first).await.map_err(|error| (Side::Client, error))?;
    let client_ended = AtomicBool::new(false);
    let (has_spoken, speaks) = oneshot::channel();
    let up = async {
        if may_require_tls {
            let mut preface = (&mut from_client).take(PREFACE_BYTES);
            copy(&mut preface, &mut to_server, moved).await.map_err(|failed| failed.of(Side::Client, Side::Server))?;
            if preface.limit() == 0 && speaks.await != Ok(true) {
                return Ok(());
            }
        }
        pass(&mut from_client, &mut to_server, moved).await.map_err(|failed| failed.of(Side::Client, Side::Server))?;
        client_ended.store(true, Ordering::Relaxed);
        Ok(())
    };
    let down = async {
        if may_require_tls {
            let mut first = (&mut from_server).take(1);
            copy(&mut first, &mut to_client, answered).await.map_err(|failed| failed.of(Side::Server, Side::Client))?;
            let _client_has_ended = has_spoken.send(first.limit() == 0);
        }
        pass(&mut from_server, &mut to_client, answered)
            .await
            .map_err(|failed| failed.of(Side::Server, Side::Client))?;
        Ok(if client_ended.load(Ordering::Relaxed) { Last::Server } else { Last::Client })
    };
    let ((), last) = tokio::try_join!(up, down)?;
    Ok(last)
}

/// Failure of one direction, in reading from its source or in writing to its destination.
enum Failed {
    Reading(io::Error),
    Writing(io::Error),
}

impl Failed {
    fn of(self, from: Side, to: Side) -> (Side, io::Error) {
        match self {
            Self::Reading(error) => (from, error),
            Self::Writing(error) => (to, error),
        }
    }
}

/// Copies one direction to its end, and forwards the end.
async fn pass(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    moved: &AtomicU64,
) -> Result<(), Failed> {
    copy(from, to, moved).await?;
    to.shutdown().await.map_err(Failed::Writing)
}

async fn copy(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    moved: &AtomicU64,
) -> Result<(), Failed> {
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        let count = match from.read(&mut piece).await {
            Ok(count) => count,
            // TLS without close_notify; HTTP/2 marks the end of its streams itself.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => 0,
            Err(error) => return Err(Failed::Reading(error)),
        };
        if count == 0 {
            return Ok(());
        }
        to.write_all(&piece[..count]).await.map_err(Failed::Writing)?;
        to.flush().await.map_err(Failed::Writing)?;
        moved.fetch_add(count as u64, Ordering::Relaxed);
    }
}

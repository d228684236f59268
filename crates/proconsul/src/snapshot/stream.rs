//! Client of the snapshot route (type byte 5): one request and one answer, each followed by a stream of bytes.

use std::{io, time::Duration};

use anyhow::{Result, bail};
use proconsul_msgpack::{GoStr, Scan, Scanner, from_slice, to_vec};
use proconsul_mux::{
    Route,
    driver::dial::{Dialled, dial},
};
use proconsul_structs::snapshot::{SnapshotOp, SnapshotRequest, SnapshotResponse};
use proconsul_tls::internal::io_in_words;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout,
};

use super::ServerArguments;
use crate::{address, rpc::Session};

/// Time limit for connecting.
const CONNECT_MAX: Duration = Duration::from_secs(30);
/// Longest time in which the server neither sends nor accepts anything. Restoring takes it a while after the last byte.
pub(super) const IDLE_MAX: Duration = Duration::from_secs(120);
/// Largest answer that is read; it has a few fields and an error's text.
const ANSWER_BYTES_MAX: usize = 64 * 1024;
/// Default datacenter.
const DATACENTER: &str = "dc1";

/// Error that the server answered with.
#[derive(Debug, thiserror::Error)]
#[error("{server} refused: {text}{}", hint(.text))]
pub(crate) struct Refused {
    server: String,
    text: String,
}

/// Error of a missing or incomplete answer.
#[derive(Debug, thiserror::Error)]
#[error("{server} gave no response: {why} ({})", address::hint(.server).unwrap_or_else(|| {
    format!("is it a server port? `proconsul doctor {server}` shows what it serves")
}))]
pub(crate) struct NoAnswer {
    server: String,
    why: String,
}

fn hint(text: &str) -> &'static str {
    match text {
        "No path to datacenter" => " (--dc names the server's datacenter)",
        text if text.starts_with("Permission denied") => " (--token, CONSUL_HTTP_TOKEN)",
        _ => "",
    }
}

/// Connection that receives or sends a snapshot.
pub(crate) struct Stream {
    io: Dialled,
    server: String,
}

impl Stream {
    /// Connects, and sends the request.
    pub(crate) async fn open(arguments: &ServerArguments, op: SnapshotOp, allow_stale: bool) -> Result<Self> {
        Self::open_in(arguments.tls.dc().unwrap_or(DATACENTER).into(), arguments, op, allow_stale).await
    }

    /// As [`open`](Self::open), for a datacenter that the command line does not name.
    pub(crate) async fn open_in(
        datacenter: GoStr,
        arguments: &ServerArguments,
        op: SnapshotOp,
        allow_stale: bool,
    ) -> Result<Self> {
        let (server, tls) = (arguments.address(), &arguments.tls);
        if tls.route() == Route::RpcInsecure {
            bail!("byte 7 leads to no snapshots: use --tls or --alpn");
        }
        let via = tls.via_to(Route::Snapshot)?;
        Session::confirm_plaintext(server, tls, "a ping", CONNECT_MAX).await?;
        let io = dial(server, Route::Snapshot, &via, CONNECT_MAX).await;
        let io = io.map_err(|error| {
            let said = format!("cannot ask {server} (--server{})", tls.dial_help(&error));
            anyhow::Error::new(error).context(said)
        })?;
        let request = SnapshotRequest { datacenter, token: arguments.token(), allow_stale, op };
        let mut stream = Self { io, server: server.to_owned() };
        stream.send(&to_vec(&request)?).await?;
        Ok(stream)
    }

    /// Sends the next bytes.
    pub(crate) async fn send(&mut self, bytes: &[u8]) -> Result<()> {
        let sent = timeout(IDLE_MAX, self.io.write_all(bytes)).await;
        self.or_no_answer(sent.map_err(io::Error::from).flatten())
    }

    /// Ends the sending direction.
    pub(crate) async fn finish(&mut self) -> Result<()> {
        let ended = timeout(IDLE_MAX, self.io.shutdown()).await;
        self.or_no_answer(ended.map_err(io::Error::from).flatten())
    }

    /// Reads the answer, and returns it with the bytes that followed it.
    ///
    /// # Errors
    /// [`Refused`] if the answer is an error, [`NoAnswer`] if there is none.
    pub(crate) async fn answer(&mut self) -> Result<(SnapshotResponse, Vec<u8>)> {
        let (mut bytes, mut scanner) = (Vec::new(), Scanner::new());
        loop {
            let mut piece = vec![0; ANSWER_BYTES_MAX];
            let read = self.read(&mut piece).await?;
            if read == 0 {
                bail!(self.no_answer("it closed the connection"));
            }
            let strange = || self.no_answer("what it sent is not a snapshot response");
            let scanned = scanner.feed(&piece[..read]).map_err(|_| strange())?;
            let Scan::Complete { used } = scanned else {
                bytes.extend_from_slice(&piece[..read]);
                if bytes.len() > ANSWER_BYTES_MAX {
                    bail!(strange());
                }
                continue;
            };
            bytes.extend_from_slice(&piece[..used]);
            let answer: SnapshotResponse = from_slice(&bytes).map_err(|_| strange())?;
            if !answer.error.is_empty() {
                let text = answer.error.to_str_lossy().into_owned();
                return Err(Refused { server: self.server.clone(), text }.into());
            }
            return Ok((answer, piece[used..read].to_vec()));
        }
    }

    /// Reads the next bytes; returns zero at the end.
    pub(crate) async fn read(&mut self, into: &mut [u8]) -> Result<usize> {
        let read = timeout(IDLE_MAX, self.io.read(into)).await;
        self.or_no_answer(read.map_err(io::Error::from).flatten())
    }

    fn or_no_answer<T>(&self, result: io::Result<T>) -> Result<T> {
        result.map_err(|error| self.no_answer(&io_in_words(&error)).into())
    }

    fn no_answer(&self, why: &str) -> NoAnswer {
        NoAnswer { server: self.server.clone(), why: why.to_owned() }
    }
}

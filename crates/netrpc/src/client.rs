//! Calls methods of a server over any byte stream: a connection of its own (type byte 0) or a yamux stream (byte 4).
use std::{net::SocketAddr, time::Duration};

use bytes::{Bytes, BytesMut};
use proconsul_msgpack::{DecodeError, EncodeError, GoStr, Scan, Scanner};
use proconsul_types::RequestSeq;
use serde::{Serialize, de::DeserializeOwned};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::{HEADER_BYTES_MAX, ResponseHeader, write_passed_on_header};

/// Largest reply that a client accepts.
pub const REPLY_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Client side of one net/rpc stream: one call at a time.
///
/// Dropping the future of a call leaves the stream in the middle of that call. Drop the client then, which closes the stream.
#[derive(Debug)]
pub struct Client<IO> {
    io: IO,
    seq: u64,
    input: BytesMut,
    output: Vec<u8>,
    /// A call was begun and not ended, so the position in the stream is unknown.
    broken: bool,
}

/// Reason why a call has no reply.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// The server's answer was an error.
    #[error("{0}")]
    Answered(GoStr),
    /// The stream closed before the answer. A write may or may not have taken effect.
    #[error("the stream closed before the response to request {0}")]
    Lost(RequestSeq),
    /// The stream failed.
    #[error("the stream failed: {0}")]
    Io(#[from] std::io::Error),
    /// The request cannot be encoded.
    #[error("the request cannot be encoded: {0}")]
    Encode(#[from] EncodeError),
    /// The answer cannot be decoded.
    #[error("the response cannot be decoded: {0}")]
    Decode(#[from] DecodeError),
    /// The answer is to another request.
    #[error("the response is to request {got}, not {expected}")]
    OutOfStep {
        /// The number in the answer.
        got: u64,
        /// The number of the request.
        expected: u64,
    },
    /// The answer is larger than [`REPLY_BYTES_MAX`], or its header than [`HEADER_BYTES_MAX`].
    #[error("the response is larger than {0} bytes")]
    TooLarge(usize),
    /// An earlier call on this stream was cancelled or failed half way.
    #[error("an earlier call on this stream did not finish; open another stream")]
    Broken,
}

impl<IO: AsyncRead + AsyncWrite + Unpin> Client<IO> {
    /// Creates a client of the server at the other end of `io`. The type byte, if there is one, has been written.
    pub fn new(io: IO) -> Self {
        Self { io, seq: 0, input: BytesMut::new(), output: Vec::new(), broken: false }
    }

    /// Calls `method` and decodes its reply.
    ///
    /// # Errors
    /// See [`CallError`]. After [`CallError::Answered`] the server may close the stream; after any other error the stream cannot
    /// be used again.
    pub async fn call<Reply: DeserializeOwned>(
        &mut self,
        method: &str,
        request: &(impl Serialize + ?Sized),
    ) -> Result<Reply, CallError> {
        let mut body = Vec::new();
        proconsul_msgpack::encode_into(&mut body, request)?;
        let reply = self.call_raw(method, &body, None).await?;
        Ok(proconsul_msgpack::from_slice(&reply)?)
    }

    /// Calls `method` with an encoded body, and returns the encoded reply: one msgpack value each. `timeout` tells a proconsul
    /// server how long the caller will wait; it is not enforced here.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub async fn call_raw(&mut self, method: &str, body: &[u8], timeout: Option<Duration>) -> Result<Bytes, CallError> {
        self.pass_on(method, body, timeout, None).await
    }

    /// As [`call_raw`](Self::call_raw), for a call that another program made. `caller`: its address, which a proconsul server logs.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub async fn pass_on(
        &mut self,
        method: &str,
        body: &[u8],
        timeout: Option<Duration>,
        caller: Option<SocketAddr>,
    ) -> Result<Bytes, CallError> {
        if self.broken {
            return Err(CallError::Broken);
        }
        self.seq += 1;
        let seq = RequestSeq(self.seq);
        self.output.clear();
        write_passed_on_header(&mut self.output, method, seq, timeout, caller);
        self.output.extend_from_slice(body);
        self.broken = true;
        self.io.write_all(&self.output).await?;
        self.io.flush().await?;
        let header: ResponseHeader = proconsul_msgpack::from_slice(&self.value(seq, HEADER_BYTES_MAX * 4).await?)?;
        if header.seq != seq.0 {
            return Err(CallError::OutOfStep { got: header.seq, expected: seq.0 });
        }
        let reply = self.value(seq, REPLY_BYTES_MAX).await?;
        self.broken = false;
        if header.error.as_bytes().is_empty() { Ok(reply) } else { Err(CallError::Answered(header.error)) }
    }

    /// Returns the byte stream, for inspection or to close it early.
    pub fn get_mut(&mut self) -> &mut IO {
        &mut self.io
    }

    /// Returns the byte stream for another use. Bytes read ahead are lost.
    pub fn into_inner(self) -> IO {
        self.io
    }

    /// Reads one msgpack value.
    async fn value(&mut self, seq: RequestSeq, limit: usize) -> Result<Bytes, CallError> {
        let mut scanner = Scanner::new();
        let mut scanned = 0;
        loop {
            match scanner.feed(&self.input[scanned..])? {
                Scan::Complete { used } => return Ok(self.input.split_to(scanned + used).freeze()),
                Scan::More => scanned = self.input.len(),
            }
            if scanned > limit {
                return Err(CallError::TooLarge(limit));
            }
            if self.input.capacity() - self.input.len() < 4096 {
                self.input.reserve(16 * 1024);
            }
            if self.io.read_buf(&mut self.input).await? == 0 {
                return Err(CallError::Lost(seq));
            }
        }
    }
}

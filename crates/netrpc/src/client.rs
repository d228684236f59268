//! A net/rpc client that makes one call at a time over any byte stream, such as a whole TCP connection or one stream of a yamux session.
pub(crate) mod idle_streams; // streams that wait for their next call
mod large_reply; // buffers of large replies
mod multiplexed; // concurrent calls on one connection
pub(crate) mod request; // a request with every key of its header
mod upload; // large requests on a plain byte stream, which a server may stop reading

use std::{
    future::poll_fn,
    io,
    mem::MaybeUninit,
    net::SocketAddr,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Buf, Bytes, BytesMut};
use proconsul_msgpack::{DecodeError, EncodeError, GoStr, Scan, Scanner, Value};
use proconsul_trace::internal::ContextExt as _;
use proconsul_types::{RequestSeq, Secret};
use serde::{Serialize, de::DeserializeOwned};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};

pub use self::multiplexed::MultiplexedClient;
use self::request::{CallHeader, RequestParts};
use crate::{
    HEADER_BYTES_MAX,
    extras::Payload,
    header::{ExtendedResponse, ResponseFlags, ResponseHeader, read_confirming_response, read_usual_response},
    kept_token::Support,
};

/// Largest reply that a client accepts.
pub const REPLY_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Largest header of a response, which includes the text of an error.
const RESPONSE_HEADER_BYTES_MAX: usize = HEADER_BYTES_MAX * 4;

/// Size of the first read of a response, and the least by which the buffer grows for later reads.
const READ_BYTES: usize = 16 * 1024;

/// A function that reads from the stream, appends the bytes to a buffer, and returns their number. 0 means the end of the stream.
type ReadFn<IO> = fn(&mut IO, &mut Context<'_>, &mut BytesMut) -> Poll<io::Result<usize>>;

/// Client side of one net/rpc stream: one call at a time. It holds no buffer while it waits for a response, nor between calls.
///
/// Dropping the future of a call leaves the stream in the middle of that call. Drop the client then, which closes the stream.
/// For concurrent calls, use a [`MultiplexedClient`].
#[derive(Debug)]
pub struct Client<IO> {
    io: IO,
    read: ReadFn<IO>,
    seq: u64,
    input: BytesMut,
    /// True from the start of a call until its response has been read. If it is still true when the next call starts, the position in the
    /// stream is unknown.
    broken: bool,
    token: Option<Arc<Secret>>,
    /// The token of the previous request, if the server has confirmed that it has cached that token for this stream.
    kept_token: Option<Arc<Secret>>,
    support: Support,
}

/// Reason why a call has no reply.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// The server responded with this error text.
    #[error("{0}")]
    Answered(GoStr),
    /// The stream closed before the response arrived. A write may or may not have taken effect.
    #[error("the stream closed before the response to request {0}")]
    Lost(RequestSeq),
    /// The stream failed.
    #[error("the stream failed: {0}")]
    Io(#[from] io::Error),
    /// The request cannot be encoded.
    #[error("the request cannot be encoded: {0}")]
    Encode(#[from] EncodeError),
    /// The response cannot be decoded.
    #[error("the response cannot be decoded: {0}")]
    Decode(#[from] DecodeError),
    /// The response has a different sequence number than the request.
    #[error("the response is to request {got}, not {expected}")]
    OutOfStep {
        /// The sequence number in the response.
        got: u64,
        /// The sequence number of the request.
        expected: u64,
    },
    /// The reply is larger than [`REPLY_BYTES_MAX`], or the response header is larger than four times [`HEADER_BYTES_MAX`].
    #[error("the response is larger than {0} bytes: ask for less, or let the server send it in parts")]
    TooLarge(usize),
    /// An earlier call on this stream was cancelled or failed half way.
    #[error("an earlier call on this stream did not finish; open another stream")]
    Broken,
}

impl<IO: AsyncRead + AsyncWrite + Unpin> Client<IO> {
    /// Creates a client of the server at the other end of `io`. The type byte, if there is one, has been written.
    pub fn new(io: IO) -> Self {
        Self {
            io,
            read: poll_copy,
            seq: 0,
            input: BytesMut::new(),
            broken: false,
            token: None,
            kept_token: None,
            support: Support::Unknown,
        }
    }

    /// Puts a token into the header of every request, for [`Call::token`](crate::Call::token). Consul's methods do not read it.
    #[must_use]
    pub fn with_token(self, token: Option<Arc<Secret>>) -> Self {
        Self { token, ..self }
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

    /// Like [`call_raw`](Self::call_raw), but forwards a call on behalf of another program. `caller` is that program's address, which a
    /// proconsul server logs.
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
        let header = CallHeader { caller, ..CallHeader::new(method) };
        RequestParts { timeout, ..RequestParts::new(&header, body.into()) }.send_on(self).await?.into_reply()
    }

    /// Returns the byte stream, for inspection or to close it early.
    pub fn get_mut(&mut self) -> &mut IO {
        &mut self.io
    }

    /// Returns the byte stream for another use. Bytes read ahead are lost.
    pub fn into_inner(self) -> IO {
        self.io
    }

    /// Returns the byte stream, and the bytes that were read ahead, for a protocol that goes on after a response.
    pub fn into_parts(self) -> (IO, BytesMut) {
        (self.io, self.input)
    }

    /// Writes a large request. Returns false if the server has responded and closed the stream before the request's end.
    async fn upload(&mut self, head: &[u8], body: &Payload<'_>) -> io::Result<bool> {
        let (mut io, mut before) = (upload::Upload::new(self), Buf::chain(head, &*body.start));
        let written = async {
            for part in &body.rest {
                io.write_all_buf(&mut (&mut before).chain(&**part)).await?;
            }
            io.write_all_buf(&mut before).await
        };
        match written.await {
            Err(error) if self.input.is_empty() => Err(error),
            written => Ok(written.is_ok()),
        }
    }
}

impl<IO> Client<IO> {
    /// Reads the header of the response to the latest request, and returns its error text.
    #[inline]
    async fn response_header(&mut self) -> Result<(GoStr, ResponseFlags), CallError> {
        if self.input.is_empty() {
            poll_fn(|cx| self.poll_read_more(cx)).await?;
        }
        let (header, flags) = match take_usual_header(&mut self.input) {
            Some(usual) => usual,
            None => decode_response_header(&self.value(RESPONSE_HEADER_BYTES_MAX).await?)?,
        };
        if header.seq != self.seq {
            return Err(CallError::OutOfStep { got: header.seq, expected: self.seq });
        }
        Ok((header.error, flags))
    }

    /// Reads one msgpack value.
    #[inline]
    fn value(&mut self, limit: usize) -> impl Future<Output = Result<Bytes, CallError>> {
        // The scanner's state is boxed and allocated only for a value that arrives in several pieces, which is rare. That keeps this future
        // small, and every call in flight has one.
        let mut unfinished = None;
        poll_fn(move |cx| {
            loop {
                if let Some(value) = self.take_value(&mut unfinished, limit)? {
                    return Poll::Ready(Ok(value));
                }
                ready!(self.poll_read_more(cx))?;
            }
        })
    }

    /// Takes the next msgpack value from the input, if all of it has arrived.
    ///
    /// While a value is incomplete, `unfinished` stores the scanner and the number of bytes that it has scanned, so that the next
    /// invocation resumes there.
    fn take_value(
        &mut self,
        unfinished: &mut Option<Box<(Scanner, usize)>>,
        limit: usize,
    ) -> Result<Option<Bytes>, CallError> {
        let arrived = self.input.len();
        let length = match proconsul_compact::whole_length(&self.input).filter(|length| *length <= limit) {
            Some(length) => length,
            None => {
                let mut first = (Scanner::standard(), 0);
                let (scanner, scanned) = unfinished.as_deref_mut().unwrap_or(&mut first);
                let Scan::Complete { used } = scanner.feed(&self.input[*scanned..])? else {
                    if scanner.announced_bytes().saturating_add(arrived as u64) > limit as u64 {
                        return Err(CallError::TooLarge(limit));
                    }
                    *scanned = arrived;
                    unfinished.get_or_insert_with(|| Box::new(first));
                    large_reply::make_room(&mut self.input, proconsul_yamux::INITIAL_WINDOW_BYTES as usize);
                    return Ok(None);
                };
                *scanned + used
            }
        };
        // If the value fills the buffer, take the whole buffer, because `split_to` would allocate a reference count.
        Ok(Some(match length == arrived {
            true => large_reply::freeze(std::mem::take(&mut self.input)),
            false => self.input.split_to(length).freeze(),
        }))
    }

    fn poll_read_more(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), CallError>> {
        let count = ready!((self.read)(&mut self.io, cx, &mut self.input))?;
        Poll::Ready(if count == 0 { Err(CallError::Lost(RequestSeq(self.seq))) } else { Ok(()) })
    }
}

/// The fast path for response headers. Takes the header from `input` if it is complete, reports success and has the usual layout.
#[inline]
fn take_usual_header(input: &mut BytesMut) -> Option<(ResponseHeader, ResponseFlags)> {
    let plain = read_usual_response(input);
    let (RequestSeq(seq), length) = plain.or_else(|| read_confirming_response(input))?;
    input.advance(length);
    Some((
        ResponseHeader { seq, ..ResponseHeader::default() },
        ResponseFlags { is_refusal: false, is_token_kept: plain.is_none() },
    ))
}

/// Decodes a response header. If it carries the server's trace spans, and the current trace has asked for them, adds them to that trace.
fn decode_response_header(header: &[u8]) -> Result<(ResponseHeader, ResponseFlags), DecodeError> {
    let Ok(ExtendedResponse { usual, hops, not_run, token_kept }) = proconsul_msgpack::from_slice(header) else {
        return Ok((proconsul_msgpack::from_slice(header)?, ResponseFlags::default()));
    };
    if let (Some(collector), Some(hops)) = (proconsul_trace::Context::current_hops(), hops.as_str()) {
        collector.receive(hops.as_bytes());
    }
    let [is_refusal, is_token_kept] = [not_run, token_kept].map(|flag| matches!(flag, Value::Bool(true)));
    Ok((usual, ResponseFlags { is_refusal, is_token_kept }))
}

/// The [`ReadFn`] function for an arbitrary `AsyncRead`.
fn poll_copy<IO: AsyncRead + Unpin>(
    io: &mut IO,
    cx: &mut Context<'_>,
    input: &mut BytesMut,
) -> Poll<io::Result<usize>> {
    if !input.is_empty() {
        if input.capacity() - input.len() < READ_BYTES / 4 {
            input.reserve(READ_BYTES);
        }
        return pin!(io.read_buf(input)).poll(cx);
    }
    // Read the first bytes into a stack buffer, and allocate only for what has arrived. A blocking query may wait here for minutes, and
    // should hold no heap buffer meanwhile.
    let mut space = [const { MaybeUninit::uninit() }; READ_BYTES];
    let mut buffer = ReadBuf::uninit(&mut space);
    ready!(Pin::new(io).poll_read(cx, &mut buffer))?;
    input.extend_from_slice(buffer.filled());
    Poll::Ready(Ok(buffer.filled().len()))
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::header::write_response_header;

    #[test]
    fn a_client_holds_no_buffer_while_it_waits_nor_after_the_response() {
        let (near, _far) = tokio::io::duplex(1024);
        let mut client = Client::new(near);
        assert!(client.call_raw("KVS.Get", &[0x80], None).now_or_never().is_none());
        assert_eq!(client.input.capacity(), 0);

        let (near, mut far) = tokio::io::duplex(1024);
        let (mut client, mut response) = (Client::new(near), Vec::new());
        write_response_header(&mut response, b"", RequestSeq(1), b"KVS.Get");
        response.push(0x80);
        far.write_all(&response).now_or_never().expect("room").expect("written");
        let reply = client.call_raw("KVS.Get", &[0x80], None).now_or_never().expect("a response").expect("a reply");
        assert!(reply == [0x80][..] && reply.is_unique());
    }
}

//! The low-level way to send a request, with control over every header key, and to read its response.
use std::{borrow::Cow, net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use proconsul_msgpack::GoStr;
use proconsul_trace::internal::ContextExt as _;
use proconsul_types::{RequestSeq, Secret};
use proconsul_yamux::{
    Stream,
    internal::{ExchangeExt as _, Request},
};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};

use super::{CallError, Client, REPLY_BYTES_MAX};
use crate::{
    HEADER_BYTES_MAX,
    extras::Payload,
    header::{ResponseFlags, TokenUse, Written, write_header_with_additions},
    metadata::Metadata,
};

/// The capacity to reserve for a request header. It is enough for every Consul method.
const HEADER_ROOM_BYTES: usize = 192;

/// A body of up to this size is copied into the same buffer as its header. A larger body is written without that copy.
const COPY_BYTES_MAX: usize = 4 * 1024;

/// A whole response.
#[derive(Debug)]
pub struct Responded {
    /// The text of an error; empty for a reply.
    pub error: GoStr,
    /// The encoded reply or, after an error, the body of the error response.
    pub body: Bytes,
    /// The header says that no handler has run.
    pub is_refusal: bool,
}

impl Responded {
    pub(super) fn into_reply(self) -> Result<Bytes, CallError> {
        if self.error.as_bytes().is_empty() { Ok(self.body) } else { Err(CallError::Answered(self.error)) }
    }
}

/// The keys of a request's header that its caller chooses. They are the same in each attempt of a call.
#[derive(Clone, Copy, Debug)]
pub struct CallHeader<'a> {
    /// `Service.Method`.
    pub method: &'a str,
    /// Address of the program that made the call, if it is forwarded for another.
    pub caller: Option<SocketAddr>,
    /// The token for this request. It overrides the token that is configured on the stream's `Client`.
    pub token: Option<&'a Arc<Secret>>,
    /// The entries for the header key `Metadata`.
    pub metadata: &'a Metadata,
}

impl<'a> CallHeader<'a> {
    /// Returns a header that has only the method.
    #[inline]
    pub fn new(method: &'a str) -> Self {
        Self { method, caller: None, token: None, metadata: Metadata::NONE }
    }
}

/// The request for one attempt of a call. Its sequence number is assigned when it is sent.
#[derive(Debug)]
pub struct RequestParts<'a> {
    /// The header keys that the caller has chosen.
    pub header: &'a CallHeader<'a>,
    /// The argument, in the form that this attempt's server understands.
    pub body: Payload<'a>,
    /// The time that remains until the caller's deadline.
    pub timeout: Option<Duration>,
    /// True if the W3C baggage of the current trace is to be added to `Metadata`. That is done only for `proconsul-rpc` services.
    pub passes_baggage: bool,
}

impl<'a> RequestParts<'a> {
    /// Returns a request without a timeout.
    #[inline]
    pub fn new(header: &'a CallHeader<'a>, body: Payload<'a>) -> Self {
        Self { header, body, timeout: None, passes_baggage: false }
    }

    /// Writes the request to a byte stream, and waits for its response. An error response from the server is returned as `Ok`.
    ///
    /// # Errors
    /// As [`Client::call`], except for [`CallError::Answered`].
    pub async fn send_on<IO>(mut self, client: &mut Client<IO>) -> Result<Responded, CallError>
    where
        IO: AsyncRead + AsyncWrite + Unpin,
    {
        let copy_bytes_max = if client.io.is_write_vectored() { COPY_BYTES_MAX } else { usize::MAX };
        let is_small = self.body.start.len() <= COPY_BYTES_MAX;
        let (head, mut sent) = self.begin(client, copy_bytes_max)?;
        if is_small && self.body.rest.is_empty() {
            client.io.write_all(&head).await?;
        } else {
            // Box the upload to keep the enclosing future small. A forwarded blocking query holds that future for as long as it waits.
            sent.is_whole = Box::pin(client.upload(&head, &self.body)).await?;
        }
        drop((head, self));
        if sent.is_whole {
            client.io.flush().await?;
        }
        sent.response(client).await
    }

    /// Hands the whole request to the task of a yamux connection, which sends it whether or not the call is polled. `stream` returns the
    /// client's yamux stream.
    ///
    /// # Errors
    /// [`CallError::Broken`].
    #[inline]
    pub fn submit<IO>(
        mut self,
        client: &mut Client<IO>,
        stream: impl FnOnce(&mut IO) -> &mut Stream,
    ) -> Result<SentRequest<'a>, CallError> {
        let (head, sent) = self.begin(client, COPY_BYTES_MAX)?;
        let Payload { start, mut rest, .. } = self.body;
        if !start.is_empty() {
            rest.insert(0, start.into_owned().into());
        }
        stream(&mut client.io).begin(Request::new(head, rest));
        Ok(sent)
    }

    /// Assigns the request's sequence number, and returns the encoded header. If the body's first part has at most `copy_bytes_max` bytes,
    /// it is moved into the same buffer, after the header.
    #[inline]
    fn begin<IO>(
        &mut self,
        client: &mut Client<IO>,
        copy_bytes_max: usize,
    ) -> Result<(Vec<u8>, SentRequest<'a>), CallError> {
        if std::mem::replace(&mut client.broken, true) {
            return Err(CallError::Broken);
        }
        client.seq += 1;
        let token_use = client.support.plan(&mut client.kept_token, self.header.token);
        let token = self.header.token.or(client.token.as_ref());
        let token = token.filter(|_| token_use != TokenUse::Same).map(|token| token.reveal().as_bytes());
        let start = &mut self.body.start;
        let copied = if start.len() <= copy_bytes_max { std::mem::take(start) } else { Cow::default() };
        let mut head = Vec::with_capacity(HEADER_ROOM_BYTES + token.map_or(0, <[u8]>::len) + copied.len());
        self.write_header(&mut head, RequestSeq(client.seq), token, token_use);
        head.extend_from_slice(&copied);
        let offered_token = self.header.token.filter(|_| token_use == TokenUse::Keep);
        Ok((head, SentRequest { offered_token, is_whole: true }))
    }

    /// Appends the request header to `out`, including the current trace context.
    fn write_header(&self, out: &mut Vec<u8>, seq: RequestSeq, token: Option<&[u8]>, token_use: TokenUse) {
        let trace = proconsul_trace::Context::current();
        let additions = Written {
            caller: self.header.caller,
            token,
            token_use,
            traceparent: trace.as_ref().map(|trace| trace.parent().to_bytes()),
            tracestate: trace.as_ref().and_then(|trace| trace.state()),
            wants_hops: trace.as_ref().is_some_and(|trace| trace.hops().is_some()),
            metadata: Some(self.header.metadata),
            form: self.body.form,
        };
        // Add the trace's baggage only if the caller has set no baggage in its metadata. If the header then exceeds the server's limit,
        // write it again without the baggage.
        if let Some(baggage) =
            trace.as_ref().and_then(|trace| trace.baggage_to_forward()).filter(|_| self.passes_baggage)
            && self.header.metadata.values(proconsul_trace::internal::BAGGAGE_KEY).next().is_none()
        {
            let (start, mut metadata) = (out.len(), self.header.metadata.clone());
            metadata.push(proconsul_trace::internal::BAGGAGE_KEY, baggage);
            let additions = Written { metadata: Some(&metadata), ..additions };
            write_header_with_additions(out, self.header.method, seq, self.timeout, additions);
            if out.len() - start <= HEADER_BYTES_MAX {
                return;
            }
            out.truncate(start);
        }
        write_header_with_additions(out, self.header.method, seq, self.timeout, additions);
    }
}

/// The latest request of a client, whose response has not been read.
#[derive(Clone, Copy, Debug)]
#[must_use = "the stream stays unusable until the response is read"]
pub struct SentRequest<'a> {
    /// The token that this request asked the server to cache for the stream, with `KeepToken`.
    offered_token: Option<&'a Arc<Secret>>,
    /// False if the server has responded and closed the stream before the request's end.
    is_whole: bool,
}

impl SentRequest<'_> {
    /// Waits for the response. An error response from the server is returned as `Ok`.
    ///
    /// # Errors
    /// As [`Client::call`], except for [`CallError::Answered`].
    #[inline]
    pub async fn response<IO>(&self, client: &mut Client<IO>) -> Result<Responded, CallError> {
        let (error, ResponseFlags { is_refusal, is_token_kept }) = client.response_header().await?;
        if let Some(token) = self.offered_token {
            client.support.note(is_token_kept);
            client.kept_token = is_token_kept.then(|| Arc::clone(token));
        }
        let body = client.value(REPLY_BYTES_MAX).await?;
        client.broken = !self.is_whole;
        Ok(Responded { error, body, is_refusal })
    }
}

//! A request with every key of its header, and its response.
use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use bytes::{Buf, Bytes};
use proconsul_msgpack::GoStr;
use proconsul_trace::internal::ContextExt as _;
use proconsul_types::{RequestSeq, Secret};
use proconsul_yamux::internal::Request;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};

use super::{CallError, Client};
use crate::{
    HEADER_BYTES_MAX,
    extras::{Form, Payload},
    header::{TokenUse, Written, write_header_with_additions},
    metadata::Metadata,
};

/// Creates the client of a yamux stream. `submit` hands a whole request to the task of that stream's connection.
pub fn submitting_client<IO: AsyncRead + AsyncWrite + Unpin>(io: IO, submit: fn(&mut IO, Request)) -> Client<IO> {
    Client { submit: Some(submit), ..Client::new(io) }
}

/// A whole response.
#[derive(Debug)]
pub struct Responded {
    /// The text of an error; empty for a reply.
    pub error: GoStr,
    /// The reply, or the body of the error.
    pub body: Bytes,
    /// The header says that no handler has run.
    pub is_refusal: bool,
}

/// The keys of a request's header that its caller chooses. They are the same in each attempt of a call.
#[derive(Clone, Copy, Debug)]
pub struct CallHeader<'a> {
    /// `Service.Method`.
    pub method: &'a str,
    /// Address of the program that made the call, if it is forwarded for another.
    pub caller: Option<SocketAddr>,
    /// Takes the place of the stream's token.
    pub token: Option<&'a Arc<Secret>>,
    /// `Metadata`.
    pub metadata: &'a Metadata,
}

impl<'a> CallHeader<'a> {
    /// Returns a header that has only the method.
    #[inline]
    pub fn new(method: &'a str) -> Self {
        Self { method, caller: None, token: None, metadata: Metadata::NONE }
    }
}

/// One attempt's request, apart from its number.
#[derive(Clone, Copy, Debug)]
pub struct RequestParts<'a> {
    /// The caller's keys.
    pub header: &'a CallHeader<'a>,
    /// The argument, in the form that this attempt's server understands.
    pub body: RequestBody<'a>,
    /// The [parts](crate::extras::Payloads::continuation) that follow the tail of a payload.
    pub continuation: &'a [Payload],
    /// Time that the caller still waits.
    pub timeout: Option<Duration>,
    /// `Arguments` and `Streams`.
    pub form: Form,
    /// The server is a user's service, so `Metadata` gets the baggage of the current trace.
    pub passes_baggage: bool,
}

impl<'a> RequestParts<'a> {
    /// Returns a request without a timeout, with the form of its payload.
    #[inline]
    pub fn new(header: &'a CallHeader<'a>, body: RequestBody<'a>) -> Self {
        let form = if let RequestBody::Payload(payload) = body { payload.form } else { Form::default() };
        Self { header, body, continuation: &[], timeout: None, form, passes_baggage: false }
    }

    /// Sends the request, and waits for its response. An error of the server is a response here.
    ///
    /// # Errors
    /// As [`Client::call`], except for [`CallError::Answered`].
    #[inline]
    pub fn send_on<IO: AsyncRead + AsyncWrite + Unpin>(
        &self,
        client: &mut Client<IO>,
    ) -> impl Future<Output = Result<Responded, CallError>> {
        client.send(self)
    }

    /// Appends the header, with the trace that the current task works for.
    pub(super) fn write_header(&self, out: &mut Vec<u8>, seq: RequestSeq, token: Option<&[u8]>, token_use: TokenUse) {
        let trace = proconsul_trace::Context::current();
        let additions = Written {
            caller: self.header.caller,
            token,
            token_use,
            traceparent: trace.as_ref().map(|trace| trace.parent().to_bytes()),
            tracestate: trace.as_ref().and_then(|trace| trace.state()),
            wants_hops: trace.as_ref().is_some_and(|trace| trace.hops().is_some()),
            metadata: Some(self.header.metadata),
            form: self.form,
        };
        // The caller's own baggage wins, and inherited baggage must not make the header too long for the server.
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

/// The body of a request.
#[derive(Clone, Copy, Debug)]
pub enum RequestBody<'a> {
    /// One encoded value.
    Plain(&'a [u8]),
    /// The same in several parts, with its [`Form`].
    Payload(&'a Payload),
}

impl<'a> RequestBody<'a> {
    /// Returns the body if it is in one piece.
    pub(super) fn whole(self) -> Option<&'a [u8]> {
        match self {
            Self::Plain(body) => Some(body),
            Self::Payload(payload) => payload.tail.is_none().then_some(&payload.start),
        }
    }

    /// Returns `header` and the body as a request that outlives their borrows. Shared parts are not copied.
    #[inline]
    pub(super) fn owned_behind(self, header: Vec<u8>, continuation: &[Payload]) -> Request {
        let mut request = Request::new(header);
        match self {
            Self::Plain([]) => {}
            Self::Plain(body) => request.push(Bytes::copy_from_slice(body)),
            Self::Payload(payload) => {
                for Payload { start, tail, .. } in std::iter::once(payload).chain(continuation) {
                    request.push(Bytes::copy_from_slice(start));
                    request.push(tail.clone().unwrap_or_default());
                }
            }
        }
        request
    }

    /// Writes `header`, and then the body from where it is.
    pub(super) async fn write_behind(
        self,
        mut header: &[u8],
        continuation: &[Payload],
        io: &mut (impl AsyncWrite + Unpin),
    ) -> io::Result<()> {
        let payload = match self {
            Self::Plain(body) => return io.write_all_buf(&mut Buf::chain(header, body)).await,
            Self::Payload(payload) => payload,
        };
        for Payload { start, tail, .. } in std::iter::once(payload).chain(continuation) {
            let (own, shared) = (&start[..], tail.as_deref().unwrap_or_default());
            io.write_all_buf(&mut Buf::chain(std::mem::take(&mut header), own).chain(shared)).await?;
        }
        Ok(())
    }
}

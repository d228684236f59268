//! gRPC on the server port: unary calls for the HTTP API and xDS, and the subscriptions of views.
use std::{io, sync::Arc, time::Duration};

use bytes::{Buf, BufMut, Bytes};
use futures_util::future::BoxFuture;
use http::uri::PathAndQuery;
use proconsul_agent::host::{GrpcReply, GrpcRequest, GrpcStatus};
use proconsul_client::{
    changes_nothing,
    grpc::{GrpcChannel, GrpcOptions, MESSAGE_BYTES_MAX},
    views::Source,
};
use proconsul_mux::{
    Route,
    driver::dial::{Cause, DialError, Step},
};
use proconsul_router::{Backoff, Dialler, Io};
use tonic::{
    Code, Status,
    body::Body,
    client::GrpcService,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    codegen::{Body as HttpBody, StdError},
    metadata::MetadataMap,
};

use crate::{servers::Servers, watched::Watched};

/// Pauses between attempts to connect. They are short because views and callers have pauses of their own.
const REDIAL: Backoff = Backoff { first: Duration::from_millis(50), most: Duration::from_millis(500) };

/// Attempts of a call that only reads and whose server is lost. Each new connection goes to a server that responds.
const READ_ATTEMPTS_MAX: u32 = 3;

/// Channels to the servers.
pub(crate) struct Grpc {
    servers: Arc<Servers>,
    /// Channel of subscriptions and of calls that only read. It moves to another server when its server freezes or is cut off.
    reads: GrpcChannel,
}

impl Grpc {
    pub(crate) fn new(servers: &Arc<Servers>) -> Self {
        Self { servers: Arc::clone(servers), reads: channel(servers, true) }
    }

    pub(crate) fn subscriptions(&self) -> Arc<dyn Source> {
        Arc::new(self.reads.clone())
    }

    pub(crate) async fn unary(&self, call: GrpcRequest) -> Result<GrpcReply, GrpcStatus> {
        let only_reads = proconsul_methods::find(call.path).is_some_and(|method| changes_nothing(method.row()));
        // A write has a separate connection, to a server that has just responded, and waits for its outcome however slow the server is.
        let channel = if only_reads { self.reads.clone() } else { channel(&self.servers, false) };
        let mut attempts = 0;
        loop {
            attempts += 1;
            match call_unary(channel.clone(), &call, MESSAGE_BYTES_MAX).await {
                Ok(reply) => return Ok(reply),
                Err(status) if only_reads && status.code() == Code::Unavailable && attempts < READ_ATTEMPTS_MAX => {}
                Err(status) => return Err(GrpcStatus::new(status.code() as u8, status.message())),
            }
        }
    }
}

/// Makes one call on a channel, and accepts a reply of up to `reply_bytes_max`.
#[doc(hidden)]
pub async fn call_unary<S>(channel: S, call: &GrpcRequest, reply_bytes_max: usize) -> Result<GrpcReply, Status>
where
    S: GrpcService<Body, ResponseBody: Send + 'static>,
    <S::ResponseBody as HttpBody>::Error: Into<StdError>,
{
    let mut client = tonic::client::Grpc::new(channel).max_decoding_message_size(reply_bytes_max);
    let mut request = tonic::Request::new(call.message.clone());
    *request.metadata_mut() = MetadataMap::from_headers(call.metadata.clone());
    let (metadata, message, _) =
        client.unary(request, PathAndQuery::from_static(call.path), Verbatim).await?.into_parts();
    Ok(GrpcReply::new(metadata.into_headers(), message))
}

fn channel(servers: &Arc<Servers>, is_watched: bool) -> GrpcChannel {
    // The channel's own retries would repeat a refusal, such as `ACL not found`, for half a minute.
    let options = GrpcOptions { redial: REDIAL, retries: false, ..GrpcOptions::default() };
    GrpcChannel::new(
        Arc::clone(&servers.datacenter),
        RespondingServer { servers: Arc::clone(servers), is_watched },
        options,
    )
}

/// Dials a server that has just responded to a ping.
struct RespondingServer {
    servers: Arc<Servers>,
    is_watched: bool,
}

impl Dialler for RespondingServer {
    fn dial<'a>(&'a self, datacenter: &'a str, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>> {
        Box::pin(async move {
            let io = self.servers.open(route).await.map_err(|failure| DialError {
                server: format!("a server of {datacenter}"),
                step: Step::Connect,
                cause: Cause::Io(io::Error::other(failure.error)),
            })?;
            Ok(match self.is_watched {
                true => Box::new(Watched::new(self.servers.router.until_cut_off(io), Arc::clone(&self.servers)))
                    as Box<dyn Io>,
                false => Box::new(io),
            })
        })
    }
}

/// Codec of messages that are encoded already.
struct Verbatim;

impl Codec for Verbatim {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Verbatim {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put_slice(&message);
        Ok(())
    }
}

impl Decoder for Verbatim {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }
}

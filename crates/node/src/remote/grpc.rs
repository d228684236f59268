//! gRPC on the server port: unary calls for the HTTP API and xDS, and the subscriptions of views.
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use http::uri::PathAndQuery;
use proconsul_agent::host::{GrpcReply, GrpcRequest, GrpcStatus};
use proconsul_client::{
    grpc::{GrpcChannel, GrpcOptions, MESSAGE_BYTES_MAX},
    views::Source,
};
use proconsul_router::{DATACENTER_CALLS_MAX, grpc::Repeatable};
use tonic::{
    Status,
    body::Body,
    client::GrpcService,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    codegen::{Body as HttpBody, StdError},
    metadata::MetadataMap,
};

use crate::remote::{servers::Servers, subscriptions::Subscriptions};

/// The channel to the servers. Subscriptions and reads move to another server when their server is cut off.
pub(crate) struct Grpc(GrpcChannel);

impl Grpc {
    pub(crate) fn new(servers: &Servers) -> Self {
        // Consul's service config would repeat a refusal, such as `ACL not found`, for half a minute. Unary calls must not wait for
        // subscriptions to end, and the agent's cache and listeners limit both.
        let options = GrpcOptions { retries: false, calls_max: DATACENTER_CALLS_MAX, ..GrpcOptions::default() };
        Self(servers.router.consul_grpc(&servers.datacenter, options))
    }

    pub(crate) fn subscriptions(&self) -> Arc<dyn Source> {
        Arc::new(Subscriptions { source: self.0.clone(), own_datacenter: self.0.server().to_string() })
    }

    pub(crate) async fn unary(&self, call: GrpcRequest) -> Result<GrpcReply, GrpcStatus> {
        let result = call_unary(self.0.clone(), &call, MESSAGE_BYTES_MAX).await;
        result.map_err(|status| GrpcStatus::new(status.code() as u8, status.message()))
    }
}

/// Makes one call on a channel, and accepts a reply of up to `reply_bytes_max`.
pub(crate) async fn call_unary<S>(channel: S, call: &GrpcRequest, reply_bytes_max: usize) -> Result<GrpcReply, Status>
where
    S: GrpcService<Body, ResponseBody: Send + 'static>,
    <S::ResponseBody as HttpBody>::Error: Into<StdError>,
{
    let mut client = tonic::client::Grpc::new(channel).max_decoding_message_size(reply_bytes_max);
    let mut request = tonic::Request::new(call.message.clone());
    *request.metadata_mut() = MetadataMap::from_headers(call.metadata.clone());
    if proconsul_convert::methods::find(call.path).is_some_and(|method| method.row().changes_nothing()) {
        request.extensions_mut().insert(Repeatable::default());
    }
    let (metadata, message, _) =
        client.unary(request, PathAndQuery::from_static(call.path), Verbatim).await?.into_parts();
    Ok(GrpcReply::new(metadata.into_headers(), message))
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

//! Calls for other datacenters.
use std::convert::Infallible;

use http::{Request, Response};
use proconsul_services::{Context, acl::OpenUse};
use proconsul_structs::Token;
use prost::Message;
use tonic::{
    Code, Status, Streaming,
    body::Body,
    codec::{Codec, EncodeBody},
    codegen::BoxFuture,
};
use tonic_prost::ProstCodec;

/// gRPC services of other datacenters' servers.
pub trait OtherDatacenters: Send + Sync + 'static {
    /// Makes the call at a server of `datacenter`, and answers as that server does. A datacenter that cannot be reached is a status in the
    /// answer. Dropping the answer's body ends the call.
    fn call(&self, datacenter: &str, request: Request<Body>) -> BoxFuture<Response<Body>, Infallible>;
}

/// Extension of a response that [`OtherDatacenters`] made itself, because it knows no server of the datacenter.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct UnknownDatacenter;

/// Empties the token of a message for another datacenter if the token is local. It counts as in use until the result is dropped.
pub(crate) async fn prepare_token(context: &Context, secret: &mut String) -> Result<Option<OpenUse>, Status> {
    let mut token = Token::new(secret.as_str());
    let open = context.authorizers.prepare_for_other_datacenter(&mut token).await;
    if token.is_anonymous() {
        secret.clear();
    }
    open.map_err(|fault| Status::unavailable(fault.to_string()))
}

/// Body of a request with one message.
pub(crate) fn one_message<M: Message + Default + 'static>(message: M) -> Body {
    let encoder = ProstCodec::<M, M>::default().encoder();
    Body::new(EncodeBody::new_client(encoder, tokio_stream::once(Ok(message)), None, None))
}

/// Request of a unary method, for another server.
pub(crate) fn unary_request<M: Message + Default + 'static>(path: &str, message: M) -> Result<Request<Body>, Status> {
    let head = Request::post(path).header("content-type", "application/grpc").header("te", "trailers");
    head.body(one_message(message)).map_err(|error| Status::internal(error.to_string()))
}

/// Reads another server's answer to a unary method.
pub(crate) async fn unary_reply<M: Message + Default + 'static>(answer: Response<Body>) -> Result<M, Status> {
    let (head, body) = answer.into_parts();
    if let Some(status) = Status::from_header_map(&head.headers).filter(|status| status.code() != Code::Ok) {
        return Err(status);
    }
    let mut messages = Streaming::new_response(ProstCodec::<M, M>::default().decoder(), body, head.status, None, None);
    let reply = messages.message().await?;
    messages.trailers().await?;
    reply.ok_or_else(|| Status::internal("the other server answered without a message"))
}

//! Steps that the routes of ACLs, the service mesh, operators and peerings share.
use http::{HeaderMap, HeaderValue};
use proconsul_agent::host::{GrpcReply, GrpcRequest, GrpcStatus};
use proconsul_backend::could_overwrite;
use proconsul_msgpack::Shaped;
use proconsul_structs::{
    GoDuration,
    query::{QueryMeta, QueryOptions},
};
use proconsul_types::{GrpcMethod, MethodRow, WireText, internal::GoQuoted};
use prost::Message;
use serde::de::DeserializeOwned;

use crate::{
    json::{self, Mode},
    prelude::*,
};

/// gRPC's status code `Unknown`.
const GRPC_UNKNOWN: u8 = 2;

/// Reads and decodes the body. A fault gives status 400, with `context` before Go's text.
pub(super) async fn decode_body<T: Shaped + DeserializeOwned + Send + 'static>(
    request: &Request,
    mode: Mode,
    context: &str,
) -> Result<T> {
    let decoded = request.parse_body(move |body| json::decode(body, mode)).await?;
    decoded.map_err(|error| Error::bad_request(format!("{context}: {error}")))
}

/// Quotes a client's text for an error, as Go's `%q` does.
pub(super) fn quoted(text: &[u8]) -> String {
    GoQuoted(&String::from_utf8_lossy(text)).to_string()
}

/// Calls a gRPC method with the caller's token and further metadata. Returns the reply and its metadata.
pub(super) async fn call_grpc<M>(
    request: &Request,
    message: M::Request,
    metadata: HeaderMap,
) -> Result<(M::Reply, HeaderMap), GrpcStatus>
where
    M: GrpcMethod<Request: Message, Reply: Message + Default>,
{
    let mut call = GrpcRequest::new(M::ROW.path, message.encode_to_vec());
    call.metadata = metadata;
    let reply = send_grpc(request, &M::ROW.row, call).await?;
    let message = M::Reply::decode(reply.message).map_err(|error| GrpcStatus::new(GRPC_UNKNOWN, error.to_string()))?;
    Ok((message, reply.metadata))
}

async fn send_grpc(request: &Request, method: &MethodRow, mut call: GrpcRequest) -> Result<GrpcReply, GrpcStatus> {
    // No token has a secret that metadata cannot carry.
    let mut token = HeaderValue::from_bytes(request.token().reveal())
        .map_err(|_| GrpcStatus::new(GRPC_UNKNOWN, WireText::ACL_NOT_FOUND.as_str()))?;
    token.set_sensitive(true);
    call.metadata.insert("x-consul-token", token);
    let message = call.message.clone();
    let reply = async { Ok(request.host().grpc(request.origin().peer, call).await) };
    let reply = request.client.unless_given_up(reply, || could_overwrite(method, &message)).await;
    reply.map_err(|cancelled| GrpcStatus::new(GRPC_UNKNOWN, cancelled.to_string()))?
}

/// The options of a blocking query as gRPC metadata.
pub(super) fn grpc_options(options: &QueryOptions) -> HeaderMap {
    let boolean = |value| HeaderValue::from_static(if value { "true" } else { "false" });
    let mut metadata = HeaderMap::new();
    metadata.insert("min-query-index", options.min_query_index.into());
    metadata.insert("allow-stale", boolean(options.allow_stale));
    metadata.insert("require-consistent", boolean(options.require_consistent));
    // In nanoseconds, because metadata cannot hold the unit `µs`.
    if let Ok(wait) = HeaderValue::try_from(format!("{}ns", options.max_query_time.0)) {
        metadata.insert("max-query-time", wait);
    }
    metadata
}

/// The index and the other facts of a query, from the metadata of a gRPC reply.
pub(super) fn grpc_query_meta(metadata: &HeaderMap) -> QueryMeta {
    let text = |key| metadata.get(key).and_then(|value| str::from_utf8(value.as_bytes()).ok()).unwrap_or_default();
    QueryMeta {
        index: text("index").parse().unwrap_or_default(),
        last_contact: text("lastcontact").parse().unwrap_or(GoDuration::ZERO),
        known_leader: text("knownleader") == "true",
        consistency_level: text("consistencylevel").into(),
        results_filtered_by_acls: text("resultsfilteredbyacls") == "true",
        ..QueryMeta::default()
    }
}

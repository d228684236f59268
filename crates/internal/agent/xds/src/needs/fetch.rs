//! The ways in which a query is made: a blocking RPC, a polled RPC, a blocking gRPC call, or a request for a leaf.
use std::{any::Any, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::HeaderValue;
use parking_lot::Mutex;
use proconsul_agent::{
    authorize::default_check,
    host::{GrpcReply, GrpcRequest},
    leaves::{LeafError, LeafSubject},
};
use proconsul_backend::{CallError, Callable, EncodedBackend, EncodedCall, ErrorKind as CallErrorKind, Origin};
use proconsul_structs::{
    HasQueryMeta, HasQueryOptions, Shared, Token,
    connect_ca::IssuedCert,
    intention::{Intention, IntentionQueryCheckResponse},
    methods::intention::{Check, Match},
};
use prost::Message;
use tonic::Code;

use super::{Intentions, process::Process};

/// Size from which a reply is decoded on the pool instead of a thread that serves connections.
const LARGE_REPLY_BYTES: usize = 128 * 1024;

/// Pause before the servers are asked again for their default for intentions, after a failure.
const DEFAULT_RETRY_PAUSE: Duration = Duration::from_secs(2);

/// The kept part of a reply.
pub(super) type Value = Arc<dyn Any + Send + Sync>;

/// Result of one call.
pub(super) struct Fetched {
    pub(super) value: Value,
    /// The index on which the next call blocks; zero if it cannot block.
    pub(super) index: u64,
}

/// Reason why a call has no reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FetchError {
    pub(super) kind: ErrorKind,
    pub(super) text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ErrorKind {
    /// The token lacks a permission.
    Denied,
    /// The token does not exist.
    UnknownToken,
    /// No server of the datacenter is known.
    UnknownDatacenter,
    Other,
}

impl FetchError {
    /// Classifies the text of an error, which may come from another process and have its prefixes.
    pub(super) fn from_text(text: String) -> Self {
        Self::new(CallErrorKind::of(text.as_bytes()), text)
    }

    fn new(kind: CallErrorKind, text: String) -> Self {
        let kind = match kind {
            CallErrorKind::PermissionDenied => ErrorKind::Denied,
            CallErrorKind::UnknownToken => ErrorKind::UnknownToken,
            CallErrorKind::UnknownDatacenter => ErrorKind::UnknownDatacenter,
            _ => ErrorKind::Other,
        };
        Self { kind, text }
    }

    pub(super) fn other(cause: impl ToString) -> Self {
        Self { kind: ErrorKind::Other, text: cause.to_string() }
    }
}

impl From<CallError> for FetchError {
    fn from(error: CallError) -> Self {
        Self::new(error.kind(), error.to_string())
    }
}

type Fetching<'a> = BoxFuture<'a, Result<Fetched, FetchError>>;

/// One query, without its types.
pub(super) trait Fetch: Send + Sync + 'static {
    /// Makes the call. With an index above zero, it waits for a change.
    fn fetch<'a>(&'a self, process: &'a dyn Process, token: Token, index: u64) -> Fetching<'a>;

    /// Compares two values of this query.
    fn is_same(&self, old: &Value, new: &Value) -> bool;

    /// Returns the pause between two calls of a query that cannot block.
    fn interval(&self) -> Option<Duration> {
        None
    }
}

fn is_same<T: PartialEq + 'static>(old: &Value, new: &Value) -> bool {
    old.downcast_ref::<T>() == new.downcast_ref::<T>()
}

/// Encodes a request that any server may answer from its own copy of the state store.
fn encode<M: Callable<Request: HasQueryOptions>>(
    request: &M::Request,
    token: Token,
    index: u64,
) -> Result<EncodedCall, CallError> {
    let mut request = request.clone();
    let options = request.options_mut();
    (options.token, options.min_query_index, options.allow_stale) = (token, index, true);
    EncodedCall::new::<M>(Origin::local(), &request)
}

type Decode = Box<dyn FnOnce(&Bytes) -> Result<Fetched, FetchError> + Send>;

/// The part of an RPC that is the same for all methods, and so is compiled once.
fn exchange(process: &dyn Process, call: Result<EncodedCall, CallError>, decode: Decode) -> Fetching<'_> {
    Box::pin(async move {
        let reply = process.backend().call_encoded(call?).await?;
        if reply.len() < LARGE_REPLY_BYTES {
            return decode(&reply);
        }
        Box::pin(proconsul_budget::run_on_pool(move || decode(&reply))).await
    })
}

/// A blocking query of net/rpc.
pub(super) struct RpcQuery<M: Callable, T> {
    pub(super) request: M::Request,
    pub(super) keep: fn(M::Reply) -> T,
}

impl<M, T> Fetch for RpcQuery<M, T>
where
    M: Callable<Request: HasQueryOptions, Reply: HasQueryMeta>,
    T: PartialEq + Send + Sync + 'static,
{
    fn fetch<'a>(&'a self, process: &'a dyn Process, token: Token, index: u64) -> Fetching<'a> {
        let keep = self.keep;
        let decode = move |reply: &Bytes| {
            let mut reply: M::Reply = proconsul_msgpack::from_bytes(reply).map_err(FetchError::other)?;
            let index = std::mem::take(reply.meta_mut()).index.max(1);
            Ok(Fetched { value: Arc::new(keep(reply)), index })
        };
        exchange(process, encode::<M>(&self.request, token, index), Box::new(decode))
    }

    fn is_same(&self, old: &Value, new: &Value) -> bool {
        is_same::<T>(old, new)
    }
}

/// A blocking query for intentions, of which each reply is followed by a call for the servers' default. Its value is
/// `(Intentions, bool)`, so a proxy never has the intentions without the default.
///
/// The default changes only when the servers restart. That fails the query, whose next call does not block.
pub(super) struct IntentionsWithDefault {
    pub(super) matching: RpcQuery<Match, Vec<Shared<Intention>>>,
    pub(super) last_default: Mutex<Option<bool>>,
}

impl IntentionsWithDefault {
    async fn fetch_default(&self, process: &dyn Process, token: Token) -> Result<bool, FetchError> {
        let check = encode::<Check>(&default_check(self.matching.request.datacenter.clone()), token, 0)?;
        let reply = process.backend().call_encoded(check).await?;
        let IntentionQueryCheckResponse { allowed } =
            proconsul_msgpack::from_bytes(&reply).map_err(FetchError::other)?;
        *self.last_default.lock() = Some(allowed);
        Ok(allowed)
    }
}

impl Fetch for IntentionsWithDefault {
    fn fetch<'a>(&'a self, process: &'a dyn Process, token: Token, index: u64) -> Fetching<'a> {
        Box::pin(async move {
            let Fetched { value, index } = self.matching.fetch(process, token.clone(), index).await?;
            let intentions: Intentions = value.downcast().map_err(|_| FetchError::other("no list of intentions"))?;
            let (default_allow, index) = match self.fetch_default(process, token).await {
                Ok(default_allow) => (default_allow, index),
                // A new denial must not wait for the default. Without an index, both calls are repeated after the interval.
                Err(error) => (self.last_default.lock().ok_or(error)?, 0),
            };
            Ok(Fetched { value: Arc::new((intentions, default_allow)), index })
        })
    }

    fn is_same(&self, old: &Value, new: &Value) -> bool {
        is_same::<(Intentions, bool)>(old, new)
    }

    fn interval(&self) -> Option<Duration> {
        Some(DEFAULT_RETRY_PAUSE)
    }
}

/// A read of net/rpc that cannot block.
pub(super) struct RpcPoll<M: Callable, T> {
    pub(super) request: M::Request,
    pub(super) interval: Duration,
    pub(super) keep: fn(M::Reply) -> T,
}

impl<M, T> Fetch for RpcPoll<M, T>
where
    M: Callable<Request: HasQueryOptions>,
    T: PartialEq + Send + Sync + 'static,
{
    fn fetch<'a>(&'a self, process: &'a dyn Process, token: Token, _: u64) -> Fetching<'a> {
        let keep = self.keep;
        let decode = move |reply: &Bytes| {
            let reply = proconsul_msgpack::from_bytes(reply).map_err(FetchError::other)?;
            Ok(Fetched { value: Arc::new(keep(reply)), index: 0 })
        };
        exchange(process, encode::<M>(&self.request, token, 0), Box::new(decode))
    }

    fn is_same(&self, old: &Value, new: &Value) -> bool {
        is_same::<T>(old, new)
    }

    fn interval(&self) -> Option<Duration> {
        Some(self.interval)
    }
}

/// A blocking query of the peering service.
pub(super) struct GrpcQuery<Reply, T> {
    pub(super) path: &'static str,
    pub(super) request: Bytes,
    pub(super) keep: fn(Reply) -> T,
}

impl<Reply, T> Fetch for GrpcQuery<Reply, T>
where
    Reply: Message + Default + 'static,
    T: PartialEq + Send + Sync + 'static,
{
    fn fetch<'a>(&'a self, process: &'a dyn Process, token: Token, index: u64) -> Fetching<'a> {
        Box::pin(async move {
            let (message, index) = call_peering(process, self.path, self.request.clone(), token, index).await?;
            let reply = Reply::decode(message).map_err(FetchError::other)?;
            Ok(Fetched { value: Arc::new((self.keep)(reply)), index })
        })
    }

    fn is_same(&self, old: &Value, new: &Value) -> bool {
        is_same::<T>(old, new)
    }
}

/// Returns the reply's message and index. With peering disabled, the message is empty and the index is zero.
async fn call_peering(
    process: &dyn Process,
    path: &'static str,
    message: Bytes,
    token: Token,
    index: u64,
) -> Result<(Bytes, u64), FetchError> {
    let mut request = GrpcRequest::new(path, message);
    let mut token = HeaderValue::from_bytes(token.reveal()).map_err(FetchError::other)?;
    token.set_sensitive(true);
    request.metadata.insert("x-consul-token", token);
    request.metadata.insert("allow-stale", HeaderValue::from_static("true"));
    request.metadata.insert("min-query-index", index.into());
    match process.grpc(request).await {
        Ok(GrpcReply { metadata, message, .. }) => {
            let index = metadata.get("index").and_then(|index| index.to_str().ok()?.parse::<u64>().ok());
            Ok((message, index.map_or(0, |index| index.max(1))))
        }
        Err(status) if Code::from(i32::from(status.code)) == Code::FailedPrecondition => Ok((Bytes::new(), 0)),
        Err(status) => Err(FetchError::from_text(status.message)),
    }
}

/// A leaf from the agent's cache, which renews it by age and after a change of the root. Its value is an `IssuedCert`.
pub(super) struct LeafQuery(pub(super) LeafSubject);

impl Fetch for LeafQuery {
    fn fetch<'a>(&'a self, process: &'a dyn Process, token: Token, index: u64) -> Fetching<'a> {
        Box::pin(async move {
            match process.leaf(&self.0, token, index).await {
                Ok(leaf) => Ok(Fetched { index: leaf.raft_index.modify_index.max(1), value: leaf }),
                Err(LeafError::Call(error)) => Err(error.into()),
                Err(error) => Err(FetchError::other(error)),
            }
        })
    }

    fn is_same(&self, old: &Value, new: &Value) -> bool {
        is_same::<IssuedCert>(old, new)
    }
}

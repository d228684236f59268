#![doc = include_str!("../README.md")]
pub mod audit; // audit events in the format of Consul Enterprise
mod cache_status; // how a cache served a call
mod kind; // classifies error texts
mod late_writes; // detects writes that could overwrite a later write
mod shared; // a backend as a trait object
pub mod token_usage; // the methods that report the use of tokens
mod watch; // repeats a blocking query

use std::{
    net::{Ipv4Addr, SocketAddr},
    time::Instant,
};

pub use cache_status::{CacheReport, CacheStatus};
pub use kind::ErrorKind;
pub use late_writes::could_overwrite;
use proconsul_msgpack::GoStr;
use proconsul_structs::{HasQueryMeta, HasQueryOptions, Method, RpcInfo};
use proconsul_types::{WireText, internal::token_limit};
use serde::{Serialize, de::DeserializeOwned};
pub use shared::{EncodedBackend, EncodedCall, EncodedReply, SharedBackend};
pub use watch::Watch;

/// Runs RPC methods for the listeners and tasks of one process.
pub trait Backend: Send + Sync {
    /// Runs a method on the server that its row and its request name, with the permissions of the request's token. A request with a
    /// `MinQueryIndex` is a blocking query.
    ///
    /// Dropping the future cancels the call, but does not withdraw a write that has reached the log. A server also completes a write
    /// that cannot overwrite a later one. A write that may have been applied is sent twice only where Consul does that too.
    ///
    /// # Errors
    /// See [`CallError`].
    fn call<M: Callable>(
        &self,
        origin: Origin,
        request: M::Request,
    ) -> impl Future<Output = Result<M::Reply, CallError>> + Send;

    /// Follows the reply of a blocking query as it changes. Nothing is called before the first [`Watch::next`].
    fn watch<M>(&self, origin: Origin, request: M::Request) -> Watch<'_, Self, M>
    where
        M: Callable<Request: HasQueryOptions, Reply: HasQueryMeta>,
    {
        Watch::new(self, origin, request)
    }
}

/// Method whose request and reply can be sent to another server. It is implemented for every such [`Method`].
pub trait Callable:
    Method<
        Request: Serialize + DeserializeOwned + RpcInfo + Clone + Send + Sync + 'static,
        Reply: Serialize + DeserializeOwned + Send + 'static,
    > + 'static
{
}

impl<M> Callable for M where
    M: Method<
            Request: Serialize + DeserializeOwned + RpcInfo + Clone + Send + Sync + 'static,
            Reply: Serialize + DeserializeOwned + Send + 'static,
        > + 'static
{
}

/// Client on whose behalf a call is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Origin {
    /// Address of the client. A forwarded call carries it to the next server.
    pub peer: SocketAddr,
    /// Time at which the client stops waiting. It limits a blocking query and a forwarded call.
    pub deadline: Option<Instant>,
}

impl Origin {
    /// A client at this address, without a deadline.
    pub fn client(peer: SocketAddr) -> Self {
        Self { peer, deadline: None }
    }

    /// A task of this process. It has only the permissions of the request's token.
    pub fn local() -> Self {
        Self::client(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))
    }

    /// Sets the deadline.
    #[must_use]
    pub fn with_deadline(self, deadline: Instant) -> Self {
        Self { deadline: Some(deadline), ..self }
    }
}

/// Reason why a call has no reply. `Display` gives Consul's error text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// No leader was found within `rpc_hold_timeout`. The request was not applied.
    #[error("{}", WireText::NO_LEADER)]
    NoLeader,
    /// The request names a datacenter of which no server is known. The request was not applied.
    #[error("{}", WireText::NO_PATH_TO_DATACENTER)]
    UnknownDatacenter,
    /// The method or the connection to another server failed with this text. A write may have been applied.
    #[error("{0}")]
    Failed(GoStr),
}

impl CallError {
    /// Returns what this error means. Callers decide by the kind, never by the text.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NoLeader => ErrorKind::NoLeader,
            Self::UnknownDatacenter => ErrorKind::UnknownDatacenter,
            Self::Failed(text) => ErrorKind::of(text),
        }
    }

    /// Returns true if the call's token has exceeded `limits.token_limits`. The request was not applied.
    pub fn is_token_limit(&self) -> bool {
        matches!(self, Self::Failed(text) if token_limit::is_error(text))
    }
}

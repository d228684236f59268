#![doc = include_str!("../README.md")]
mod ask; // traits that set a request's token, datacenter and query options
mod client; // the client
mod cluster; // discovery and tracking of a cluster's servers
mod error; // errors of calls, with advice on a retry
mod gate; // limit on concurrent calls
#[cfg(feature = "grpc")]
pub mod grpc;
mod kv; // the key/value store
mod lease; // facts that expire unless a server confirms them
mod lifetime; // default time limit of a call
mod lock; // locks: keys that one session holds
mod locked_keys; // the order of a session's writes to the keys of its locks
mod operations; // the retry policy of each method
mod options; // settings of a client and of one call
mod servers; // servers that were given by name
mod session; // sessions, renewed by a task
mod shared_token; // token that may change while a program runs
mod task; // tasks that are aborted when their handle is dropped
#[cfg(feature = "views")]
pub mod views;
mod watch; // repeated blocking queries
mod watching; // the state of a watch between its queries

pub use ask::{Ask, AskQuery};
pub use bytes::Bytes;
pub use client::Client;
pub use cluster::{CLUSTER_REFRESH, Cluster, ClusterOptions};
pub use error::CallError;
pub use kv::{KV_VALUE_BYTES_MAX, Kv, KvEntry, KvError};
pub use lock::{LOCK_FLAGS, LOCK_UNCONFIRMED, Lock, LockError};
pub use options::{
    CALL_TIMEOUT, CALLS_MAX, CallOptions, DEFAULT_QUERY_TIME, DIAL_TIMEOUT, HOLD, IDLE_STREAMS_MAX, MAX_QUERY_TIME,
    Options, WAITING_MAX,
};
pub use proconsul_msgpack::GoStr;
pub use proconsul_router::{
    Advice, Backoff, Cause, ConnectError, DialCause, DialError, DialStep, Dialler, Fact, Io, Operation, Order, Route,
    Secret, ServerView, Transport, WireText,
};
pub use session::{LOCK_DELAY, SESSION_TTL, Session, SessionOptions};
pub use shared_token::SharedToken;
pub use watch::{Watch, WatchOptions};

/// A re-export of `proconsul-structs`, which has a type for each of Consul's RPC methods, and the types of their requests and replies.
pub use proconsul_structs as structs;
/// Certificates and TLS settings, for [`Transport`].
pub use proconsul_tls as tls;

/// Items that only this workspace's crates need. They may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::{
        lifetime::lifetime,
        operations::persistence_of,
        watching::{AnswerKind, Watching},
    };
}

// The guide's examples use every feature, so they are tested only with `views`.
#[cfg(any(all(doc, not(doctest)), all(doctest, feature = "views")))]
#[doc = include_str!("../guide.md")]
pub mod guide {}

//! Finds a healthy Consul server for each call, in this datacenter or another one.
//!
//! Start at [`Directory`] for the choice of a server without I/O, at `Router` for calls. Not here: what calls mean, and who may make
//! them.
#![cfg_attr(feature = "tokio", doc = include_str!("../README.md"))]
mod area; // network areas
mod backoff; // pauses that grow from failure to failure
mod balance; // policies for the choice of a server
#[cfg_attr(not(feature = "driver"), allow(dead_code, unreachable_pub, reason = "only the router retries"))]
mod budget; // the retry budget
#[cfg(feature = "driver")]
mod cause; // causes of failed calls, with advice on a retry
#[cfg(feature = "driver")]
mod dialler; // connections to servers, as traits
#[cfg_attr(not(feature = "driver"), allow(dead_code, reason = "only the router steers calls"))]
mod directory; // servers of all datacenters, and the choice of one
#[cfg(feature = "driver")]
#[doc(hidden)]
pub mod engine;
mod error_chain; // errors with their sources in one line
#[cfg(feature = "grpc")]
pub mod grpc;
#[cfg_attr(not(feature = "driver"), allow(dead_code, reason = "only the router suspects servers"))]
mod health; // health of one server
mod leader_status; // leader checks of one server
#[cfg(feature = "driver")]
mod legacy; // superseded items
#[cfg(feature = "driver")]
mod liveness; // signs of life on a connection
mod no_route; // reasons why no server can be chosen
mod order; // order in which servers are asked
mod peer; // servers as targets of calls
#[cfg(feature = "driver")]
pub mod pool;
#[cfg(feature = "driver")]
mod router; // calls, with their retries
mod server_list; // servers of one datacenter in one area
#[cfg(feature = "tls")]
mod transport; // dialling by address, in clear or in TLS

pub use area::Area;
pub use backoff::Backoff;
pub use balance::{Balance, key_of};
#[cfg(feature = "driver")]
pub use cause::{Cause, ConnectError};
#[cfg(feature = "driver")]
pub use dialler::{DIAL_TIMEOUT, Dialler, Io};
pub use directory::{
    DATACENTERS_MAX, DatacenterMap, Directory, MISFITS_MAX, Misfit, Pick, Rebalance, SERVERS_MAX, ServerView,
    rebalance_delay,
};
#[cfg(feature = "driver")]
pub use engine::Policy;
pub use error_chain::ErrorChain;
pub use health::{BreakerChange, FAILURES_MAX, Outcome, SILENT_AFTER, TRIAL_PAUSE_MAX, TRIAL_PAUSE_MIN, TRIAL_TIME};
pub use leader_status::{LEADER_CHECK_INTERVAL, LEADER_RECHECK_INTERVAL, LeaderStatus};
pub use no_route::NoRoute;
pub use order::Order;
pub use peer::Peer;
#[cfg(feature = "driver")]
pub use pool::{
    Call, Connect, Opened, Pool, PoolOptions, RpcSession, RpcSessionOptions, Session, SessionView, TcpConnect,
    TimeLimits, call_alone, waits_for_news,
};
#[cfg(feature = "tls")]
pub use pool::{Gateways, dial_through, dial_through_from};
#[cfg(feature = "driver")]
#[doc(hidden)]
pub use pool::{INSECURE_METHODS, RequestExtras, RpcStream};
pub use proconsul_members::{BuildVersion, ServerMeta};
#[cfg(feature = "driver")]
pub use router::{
    CALL_BACKOFF, Destination, HOLD, LABELLED_SERVERS_MAX, LEADER_CHECK, Outgoing, Persistence, RouteError, Router,
    RouterOptions, SendError, SendOptions, has_leader,
};
pub use server_list::ServerId;
#[cfg(feature = "tls")]
pub use transport::Transport;

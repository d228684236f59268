#![cfg_attr(not(feature = "tokio"), doc = "Finds a healthy server for each call. [`Directory`] does so without I/O.")]
#![cfg_attr(feature = "tokio", doc = include_str!("../README.md"))]
#[cfg(feature = "driver")]
mod attempts; // the state machine of a call, and its driver: retries, hedging and the wait for a server
mod backoff; // pauses that grow from failure to failure
#[cfg_attr(not(feature = "driver"), allow(dead_code, unreachable_pub, reason = "only the driver retries"))]
mod budget; // the retry budget
#[cfg(feature = "driver")]
mod cause; // causes of failed attempts
#[cfg(feature = "driver")]
mod client; // typed calls to one list of servers
#[cfg(feature = "driver")]
mod dialler; // connections to servers
#[cfg_attr(not(feature = "driver"), allow(dead_code, unreachable_pub, reason = "only the router steers calls"))]
mod directory; // a record for each server of each datacenter
mod error_chain; // errors with their sources in one line
#[cfg(feature = "grpc")]
pub mod grpc;
#[cfg(feature = "grpc")]
mod http2; // the transport of gRPC
#[doc(hidden)]
pub mod internal;
#[cfg(feature = "driver")]
mod liveness; // signs of life on a connection
mod no_route; // reasons why no server can be chosen
mod peer; // servers as targets of calls
#[cfg_attr(not(feature = "driver"), allow(dead_code, reason = "only the router has splits"))]
mod picker; // the choice of a server for an attempt
#[cfg(feature = "grpc")]
mod plain_http; // plain HTTP and bare connections
#[cfg(feature = "driver")]
mod policy; // what differs between callers, and Consul's rules
#[cfg(feature = "driver")]
mod pool; // sessions with servers
#[cfg(feature = "driver")]
mod request; // the one record of an outgoing call
#[cfg(feature = "driver")]
mod router; // joins the directory, the attempts and the transports
mod routes; // routes, which choose the splits of a call
mod status; // final statuses, and which of them are a server's fault

#[cfg(feature = "driver")]
pub use attempts::{RouteError, SendError};
pub use backoff::Backoff;
#[cfg(feature = "driver")]
pub use cause::{Cause, ConnectError, ErrorResponse, Fact};
#[cfg(feature = "driver")]
pub use client::{BuildError, CallError, Client, ClientBuilder, Reply, Request};
#[cfg(feature = "tls")]
pub use dialler::Transport;
#[cfg(feature = "driver")]
pub use dialler::{DIAL_TIMEOUT, Dialler, Io};
pub use directory::{
    Area, AttemptOutcome, BreakerChange, DATACENTERS_MAX, Directory, Misfit, Pick, Rebalance, SERVERS_MAX, ServerView,
};
pub use error_chain::ErrorChain;
#[cfg(feature = "driver")]
pub use liveness::PING_TIMEOUT;
pub use no_route::NoRoute;
pub use peer::{Peer, ServerId};
pub use picker::{Balance, Balancer, Candidate, Order, Priority, Split, key_of};
#[cfg(feature = "driver")]
pub use policy::Policy;
#[cfg(feature = "driver")]
pub use pool::{
    CLIENT_IDLE_MAX, CONNECT_TIMEOUT, Call, Connect, ConnectByName, DATACENTER_CALLS_MAX, DATACENTER_CONNECTIONS_MAX,
    DATACENTER_OPENED_MAX, DIAL_PATIENCE, IDLE_STREAMS_MAX, Opened, Pool, PoolOptions, RpcSession, RpcSessionOptions,
    SERVER_IDLE_MAX, Session, SessionRequest, SessionView, TcpConnect,
};
pub use proconsul_members::{BuildVersion, ServerMeta};
#[cfg(feature = "driver")]
pub use proconsul_msgpack::Value;
#[cfg(feature = "tls")]
pub use proconsul_mux::rustls;
#[cfg(feature = "driver")]
pub use proconsul_mux::{
    Route,
    driver::dial::{Cause as DialCause, DialError, Step as DialStep},
};
#[cfg(feature = "tls")]
pub use proconsul_tls as tls;
pub use proconsul_types::{Advice, Operation, RpcMethod, Secret, WireText};
#[cfg(feature = "driver")]
pub use request::{Destination, Outgoing, Persistence, RetryPolicy, SendOptions};
#[cfg(feature = "driver")]
pub use router::{HOLD, Router, RouterOptions};
pub use status::{Code, FinalStatus, is_server_fault};

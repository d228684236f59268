#![doc = include_str!("../guide/links.md")]
#![doc = include_str!("../README.md")]
//!
//! # Items by task
//!
//! | to | use |
//! |---|---|
//! | declare a service | [`service`], [`Message`], [`Streaming`], [`ItemSender`], [`SenderDropped`], [`Watched`], [`Result`], [`shared_bytes`] |
//! | serve it | [`Server`], [`ServerBuilder`], [`Context`], [`Listener`], [`Limits`], [`YamuxConfig`], [`Registry`] |
//! | call it | [`Client`], [`ClientBuilder`], [`CallOptions`], [`Changes`], [`Encode`], [`DeadlineInheritance`], [`within_call`] |
//! | balance calls | [`Balance`], [`Balancer`], [`Candidate`], [`Split`], [`Priority`], [`is_server_fault`], [`FinalStatus`], [`ServerView`] |
//! | retry calls | [`MethodConfig`], [`RetryPolicy`], [`Code`] |
//! | handle errors | [`CallError`], [`TypedError`], [`NotLeader`], [`BuildError`], [`ConnectError`], [`BoxError`], [`EncodeError`] |
//! | write a layer | [`Incoming`], [`Outgoing`], [`Response`], [`Next`], [`Denied`], [`guard`] |
//! | rate-limit callers | [`LimitCallers`], [`LimitedCallers`], [`CallerRates`], [`LimitMode`], [`RateLimited`] |
//! | change a service safely | [`Schema`], [`SchemaError`], [`ServiceClient`] |
//! | serve closures without a trait | [`Service`], [`Method`], [`IntoShared`] |
//! | serve a custom protocol | [`OwnProtocol`], [`OwnConnection`], [`Route`] |
#![cfg_attr(feature = "tls", doc = " | use TLS | [`Certificates`], [`PeerCertificate`], [`OwnDialler`], [`TestCa`] |")]
#![cfg_attr(
    feature = "grpc",
    doc = " | use gRPC | [`Channel`], [`GrpcClientSettings`], [`GrpcServerSettings`], [`GrpcHandler`], [`GrpcRoutes`], [`HealthReporter`], [`ServingStatus`], [`HeaderMap`], [`HttpRoute`] |"
)]
#[cfg(feature = "tls")]
mod certificates; // TLS from files, from memory, and for tests
mod client; // the client and its builder
mod codec; // the encodings: the compact format, and two dialects of MessagePack
mod context; // what a handler knows about its call
mod error; // errors of calls and builders
mod error_texts; // net/rpc's error strings
#[cfg(any(doc, doctest))]
pub mod guide;
mod inherited; // propagates a handler's deadline and cancellation to the calls that it makes
mod layers; // tower layers on either side
mod limit_callers; // a layer that rate-limits each caller separately
mod method; // services as lists of methods
mod schema; // describes a service's types, and detects incompatible changes
mod server; // the server and its builder
pub mod shared_bytes;
mod stream; // streams of requests and of replies
mod task; // a task that is aborted when its handle is dropped
#[cfg(feature = "opentelemetry")]
mod telemetry; // joins this crate's trace context with OpenTelemetry's spans
mod watched; // values that blocking queries wait for

#[cfg(feature = "tls")]
pub use certificates::{Certificates, TestCa};
#[cfg(feature = "tls")]
pub use client::OwnDialler;
pub use client::argument::Encode;
pub use client::{
    CALL_TIMEOUT, CallOptions, Changes, Client, ClientBuilder, ConnectError, DeadlineInheritance, LOOKUP_INTERVAL,
    METADATA_BYTES_MAX, MethodConfig, Outgoing, TOKEN_BYTES_MAX,
};
#[cfg(feature = "grpc")]
pub use client::{Channel, GrpcClientSettings};
pub use codec::MESSAGE_BYTES_MAX;
pub use context::Context;
pub use error::{BoxError, BuildError, CallError, Denied, NotLeader, Result, TypedError};
#[cfg(feature = "grpc")]
pub use http::HeaderMap;
pub use inherited::within_call;
pub use layers::{Next, Response};
pub use limit_callers::{LimitCallers, LimitedCallers, RateLimited};
pub use method::{IntoShared, Message, Method, Service};
pub use proconsul_layers::{CallerRates, LimitMode};
pub use proconsul_msgpack::EncodeError;
pub use proconsul_mux::driver::Registry;
pub use proconsul_mux::{Route, driver::OwnProtocol};
pub use proconsul_netrpc::server::Limits;
pub use proconsul_router::{
    Balance, Balancer, Candidate, Code, FinalStatus, Priority, RetryPolicy, ServerView, Split, is_server_fault,
};
/// Declares a net/rpc service as a Rust trait, without a `.proto` file.
///
/// For `trait Greeter`, the attribute generates two types. `GreeterServer` wraps your implementation for [`ServerBuilder::service`].
/// `GreeterClient` wraps a [`Client`], and has the trait's methods.
///
/// ```
/// use proconsul_rpc::{Context, Result, Watched};
///
/// #[proconsul_rpc::service(name = "KV")]
/// trait Store {
///     async fn put(&self, context: &Context, key: String, value: u64) -> Result<()>;
///
///     #[rpc(repeatable, name = "GetOne")]
///     async fn get(&self, key: String) -> Result<Option<u64>>;
///
///     #[rpc(watch)]
///     async fn keys(&self) -> Result<Watched<Vec<String>>>;
/// }
/// ```
///
/// - A method is an `async fn` that takes `&self` or `self: Arc<Self>`.
/// - It returns a plain value, or a `Result` whose error converts to [`BoxError`]. The client's call can fail in either case.
/// - Arguments and replies are serde types ([`Message`]). One argument, the reply, or both may be a [`Streaming`].
/// - The server fills in a parameter of type `&`[`Context`], which the client does not pass.
///
/// Write a method's options in `#[rpc(…)]`, and a service's options in `#[service(…)]`:
///
/// | option | on | effect |
/// |---|---|---|
/// | `repeatable` | a method | Marks the method as idempotent, such as a read or a write with an idempotency key. The client may then load-balance, hedge and retry its calls. |
/// | `watch` | a method | The method returns a [`Watched`] value, and the client gets a stream of its [`Changes`]. |
/// | `typed_error` | either | The client gets the error's value in a [`TypedError`]. The error must be a serde type with `Display`. On a service, it applies to each method that returns a `Result`, unless the method has `typed_error = false`. |
/// | `inline` | either | Runs calls in their connection's task instead of spawning a task. Use it only for short handlers that never block. |
/// | `standard_msgpack` | a service | Uses standard MessagePack instead of Consul's dialect with peers in other languages. Requires the feature `standard-msgpack`. |
/// | `name = "…"` | either | Sets the name on the wire. The default is the Rust name in upper camel case, so `put` above is `KV.Put`. |
///
/// [Changing a service](crate::guide::versions) says which changes to a trait are compatible with older peers.
pub use proconsul_rpc_macros::service;
#[cfg(feature = "tls")]
pub use proconsul_tls::PeerCertificate;
/// Distributed tracing. A server continues its caller's W3C trace, and a client propagates the current trace.
pub use proconsul_trace as trace;
pub use proconsul_yamux::Config as YamuxConfig;
pub use schema::{Schema, SchemaError, ServiceClient};
pub use server::guard;
pub use server::{HealthReporter, Incoming, Listener, OwnConnection, Server, ServerBuilder, ServingStatus};
pub use stream::{ItemSender, SenderDropped, Streaming};
#[cfg(feature = "opentelemetry")]
pub use telemetry::join_opentelemetry;
/// A re-export of the version of rustls that [`Certificates`] accepts configurations from.
#[cfg(feature = "tls")]
pub use tokio_rustls::rustls;
pub use watched::Watched;
pub use {futures_util::Stream, tower_layer, tower_service};
#[cfg(feature = "grpc")]
pub use {
    proconsul_grpc_server::{GrpcServerSettings, Handler as GrpcHandler, HttpRoute},
    server::GrpcRoutes,
};

/// Items that the code generated by [`service`] needs, and helper traits that appear in public bounds. They are not part of the public API.
#[doc(hidden)]
pub mod __private {
    pub use crate::{
        client::{Upload, call, open, upload, watch},
        codec::Codec,
        error::{
            ErrorText, Failure, FromFailure, HandlerError, HandlerOutput, NotError, TypedHandlerOutput, boxed_error,
            or_not_leader,
        },
        method::{
            Is, NamedContext, NoArgument, NotContext, NotOption, NotResult, OwnContext, Parameter, Returns, Signature,
            check_context, replying, streaming, typed_error, watching,
        },
        schema::Traced,
        server::Requests,
        stream::{Producer, boxed_errors},
    };
}

/// Items for this workspace's own crates: the command `proconsul rpc`, the mesh, and tests. They may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use proconsul_compact::{Version, is_compact};

    #[cfg(feature = "tls")]
    pub use crate::certificates::CertificatesExt;
    pub use crate::{
        client::builder::ext::ClientBuilderExt,
        codec::Codec,
        method::{
            ErrorBody,
            arguments::{adapt, split_query},
        },
        schema::{
            SCHEMA_METHOD, SchemaExt,
            text::{Definition, Member, Role, STANDARD_MSGPACK, Type},
        },
        server::{ServerBuilderExt, ServerExt},
        stream::frames::{Frame, FrameError, Frames, OPENED},
    };
}

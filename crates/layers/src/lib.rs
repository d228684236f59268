//! The tower layers in front of every RPC handler. They trace calls, catch panics, record metrics, and enforce rate
//! limits and deadlines.
//!
//! The layers read a call's metadata ([`proconsul_types::Call`]) and reject it with a [`proconsul_types::Rejected`]. So
//! net/rpc and gRPC share them, and each server converts a rejection into its protocol's error. ACL tokens are not
//! checked here, but by each method.
//!
//! To write a service, use `proconsul-rpc`, which installs the layers for you. Use this crate directly for
//! [`CatchPanicLayer`], or to set rate limits with [`RequestLimits`] and [`CallerRates`].
//!
//! This example turns a handler's panic into an error of that one call:
//!
//! ```
//! use std::{future::Ready, task::{Context, Poll}, time::Instant};
//!
//! use proconsul_layers::CatchPanicLayer;
//! use proconsul_types::{CallInfo, MethodRow, Rejected};
//! use tower_layer::Layer;
//! use tower_service::Service;
//!
//! struct Buggy;
//!
//! impl Service<CallInfo> for Buggy {
//!     type Response = ();
//!     type Error = Rejected;
//!     type Future = Ready<Result<(), Rejected>>;
//!
//!     fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Rejected>> {
//!         Poll::Ready(Ok(()))
//!     }
//!
//!     fn call(&mut self, _: CallInfo) -> Self::Future {
//!         panic!("a bug")
//!     }
//! }
//!
//! # #[tokio::main(flavor = "current_thread")] async fn main() {
//! static HELLO: MethodRow = MethodRow::bare("Greeter.Hello");
//! let peer = ([192, 0, 2, 1], 40_000).into();
//! let call = CallInfo { method: &HELLO, method_index: 0, peer, received: Instant::now(), deadline: None };
//! assert!(matches!(CatchPanicLayer.layer(Buggy).call(call).await, Err(Rejected::Panicked)));
//! # }
//! ```
mod call_metrics; // durations by method and status, as in gRFC A66
mod caller_limits; // rate limits for each caller
mod catch_panic; // panics of handlers, as refusals
mod deadline; // deadlines of calls
mod limits; // layer that enforces the rate limits
mod measure; // metrics of calls
mod request_limits; // rate limits of a server
mod request_memory; // limit on the request bytes of a whole server
mod slow_calls; // list of the slowest recent calls
mod stack; // order of the layers
mod standby; // wakes an idle worker while a handler blocks
mod trace; // the span of each call

#[doc(hidden)]
pub mod internal;

pub use caller_limits::{CALLER_BUCKETS_MAX, CallerRates};
pub use catch_panic::{CatchPanic, CatchPanicFuture, CatchPanicLayer};
pub use request_limits::{LimitMode, REQUEST_BURST_SECONDS, RequestLimits, RequestRates};
pub use slow_calls::{SLOW_CALLS_MAX, SLOW_CALLS_WINDOW, SlowCall, SlowCalls};

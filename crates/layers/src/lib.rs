//! Tower layers in front of every RPC handler: trace, panic, metrics, limits, deadline.
//!
//! They read a call's facts ([`proconsul_types::Call`]) and refuse it with a [`proconsul_types::Rejected`], so net/rpc and
//! gRPC share them; each edge turns a refusal into its protocol's error. The order is part of the design and is built
//! in one place, [`stack`]. [`CallerLimits`] has the buckets for a layer that knows who calls. Not here: tokens, which each method checks
//! itself.
mod caller_limits; // rate limits for each caller
mod catch_panic; // panics of handlers, as refusals
mod deadline; // deadlines of calls
mod limits; // layer that enforces the rate limits
mod measure; // metrics of calls
mod request_limits; // rate limits of a server
mod slow_calls; // list of the slowest recent calls
mod stack; // order of the layers
mod trace; // the span of each call

pub use caller_limits::{CALLER_BUCKETS_MAX, CallerLimits, CallerRates, Charge};
pub use catch_panic::{CatchPanic, CatchPanicFuture, CatchPanicLayer};
pub use deadline::{Deadline, DeadlineFuture, DeadlineLayer};
pub use limits::{Limits, LimitsFuture, LimitsLayer};
pub use measure::{Measure, MeasureFuture, MeasureLayer, RpcType};
pub use request_limits::{LimitMode, REQUEST_BURST_SECONDS, RequestLimits, RequestRates};
#[allow(deprecated, reason = "the name stays for programs that have it")]
pub use slow_calls::SLOW_CALLS_TEND_EVERY;
pub use slow_calls::{SLOW_CALLS_CLEANUP_INTERVAL, SLOW_CALLS_MAX, SLOW_CALLS_WINDOW, SlowCall, SlowCalls};
pub use stack::{Stack, StackLayer, stack};
pub use trace::{Trace, TraceFuture, TraceLayer};

//! Items that only proconsul's own crates need. They may change in any release.

pub use crate::{
    call_metrics::{CallTimer, MethodMetrics, MetricsByMethod, status_name},
    caller_limits::{CallerLimits, Charge},
    deadline::{Deadline, DeadlineFuture},
    limits::{Limits, LimitsFuture},
    measure::{Measure, MeasureFuture, RpcType},
    request_limits::RequestLimitsExt,
    request_memory::{
        ConnectionMemory, MemoryCharge, MemoryRefusal, MessageProgress, Pace, PartialMessages, RequestMemory,
        Reservation, WindowGrowth,
    },
    slow_calls::SLOW_CALLS_CLEANUP_INTERVAL,
    stack::{Stack, StackLayer, stack},
    standby::Standby,
    trace::{Trace, TraceFuture, TraceLayer, server_span, set_server_status},
};

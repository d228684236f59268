//! The order of the layers.
use std::sync::Arc;

use tower_layer::Layer;

use crate::{
    CatchPanic, CatchPanicLayer, Deadline, DeadlineLayer, Limits, LimitsLayer, Measure, MeasureLayer, RequestLimits,
    RpcType, SlowCalls,
};

/// Every layer in front of a handler `S`.
pub type Stack<S> = CatchPanic<Measure<Limits<Deadline<S>>>>;

/// Puts every layer in front of `handler`: panic, metrics, limits, deadline, and then the handler. `methods` is the length of its
/// method table. The slowest calls are kept in `slow`, and calls are counted against `limits`; several stacks may share them.
///
/// Panic is outermost so that no panic can end a connection. Metrics come before the layers that
/// refuse calls, so that refusals are counted. The deadline is innermost: it cancels the handler.
pub fn stack<S>(
    handler: S,
    methods: usize,
    rpc_type: RpcType,
    slow: Arc<SlowCalls>,
    limits: Arc<RequestLimits>,
) -> Stack<S> {
    let handler = DeadlineLayer.layer(handler);
    let limited = LimitsLayer::new(methods, rpc_type, Arc::clone(&limits)).layer(handler);
    CatchPanicLayer.layer(MeasureLayer::with_role(methods, rpc_type, slow, Some(limits)).layer(limited))
}

#[cfg(test)]
mod tests;

//! Combines the panic, metrics, rate limit and deadline layers in the order in which a call passes through them.
use std::sync::Arc;

use tower_layer::Layer;

use crate::{
    CatchPanic, CatchPanicLayer, RequestLimits, SlowCalls,
    deadline::{Deadline, DeadlineLayer},
    limits::{Limits, LimitsLayer},
    measure::{Measure, MeasureLayer, RpcType},
};

/// Every layer in front of a handler `S`.
pub type Stack<S> = CatchPanic<Measure<Limits<Deadline<S>>>>;

/// Puts every layer in front of `handler`: panic, metrics, limits, deadline, and then the handler. `methods` is the length of its
/// method table. The slowest calls are kept in `slow`, and calls are counted against `limits`; several stacks may share them.
///
/// The panic layer is outermost, so that no panic can close a connection. The metrics layer comes before the layers
/// that reject calls, so that rejections are counted. The deadline layer is innermost, because it cancels the handler.
pub fn stack<S>(
    handler: S,
    methods: usize,
    rpc_type: RpcType,
    slow: Arc<SlowCalls>,
    limits: Arc<RequestLimits>,
) -> Stack<S> {
    StackLayer::new(methods, rpc_type, slow, limits).layer(handler)
}

/// The panic, metrics, rate limit and deadline layers as one tower layer. All handlers that it wraps, such as one for each connection,
/// share their metrics.
#[derive(Clone)]
pub struct StackLayer {
    measure: MeasureLayer,
    limits: LimitsLayer,
}

impl StackLayer {
    /// Creates the layers for a server with `methods` RPC methods. The slowest calls are kept in `slow`, and calls count against `limits`.
    pub fn new(methods: usize, rpc_type: RpcType, slow: Arc<SlowCalls>, limits: Arc<RequestLimits>) -> Self {
        Self {
            limits: LimitsLayer::new(methods, rpc_type, Arc::clone(&limits)),
            measure: MeasureLayer::new(methods, rpc_type, slow, limits),
        }
    }
}

impl<S> Layer<S> for StackLayer {
    type Service = Stack<S>;

    fn layer(&self, handler: S) -> Stack<S> {
        CatchPanicLayer.layer(self.measure.layer(self.limits.layer(DeadlineLayer.layer(handler))))
    }
}

#[cfg(test)]
mod tests;

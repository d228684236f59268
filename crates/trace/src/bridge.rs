//! Keeps this crate's current span in step with the current span of another tracing library, such as OpenTelemetry.
use std::{any::Any, sync::OnceLock};

use crate::Context;

static INSTALLED: OnceLock<Bridge> = OnceLock::new();

/// Hooks into another tracing library, such as OpenTelemetry. When this crate makes a span current, it does so in that library too, so that
/// library's current span is always the innermost one.
#[derive(Clone, Copy, Debug)]
pub struct Bridge {
    /// Makes a trace context current in the bridged tracing library, such as OpenTelemetry, until the returned guard is dropped.
    pub enter: fn(&Context) -> Box<dyn Any>,
    /// Returns the current span of the bridged tracing library, such as OpenTelemetry.
    pub current: fn() -> Option<Context>,
}

impl Bridge {
    /// Installs this bridge for the whole process, unless a bridge is installed already.
    pub fn install(self) {
        INSTALLED.get_or_init(|| self);
    }

    #[inline]
    pub(crate) fn installed() -> Option<&'static Self> {
        INSTALLED.get()
    }

    /// Merges this crate's current trace context, `own`, with the current span of the bridged tracing library, such as OpenTelemetry.
    ///
    /// That span becomes the parent. If both belong to the same trace, the result keeps the recording state of `own`.
    pub(crate) fn innermost(&self, own: Option<Context>) -> Option<Context> {
        match (own, (self.current)()) {
            (Some(own), Some(other)) if own.parent.span_id == other.parent.span_id => {
                Some(Context { baggage: other.baggage.or(own.baggage), ..own })
            }
            (Some(own), Some(other)) if own.parent.trace_id == other.parent.trace_id => Some(Context {
                parent: other.parent,
                state: other.state,
                baggage: other.baggage.or(own.baggage),
                ..own
            }),
            (own, other) => other.or(own),
        }
    }
}

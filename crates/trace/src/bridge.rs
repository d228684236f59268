//! Keeps the current span in step with that of another tracing library.
use std::{any::Any, sync::OnceLock};

use crate::Context;

static INSTALLED: OnceLock<Bridge> = OnceLock::new();

/// Access to the current span of another library. It is told of every context that is entered here, so its span is the innermost one.
#[derive(Clone, Copy, Debug)]
pub struct Bridge {
    /// Makes a context current in the other library, until the result is dropped.
    pub enter: fn(&Context) -> Box<dyn Any>,
    /// Returns the other library's current span.
    pub current: fn() -> Option<Context>,
}

impl Bridge {
    /// Makes this the bridge of the process, unless it has one.
    pub fn install(self) {
        INSTALLED.get_or_init(|| self);
    }

    #[inline]
    pub(crate) fn installed() -> Option<&'static Self> {
        INSTALLED.get()
    }

    /// Returns the innermost span of both libraries. Within one trace, the call goes on recording as `own` does.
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

//! Catches panics in the user's futures and bodies, so that they do not bring down the connection.
use std::panic::{AssertUnwindSafe, catch_unwind};

use proconsul_types::internal::panic_message;

/// A value whose panics are caught and logged, including a panic of its destructor. It is dropped at its first panic.
pub(super) struct Isolated<T>(Option<T>);

impl<T> Isolated<T> {
    pub(super) fn new(value: T) -> Self {
        Self(Some(value))
    }

    /// Returns the wrapped future or body, or `None` if it has been dropped because it panicked.
    pub(super) fn get(&self) -> Option<&T> {
        self.0.as_ref()
    }

    /// Returns `None` if `step` panics, or an earlier step has panicked.
    pub(super) fn run<R>(&mut self, step: impl FnOnce(&mut T) -> R) -> Option<R> {
        let value = self.0.as_mut()?;
        let result = catch(|| step(value));
        if result.is_none() {
            *self = Self(None);
        }
        result
    }
}

impl<T> Drop for Isolated<T> {
    fn drop(&mut self) {
        catch(|| drop(self.0.take()));
    }
}

fn catch<R>(step: impl FnOnce() -> R) -> Option<R> {
    let result = catch_unwind(AssertUnwindSafe(step));
    if let Err(panic) = &result {
        tracing::error!(panic = panic_message(&**panic).unwrap_or("no text"), "an HTTP handler panicked");
    }
    result.ok()
}

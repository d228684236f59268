//! Sets a thread-local value for the duration of a scope. A drop guard restores the previous value, because a call that exceeds its CPU
//! time limit is aborted by unwinding the stack.
use std::{
    cell::{Cell, RefCell},
    thread::LocalKey,
};

/// A cell of a thread-local that holds an optional value.
pub trait Slot: 'static {
    /// The type `T` of the value in the thread-local's `Cell<Option<T>>` or `RefCell<Option<T>>`.
    type Value;

    /// Stores a value, and returns the previous one.
    fn swap_in(&self, value: Option<Self::Value>) -> Option<Self::Value>;
}

impl<T: 'static> Slot for Cell<Option<T>> {
    type Value = T;

    fn swap_in(&self, value: Option<T>) -> Option<T> {
        self.replace(value)
    }
}

impl<T: 'static> Slot for RefCell<Option<T>> {
    type Value = T;

    fn swap_in(&self, value: Option<T>) -> Option<T> {
        self.replace(value)
    }
}

/// A guard that restores the previous value of a thread-local when it is dropped, so that scopes can nest.
#[must_use]
pub struct Scoped<S: Slot> {
    key: &'static LocalKey<S>,
    outer: Option<S::Value>,
}

impl<S: Slot> Scoped<S> {
    /// Sets a thread-local until the guard is dropped.
    #[inline]
    pub fn set(key: &'static LocalKey<S>, value: S::Value) -> Self {
        Self { key, outer: key.with(|slot| slot.swap_in(Some(value))) }
    }
}

impl<S: Slot> Drop for Scoped<S> {
    #[inline]
    fn drop(&mut self) {
        self.key.with(|slot| slot.swap_in(self.outer.take()));
    }
}

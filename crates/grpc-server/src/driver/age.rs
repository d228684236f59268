//! Limits how long a connection may live and how long it may be idle, as gRFC A9 describes.
use std::{
    hash::{BuildHasher, RandomState},
    pin::Pin,
    task::Context,
    time::Duration,
};

use proconsul_types::Stop;
use tokio::time::{Instant, Sleep, sleep};

use crate::GrpcServerSettings;

/// Starts a graceful shutdown when a connection reaches its maximum age, and closes it when the grace period has
/// passed.
pub(super) struct AgeLimit {
    timer: Pin<Box<Sleep>>,
    grace: Option<Duration>,
    is_old: bool,
}

impl AgeLimit {
    pub(super) fn new(settings: &GrpcServerSettings) -> Option<Box<Self>> {
        let age = settings.age_max?;
        // Add a jitter of 10 % in both directions, so that connections that opened together do not all close together.
        // A randomly keyed hash serves as the random number.
        let thousandths = 900 + (RandomState::new().hash_one(0) % 201) as u32;
        Some(Box::new(Self {
            timer: Box::pin(sleep(age * thousandths / 1000)),
            grace: settings.age_grace,
            is_old: false,
        }))
    }

    /// Returns whether the connection's age lets it continue, or requires a graceful shutdown or an immediate close. It arranges a wake-up
    /// for the next of these deadlines.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Stop {
        if !self.is_old {
            if self.timer.as_mut().poll(cx).is_pending() {
                return Stop::No;
            }
            self.is_old = true;
            self.timer.as_mut().reset(Instant::now() + self.grace.unwrap_or_default());
        }
        if self.grace.is_some() && self.timer.as_mut().poll(cx).is_ready() { Stop::Now } else { Stop::Drain }
    }
}

/// Measures the time for which a connection has had no call.
pub(super) struct IdleLimit {
    timer: Pin<Box<Sleep>>,
    limit: Duration,
    /// The ID of the connection's newest stream when the timer was started, or `None` while streams are open. A new ID
    /// shows that a call has come and gone between two polls, which restarts the timer.
    idle_after: Option<u32>,
}

impl IdleLimit {
    pub(super) fn new(settings: &GrpcServerSettings) -> Option<Box<Self>> {
        let limit = settings.idle_max?;
        Some(Box::new(Self { timer: Box::pin(sleep(limit)), limit, idle_after: None }))
    }

    /// Returns true when the connection has been idle for too long. `idle_after` is the ID of the newest stream, or
    /// `None` while any stream is open.
    pub(super) fn poll(&mut self, idle_after: Option<u32>, cx: &mut Context<'_>) -> bool {
        if std::mem::replace(&mut self.idle_after, idle_after) != idle_after && idle_after.is_some() {
            self.timer.as_mut().reset(Instant::now() + self.limit);
        }
        idle_after.is_some() && self.timer.as_mut().poll(cx).is_ready()
    }
}

//! Publisher and subscriptions, as a program uses them.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]
mod bounds;
mod common;
mod histories;
mod simulation;
mod subscribing;
mod threads;
mod waking;
mod world;

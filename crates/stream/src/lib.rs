//! Publishes batches of events to the subscribers of subjects: first a snapshot of the state, then every later change.
//!
//! The crate has no task, clock or socket, and is generic over subjects and batches. Start at [`Publisher`]. The
//! application decides when to publish, and any runtime can poll a [`Subscription`]. A subscriber applies what it
//! receives to a [`View`].
//!
//! The application defines what events mean, checks permissions, and carries the messages to remote subscribers.
#![doc = include_str!("../README.md")]
mod history; // the buffer of a subject's latest batches
mod limits; // limits, with their defaults
mod message; // what subscribers receive
mod publisher; // all subjects
mod snapshots; // snapshots that subscribers share
mod subject; // what the subscribers of one subject share
mod subscribers; // each subscription's waker, and why it was closed
mod subscription; // the handle from which a subscriber reads
mod view; // a subscriber's materialized view
mod wakes; // tasks to wake

pub use limits::{Limits, RESUMABLE_SNAPSHOTS_MAX};
pub use message::{Batch, End, Message, Snapshot};
pub use publisher::{Counts, Publisher};
pub use subscription::{CancelHandle, Subscription};
pub use view::{BATCH_BYTES, Effect, Events, Fold, Reading, SNAPSHOT_BYTES_MAX, View, Violation};
pub use wakes::Wakes;

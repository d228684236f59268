//! Publishes batches of events to the subscribers of subjects: a snapshot of the state first, then every change behind it.
//!
//! Pure: no task, clock or socket. It is generic over subjects and over what a batch holds. Start at [`Publisher`], whose caller
//! decides when to compare states and publish; a [`Subscription`] is polled by any runtime. A subscriber folds what it receives into a
//! [`View`].
//!
//! Not here: topics and what their events mean, permissions, how messages travel.
#![doc = include_str!("../README.md")]
mod history; // latest batches of a subject, and their bounds
mod limits; // named bounds, with their defaults
mod message; // what subscribers receive
mod publisher; // all subjects
mod snapshots; // snapshots that subscribers share
mod subject; // what the subscribers of one subject share
mod subscribers; // wakers and ends of a subject's subscriptions
mod subscription; // one subscriber's end
mod view; // state of a subject, folded by a subscriber
mod wakes; // tasks to wake

pub use limits::{Limits, RESUMABLE_SNAPSHOTS_MAX};
pub use message::{Batch, End, Message, Snapshot};
pub use publisher::{Counts, Publisher};
pub use subscription::{CancelHandle, Subscription};
pub use view::{BATCH_BYTES, Effect, Events, Fold, Reading, SNAPSHOT_BYTES_MAX, View, Violation};
pub use wakes::Wakes;

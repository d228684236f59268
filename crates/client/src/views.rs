//! Materialized views: local copies of server state that event streaming keeps up to date. They need the feature
//! `views`.
//!
//! A view has one subscription on the servers, however many readers it has. Start at [`Views`], which keeps one view
//! for each [`Topic`]. Its subscriptions usually come from [`ServerPorts`].
mod catalog; // names of services, and config entries
mod error; // errors of subscriptions
mod health; // instances of a service
mod request; // requests of subscriptions
mod source; // subscriptions over gRPC
mod store; // a cache with one view for each topic
mod update; // events, decoded
mod usage; // number of handles of a view
mod view; // one view and its readers

pub use catalog::{Entries, EntriesByName, Names, ServiceNames};
pub use error::ViewError;
pub use health::{Instances, ServiceHealth};
pub use proconsul_convert::{ConvertError, Reason as ConvertReason};
pub use proconsul_stream::{Fold, Message, Reading, Violation};
pub use source::{SUBSCRIBE_REDIAL, ServerPorts, Source, Subscribed};
pub use store::{NoView, VIEWS_MAX, Views};
pub use update::{Update, UpdateError, Updates, decode};
pub use view::{IDLE_TTL, Output, Topic, VIEW_BACKOFF, VIEW_RESET, View, ViewOptions};

/// The maximum number of items, such as service instances, in one materialized view. An event that exceeds it makes the view's subscription
/// fail.
const THINGS_MAX: usize = 1 << 20;

#[cfg(test)]
mod tests;

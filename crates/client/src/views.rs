//! Views: state that follows the servers' events, for any number of readers. The feature `views`.
//!
//! A view costs the servers one subscription, however often it is read. Start at [`Views`], a store of views by what they show;
//! [`ServerPorts`] is its usual source.
mod catalog; // names of services, and config entries
mod error; // errors of subscriptions
mod health; // instances of a service
mod request; // requests of subscriptions
mod source; // subscriptions over gRPC
mod store; // views by what they show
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

/// Number of things that a view holds. More are a failure of the subscription.
const THINGS_MAX: usize = 1 << 20;

#[cfg(test)]
mod tests;

//! Watches: blocking queries of the HTTP API whose changes are handed to a command or an HTTP endpoint.
//!
//! [`Watch::parse`] reads an entry of `watches`. [`Watches`] runs the configured watches. A program that has its own handler
//! parses a [`WatchQuery`] and follows it with a [`Follower`]. Both reach the API through [`WatchApi`].
mod follow; // repeats the query of a watch, and detects changes
mod handler; // hands a change to a command or an HTTP endpoint
mod payload; // the JSON that a handler receives
mod run; // runs the watches of the configuration
mod settings; // parses and validates a watch
#[cfg(test)]
mod tests;

pub use follow::{ApiFuture, ApiRequest, ApiResponse, Change, Follower, WatchApi};
pub use run::Watches;
pub use settings::{Handler, HttpHandler, Watch, WatchError, WatchParams, WatchQuery, WatchType};

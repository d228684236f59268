//! Tests of topics, of batches and of the feed.
mod entries; // log entries
mod feed; // the feed over a store
mod histories; // views of random histories
mod large; // batches over the limit of a message
mod topics; // the table of topics
mod view; // fold of a subscriber's messages

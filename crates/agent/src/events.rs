//! User events.

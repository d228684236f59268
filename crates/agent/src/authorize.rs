//! Decides whether an intention allows a connection.

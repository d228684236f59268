//! The open connections of a port, at the path under which they were released.
#[cfg(feature = "grpc")]
pub use proconsul_connections::{GRPC_HANDSHAKE_TIMEOUT, serve_grpc};
pub use proconsul_connections::{OpenConnections, Registered, Stoppable, record_end};

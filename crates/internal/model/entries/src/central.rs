//! Central proxy settings: resolved from config entries, and merged into service instances.
mod merge; // merges central settings into service instances
mod opaque; // settings that only proxies interpret
mod resolve; // resolves the config entries that apply to one service

pub use merge::in_service_node;
pub use merge::{in_service, into_proxy};
pub use opaque::as_value;
pub use resolve::resolve;

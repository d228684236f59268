//! Items that only the other crates of this workspace use. They may change in any release.
#[cfg(feature = "tokio")]
pub use crate::driver::servers::PoolInternals;
pub use crate::serf::facts::Measurement;

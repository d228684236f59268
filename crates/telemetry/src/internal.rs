//! Items that only the other crates of this workspace use. They may change in any release.
pub use crate::audit::AuditFiles;

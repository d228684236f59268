//! Definitions of services and checks, as files and API requests give them.

use proconsul_msgpack::GoStr;
use proconsul_structs::{Token, check::CheckType};

/// A check that is registered by itself, rather than inside the definition of a service.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct CheckDefinition {
    /// Its ID, name, notes and initial status, and how it is run. An empty ID stands for the name.
    pub check: CheckType,
    /// ID of the service that it checks. Empty: it checks the node.
    pub service_id: GoStr,
    /// The token with which it is written to the catalog.
    pub token: Token,
}

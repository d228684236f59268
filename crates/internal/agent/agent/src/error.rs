//! Errors of registrations.

use proconsul_msgpack::GoStr;

/// Reason why a change of the node's services or checks was rejected. `Display` gives Consul's error text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RegistrationError {
    /// The definition is invalid, or exceeds a limit. HTTP status 400.
    #[error("{0}")]
    Invalid(String),
    /// There is no such service or check. HTTP status 404.
    #[error("{0}")]
    NotFound(String),
    /// The token lacks a permission or could not be resolved, or a server rejected a call. The HTTP status depends on the text, as
    /// for any error of an RPC.
    #[error("{0}")]
    Rejected(GoStr),
    /// The agent cannot carry out the definition, or could not write the change to `data_dir`; the text then says whether the change is
    /// in effect. HTTP status 500.
    #[error("{0}")]
    Failed(String),
}

/// Reason why the definitions of the configuration files or of `data_dir` could not be loaded.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct LoadError(pub(crate) String);

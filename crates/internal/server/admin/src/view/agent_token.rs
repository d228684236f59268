//! Change of one of a server's own ACL tokens.
use std::fmt;

use serde::{Deserialize, Serialize};

/// Request at `/v1/agent-token`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentTokenRequest {
    /// Key of the token in `acl.tokens`.
    pub kind: String,
    /// Its new secret; empty for none.
    pub secret: String,
}

impl fmt::Debug for AgentTokenRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AgentTokenRequest").field("kind", &self.kind).finish_non_exhaustive()
    }
}

/// Answer to an [`AgentTokenRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentTokenSet {
    /// The token outlasts a restart and a reload.
    pub persisted: bool,
}

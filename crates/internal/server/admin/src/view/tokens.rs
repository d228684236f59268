//! The busiest ACL tokens of a datacenter.
use serde::{Deserialize, Serialize};

/// The busiest tokens, summed over the datacenter's servers, at `/v1/tokens`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TokensView {
    /// The tokens, the highest rate first.
    pub tokens: Vec<TokenView>,
    /// Servers whose counts are missing, each with the reason.
    pub missing: Vec<String>,
}

/// The calls of one token.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TokenView {
    /// Its accessor ID.
    pub accessor_id: String,
    /// Its description, which a user chose.
    pub description: String,
    /// Calls a second, over the last few seconds.
    pub rate: f64,
    /// Calls that change nothing.
    pub reads: u64,
    /// Other calls.
    pub writes: u64,
    /// Calls that lacked a permission.
    pub denied: u64,
    /// Calls beyond the token's rate.
    pub limited: u64,
    /// Blocking queries and streams that are open.
    pub open: u64,
    /// IP address of its last call.
    pub last_address: String,
}

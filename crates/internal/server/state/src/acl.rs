//! Rules of ACL records that the store shares with the RPC methods.
//!
//! Source: Consul 1.21.4, `agent/structs/acl.go`.
mod builtin; // records that every cluster has
mod hash; // hashes by which replication compares records
mod names; // names of identities, and variables of templated policies

pub use builtin::{ANONYMOUS_ACCESSOR, ANONYMOUS_SECRET, BuiltinPolicy};
pub use hash::{policy_hash, role_hash, token_hash};
pub use names::{check_variables, is_identity_name};
use proconsul_msgpack::Time;
use proconsul_structs::acl::AclToken;

pub use crate::ids::check_id;
pub use crate::tables::TokenLink;

/// Time at which a token expires; `None`: it never does.
pub fn expiry(token: &AclToken) -> Option<Time> {
    token.expiration_time.filter(|time| !time.is_zero())
}

/// True if a token has expired before `now`.
pub fn is_expired(token: &AclToken, now: Time) -> bool {
    expiry(token).is_some_and(|time| time.unix() < now.unix())
}

//! ACLs: tokens resolved to rights, and the methods and duties that keep tokens, policies and roles.
mod bootstrap; // the first management token
mod expanded; // a token with every policy that it has
pub(crate) mod gate; // steps that the methods of ACLs share
pub(crate) mod grants; // links and identities of tokens and roles
mod identity; // a token with its roles and policies
mod initialization; // records that a new leader makes sure of
pub mod login; // auth methods, binding rules, login and logout
pub(crate) mod names; // ids and names of records
mod own_rights; // methods by which a token learns its own rights
mod policies; // methods of policies
mod reaper; // deletion of expired tokens
pub(crate) mod records; // tables of the methods and duties of tokens, policies and roles
mod replica; // replication from the primary datacenter
mod resolver; // from a token to its rights
mod roles; // methods of roles
mod settings; // the `acl` block
mod stored; // records as callers see them
mod token_changes; // methods that change tokens
mod token_reads; // methods that read tokens
pub(crate) mod token_writer; // creation, change and deletion of tokens

pub use expanded::synthetic_policy;
pub use identity::{Identity, Source};
pub(crate) use initialization::Initialized;
pub use initialization::initialize;
pub(crate) use replica::ReplicaStatus;
pub use resolver::Resolver;
pub use settings::{AclSettings, AclTokens, DownPolicy};

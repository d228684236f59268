//! ACLs: tokens resolved to permissions, and the methods and leader tasks that keep tokens, policies and roles.
pub(crate) mod authorize; // authorizes a write by every record that it would change
pub(crate) mod authorizers; // resolves a call's token
mod bootstrap; // the first management token
mod callers; // counts each call for its token, and limits the token
mod expanded; // a token with every policy that it has
pub(crate) mod gate; // steps that the methods of ACLs share
pub(crate) mod grants; // links and identities of tokens and roles
mod identity; // a token with its roles and policies
mod initialization; // records that a new leader creates if they are missing
pub mod login; // auth methods, binding rules, login and logout
pub(crate) mod names; // ids and names of records
mod own_rights; // methods by which a token learns its own permissions
mod policies; // methods of policies
mod reaper; // deletion of expired tokens
pub(crate) mod records; // tables of the methods and leader tasks of tokens, policies and roles
mod replica; // replication from the primary datacenter
mod resolver; // from a token to its permissions
mod roles; // methods of roles
mod settings; // the `acl` block
mod stored; // reads tokens, policies and roles from the state store
mod token_changes; // methods that change tokens
mod token_reads; // methods that read tokens
pub(crate) mod token_writer; // creation, change and deletion of tokens
pub(crate) mod transcript; // records the ACL checks of a read
pub mod usage; // the use of each token on this server
pub(crate) mod visible; // ACL filters for the catalog

pub use callers::{Callers, OpenUse, ResolvedCall, Ticket, TokenUse};
pub use identity::{Identity, Source};
pub(crate) use initialization::Initialized;
pub use initialization::initialize;
pub use proconsul_rights::spellings;
pub use proconsul_rights::synthetic_policy;
pub(crate) use replica::ReplicaStatus;
pub use resolver::{Resolver, ServersDefault};
pub use settings::{AclSettings, AclTokens, DownPolicy};

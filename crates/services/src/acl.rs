//! ACLs: tokens resolved to rights, and the methods and duties that keep tokens, policies and roles.
mod resolver; // from a token to its rights
mod settings; // the `acl` block

pub use resolver::Resolver;
pub use settings::{AclSettings, AclTokens, DownPolicy};

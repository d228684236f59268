//! ACLs: tokens resolved to rights, and the methods and duties that keep tokens, policies and roles.
mod identity; // a token with its roles and policies
mod resolver; // from a token to its rights
mod settings; // the `acl` block

pub use identity::{Identity, Source};
pub use resolver::Resolver;
pub use settings::{AclSettings, AclTokens, DownPolicy};

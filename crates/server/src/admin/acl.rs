//! ACL tokens on the TCP admin listener.
use std::sync::Arc;

use proconsul_admin::{Authorizer, Permission};
use proconsul_backend::audit::CallRecord;
use proconsul_msgpack::GoStr;
use proconsul_services::{Access, Rights};
use proconsul_structs::Token;

use crate::agent_tokens::AgentTokens;

/// Permissions of a token on the node `node`.
struct TokenAuthorizer {
    rights: Rights,
    node: GoStr,
}

/// Resolves a token; `None`: ACLs are disabled. A request without a token has `acl.tokens.default`, as on Consul's HTTP API.
pub(super) async fn authorizer(
    own: &AgentTokens,
    node: &str,
    token: &str,
) -> Result<Option<Arc<dyn Authorizer>>, String> {
    let token = if token.is_empty() { own.acls.tokens().default.clone() } else { Token::new(token) };
    CallRecord::current().inspect(|record| record.note_token(&token));
    if !own.settings.enabled {
        return Ok(None);
    }
    let rights = own.acls.rights(&token).await.map_err(|error| error.to_string())?;
    Ok(Some(Arc::new(TokenAuthorizer { rights, node: node.into() })))
}

impl TokenAuthorizer {
    fn with_access<T>(&self, permission: Permission<'_>, decide: impl FnOnce(Access<'_>) -> T) -> T {
        match permission {
            Permission::AgentRead => decide(Access::AgentRead(&self.node)),
            Permission::AgentWrite => decide(Access::AgentWrite(&self.node)),
            Permission::NodeRead(node) => decide(Access::NodeRead(&node.into())),
            Permission::OperatorRead => decide(Access::OperatorRead),
            Permission::OperatorWrite => decide(Access::OperatorWrite),
            Permission::KeyringRead => decide(Access::KeyringRead),
            Permission::KeyringWrite => decide(Access::KeyringWrite),
            Permission::EventWrite(name) => decide(Access::EventWrite(&name.into())),
            Permission::ServiceRead(service) => decide(Access::ServiceRead(&service.into())),
            Permission::AclRead => decide(Access::AclRead),
            // A permission that is not mapped above is granted to management tokens only.
            _ => decide(Access::AclWrite),
        }
    }
}

impl Authorizer for TokenAuthorizer {
    fn allows(&self, permission: Permission<'_>) -> bool {
        self.with_access(permission, |access| self.rights.allows(access))
    }

    fn denial(&self, permission: Permission<'_>) -> String {
        let denial = self.with_access(permission, |access| self.rights.demand(access)).err();
        denial.map(|fault| fault.to_string()).unwrap_or_default()
    }

    fn is_anonymous(&self) -> bool {
        self.rights.is_anonymous()
    }
}

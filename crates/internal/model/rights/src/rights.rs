//! Access checks.
//!
//! A method never looks at a token. It gets [`Rights`], and requires each [`Access`] that it needs from them. The decisions are made by
//! an [`Authorizer`], which is resolved from the token once per call. With ACLs off, everything is allowed, and lists are not filtered.
use std::{fmt, sync::Arc};

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;

/// Access that a caller needs. Names are the stored names of the resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Access<'a> {
    /// Reads a key.
    KeyRead(&'a GoStr),
    /// Lists the keys with a prefix.
    KeyList(&'a GoStr),
    /// Writes, deletes or locks a key.
    KeyWrite(&'a GoStr),
    /// Deletes all keys with a prefix.
    KeyWritePrefix(&'a GoStr),
    /// Sees a node.
    NodeRead(&'a GoStr),
    /// Sees every node.
    NodeReadAll,
    /// Changes a node.
    NodeWrite(&'a GoStr),
    /// Sees a service.
    ServiceRead(&'a GoStr),
    /// Sees every service.
    ServiceReadAll,
    /// Changes a service.
    ServiceWrite(&'a GoStr),
    /// Changes at least one service, whichever.
    ServiceWriteAny,
    /// Sees the sessions of a node.
    SessionRead(&'a GoStr),
    /// Makes, renews and ends sessions of a node.
    SessionWrite(&'a GoStr),
    /// Sees a prepared query by its name.
    PreparedQueryRead(&'a GoStr),
    /// Changes a prepared query by its name.
    PreparedQueryWrite(&'a GoStr),
    /// Sees an event by its name.
    EventRead(&'a GoStr),
    /// Fires an event.
    EventWrite(&'a GoStr),
    /// Reads an agent's own state.
    AgentRead(&'a GoStr),
    /// Changes an agent.
    AgentWrite(&'a GoStr),
    /// Sees gossip keys.
    KeyringRead,
    /// Changes gossip keys.
    KeyringWrite,
    /// Reads the state of the cluster, for operators.
    OperatorRead,
    /// Changes the state of the cluster, for operators.
    OperatorWrite,
    /// Reads tokens, policies and other ACL records.
    AclRead,
    /// Changes tokens, policies and other ACL records.
    AclWrite,
    /// Sees settings of the whole mesh.
    MeshRead,
    /// Changes settings of the whole mesh.
    MeshWrite,
    /// Sees peerings.
    PeeringRead,
    /// Changes peerings.
    PeeringWrite,
    /// Reads the intentions of a service.
    IntentionRead(&'a GoStr),
    /// Changes the intentions of a service.
    IntentionWrite(&'a GoStr),
    /// Takes or restores a snapshot.
    Snapshot,
}

impl<'a> Access<'a> {
    /// Resource and level, as Consul names them in its errors.
    pub fn permission(self) -> &'static str {
        match self {
            Self::KeyRead(_) => "key:read",
            Self::KeyList(_) => "key:list",
            Self::KeyWrite(_) | Self::KeyWritePrefix(_) => "key:write",
            Self::NodeRead(_) | Self::NodeReadAll => "node:read",
            Self::NodeWrite(_) => "node:write",
            Self::ServiceRead(_) | Self::ServiceReadAll => "service:read",
            Self::ServiceWrite(_) | Self::ServiceWriteAny => "service:write",
            Self::SessionRead(_) => "session:read",
            Self::SessionWrite(_) => "session:write",
            Self::PreparedQueryRead(_) => "query:read",
            Self::PreparedQueryWrite(_) => "query:write",
            Self::EventRead(_) => "event:read",
            Self::EventWrite(_) => "event:write",
            Self::AgentRead(_) => "agent:read",
            Self::AgentWrite(_) => "agent:write",
            Self::KeyringRead => "keyring:read",
            Self::KeyringWrite => "keyring:write",
            Self::OperatorRead => "operator:read",
            Self::OperatorWrite => "operator:write",
            Self::AclRead => "acl:read",
            Self::AclWrite => "acl:write",
            Self::MeshRead => "mesh:read",
            Self::MeshWrite => "mesh:write",
            Self::PeeringRead => "peering:read",
            Self::PeeringWrite => "peering:write",
            Self::IntentionRead(_) => "intention:read",
            Self::IntentionWrite(_) => "intention:write",
            Self::Snapshot => "acl:write",
        }
    }

    /// Name of the resource; `None` for an access without one.
    pub fn subject(self) -> Option<&'a GoStr> {
        match self {
            Self::KeyRead(name)
            | Self::KeyList(name)
            | Self::KeyWrite(name)
            | Self::KeyWritePrefix(name)
            | Self::NodeRead(name)
            | Self::NodeWrite(name)
            | Self::ServiceRead(name)
            | Self::ServiceWrite(name)
            | Self::SessionRead(name)
            | Self::SessionWrite(name)
            | Self::PreparedQueryRead(name)
            | Self::PreparedQueryWrite(name)
            | Self::EventRead(name)
            | Self::EventWrite(name)
            | Self::AgentRead(name)
            | Self::AgentWrite(name)
            | Self::IntentionRead(name)
            | Self::IntentionWrite(name) => Some(name),
            _ => None,
        }
    }
}

/// Decides on the accesses of one caller.
pub trait Authorizer: Send + Sync {
    /// True if the caller has this access.
    fn allows(&self, access: Access<'_>) -> bool;

    /// True if the caller may do everything, so that lists need no filtering. False is always a correct answer.
    fn allows_all(&self) -> bool {
        false
    }

    /// True if the caller may see every local node, so that lists need not ask for each. False is always a correct answer.
    fn reads_every_node(&self) -> bool {
        self.allows_all()
    }

    /// True if a rule for exactly the name of this access grants it, rather than a prefix or the default policy.
    fn has_exact_rule(&self, _access: Access<'_>) -> bool {
        false
    }

    /// The accessor id of the caller's token; `None` for the anonymous caller.
    fn accessor(&self) -> Option<GoStr>;

    /// True if the caller sees every service whose name begins so.
    fn allows_service_prefix(&self, _prefix: &GoStr) -> bool {
        self.allows(Access::ServiceReadAll)
    }

    /// True if the caller sees nodes or services of peers: it may change some service, or has the access `read_all`.
    fn allows_imported(&self, read_all: Access<'_>) -> bool {
        self.allows(Access::ServiceWriteAny) || self.allows(read_all)
    }

    /// Number that differs whenever the permissions of the caller's token do. `None`: unknown, so that no answer is cached.
    fn version(&self) -> Option<u64> {
        None
    }

    /// Like [`version`](Self::version), but a change of the token or its roles that is undone does not bring the earlier number back.
    /// A cache of another process's replies needs that, because it may not have seen the permissions in between.
    fn revision(&self) -> Option<u64> {
        self.version()
    }
}

struct DenyAll;

impl Authorizer for DenyAll {
    fn allows(&self, _: Access<'_>) -> bool {
        false
    }

    fn accessor(&self) -> Option<GoStr> {
        None
    }
}

/// Permissions of one caller.
#[derive(Clone, Default)]
pub struct Rights(Option<Arc<dyn Authorizer>>);

impl Rights {
    /// Creates permissions on which this authorizer decides.
    pub fn new(authorizer: Arc<dyn Authorizer>) -> Self {
        Self(Some(authorizer))
    }

    /// True if the caller has this access.
    pub fn allows(&self, access: Access<'_>) -> bool {
        proconsul_budget::spend(1);
        self.0.as_ref().is_none_or(|authorizer| authorizer.allows(access))
    }

    /// True if the caller may do everything, so that lists need no filtering.
    pub fn allows_all(&self) -> bool {
        self.0.as_ref().is_none_or(|authorizer| authorizer.allows_all())
    }

    /// True if ACLs are on and the caller has sent no token.
    pub fn is_anonymous(&self) -> bool {
        self.0.as_ref().is_some_and(|authorizer| authorizer.accessor().is_none())
    }

    /// Accessor id of the caller's token; `None` for the anonymous caller, and with ACLs off.
    pub fn accessor(&self) -> Option<GoStr> {
        self.0.as_ref()?.accessor()
    }

    /// Requires an access.
    ///
    /// # Errors
    /// The caller does not have it. Consul's text names the missing permission.
    pub fn demand(&self, access: Access<'_>) -> Result<(), Fault> {
        match &self.0 {
            Some(authorizer) if !authorizer.allows(access) => Err(denied(authorizer.accessor().as_ref(), access)),
            _ => Ok(()),
        }
    }

    /// True if the name of this access is in lower case, and a rule for exactly that name grants the access. No record in another spelling
    /// locks such a caller out.
    pub fn owns_lower_case(&self, access: Access<'_>) -> bool {
        access.subject().is_some_and(|name| crate::spellings::is_lower_case(name))
            && self.0.as_ref().is_some_and(|authorizer| authorizer.has_exact_rule(access))
    }

    /// The authorizer that decides; `None` if ACLs are off.
    pub fn authorizer(&self) -> Option<&Arc<dyn Authorizer>> {
        self.0.as_ref()
    }

    /// Permissions of a caller whose token was not resolved: none.
    pub fn none() -> Self {
        Self::new(Arc::new(DenyAll))
    }

    /// See [`Authorizer::reads_every_node`].
    pub fn reads_every_node(&self) -> bool {
        self.0.as_ref().is_none_or(|authorizer| authorizer.reads_every_node())
    }

    /// See [`Authorizer::allows_imported`].
    pub fn allows_imported(&self, read_all: Access<'_>) -> bool {
        self.0.as_ref().is_none_or(|authorizer| authorizer.allows_imported(read_all))
    }

    /// See [`Authorizer::version`].
    pub fn version(&self) -> Option<u64> {
        self.0
            .as_ref()
            .filter(|authorizer| !authorizer.allows_all())
            .map_or(Some(u64::MAX), |authorizer| authorizer.version())
    }

    /// See [`Authorizer::revision`].
    pub fn revision(&self) -> Option<u64> {
        self.0.as_ref().map_or(Some(u64::MAX), |authorizer| authorizer.revision())
    }

    /// Error for an access that the caller lacks.
    pub fn refusal(&self, access: Access<'_>) -> Fault {
        denied(self.accessor().as_ref(), access)
    }

    /// Removes items that the caller may not see. True if any were removed.
    pub fn filter<T>(&self, list: &mut Vec<T>, may_see: impl Fn(&Self, &T) -> bool) -> bool {
        if self.allows_all() {
            return false;
        }
        let before = list.len();
        list.retain(|item| may_see(self, item));
        list.len() != before
    }
}

impl fmt::Debug for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "Rights(..)" } else { "Rights(all)" })
    }
}

/// Error for a missing access. `accessor`: `None` for the anonymous token.
pub fn denied(accessor: Option<&GoStr>, access: Access<'_>) -> Fault {
    let accessor_id = accessor.map_or("anonymous".into(), GoStr::to_str_lossy);
    tracing::debug!(%accessor_id, permission = access.permission(), "an access is refused");
    let anonymous = accessor.is_none();
    let who = accessor.map_or_else(
        || "anonymous token".to_owned(),
        |accessor| format!("token with AccessorID '{}'", accessor.to_str_lossy()),
    );
    let mut text = format!("Permission denied: {who} lacks permission '{}'", access.permission());
    let subject = match access {
        Access::ServiceWriteAny => Some("any service".into()),
        Access::ServiceReadAll => Some("all services".into()),
        Access::NodeReadAll => Some("all nodes".into()),
        _ => access.subject().filter(|subject| !subject.is_empty()).map(|subject| subject.to_str_lossy()),
    };
    if let Some(subject) = subject {
        text.push_str(&format!(" on {}", proconsul_types::internal::GoQuoted(&subject)));
    }
    if anonymous {
        text.push_str(". The anonymous token is used implicitly when a request does not specify a token.");
    }
    Fault::answer(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Nobody(Option<GoStr>);

    impl Authorizer for Nobody {
        fn allows(&self, _: Access<'_>) -> bool {
            false
        }

        fn accessor(&self) -> Option<GoStr> {
            self.0.clone()
        }
    }

    /// Expected texts are recorded: golden group `acl`.
    #[test]
    fn a_refusal_names_the_missing_permission() {
        let key = GoStr::from("am/1");
        let anonymous = Rights::new(Arc::new(Nobody(None)));
        let told = |rights: &Rights, access| rights.demand(access).expect_err("nobody may").to_string();
        assert_eq!(
            told(&anonymous, Access::KeyRead(&key)),
            "Permission denied: anonymous token lacks permission 'key:read' on \"am/1\". \
             The anonymous token is used implicitly when a request does not specify a token."
        );
        assert_eq!(
            told(&anonymous, Access::ServiceWriteAny),
            "Permission denied: anonymous token lacks permission 'service:write' on \"any service\". \
             The anonymous token is used implicitly when a request does not specify a token."
        );
        let known = Rights::new(Arc::new(Nobody(Some("1-2".into()))));
        assert_eq!(
            told(&known, Access::OperatorRead),
            "Permission denied: token with AccessorID '1-2' lacks permission 'operator:read'"
        );
    }

    #[test]
    fn a_list_is_filtered_and_says_so() {
        let nobody = Rights::new(Arc::new(Nobody(None)));
        let mut list = vec![1, 2];
        assert!(nobody.filter(&mut list, |_, item| *item == 2));
        assert_eq!(list, [2]);
        assert!(!nobody.filter(&mut list, |_, item| *item == 2), "nothing was left out");
        assert!(!Rights::default().filter(&mut list, |_, _| false), "all is allowed, and nobody is asked");
    }
}

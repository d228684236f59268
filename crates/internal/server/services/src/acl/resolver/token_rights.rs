//! Permissions of one token: its rules, then the default policy.
use std::sync::Arc;

use proconsul_acl::{Decision, Level, Question, Resource, Scope};
use proconsul_msgpack::GoStr;

use super::{compiled::Rules, dry_run::DryRun};
use crate::{Access, Authorizer};

/// Answer to an access that no rule covers.
#[derive(Clone)]
pub(super) enum Fallback {
    Deny,
    Allow,
    /// As `Allow`, with a report.
    DryRun(Arc<DryRun>),
    /// As `Allow`, and ACLs may be managed too.
    Manage,
}

pub(super) struct TokenRights {
    /// `None`: the anonymous token.
    pub(super) accessor: Option<GoStr>,
    pub(super) rules: Arc<Rules>,
    pub(super) fallback: Fallback,
    /// Hash of the indexes at which the token and its roles were last written.
    pub(super) links_revision: u64,
}

impl TokenRights {
    fn answer(&self, question: Question<'_>, access: Access<'_>) -> bool {
        if self.allows_all() {
            return true;
        }
        match (self.rules.set.decide(question), &self.fallback) {
            (Decision::Allow(_), _) => true,
            (Decision::Default, Fallback::Allow) => question.follows_default(),
            (Decision::Default, Fallback::DryRun(dry_run)) if question.follows_default() => {
                dry_run.report(self.accessor.as_ref(), access);
                true
            }
            _ => false,
        }
    }
}

impl Authorizer for TokenRights {
    fn allows(&self, access: Access<'_>) -> bool {
        match access {
            Access::NodeRead(_) if self.rules.reads_nodes => true,
            Access::ServiceRead(_) if self.rules.reads_services => true,
            _ => self.answer(question(access), access),
        }
    }

    fn allows_all(&self) -> bool {
        self.rules.is_management || matches!(self.fallback, Fallback::Manage)
    }

    fn reads_every_node(&self) -> bool {
        // A dry run reports each node that only its fallback allows.
        self.rules.reads_nodes
            || self.allows_all()
            || (matches!(self.fallback, Fallback::Allow) && self.allows(Access::NodeReadAll))
    }

    fn has_exact_rule(&self, access: Access<'_>) -> bool {
        matches!(self.rules.set.decide(question(access)), Decision::Allow(rule) if !rule.is_prefix)
    }

    fn accessor(&self) -> Option<GoStr> {
        self.accessor.clone()
    }

    fn allows_service_prefix(&self, prefix: &GoStr) -> bool {
        let access = Access::ServiceRead(prefix);
        self.answer(Question { scope: Scope::Prefix(prefix), ..question(access) }, access)
    }

    fn allows_imported(&self, read_all: Access<'_>) -> bool {
        // The default policy does not count for the first part.
        matches!(self.rules.set.decide(question(Access::ServiceWriteAny)), Decision::Allow(_)) || self.allows(read_all)
    }

    fn version(&self) -> Option<u64> {
        Some(self.rules.version)
    }

    fn revision(&self) -> Option<u64> {
        Some(self.rules.version ^ self.links_revision)
    }
}

fn question(access: Access<'_>) -> Question<'_> {
    use Access::*;
    use Level::{List, Read, Write};
    let (resource, level) = match access {
        KeyRead(_) => (Resource::Key, Read),
        KeyList(_) => (Resource::Key, List),
        KeyWrite(_) | KeyWritePrefix(_) => (Resource::Key, Write),
        NodeRead(_) | NodeReadAll => (Resource::Node, Read),
        NodeWrite(_) => (Resource::Node, Write),
        ServiceRead(_) | ServiceReadAll => (Resource::Service, Read),
        ServiceWrite(_) | ServiceWriteAny => (Resource::Service, Write),
        SessionRead(_) => (Resource::Session, Read),
        SessionWrite(_) => (Resource::Session, Write),
        PreparedQueryRead(_) => (Resource::Query, Read),
        PreparedQueryWrite(_) => (Resource::Query, Write),
        EventRead(_) => (Resource::Event, Read),
        EventWrite(_) => (Resource::Event, Write),
        AgentRead(_) => (Resource::Agent, Read),
        AgentWrite(_) => (Resource::Agent, Write),
        KeyringRead => (Resource::Keyring, Read),
        KeyringWrite => (Resource::Keyring, Write),
        OperatorRead => (Resource::Operator, Read),
        OperatorWrite => (Resource::Operator, Write),
        AclRead => (Resource::Acl, Read),
        AclWrite | Snapshot => (Resource::Acl, Write),
        MeshRead => (Resource::Mesh, Read),
        MeshWrite => (Resource::Mesh, Write),
        PeeringRead => (Resource::Peering, Read),
        PeeringWrite => (Resource::Peering, Write),
        IntentionRead(_) => (Resource::Intention, Read),
        IntentionWrite(_) => (Resource::Intention, Write),
    };
    let scope = match access {
        KeyWritePrefix(prefix) => Scope::Prefix(prefix),
        ServiceWriteAny => Scope::Any,
        _ => access.subject().map_or(Scope::Prefix(b""), |name| Scope::Name(name)),
    };
    Question { resource, level, scope }
}

//! A token with its roles and policies.
use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};

use proconsul_acl::{Policy, RulesError, Template};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    List,
    acl::{AclLink, AclPolicy, AclRole, AclToken},
};

/// A token with the records that it links to. Links to deleted ones are left out.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The token.
    pub token: Arc<AclToken>,
    /// Its roles.
    pub roles: Vec<Arc<AclRole>>,
    /// Its policies and the policies of its roles, as far as they hold in the datacenter, by id.
    pub policies: Vec<Arc<AclPolicy>>,
}

/// Origin of rules.
#[derive(Clone, Debug)]
pub enum Source {
    /// A policy. Its versions are told apart by their addresses.
    Stored(Arc<AclPolicy>),
    /// A templated policy, service identity or node identity, with its name.
    Templated(&'static Template, GoStr),
}

impl Identity {
    /// Follows a token's links. `role` and `policy` find a record by its id.
    pub fn gather(
        token: Arc<AclToken>,
        datacenter: &GoStr,
        role: impl FnMut(&GoStr) -> Option<Arc<AclRole>>,
        policy: impl FnMut(&GoStr) -> Option<Arc<AclPolicy>>,
    ) -> Self {
        let roles: Vec<_> = ids(&token.roles).filter_map(role).collect();
        let holds = |policy: &Arc<AclPolicy>| covers(policy.datacenters.as_deref().unwrap_or_default(), datacenter);
        let policies = Self::policy_ids(&token, &roles).iter().filter_map(policy).filter(holds).collect();
        Self { token, roles, policies }
    }

    /// Ids of the policies that a token and its roles link to, sorted, each once.
    pub fn policy_ids(token: &AclToken, roles: &[Arc<AclRole>]) -> Vec<GoStr> {
        let mut all: Vec<_> =
            ids(&token.policies).chain(roles.iter().flat_map(|role| ids(&role.policies))).cloned().collect();
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Returns a hash of the indexes at which the token and its roles were last written.
    pub(super) fn links_revision(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.token.raft_index.modify_index.hash(&mut hasher);
        self.roles.iter().for_each(|role| role.raft_index.modify_index.hash(&mut hasher));
        hasher.finish()
    }

    /// Lists the origins of all rules that hold in a datacenter.
    pub fn sources(&self, datacenter: &GoStr) -> Vec<Source> {
        let Self { token, roles, policies } = self;
        let mut sources: Vec<_> = policies.iter().cloned().map(Source::Stored).collect();
        let mut services: BTreeMap<&GoStr, Vec<GoStr>> = BTreeMap::new();
        let mut templated = BTreeMap::new();
        let of_roles =
            roles.iter().map(|role| (&role.service_identities, &role.node_identities, &role.templated_policies));
        let own = (&token.service_identities, &token.node_identities, &token.templated_policies);
        for (its_services, its_nodes, its_templated) in [own].into_iter().chain(of_roles) {
            // As in Consul, the datacenters of a repeated service are joined, and of a repeated template the first counts.
            for service in its_services.iter().flatten() {
                services
                    .entry(&service.service_name)
                    .or_default()
                    .extend(service.datacenters.iter().flatten().cloned());
            }
            for one in its_templated.iter().flatten() {
                let Some(template) = Template::named(&one.template_name) else { continue };
                let variables = one.template_variables.as_ref().filter(|_| template.takes_name);
                let name = variables.map(|variables| variables.name.clone()).unwrap_or_default();
                let holds = covers(one.datacenters.as_deref().unwrap_or_default(), datacenter);
                templated
                    .entry((template.name, name.clone()))
                    .or_insert(holds.then_some(Source::Templated(template, name)));
            }
            let nodes = its_nodes.iter().flatten().filter(|node| node.datacenter == *datacenter);
            sources.extend(nodes.map(|node| Source::Templated(&Template::NODE, node.node_name.clone())));
        }
        services.retain(|_, datacenters| covers(datacenters, datacenter));
        sources.extend(services.into_keys().map(|name| Source::Templated(&Template::SERVICE, name.clone())));
        sources.extend(templated.into_values().flatten());
        sources
    }
}

impl Source {
    /// Compiles its rules.
    ///
    /// # Errors
    /// The stored rules are malformed.
    pub fn compile(&self) -> Result<Policy, RulesError> {
        match self {
            Self::Stored(policy) => Policy::parse_stored(&policy.rules),
            Self::Templated(template, name) => Ok(template.policy(&name.to_str_lossy())),
        }
    }

    /// Name of the policy or template.
    pub fn name(&self) -> GoStr {
        match self {
            Self::Stored(policy) => policy.name.clone(),
            Self::Templated(template, _) => template.name.into(),
        }
    }
}

impl PartialEq for Source {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Stored(one), Self::Stored(other)) => Arc::ptr_eq(one, other),
            (Self::Templated(one, name), Self::Templated(other, other_name)) => {
                one.id == other.id && name == other_name
            }
            _ => false,
        }
    }
}

impl Eq for Source {}

/// Each version of a policy has another hash.
impl Hash for Source {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            Self::Stored(policy) => (&policy.id, policy.raft_index.modify_index, &policy.hash).hash(state),
            Self::Templated(template, name) => (template.id, name).hash(state),
        }
    }
}

pub(super) fn ids(links: &List<AclLink>) -> impl Iterator<Item = &GoStr> {
    links.iter().flatten().map(|link| &link.id)
}

/// True if a list of datacenters is empty, or has this one.
fn covers(datacenters: &[GoStr], datacenter: &GoStr) -> bool {
    datacenters.is_empty() || datacenters.contains(datacenter)
}

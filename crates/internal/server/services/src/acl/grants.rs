//! Validates and normalizes the *grants* of a token or a role: its links to policies and roles, its identities, and its templated
//! policies.
pub(super) mod size; // limit on the rules that one token or role has

use std::{
    collections::{HashMap, HashSet},
    hash::Hash,
};

use proconsul_acl::Template;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
pub(crate) use proconsul_state::acl::check_variables;
use proconsul_state::{
    Tables, WatchSet,
    acl::{role_hash, token_hash},
};
use proconsul_structs::{
    List,
    acl::{AclLink, AclNodeIdentity, AclPolicy, AclRole, AclServiceIdentity, AclTemplatedPolicy, AclToken},
};

use super::{
    names::{is_identity_name, quoted},
    stored::Named,
};
use crate::{
    call::faults::{because, require},
    methods::go_list::nil_if_empty,
};

const INVALID_NAME: &str = "has an invalid name. Only lowercase alphanumeric characters, '-' and '_' are allowed";

/// Record that has the grants.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Holder {
    GlobalToken,
    LocalToken,
    Role,
}

/// Checks the grants of a token, removes duplicates, and sets its hash.
pub(super) fn complete_token(at: &Tables, token: &mut AclToken) -> Result<(), Fault> {
    let holder = if token.local { Holder::LocalToken } else { Holder::GlobalToken };
    holder.links::<AclRole>(at, &mut token.roles)?;
    holder.links::<AclPolicy>(at, &mut token.policies)?;
    holder.services(&mut token.service_identities)?;
    holder.nodes(&mut token.node_identities)?;
    // Unlike its other empty lists, this one does not become nil.
    if token.templated_policies.as_ref().is_some_and(|policies| !policies.is_empty()) {
        holder.templated(&mut token.templated_policies)?;
    }
    size::check_token(at, token)?;
    token.hash = Some(token_hash(token));
    Ok(())
}

/// Checks the grants of a role, removes duplicates, and sets its hash.
pub(super) fn complete_role(at: &Tables, role: &mut AclRole) -> Result<(), Fault> {
    Holder::Role.links::<AclPolicy>(at, &mut role.policies)?;
    Holder::Role.services(&mut role.service_identities)?;
    Holder::Role.nodes(&mut role.node_identities)?;
    Holder::Role.templated(&mut role.templated_policies)?;
    size::check_role(at, role)?;
    role.hash = Some(role_hash(role));
    Ok(())
}

impl Holder {
    /// Turns links by name into links by id. The ids of a role are left to the store to check.
    fn links<R: Named>(self, at: &Tables, links: &mut List<AclLink>) -> Result<(), Fault> {
        let missing = |by, value: &[u8]| Fault::answer(format!("No such ACL {} with {by} {}", R::NOUN, quoted(value)));
        for AclLink { id, name } in links.iter_mut().flatten() {
            if id.is_empty() {
                id.set_text(
                    R::named(at, name, &mut WatchSet::off()).ok_or_else(|| missing("name", name))?.id().clone(),
                );
            } else if self != Self::Role {
                let failed =
                    |cause| Fault::answer(format!("Error looking up {} for ID: {}: {cause}", R::NOUN, quoted(id)));
                R::by_id(at, id).map_err(failed)?.ok_or_else(|| missing("ID", id))?;
            }
            *name = GoStr::EMPTY;
        }
        keep_first(links, |link| link.id.clone());
        Ok(())
    }

    fn services(self, identities: &mut List<AclServiceIdentity>) -> Result<(), Fault> {
        for AclServiceIdentity { service_name: name, datacenters } in identities.iter().flatten() {
            self.require_field(name, "Service identity", "service name")?;
            require!(
                self != Self::LocalToken || datacenters.as_ref().is_none_or(Vec::is_empty),
                "Service identity {} cannot specify a list of datacenters on a local token",
                quoted(name)
            );
            require!(is_identity_name(name), "Service identity {} {INVALID_NAME}", quoted(name));
        }
        *identities = Some(merged(identities.as_deref().unwrap_or_default()));
        Ok(())
    }

    fn nodes(self, identities: &mut List<AclNodeIdentity>) -> Result<(), Fault> {
        for identity in identities.iter().flatten() {
            self.require_field(&identity.node_name, "Node identity", "node name")?;
            self.require_field(&identity.datacenter, "Node identity", "datacenter")?;
            require!(is_identity_name(&identity.node_name), "Node identity {INVALID_NAME}");
        }
        keep_first(identities, |identity| (identity.node_name.clone(), identity.datacenter.clone()));
        Ok(())
    }

    fn templated(self, policies: &mut List<AclTemplatedPolicy>) -> Result<(), Fault> {
        for policy in policies.iter_mut().flatten() {
            let template = self.template_of(policy)?;
            if self != Self::Role {
                policy.datacenters.take_if(|datacenters| datacenters.is_empty());
            }
            if self != Self::Role || policy.template_id.is_empty() {
                policy.template_id = template.id.into();
            }
        }
        keep_first(policies, |policy| {
            let takes_name = Template::named(&policy.template_name).is_some_and(|template| template.takes_name);
            let variables = policy.template_variables.as_ref().filter(|_| takes_name);
            (policy.template_name.clone(), variables.map(|variables| variables.name.clone()))
        });
        Ok(())
    }

    fn template_of(self, policy: &AclTemplatedPolicy) -> Result<&'static Template, Fault> {
        let name = &policy.template_name;
        self.require_field(name, "templated policy", "template name")?;
        let template = Template::named(name).ok_or_else(|| match self {
            Self::Role => {
                Fault::answer(format!("templated policy with an invalid templated name: {name} for this role"))
            }
            _ => Fault::answer(format!("no such ACL templated policy with Name {}", quoted(name))),
        })?;
        check_variables(template, policy.template_variables.as_ref()).map_err(|cause| match self {
            Self::Role => because("encountered role with invalid templated policy")(cause),
            _ => because(format!("validation error for templated policy {}", quoted(name)))(cause),
        })?;
        Ok(template)
    }

    fn require_field(self, value: &GoStr, of: &str, field: &str) -> Result<(), Fault> {
        let holder = if self == Self::Role { "role" } else { "token" };
        require!(!value.is_empty(), "{of} is missing the {field} field on this {holder}");
        Ok(())
    }
}

/// One identity for each service, with the sorted datacenters of all that name it.
fn merged(identities: &[AclServiceIdentity]) -> Vec<AclServiceIdentity> {
    let mut lists = HashMap::<_, Vec<_>>::new();
    for identity in identities {
        lists.entry(identity.service_name.as_bytes()).or_default().extend(identity.datacenters.as_deref());
    }
    let first_of_its_name = |identity: &AclServiceIdentity| {
        let lists = lists.remove(identity.service_name.as_bytes())?;
        let mut datacenters = lists.concat();
        datacenters.sort_unstable();
        if lists.len() > 1 {
            datacenters.dedup();
        }
        Some(AclServiceIdentity { service_name: identity.service_name.clone(), datacenters: nil_if_empty(datacenters) })
    };
    identities.iter().filter_map(first_of_its_name).collect()
}

/// Keeps the first item of each key. An empty list becomes nil.
pub(super) fn keep_first<T, Key: Eq + Hash>(list: &mut List<T>, key: impl Fn(&T) -> Key) {
    let mut seen = HashSet::new();
    *list = nil_if_empty(list.take().into_iter().flatten().filter(|item| seen.insert(key(item))));
}

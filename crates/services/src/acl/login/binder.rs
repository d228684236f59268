//! From a verified identity to the grants of its token.
use proconsul_acl::Template;
use proconsul_login::{Identity, interpolation::interpolate};
use proconsul_msgpack::GoStr;
use proconsul_state::{Snapshot, WatchSet, entry_rules::quoted};
use proconsul_structs::{
    List,
    acl::{
        AclBindingRule, AclLink, AclNodeIdentity, AclServiceIdentity, AclTemplatedPolicy, AclTemplatedPolicyVariables,
        AclToken, BindType,
    },
};

use super::binding_rules;
use crate::acl::{grants, names};

/// Grant of one rule, by name.
enum Binding {
    Service(GoStr),
    Node(GoStr),
    Role(GoStr),
    Policy(GoStr),
    Templated(AclTemplatedPolicy),
}

/// Checks a rule before it is stored, on the placeholder of its auth method.
pub(super) fn check(rule: &AclBindingRule, placeholder: &Identity) -> Result<(), String> {
    if !rule.selector.is_empty() {
        placeholder
            .satisfies(&rule.selector)
            .map_err(|error| format!("invalid Binding Rule: Selector is invalid: {error}"))?;
    }
    let bind_type = GoStr::from(&rule.bind_type);
    for (field, value) in [("BindType", &bind_type), ("BindName", &rule.bind_name)] {
        if value.is_empty() {
            return Err(format!("Invalid Binding Rule: no {field} is set"));
        }
    }
    if rule.bind_vars.is_some() && rule.bind_type != BindType::TemplatedPolicy {
        return Err("invalid Binding Rule: BindVars cannot be set when bind type is not templated-policy.".into());
    }
    let fault = match binding(rule, placeholder, |name| names::check_policy_name(name).is_ok()) {
        Ok(Some(_)) => return Ok(()),
        Ok(None) => format!("invalid Binding Rule: unknown BindType {}", quoted(&bind_type)),
        Err(error) => format!("failed to validate bindType {}: {error}", quoted(&bind_type)),
    };
    Err(format!("Invalid Binding Rule: invalid BindName or BindVars: {fault}"))
}

/// Makes a token that has only the grants of the method's matching rules; `None` if there are none. A role or policy that does
/// not exist is left out.
pub(super) fn bind(
    at: &Snapshot,
    datacenter: &GoStr,
    method: &GoStr,
    identity: &Identity,
) -> Result<Option<AclToken>, String> {
    let (mut token, unwatched) = (AclToken::default(), &mut WatchSet::off());
    let link = |id: &GoStr| AclLink { id: id.clone(), name: GoStr::EMPTY };
    let (_, rules) = binding_rules::of_method(at, method, unwatched);
    for rule in
        rules.iter().filter(|rule| rule.selector.is_empty() || identity.satisfies(&rule.selector).unwrap_or(false))
    {
        // At a login, Consul takes no slash in a policy's name.
        match binding(rule, identity, names::is_role_name)? {
            Some(Binding::Service(service_name)) => {
                add(&mut token.service_identities, Some(AclServiceIdentity { service_name, datacenters: None }));
            }
            Some(Binding::Node(node_name)) => {
                add(&mut token.node_identities, Some(AclNodeIdentity { node_name, datacenter: datacenter.clone() }));
            }
            Some(Binding::Role(name)) => {
                add(&mut token.roles, at.role_by_name(&name, unwatched).1.map(|role| link(&role.id)))
            }
            Some(Binding::Policy(name)) => {
                add(&mut token.policies, at.policy_by_name(&name, unwatched).1.map(|policy| link(&policy.id)));
            }
            Some(Binding::Templated(policy)) => add(&mut token.templated_policies, Some(policy)),
            None => {}
        }
    }
    Ok((token != AclToken::default()).then_some(token))
}

fn add<T>(list: &mut List<T>, item: Option<T>) {
    if let Some(item) = item {
        list.get_or_insert_default().push(item);
    }
}

/// Fills in a rule's names; `None` for an unknown bind type.
fn binding(
    rule: &AclBindingRule,
    identity: &Identity,
    is_policy_name: fn(&[u8]) -> bool,
) -> Result<Option<Binding>, String> {
    let name =
        |is_valid: fn(&[u8]) -> bool| match interpolate(&rule.bind_name.to_str_lossy(), identity).map(GoStr::from) {
            Ok(name) if is_valid(&name) => Ok(name),
            Ok(name) => Err(format!("invalid bind name: {}", quoted(&name))),
            Err(error) => Err(format!("error interpreting template: {error}")),
        };
    Ok(Some(match rule.bind_type {
        BindType::Service => Binding::Service(name(names::is_identity_name)?),
        BindType::Node => Binding::Node(name(names::is_identity_name)?),
        BindType::Role => Binding::Role(name(names::is_role_name)?),
        BindType::Policy => Binding::Policy(name(is_policy_name)?),
        BindType::TemplatedPolicy => Binding::Templated(templated(rule, identity)?),
        BindType::Unknown(_) => return Ok(None),
    }))
}

fn templated(rule: &AclBindingRule, identity: &Identity) -> Result<AclTemplatedPolicy, String> {
    let template_name = rule.bind_name.clone();
    let template = Template::named(&template_name).ok_or_else(|| {
        format!("Bind name for templated-policy bind type does not match existing template name: {template_name}")
    })?;
    let name =
        rule.bind_vars.as_ref().map(|variables| interpolate(&variables.name.to_str_lossy(), identity)).transpose();
    let name = name.map_err(|error| format!("failed to interpret templated policy variables: {error}"))?;
    let template_variables = name.map(|name| AclTemplatedPolicyVariables { name: name.into() });
    grants::check_variables(template, template_variables.as_ref())
        .map_err(|error| format!("templated policy failed validation: {error}"))?;
    Ok(AclTemplatedPolicy { template_id: template.id.into(), template_name, template_variables, datacenters: None })
}

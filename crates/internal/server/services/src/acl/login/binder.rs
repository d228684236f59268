//! From a verified identity to the grants of its token.
use proconsul_acl::Template;
use proconsul_bexpr::Evaluation;
use proconsul_login::{
    Identity,
    interpolation::{MeteredScope, Scope, interpolate},
};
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

/// Length of a new rule's `BindName`, and of its variable, in bytes, at most. The names that they make have at most 256.
const BIND_NAME_BYTES_MAX: usize = 4096;
/// Size of all binding rules of one auth method in bytes, at most. Each login parses all these rules.
const METHOD_RULES_BYTES_MAX: usize = 2 << 20;
/// Bytes that count for a rule besides its texts.
const RULE_BYTES: usize = 64;

/// Grant of one rule, by name.
enum Binding {
    Service(GoStr),
    Node(GoStr),
    Role(GoStr),
    Policy(GoStr),
    Templated(AclTemplatedPolicy),
}

/// Checks the size of a rule before it is stored, and the total size of its auth method's rules if they grow.
pub(super) fn check_size(at: &Snapshot, rule: &AclBindingRule) -> Result<(), String> {
    let variable = |rule: &AclBindingRule| rule.bind_vars.as_ref().map_or(0, |variables| variables.name.len());
    if rule.bind_name.len().max(variable(rule)) > BIND_NAME_BYTES_MAX {
        return Err(format!(
            "invalid Binding Rule: BindName or BindVars is longer than {BIND_NAME_BYTES_MAX} bytes; shorten it"
        ));
    }
    let size = |rule: &AclBindingRule| RULE_BYTES + rule.selector.len() + rule.bind_name.len() + variable(rule);
    let replaced = at.record::<AclBindingRule>(&[&rule.id], &mut WatchSet::off()).1.map_or(0, |old| size(&old));
    let growth = size(rule).saturating_sub(replaced);
    let stored: usize = at.binding_rules_of(&rule.auth_method, &mut WatchSet::off()).1.iter().map(|it| size(it)).sum();
    if growth > 0 && stored + growth > METHOD_RULES_BYTES_MAX {
        return Err(format!(
            "invalid Binding Rule: the rules of auth method {} would exceed {METHOD_RULES_BYTES_MAX} bytes together; combine \
             rules by variables in BindName, or use another auth method",
            quoted(&rule.auth_method)
        ));
    }
    Ok(())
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
    let (mut evaluation, variables) = (Evaluation::new(), MeteredScope::new(identity));
    for rule in &rules {
        let undecided = |cause| format!("cannot evaluate binding rule {}: {cause}", rule.id);
        if !rule.selector.is_empty()
            && !identity.satisfies_stored(&rule.selector, &mut evaluation).map_err(undecided)?
        {
            continue;
        }
        // At a login, Consul takes no slash in a policy's name.
        let bound = binding(rule, &variables, names::is_role_name)?;
        variables.check().map_err(|error| undecided(error.to_string()))?;
        match bound {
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
    identity: &impl Scope,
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

fn templated(rule: &AclBindingRule, identity: &impl Scope) -> Result<AclTemplatedPolicy, String> {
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

#[cfg(test)]
mod tests {
    use proconsul_state::{Entry, Store};
    use proconsul_structs::acl::{AclAuthMethod, AclAuthMethodBatchSetRequest, AclBindingRuleBatchSetRequest};

    use super::*;

    fn rule(id: &str, method: &str, selector_bytes: usize) -> AclBindingRule {
        let selector = "x".repeat(selector_bytes).into();
        AclBindingRule { id: id.into(), auth_method: method.into(), selector, ..Default::default() }
    }

    #[test]
    fn the_rules_of_an_auth_method_cannot_grow_beyond_their_limit() {
        const FIRST: &str = "0a000000-0000-0000-0000-000000000001";
        const SECOND: &str = "0a000000-0000-0000-0000-000000000002";
        let (store, most) = (Store::new(), METHOD_RULES_BYTES_MAX - RULE_BYTES);
        let method =
            AclAuthMethod { name: "full".into(), method_type: GoStr::from("jwt").into(), ..Default::default() };
        let methods = AclAuthMethodBatchSetRequest { auth_methods: Some(vec![method.into()]) };
        let rules = AclBindingRuleBatchSetRequest { binding_rules: Some(vec![rule(FIRST, "full", most).into()]) };
        store.apply_all([(1, &Entry::AclAuthMethodSet(methods.into())), (2, &Entry::AclBindingRuleSet(rules.into()))]);
        let is_accepted = |rule| check_size(&store.snapshot(), &rule).is_ok();
        assert!(!is_accepted(rule(SECOND, "full", 0)));
        assert!(!is_accepted(rule(FIRST, "full", most + 1)));
        assert!(is_accepted(rule(FIRST, "full", most)));
        assert!(is_accepted(rule(SECOND, "other", most)));
        let bind_name = "n".repeat(BIND_NAME_BYTES_MAX + 1).into();
        assert!(!is_accepted(AclBindingRule { bind_name, ..rule(SECOND, "other", 0) }));
    }
}

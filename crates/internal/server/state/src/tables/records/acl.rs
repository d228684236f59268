//! Tokens, policies, roles, binding rules and auth methods.
//!
//! Source: `acl.go`. Rules of policies are not parsed here: the endpoint refuses invalid ones.

mod lookups; // secondary indexes
mod read; // reads by secret, name or link

use std::sync::Arc;

use proconsul_acl::Template;
use proconsul_msgpack::GoStr;
use proconsul_structs::List;
use proconsul_structs::acl::{
    AclAuthMethod, AclAuthMethodBatchDeleteRequest, AclAuthMethodBatchSetRequest, AclBindingRule,
    AclBindingRuleBatchDeleteRequest, AclBindingRuleBatchSetRequest, AclLink, AclNodeIdentity, AclPolicy,
    AclPolicyBatchDeleteRequest, AclPolicyBatchSetRequest, AclRole, AclRoleBatchDeleteRequest, AclRoleBatchSetRequest,
    AclServiceIdentity, AclToken, AclTokenBatchDeleteRequest, AclTokenBatchSetRequest, AclTokenBootstrapRequest,
    TokenLocality,
};
use proconsul_types::{WireText, internal::GoQuoted};

use self::lookups::Indexed;
pub(super) use self::lookups::Lookups;
pub use self::lookups::TokenLink;
use super::{ACL_BOOTSTRAP_INDEX, BadKey, Record, key, refused};
use crate::acl::{ANONYMOUS_ACCESSOR, BuiltinPolicy, check_variables, token_hash};
use crate::ids::{check_field_id, check_id};
use crate::tables::transaction::Transaction;
use crate::{Outcome, Tables, WatchSet, fold};

/// Conditions for storing tokens, besides that they are complete.
#[derive(Clone, Copy, Default)]
struct TokenOptions {
    /// Store a token only if the stored one has the modify index that the request gives.
    cas: bool,
    allow_missing_links: bool,
    prohibit_unprivileged: bool,
    from_replication: bool,
}

impl Transaction<'_> {
    pub(super) fn bootstrap_acl(&mut self, request: &AclTokenBootstrapRequest) -> Result<Outcome, WireText> {
        match self.tables.indexes.named(ACL_BOOTSTRAP_INDEX) {
            0 => {}
            _ if request.reset_index == 0 => return Err(WireText::ACL_BOOTSTRAP_NOT_ALLOWED),
            at if request.reset_index != at => return Err(WireText::ACL_BOOTSTRAP_WRONG_INDEX),
            _ => {}
        }
        self.set_token(request.token.clone(), TokenOptions::default())
            .map_err(|cause| refused(format!("failed inserting bootstrap token: {cause}")))?;
        self.tables.indexes.set(ACL_BOOTSTRAP_INDEX.as_bytes(), self.index);
        Ok(Outcome::Nothing)
    }

    pub(super) fn set_tokens(&mut self, request: &AclTokenBatchSetRequest) -> Result<Outcome, WireText> {
        let options = TokenOptions {
            cas: request.cas,
            allow_missing_links: request.allow_missing_links,
            prohibit_unprivileged: request.prohibit_unprivileged,
            from_replication: request.from_replication,
        };
        for token in request.tokens.iter().flatten() {
            self.set_token((**token).clone(), options)?;
        }
        Ok(Outcome::Nothing)
    }

    fn set_token(&mut self, mut token: AclToken, options: TokenOptions) -> Result<(), WireText> {
        if token.secret_id.reveal().is_empty() {
            return Err(refused("Missing ACL Token SecretID"));
        }
        if token.accessor_id.is_empty() {
            return Err(refused("Missing ACL Token AccessorID"));
        }
        if options.from_replication && token.local {
            return Err(refused("Cannot replicate local tokens"));
        }
        check_id(&token.accessor_id).map_err(|cause| refused(format!("failed token lookup: {cause}")))?;
        let old = self.with_id::<AclToken>(&token.accessor_id);
        let held = old.as_ref().map_or(0, |old| old.raft_index.modify_index);
        if options.cas && token.raft_index.modify_index != held {
            return Ok(());
        }
        let policies = self.name_policies(&mut token.policies, "Token", options.allow_missing_links)?;
        let roles = self.name_roles(&mut token.roles, options.allow_missing_links)?;
        if !token.auth_method.is_empty()
            && !options.from_replication
            && !matches!(self.stored::<AclAuthMethod>(&[&token.auth_method]), Ok(Some(_)))
        {
            return Err(refused(format!("No such auth method with Name: {}", token.auth_method)));
        }
        check_identities(&token.service_identities, &token.node_identities, "Token")?;
        let has = |count: usize| count != 0;
        let privileged = has(policies)
            || has(roles)
            || has(token.service_identities.iter().flatten().count())
            || has(token.node_identities.iter().flatten().count())
            || has(token.templated_policies.iter().flatten().count());
        if options.prohibit_unprivileged && !privileged {
            return Err(refused("Token has no privileges"));
        }
        if let Some(old) = &old {
            if token.accessor_id != old.accessor_id {
                return Err(refused("The ACL Token AccessorID field is immutable"));
            }
            if token.secret_id != old.secret_id {
                return Err(refused("The ACL Token SecretID field is immutable"));
            }
        }
        // The secret is the primary key of Consul's table: another token with the same one is replaced.
        if let (None, Some(other)) = (old, self.tables.records.acl.with_secret(token.secret_id.reveal()).cloned()) {
            self.remove_indexed(&*other);
        }
        self.store_indexed(hashed(token)).map_err(|cause| refused(format!("failed inserting acl token: {cause}")))
    }

    pub(super) fn delete_tokens(&mut self, request: &AclTokenBatchDeleteRequest) -> Result<Outcome, WireText> {
        for id in request.token_ids.iter().flatten() {
            check_id(id).map_err(lookup_failed("token"))?;
            let Some(token) = self.with_id::<AclToken>(id) else { continue };
            if token.accessor_id == ANONYMOUS_ACCESSOR {
                return Err(refused("Deletion of the builtin anonymous token is not permitted"));
            }
            self.remove_indexed(&*token);
        }
        Ok(Outcome::Nothing)
    }

    pub(super) fn set_policies(&mut self, request: &AclPolicyBatchSetRequest) -> Result<Outcome, WireText> {
        for policy in request.policies.iter().flatten() {
            self.set_policy(policy)?;
        }
        Ok(Outcome::Nothing)
    }

    fn set_policy(&mut self, policy: &AclPolicy) -> Result<(), WireText> {
        if policy.id.is_empty() {
            return Err(refused("Missing ACL Policy ID"));
        }
        if policy.name.is_empty() {
            return Err(refused("Missing ACL Policy Name"));
        }
        check_field_id(&policy.id)?;
        if let (Some(builtin), Some(_)) = (BuiltinPolicy::with_id(&policy.id), self.with_id::<AclPolicy>(&policy.id)) {
            let name = builtin.name;
            if policy.rules != builtin.record().rules {
                return Err(refused(format!("Changing the Rules for the builtin {name} policy is not permitted")));
            }
            if policy.datacenters.iter().flatten().next().is_some() {
                return Err(refused(format!("Changing the Datacenters of the builtin {name} policy is not permitted")));
            }
        }
        if self.tables.records.acl.policies.get(&fold::fold(&policy.name)).is_some_and(|other| other.id != policy.id) {
            let name = policy.name.to_str_lossy();
            return Err(refused(format!("A policy with name {} already exists", GoQuoted(&name))));
        }
        self.store_indexed(policy.clone()).map_err(|cause| refused(format!("failed inserting acl policy: {cause}")))
    }

    pub(super) fn delete_policies(&mut self, request: &AclPolicyBatchDeleteRequest) -> Result<Outcome, WireText> {
        for id in request.policy_ids.iter().flatten() {
            check_field_id(id).map_err(lookup_failed("policy"))?;
            let Some(policy) = self.with_id::<AclPolicy>(id) else { continue };
            if let Some(BuiltinPolicy { name, .. }) = BuiltinPolicy::with_id(&policy.id) {
                return Err(refused(format!("Deletion of the builtin {name} policy is not permitted")));
            }
            self.remove_indexed(&*policy);
        }
        Ok(Outcome::Nothing)
    }

    pub(super) fn set_roles(&mut self, request: &AclRoleBatchSetRequest) -> Result<Outcome, WireText> {
        for role in request.roles.iter().flatten() {
            self.set_role((**role).clone(), request.allow_missing_links)?;
        }
        Ok(Outcome::Nothing)
    }

    fn set_role(&mut self, mut role: AclRole, allow_missing: bool) -> Result<(), WireText> {
        if role.id.is_empty() {
            return Err(refused("Missing ACL Role ID"));
        }
        if role.name.is_empty() {
            return Err(refused("Missing ACL Role Name"));
        }
        check_field_id(&role.id).map_err(lookup_failed("role"))?;
        if self.tables.records.acl.roles.get(&fold::fold(&role.name)).is_some_and(|other| other.id != role.id) {
            let name = role.name.to_str_lossy();
            return Err(refused(format!("A role with name {} already exists", GoQuoted(&name))));
        }
        self.name_policies(&mut role.policies, "Role", allow_missing)?;
        check_identities(&role.service_identities, &role.node_identities, "Role")?;
        complete_templated_policies(&mut role)?;
        self.store_indexed(role).map_err(|cause| refused(format!("failed inserting acl role: {cause}")))
    }

    pub(super) fn delete_roles(&mut self, request: &AclRoleBatchDeleteRequest) -> Result<Outcome, WireText> {
        for id in request.role_ids.iter().flatten() {
            check_field_id(id).map_err(lookup_failed("role"))?;
            if let Some(role) = self.with_id::<AclRole>(id) {
                self.remove_indexed(&*role);
            }
        }
        Ok(Outcome::Nothing)
    }

    pub(super) fn set_binding_rules(&mut self, request: &AclBindingRuleBatchSetRequest) -> Result<Outcome, WireText> {
        for rule in request.binding_rules.iter().flatten() {
            if rule.id.is_empty() {
                return Err(refused("Missing ACL Binding Rule ID"));
            }
            if rule.auth_method.is_empty() {
                return Err(refused("Missing ACL Binding Rule Auth Method"));
            }
            check_id(&rule.id).map_err(lookup_failed("binding rule"))?;
            if !matches!(self.stored::<AclAuthMethod>(&[&rule.auth_method]), Ok(Some(_))) {
                return Err(refused("failed inserting acl binding rule: auth method not found"));
            }
            self.store_indexed((**rule).clone()).map_err(bad_key)?;
        }
        Ok(Outcome::Nothing)
    }

    /// Removes binding rules. Invalid ids are skipped, as in Consul.
    pub(super) fn delete_binding_rules(&mut self, request: &AclBindingRuleBatchDeleteRequest) -> Outcome {
        for id in request.binding_rule_ids.iter().flatten() {
            if let Some(rule) = self.with_id::<AclBindingRule>(id) {
                self.remove_indexed(&*rule);
            }
        }
        Outcome::Nothing
    }

    pub(super) fn set_auth_methods(&mut self, request: &AclAuthMethodBatchSetRequest) -> Result<Outcome, WireText> {
        for method in request.auth_methods.iter().flatten() {
            if method.name.is_empty() {
                return Err(refused("Missing ACL Auth Method Name"));
            }
            if GoStr::from(&method.method_type).is_empty() {
                return Err(refused("Missing ACL Auth Method Type"));
            }
            self.store_record((**method).clone()).map_err(bad_key)?;
        }
        Ok(Outcome::Nothing)
    }

    /// Removes auth methods, with their binding rules and the tokens that were created by them.
    pub(super) fn delete_auth_methods(&mut self, request: &AclAuthMethodBatchDeleteRequest) -> Outcome {
        for name in request.auth_method_names.iter().flatten() {
            let Ok(Some(method)) = self.stored::<AclAuthMethod>(&[name]) else { continue };
            let method = Arc::clone(method);
            for rule in self.tables.binding_rules_of(&method.name, &mut WatchSet::off()).1 {
                self.remove_indexed(&*rule);
            }
            // Tokens of the other locality belong to another datacenter.
            let global = method.token_locality == TokenLocality::Global;
            let made = self
                .tables
                .records
                .acl
                .linked_to(TokenLink::AuthMethod(&method.name))
                .filter(|token| token.local != global);
            for token in made.cloned().collect::<Vec<_>>() {
                self.remove_indexed(&*token);
            }
            if let Ok(key) = method.key() {
                self.remove_record::<AclAuthMethod>(key);
            }
        }
        Outcome::Nothing
    }

    /// Fills in the names of linked policies. Returns the number of links to existing ones.
    fn name_policies(&self, links: &mut List<AclLink>, whose: &str, allow_missing: bool) -> Result<usize, WireText> {
        self.name_links::<AclPolicy>(links, allow_missing, ("policies", "policy"), whose, |policy| &policy.name)
    }

    fn name_roles(&self, links: &mut List<AclLink>, allow_missing: bool) -> Result<usize, WireText> {
        self.name_links::<AclRole>(links, allow_missing, ("roles", "role"), "Token", |role| &role.name)
    }

    fn name_links<R: Record>(
        &self,
        links: &mut List<AclLink>,
        allow_missing: bool,
        (plural, singular): (&str, &str),
        whose: &str,
        name: impl Fn(&R) -> &GoStr,
    ) -> Result<usize, WireText> {
        let mut found = 0;
        for link in links.iter_mut().flatten() {
            if link.id.is_empty() {
                let text = format!("Encountered a {whose} with {plural} linked by Name in the state store");
                return Err(refused(text));
            }
            check_field_id(&link.id).map_err(lookup_failed(singular))?;
            match self.with_id::<R>(&link.id) {
                Some(linked) => {
                    link.name = name(&linked).clone();
                    found += 1;
                }
                None if allow_missing => {}
                None => return Err(refused(format!("No such {singular} with ID: {}", link.id))),
            }
        }
        Ok(found)
    }

    fn with_id<R: Record>(&self, id: &[u8]) -> Option<Arc<R>> {
        self.stored(&[id]).ok()?.cloned()
    }

    fn store_indexed<R: Indexed>(&mut self, record: R) -> Result<(), BadKey> {
        let key = record.key()?;
        let old = self.tables.records.get::<R>(&key).cloned();
        self.store_record(record)?;
        self.tables.reindex(&key, old);
        Ok(())
    }

    fn remove_indexed<R: Indexed>(&mut self, stored: &R) {
        stored.leave(&mut self.tables.records.acl);
        if let Ok(key) = stored.key() {
            self.remove_record::<R>(key);
        }
    }
}

impl Tables {
    pub(crate) fn restore_token(&mut self, token: AclToken) -> Result<(), BadKey> {
        key::exact(&[token.secret_id.reveal()])?;
        self.restore_indexed(hashed(token))
    }

    pub(crate) fn restore_indexed<R: Indexed>(&mut self, record: R) -> Result<(), BadKey> {
        let key = record.key()?;
        let old = self.records.get::<R>(&key).cloned();
        self.restore_record(record)?;
        self.reindex(&key, old);
        Ok(())
    }

    /// Puts the record with this key in the place of `old` in the secondary indexes.
    fn reindex<R: Indexed>(&mut self, key: &[u8], old: Option<Arc<R>>) {
        if let Some(old) = old {
            old.leave(&mut self.records.acl);
        }
        if let Some(new) = self.records.get::<R>(key).cloned() {
            new.enter(&mut self.records.acl);
        }
    }
}

/// Gives a token a hash if it has none.
fn hashed(mut token: AclToken) -> AclToken {
    token.hash = token.hash.take().or_else(|| Some(token_hash(&token)));
    token
}

/// Checks the templated policies of a role, and fills in missing template ids.
fn complete_templated_policies(role: &mut AclRole) -> Result<(), WireText> {
    let with = |what: &str| refused(format!("encountered a Role {} ({}) with an {what}", role.name, role.id));
    for policy in role.templated_policies.iter_mut().flatten() {
        let template =
            Template::named(&policy.template_name).ok_or_else(|| match &*policy.template_name.to_str_lossy() {
                "" => with("empty templated policy name in the state store"),
                name => with(&format!("invalid templated policy name {}", GoQuoted(name))),
            })?;
        check_variables(template, policy.template_variables.as_ref())
            .map_err(|cause| with(&format!("invalid templated policy: {cause}")))?;
        if policy.template_id.is_empty() {
            policy.template_id = template.id.into();
        }
    }
    Ok(())
}

fn check_identities(
    services: &List<AclServiceIdentity>,
    nodes: &List<AclNodeIdentity>,
    whose: &str,
) -> Result<(), WireText> {
    let empty = |what: &str| refused(format!("Encountered a {whose} with an empty {what} in the state store"));
    if services.iter().flatten().any(|identity| identity.service_name.is_empty()) {
        return Err(empty("service identity name"));
    }
    for identity in nodes.iter().flatten() {
        if identity.node_name.is_empty() {
            return Err(empty("node identity name"));
        }
        if identity.datacenter.is_empty() {
            return Err(empty("node identity datacenter"));
        }
    }
    Ok(())
}

fn lookup_failed(noun: &str) -> impl Fn(WireText) -> WireText {
    move |cause| refused(format!("failed acl {noun} lookup: {cause}"))
}

fn bad_key(cause: BadKey) -> WireText {
    refused(cause.to_string())
}

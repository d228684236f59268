//! `ACL.BindingRule*`.
use std::sync::Arc;

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{Entry, Snapshot, WatchSet, entry_rules::quoted, ids::check_id};
use proconsul_structs::{
    acl::{
        AclBindingRule, AclBindingRuleBatchDeleteRequest, AclBindingRuleBatchSetRequest, AclBindingRuleDeleteRequest,
        AclBindingRuleGetRequest, AclBindingRuleListRequest, AclBindingRuleListResponse, AclBindingRuleResponse,
        AclBindingRuleSetRequest,
    },
    methods::acl::{BindingRuleList, BindingRuleRead},
    query::QueryMeta,
};

use super::{auth_methods, binder};
use crate::{
    Access, Failure, Rights, Services, View,
    acl::{gate, names},
    blocking::{Found, Query},
};

pub(super) struct Read;

impl Query for Read {
    type Method = BindingRuleRead;

    fn evaluate(
        &self,
        view: View<'_>,
        request: &AclBindingRuleGetRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<AclBindingRuleResponse>, Fault> {
        view.rights.demand(Access::AclRead)?;
        let (index, rule) = by_id(view.at, &request.binding_rule_id, watches)?;
        let query_meta = QueryMeta { index, ..QueryMeta::default() };
        let reply = AclBindingRuleResponse { binding_rule: rule.map(Into::into), query_meta };
        Ok(Found { something: reply.binding_rule.is_some(), also: None, reply })
    }
}

pub(super) struct List;

impl Query for List {
    type Method = BindingRuleList;

    fn evaluate(
        &self,
        view: View<'_>,
        request: &AclBindingRuleListRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<AclBindingRuleListResponse>, Fault> {
        view.rights.demand(Access::AclRead)?;
        let (index, rules) = of_method(view.at, &request.auth_method, watches);
        let binding_rules = Some(rules.into_iter().map(Into::into).collect());
        let reply =
            AclBindingRuleListResponse { binding_rules, query_meta: QueryMeta { index, ..QueryMeta::default() } };
        Ok(Found { something: true, also: None, reply })
    }
}

pub(super) async fn set(
    services: Arc<Services>,
    rights: Rights,
    request: AclBindingRuleSetRequest,
) -> Result<AclBindingRule, Failure> {
    rights.demand(Access::AclWrite)?;
    let rule = completed(&services, request.binding_rule)?;
    let Some(method) = auth_methods::stored(&services, &rule.auth_method) else {
        return Err(Fault::answer(format!("cannot find auth method with name {}", quoted(&rule.auth_method))).into());
    };
    binder::check_size(&services.context.store.snapshot(), &rule).map_err(Fault::answer)?;
    binder::check(&rule, &services.validators.of(&method)?.placeholder()).map_err(Fault::answer)?;
    let id = rule.id.clone();
    let batch = AclBindingRuleBatchSetRequest { binding_rules: Some(vec![rule.into()]) };
    gate::apply(&services, Entry::AclBindingRuleSet(batch.into()), "Failed to apply binding rule upsert request")
        .await?;
    Ok(stored(&services, &id)?.map(Arc::unwrap_or_clone).unwrap_or_default())
}

pub(super) async fn delete(
    services: Arc<Services>,
    rights: Rights,
    request: AclBindingRuleDeleteRequest,
) -> Result<bool, Failure> {
    rights.demand(Access::AclWrite)?;
    if stored(&services, &request.binding_rule_id)?.is_none() {
        return Err(gate::not_found("binding rule does not exist").into());
    }
    let batch = AclBindingRuleBatchDeleteRequest { binding_rule_ids: Some(vec![request.binding_rule_id]) };
    gate::apply(&services, Entry::AclBindingRuleDelete(batch.into()), "Failed to apply binding rule delete request")
        .await?;
    Ok(true)
}

/// Rules of an auth method, by id; all rules for an empty name.
pub(super) fn of_method(at: &Snapshot, method: &GoStr, watches: &mut WatchSet) -> (u64, Vec<Arc<AclBindingRule>>) {
    if method.is_empty() { at.records(watches) } else { at.binding_rules_of(method, watches) }
}

/// Gives a new rule its id, and an updated one its auth method.
fn completed(services: &Services, rule: AclBindingRule) -> Result<AclBindingRule, Fault> {
    match (rule.id.as_bytes(), rule.auth_method.as_bytes()) {
        ([], []) => Err(Fault::answer("Invalid Binding Rule: no AuthMethod is set")),
        ([], _) => Ok(AclBindingRule { id: names::new_id(), ..rule }),
        (id, _) if !names::is_uuid(id) => Err(Fault::answer("Binding Rule ID invalid UUID")),
        (_, method) => match stored(services, &rule.id)? {
            None => Err(Fault::answer(format!("cannot find binding rule {}", rule.id))),
            Some(before) if method.is_empty() || rule.auth_method == before.auth_method => {
                Ok(AclBindingRule { auth_method: before.auth_method.clone(), ..rule })
            }
            Some(_) => Err(Fault::answer("the AuthMethod field of an Binding Rule is immutable")),
        },
    }
}

fn stored(services: &Services, id: &GoStr) -> Result<Option<Arc<AclBindingRule>>, Fault> {
    Ok(by_id(&services.context.store.snapshot(), id, &mut WatchSet::off())?.1)
}

fn by_id(at: &Snapshot, id: &GoStr, watches: &mut WatchSet) -> Result<(u64, Option<Arc<AclBindingRule>>), Fault> {
    check_id(id).map_err(|error| Fault::answer(format!("failed acl binding rule lookup: {error}")))?;
    Ok(at.record(&[id], watches))
}

//! `ACL.AuthMethod*`.
use std::{borrow::Cow, fmt::Display, sync::Arc};

use proconsul_login::{
    Identity, TYPES,
    interpolation::{Scope, interpolate},
};
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{Entry, WatchSet};
use proconsul_structs::{
    GoDuration,
    acl::{
        AclAuthMethod, AclAuthMethodBatchDeleteRequest, AclAuthMethodBatchSetRequest, AclAuthMethodDeleteRequest,
        AclAuthMethodGetRequest, AclAuthMethodListRequest, AclAuthMethodListResponse, AclAuthMethodListStub,
        AclAuthMethodResponse, AclAuthMethodSetRequest, AuthMethodType, TokenLocality,
    },
    methods::acl::{AuthMethodList, AuthMethodRead},
    query::QueryMeta,
};

use super::validators;
use crate::{
    Access, Failure, Rights, Services, View,
    acl::{gate, names, token_writer::TTL_MIN},
    blocking::{Found, Query},
    call::faults,
};

pub(super) struct Read;

impl Query for Read {
    type Method = AuthMethodRead;

    fn evaluate(
        &self,
        view: View<'_>,
        request: &AclAuthMethodGetRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<AclAuthMethodResponse>, Fault> {
        view.rights.demand(Access::AclRead)?;
        let (index, method) = view.at.record::<AclAuthMethod>(&[&request.auth_method_name], watches);
        let query_meta = QueryMeta { index, ..QueryMeta::default() };
        let reply = AclAuthMethodResponse { auth_method: method.map(Into::into), query_meta };
        Ok(Found { something: reply.auth_method.is_some(), also: None, reply })
    }
}

pub(super) struct List;

impl Query for List {
    type Method = AuthMethodList;

    fn evaluate(
        &self,
        view: View<'_>,
        _: &AclAuthMethodListRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<AclAuthMethodListResponse>, Fault> {
        view.rights.demand(Access::AclRead)?;
        let (index, methods) = view.at.records::<AclAuthMethod>(watches);
        let stubs = methods.iter().map(|method| AclAuthMethodListStub::from(&**method).into());
        let auth_methods = (!methods.is_empty()).then(|| stubs.collect());
        let reply = AclAuthMethodListResponse { auth_methods, query_meta: QueryMeta { index, ..QueryMeta::default() } };
        Ok(Found { something: true, also: None, reply })
    }
}

pub(super) async fn set(
    services: Arc<Services>,
    rights: Rights,
    request: AclAuthMethodSetRequest,
) -> Result<AclAuthMethod, Failure> {
    rights.demand(Access::AclWrite)?;
    let mut method = request.auth_method;
    let name = method.name.clone();
    check_name(&name)?;
    method.method_type = settled_type(method.method_type, stored(&services, &name).as_deref())?;
    check_tokens(&method, services.is_primary())?;
    let validator = validators::create(&method).map_err(invalid)?;
    token_name(&method, &validator.placeholder()).map_err(|cause| invalid(format!("TokenNameFormat: {cause}")))?;
    validator.probe().await.map_err(invalid)?;
    let batch = AclAuthMethodBatchSetRequest { auth_methods: Some(vec![method.into()]) };
    gate::apply(&services, Entry::AclAuthMethodSet(batch.into()), "Failed to apply auth method upsert request").await?;
    Ok(stored(&services, &name).map(Arc::unwrap_or_clone).unwrap_or_default())
}

/// Deletes an auth method. The store deletes its rules and tokens with it.
pub(super) async fn delete(
    services: Arc<Services>,
    rights: Rights,
    request: AclAuthMethodDeleteRequest,
) -> Result<bool, Failure> {
    rights.demand(Access::AclWrite)?;
    if stored(&services, &request.auth_method_name).is_none() {
        return Err(gate::not_found("auth method does not exist").into());
    }
    let batch = AclAuthMethodBatchDeleteRequest { auth_method_names: Some(vec![request.auth_method_name]) };
    gate::apply(&services, Entry::AclAuthMethodDelete(batch.into()), "Failed to apply auth method delete request")
        .await?;
    Ok(true)
}

pub(super) fn stored(services: &Services, name: &GoStr) -> Option<Arc<AclAuthMethod>> {
    services.context.store.snapshot().record(&[name], &mut WatchSet::off()).1
}

/// Makes the name of a new token from the method's `TokenNameFormat` and a random number; `None` if the method has no format.
pub(super) fn token_name(method: &AclAuthMethod, identity: &Identity) -> Result<Option<String>, Fault> {
    let format = method.token_name_format();
    if format.is_empty() {
        return Ok(None);
    }
    let name = interpolate(&format.to_str_lossy(), &NameVariables { method, identity });
    let name = name.map_err(faults::because("failed to generate ACL token name"))?;
    Ok(Some(format!("{name}-{}", fastrand::u64(..))))
}

/// Variables of a `TokenNameFormat`.
struct NameVariables<'a> {
    method: &'a AclAuthMethod,
    identity: &'a Identity,
}

impl Scope for NameVariables<'_> {
    fn variable(&self, name: &str) -> Option<Cow<'_, str>> {
        match name {
            "auth_method_type" => Some(self.method.method_type.to_string().into()),
            "auth_method_name" => Some(self.method.name.to_str_lossy()),
            // The variables of bind names are in lower case, and a claim is not.
            _ => {
                let claim = name.strip_prefix("value.").and_then(|claim| self.identity.claim(claim));
                claim.map(Cow::from).or_else(|| self.identity.variable(name))
            }
        }
    }
}

fn check_name(name: &[u8]) -> Result<(), Fault> {
    match name {
        [] => Err(invalid("no Name is set")),
        _ if names::is_auth_method_name(name) => Ok(()),
        _ => Err(invalid("invalid Name. Only alphanumeric characters, '-' and '_' are allowed")),
    }
}

/// Type of the method to store. An update may leave it out.
fn settled_type(asked: AuthMethodType, before: Option<&AclAuthMethod>) -> Result<AuthMethodType, Fault> {
    let settled = before.map_or(&asked, |before| &before.method_type);
    if asked != *settled && asked != AuthMethodType::default() {
        return Err(Fault::answer("the Type field of an Auth Method is immutable"));
    }
    if !TYPES.contains(&settled.to_string().as_str()) {
        return Err(invalid(format!("Type should be one of: [{}]", TYPES.join(" "))));
    }
    Ok(settled.clone())
}

/// Checks the lifetime and the locality of the method's tokens.
fn check_tokens(method: &AclAuthMethod, is_primary: bool) -> Result<(), Fault> {
    let ttl = method.max_token_ttl;
    if ttl != GoDuration::ZERO && ttl < TTL_MIN {
        return Err(Fault::answer(format!("MaxTokenTTL {ttl} cannot be less than {TTL_MIN}")));
    }
    match method.token_locality {
        TokenLocality::Global if !is_primary => {
            Err(invalid("TokenLocality 'global' can only be used in the primary datacenter"))
        }
        TokenLocality::Unknown(_) => Err(invalid("TokenLocality should be one of 'local' or 'global'")),
        _ => Ok(()),
    }
}

fn invalid(why: impl Display) -> Fault {
    Fault::answer(format!("Invalid Auth Method: {why}"))
}

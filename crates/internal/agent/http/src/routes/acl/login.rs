//! Handlers of auth methods, binding rules, login and logout.
use proconsul_structs::{
    acl::{
        AclAuthMethodDeleteRequest, AclAuthMethodGetRequest, AclAuthMethodListRequest, AclAuthMethodListResponse,
        AclAuthMethodSetRequest, AclBindingRuleDeleteRequest, AclBindingRuleGetRequest, AclBindingRuleListRequest,
        AclBindingRuleListResponse, AclBindingRuleSetRequest, AclLoginRequest, AclLogoutRequest,
    },
    methods::acl,
};

use super::{decode_record, deleted, found, id_to_delete, require_acls, take_id_from_path};
use crate::{
    prelude::*,
    routes::read::{Query, Read},
};

pub(super) async fn login(request: &Request) -> Result<Response> {
    let auth = Some(decode_record(request, "Failed to decode request body").await?);
    // The method rejects a request with a token, so neither the caller's token nor the default token is sent.
    let args = AclLoginRequest { auth, datacenter: request.datacenter(), ..Default::default() };
    Ok(Response::typed(&request.call::<acl::Login>(args).await?))
}

pub(super) async fn logout(request: &Request) -> Result<Response> {
    require_acls(request)?;
    let mut args = AclLogoutRequest::default();
    request.parse_caller(&mut args);
    if args.write_request.token.is_anonymous() {
        return Err(Error::new(StatusCode::UNAUTHORIZED, "Supplied token does not exist"));
    }
    request.call_encoded::<acl::Logout>(&args).await?;
    Ok(Response::boolean(true))
}

pub(super) fn list_auth_methods(request: &Request) -> Result<Read> {
    require_acls(request)?;
    let mut args = AclAuthMethodListRequest::default();
    request.parse_query(&mut args)?;
    request.reject_enterprise()?;
    let query = Query::plain::<acl::AuthMethodList>(request, &args)?;
    Ok(query.select(|reply| Document::reply::<AclAuthMethodListResponse>(reply).field("AuthMethods").or_empty()))
}

pub(super) async fn read_auth_method(request: &Request) -> Result<Response> {
    require_acls(request)?;
    let auth_method_name = request.required_argument("Missing auth method name")?;
    let mut args = AclAuthMethodGetRequest { auth_method_name, ..Default::default() };
    request.parse_query(&mut args)?;
    request.reject_enterprise()?;
    found(request.read::<acl::AuthMethodRead>(args).await?.auth_method.as_deref(), "auth method")
}

pub(super) async fn write_auth_method(request: &Request) -> Result<Response> {
    let auth_method = decode_record(request, "AuthMethod decoding failed").await?;
    let mut args = AclAuthMethodSetRequest { auth_method, ..Default::default() };
    request.parse_caller(&mut args);
    if !request.argument().is_empty() {
        take_id_from_path(request, &mut args.auth_method.name, "AuthMethod Name")?;
    }
    Ok(Response::typed(&request.call::<acl::AuthMethodSet>(args).await?))
}

pub(super) async fn delete_auth_method(request: &Request) -> Result<Response> {
    let auth_method_name = id_to_delete(request, "Missing auth method name")?;
    let mut args = AclAuthMethodDeleteRequest { auth_method_name, ..Default::default() };
    request.parse_caller(&mut args);
    deleted(request.call_encoded::<acl::AuthMethodDelete>(&args).await, "auth method")
}

pub(super) fn list_binding_rules(request: &Request) -> Result<Read> {
    require_acls(request)?;
    let mut args =
        AclBindingRuleListRequest { auth_method: request.param_or_empty("authmethod"), ..Default::default() };
    request.parse_query(&mut args)?;
    request.reject_enterprise()?;
    let query = Query::plain::<acl::BindingRuleList>(request, &args)?;
    Ok(query.select(|reply| Document::reply::<AclBindingRuleListResponse>(reply).field("BindingRules").or_empty()))
}

pub(super) async fn read_binding_rule(request: &Request) -> Result<Response> {
    require_acls(request)?;
    let binding_rule_id = request.required_argument("Missing binding rule ID")?;
    let mut args = AclBindingRuleGetRequest { binding_rule_id, ..Default::default() };
    request.parse_query(&mut args)?;
    request.reject_enterprise()?;
    found(request.read::<acl::BindingRuleRead>(args).await?.binding_rule.as_deref(), "binding rule")
}

/// Creates a binding rule if the path has no ID, and updates it otherwise.
pub(super) async fn write_binding_rule(request: &Request) -> Result<Response> {
    let binding_rule = decode_record(request, "BindingRule decoding failed").await?;
    let mut args = AclBindingRuleSetRequest { binding_rule, ..Default::default() };
    request.parse_caller(&mut args);
    take_id_from_path(request, &mut args.binding_rule.id, "BindingRule ID")?;
    Ok(Response::typed(&request.call::<acl::BindingRuleSet>(args).await?))
}

pub(super) async fn delete_binding_rule(request: &Request) -> Result<Response> {
    let binding_rule_id = id_to_delete(request, "Missing binding rule ID")?;
    let mut args = AclBindingRuleDeleteRequest { binding_rule_id, ..Default::default() };
    request.parse_caller(&mut args);
    deleted(request.call_encoded::<acl::BindingRuleDelete>(&args).await, "binding rule")
}

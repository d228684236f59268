//! Handlers of policies and roles. Their writes ignore `?dc`, because the server forwards them to the primary datacenter.
use proconsul_structs::{
    acl::{
        AclPolicy, AclPolicyDeleteRequest, AclPolicyGetRequest, AclPolicyListRequest, AclPolicyListResponse,
        AclPolicySetRequest, AclRole, AclRoleDeleteRequest, AclRoleGetRequest, AclRoleListRequest, AclRoleListResponse,
        AclRoleSetRequest,
    },
    methods::acl,
    query::WriteRequest,
};

use super::{By, Write, decode_record, deleted, found, id_to_delete, require_acls, take_id_from_path};
use crate::{
    prelude::*,
    routes::{
        common::quoted,
        read::{Query, Read},
    },
};

pub(super) fn list_policies(request: &Request) -> Result<Read> {
    require_acls(request)?;
    let mut args = AclPolicyListRequest::default();
    request.parse_query(&mut args)?;
    request.reject_enterprise()?;
    let query = Query::plain::<acl::PolicyList>(request, &args)?;
    Ok(query.select(|reply| Document::reply::<AclPolicyListResponse>(reply).field("Policies").or_empty()))
}

pub(super) async fn read_policy(request: &Request, by: By) -> Result<Response> {
    require_acls(request)?;
    let mut args = AclPolicyGetRequest::default();
    match by {
        By::Id => args.policy_id = request.required_argument("Missing policy ID")?,
        By::Name => args.policy_name = query_unescape(&request.required_argument("Missing policy Name")?)?,
    }
    request.parse_query(&mut args)?;
    request.reject_enterprise()?;
    found(request.read::<acl::PolicyRead>(args).await?.policy.as_deref(), "policy")
}

pub(super) async fn write_policy(request: &Request, write: Write) -> Result<Response> {
    let mut policy: AclPolicy = decode_record(request, "Policy decoding failed").await?;
    if write == Write::Create && !policy.id.is_empty() {
        return Err(Error::bad_request("Cannot specify the ID when creating a new policy"));
    }
    take_id_from_path(request, &mut policy.id, "Policy ID")?;
    let args = AclPolicySetRequest {
        policy,
        datacenter: request.local_datacenter().clone(),
        write_request: WriteRequest { token: request.token() },
    };
    Ok(Response::typed(&request.call::<acl::PolicySet>(args).await?))
}

pub(super) async fn delete_policy(request: &Request) -> Result<Response> {
    let args = AclPolicyDeleteRequest {
        policy_id: id_to_delete(request, "Missing policy ID")?,
        datacenter: request.local_datacenter().clone(),
        write_request: WriteRequest { token: request.token() },
    };
    deleted(request.call_encoded::<acl::PolicyDelete>(&args).await, "policy")
}

pub(super) fn list_roles(request: &Request) -> Result<Read> {
    require_acls(request)?;
    let mut args = AclRoleListRequest { policy: request.param_or_empty("policy"), ..Default::default() };
    request.parse_query(&mut args)?;
    request.reject_enterprise()?;
    let query = Query::plain::<acl::RoleList>(request, &args)?;
    Ok(query.select(|reply| Document::reply::<AclRoleListResponse>(reply).field("Roles").or_empty()))
}

pub(super) async fn read_role(request: &Request, by: By) -> Result<Response> {
    require_acls(request)?;
    let mut args = AclRoleGetRequest::default();
    match by {
        By::Id => args.role_id = request.required_argument("Missing role ID")?,
        By::Name => args.role_name = request.required_argument("Missing role Name")?,
    }
    request.parse_query(&mut args)?;
    request.reject_enterprise()?;
    found(request.read::<acl::RoleRead>(args).await?.role.as_deref(), "role")
}

/// Creates a role if the path has no ID, and updates it otherwise.
pub(super) async fn write_role(request: &Request) -> Result<Response> {
    let mut role: AclRole = decode_record(request, "Role decoding failed").await?;
    take_id_from_path(request, &mut role.id, "Role ID")?;
    let args = AclRoleSetRequest {
        role,
        datacenter: request.local_datacenter().clone(),
        write_request: WriteRequest { token: request.token() },
    };
    Ok(Response::typed(&request.call::<acl::RoleSet>(args).await?))
}

pub(super) async fn delete_role(request: &Request) -> Result<Response> {
    let args = AclRoleDeleteRequest {
        role_id: id_to_delete(request, "Missing role ID")?,
        datacenter: request.local_datacenter().clone(),
        write_request: WriteRequest { token: request.token() },
    };
    deleted(request.call_encoded::<acl::RoleDelete>(&args).await, "role")
}

/// Decodes a policy's name a second time. The Go client escapes it twice, so that the slash in `builtin/global-read-only` arrives
/// as `%252F`.
fn query_unescape(name: &[u8]) -> Result<GoStr> {
    for rest in (0..name.len()).filter_map(|at| name.get(at..)).filter(|rest| rest.starts_with(b"%")) {
        if !matches!(rest, [_, high, low, ..] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit()) {
            return Err(Error::other(format!("invalid URL escape {}", quoted(rest.get(..3).unwrap_or(rest)))));
        }
    }
    let spaced: Vec<u8> = name.iter().map(|&byte| if byte == b'+' { b' ' } else { byte }).collect();
    Ok(percent_encoding::percent_decode(&spaced).collect::<Vec<u8>>().into())
}

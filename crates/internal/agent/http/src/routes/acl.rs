//! Routes of ACL tokens, policies, roles, auth methods and binding rules.
mod login; // auth methods, binding rules, login and logout
mod policies; // policies and roles
mod templates; // templated policies
mod tokens; // tokens, the bootstrap and replication

use bytes::Bytes;
use proconsul_backend::ErrorKind;
use proconsul_msgpack::Shaped;
use proconsul_types::WireText;
use serde::{Serialize, de::DeserializeOwned};

use super::read::serve;
use crate::{
    json::{self, Mode},
    prelude::*,
};

/// Whether a write creates a record, or changes the record that its path names.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Write {
    Create,
    Update,
}

/// How the path of a read names a record.
#[derive(Clone, Copy)]
enum By {
    Id,
    Name,
}

const READ: &str = "acl:read";
const WRITE: &str = "acl:write";
const BY_POLICY: Param = Param::new("policy", "Lists only those that link to the policy with this ID.");
const BY_AUTH_METHOD: Param = Param::new("authmethod", "Lists only the records of the auth method with this name.");

pub(super) static ROUTES: &[Route] = &[
    Route::put("/v1/acl/bootstrap", handler!(tokens::bootstrap))
        .calls("ACL.BootstrapTokens")
        .summary("Creates the first management token. It works once."),
    Route::get("/v1/acl/replication", handler!(tokens::replication_status))
        .calls("ACL.ReplicationStatus")
        .summary("Reports the progress of ACL replication from the primary datacenter.")
        .params(&[Param::DC, Param::CONSISTENCY]),
    Route::post("/v1/acl/login", handler!(login::login))
        .calls("ACL.Login")
        .needs("a bearer token that a binding rule matches")
        .summary("Exchanges a bearer token of an auth method for an ACL token.")
        .params(&[Param::DC]),
    Route::post("/v1/acl/logout", handler!(login::logout))
        .calls("ACL.Logout")
        .needs("a token from a login")
        .summary("Deletes the request's token.")
        .params(&[Param::DC]),
    Route::get("/v1/acl/tokens", handler!(serve, tokens::list))
        .calls("ACL.TokenList")
        .needs(READ)
        .summary("Lists the tokens. Their secrets are hidden from a caller without `acl:write`.")
        .params(&[
            Param::QUERY,
            BY_POLICY,
            Param::new("role", "Lists only those that link to the role with this ID."),
            BY_AUTH_METHOD,
            Param::new("servicename", "Lists only those with a service identity of this name."),
        ]),
    Route::put("/v1/acl/token", handler!(tokens::write, Write::Create))
        .calls("ACL.TokenSet")
        .needs(WRITE)
        .summary("Creates a token."),
    Route::get("/v1/acl/token/self", handler!(tokens::read_own))
        .calls("ACL.TokenRead")
        .needs("a token that exists")
        .summary("Reads the request's token.")
        .params(&[Param::QUERY]),
    Route::get("/v1/acl/token/{accessor}", handler!(tokens::read))
        .calls("ACL.TokenRead")
        .needs(READ)
        .summary("Reads a token.")
        .params(&[Param::QUERY, Param::new("expanded", "Adds the token's roles and all of its effective policies.")]),
    Route::put("/v1/acl/token/{accessor}", handler!(tokens::write, Write::Update))
        .calls("ACL.TokenSet")
        .needs(WRITE)
        .summary("Updates a token."),
    Route::put("/v1/acl/token/{accessor}/clone", handler!(tokens::clone))
        .calls("ACL.TokenClone")
        .needs(WRITE)
        .summary("Creates a token with the permissions of another."),
    Route::delete("/v1/acl/token/{accessor}", handler!(tokens::delete))
        .calls("ACL.TokenDelete")
        .needs(WRITE)
        .summary("Deletes a token."),
    Route::get("/v1/acl/policies", handler!(serve, policies::list_policies))
        .calls("ACL.PolicyList")
        .needs(READ)
        .summary("Lists the policies, without their rules.")
        .params(&[Param::QUERY]),
    Route::put("/v1/acl/policy", handler!(policies::write_policy, Write::Create))
        .calls("ACL.PolicySet")
        .needs(WRITE)
        .summary("Creates a policy."),
    Route::get("/v1/acl/policy/{id}", handler!(policies::read_policy, By::Id))
        .calls("ACL.PolicyRead")
        .needs(READ)
        .summary("Reads a policy by its ID.")
        .params(&[Param::QUERY]),
    Route::put("/v1/acl/policy/{id}", handler!(policies::write_policy, Write::Update))
        .calls("ACL.PolicySet")
        .needs(WRITE)
        .summary("Updates a policy."),
    Route::delete("/v1/acl/policy/{id}", handler!(policies::delete_policy))
        .calls("ACL.PolicyDelete")
        .needs(WRITE)
        .summary("Deletes a policy."),
    Route::get("/v1/acl/policy/name/{name}", handler!(policies::read_policy, By::Name))
        .calls("ACL.PolicyRead")
        .needs(READ)
        .summary("Reads a policy by its name.")
        .params(&[Param::QUERY]),
    Route::get("/v1/acl/roles", handler!(serve, policies::list_roles))
        .calls("ACL.RoleList")
        .needs(READ)
        .summary("Lists the roles.")
        .params(&[Param::QUERY, BY_POLICY]),
    Route::put("/v1/acl/role", handler!(policies::write_role))
        .calls("ACL.RoleSet")
        .needs(WRITE)
        .summary("Creates a role."),
    Route::get("/v1/acl/role/{id}", handler!(policies::read_role, By::Id))
        .calls("ACL.RoleRead")
        .needs(READ)
        .summary("Reads a role by its ID.")
        .params(&[Param::QUERY]),
    Route::put("/v1/acl/role/{id}", handler!(policies::write_role))
        .calls("ACL.RoleSet")
        .needs(WRITE)
        .summary("Updates a role."),
    Route::delete("/v1/acl/role/{id}", handler!(policies::delete_role))
        .calls("ACL.RoleDelete")
        .needs(WRITE)
        .summary("Deletes a role."),
    Route::get("/v1/acl/role/name/{name}", handler!(policies::read_role, By::Name))
        .calls("ACL.RoleRead")
        .needs(READ)
        .summary("Reads a role by its name.")
        .params(&[Param::QUERY]),
    Route::get("/v1/acl/auth-methods", handler!(serve, login::list_auth_methods))
        .calls("ACL.AuthMethodList")
        .needs(READ)
        .summary("Lists the auth methods, without their configuration.")
        .params(&[Param::QUERY]),
    Route::put("/v1/acl/auth-method", handler!(login::write_auth_method))
        .calls("ACL.AuthMethodSet")
        .needs(WRITE)
        .summary("Creates an auth method.")
        .params(&[Param::DC]),
    Route::get("/v1/acl/auth-method/{name}", handler!(login::read_auth_method))
        .calls("ACL.AuthMethodRead")
        .needs(READ)
        .summary("Reads an auth method.")
        .params(&[Param::QUERY]),
    Route::put("/v1/acl/auth-method/{name}", handler!(login::write_auth_method))
        .calls("ACL.AuthMethodSet")
        .needs(WRITE)
        .summary("Updates an auth method.")
        .params(&[Param::DC]),
    Route::delete("/v1/acl/auth-method/{name}", handler!(login::delete_auth_method))
        .calls("ACL.AuthMethodDelete")
        .needs(WRITE)
        .summary("Deletes an auth method, with its binding rules and its tokens.")
        .params(&[Param::DC]),
    Route::get("/v1/acl/binding-rules", handler!(serve, login::list_binding_rules))
        .calls("ACL.BindingRuleList")
        .needs(READ)
        .summary("Lists the binding rules.")
        .params(&[Param::QUERY, BY_AUTH_METHOD]),
    Route::put("/v1/acl/binding-rule", handler!(login::write_binding_rule))
        .calls("ACL.BindingRuleSet")
        .needs(WRITE)
        .summary("Creates a binding rule.")
        .params(&[Param::DC]),
    Route::get("/v1/acl/binding-rule/{id}", handler!(login::read_binding_rule))
        .calls("ACL.BindingRuleRead")
        .needs(READ)
        .summary("Reads a binding rule.")
        .params(&[Param::QUERY]),
    Route::put("/v1/acl/binding-rule/{id}", handler!(login::write_binding_rule))
        .calls("ACL.BindingRuleSet")
        .needs(WRITE)
        .summary("Updates a binding rule.")
        .params(&[Param::DC]),
    Route::delete("/v1/acl/binding-rule/{id}", handler!(login::delete_binding_rule))
        .calls("ACL.BindingRuleDelete")
        .needs(WRITE)
        .summary("Deletes a binding rule.")
        .params(&[Param::DC]),
    Route::get("/v1/acl/templated-policies", handler!(templates::list))
        .needs(READ)
        .summary("Lists the templated policies."),
    Route::get("/v1/acl/templated-policy/name/{name}", handler!(templates::read))
        .needs(READ)
        .summary("Reads a templated policy."),
    Route::post("/v1/acl/templated-policy/preview/{name}", handler!(templates::preview))
        .needs(READ)
        .summary("Renders a templated policy with the variables in the body."),
];

/// Rejects the request with status 401 if ACLs are off.
pub(super) fn require_acls(request: &Request) -> Result<()> {
    if request.host().acl().enabled {
        Ok(())
    } else {
        Err(Error::new(StatusCode::UNAUTHORIZED, "ACL support disabled"))
    }
}

/// Decodes the record in the body of a write. `context` stands before the text of a fault.
async fn decode_record<T: Shaped + DeserializeOwned + Send + 'static>(request: &Request, context: &str) -> Result<T> {
    require_acls(request)?;
    request.reject_enterprise()?;
    request
        .parse_body(|body| json::decode(body, Mode::Strict))
        .await?
        .map_err(|error| Error::bad_request(format!("{context}: {}", error.naming_enterprise_fields())))
}

/// Gives a record the ID in the path. The body may repeat that ID, but may not have another.
fn take_id_from_path(request: &Request, id: &mut GoStr, field: &str) -> Result<()> {
    if !id.is_empty() && id != request.argument() {
        return Err(Error::bad_request(format!("{field} in URL and payload do not match")));
    }
    *id = request.argument().clone();
    Ok(())
}

/// Returns the ID in the path of a deletion, or status 400 with the text `missing`.
fn id_to_delete(request: &Request, missing: &'static str) -> Result<GoStr> {
    require_acls(request)?;
    let id = request.required_argument(missing)?;
    request.reject_enterprise()?;
    Ok(id)
}

/// Responds with the record of a read, or with status 404.
fn found<T: Serialize + Shaped>(record: Option<&T>, noun: &str) -> Result<Response> {
    let missing = || Error::not_found(format!("Requested {noun} does not exist: {}", WireText::ACL_NOT_FOUND));
    record.map(Response::typed).ok_or_else(missing)
}

/// Responds to a deletion. The method has one error for a missing record and for an unknown token, so both get status 404.
fn deleted(reply: Result<Bytes>, noun: &str) -> Result<Response> {
    match reply {
        Ok(_) => Ok(Response::boolean(true)),
        Err(error) if error.kind() == ErrorKind::UnknownToken => {
            Err(Error::not_found(format!("Cannot find {noun} to delete")))
        }
        Err(error) => Err(error),
    }
}

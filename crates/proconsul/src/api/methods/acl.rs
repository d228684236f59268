//! Routes of the service ACL.
use serde_json::{Value, json};

use super::{Fields, Request, Translation, writable};

pub(super) fn translate(method: &str, arguments: &Value) -> Option<Translation> {
    let path = |collection: &str, field: &str| format!("/v1/acl/{collection}/{}", arguments[field].text());
    let read = |collection, field, reply| Translation::record(Request::get(path(collection, field)), reply);
    let list = |collection: &str, reply| Translation::field(Request::get(format!("/v1/acl/{collection}")), reply);
    let delete = |collection, field| Translation::without_reply(Request::delete(path(collection, field)));
    let set = |collection: &str, field: &str| {
        let record = &arguments[field];
        Translation::from(write(collection, record["ID"].as_str(), record))
    };
    let token = &arguments["ACLToken"];
    Some(match method {
        "BootstrapTokens" => {
            let secret = arguments["BootstrapSecret"].text();
            Request::put("/v1/acl/bootstrap").json(&json!({"BootstrapSecret": secret})).into()
        }
        "Authorize" => Request::post("/v1/internal/acl/authorize").json(&arguments["Requests"]).into(),
        // Commands give a secret only to read the caller's own token.
        "TokenRead" if arguments["TokenIDType"] == "secret" => {
            Translation::record(Request::get("/v1/acl/token/self"), "Token")
        }
        "TokenRead" => {
            let request = Request::get(path("token", "TokenID")).switch("expanded", arguments["Expanded"] == true);
            Translation { tolerated: Some(404), ..request.into() }.converted(with_token_apart)
        }
        "TokenList" => list("tokens", "Tokens"),
        "TokenSet" => {
            write("token", token["AccessorID"].as_str().filter(|_| arguments["Create"] != true), token).into()
        }
        "TokenClone" => write("token", Some(&format!("{}/clone", token["AccessorID"].text())), token).into(),
        "TokenDelete" => delete("token", "TokenID"),
        "PolicyRead" if arguments["PolicyID"].is_null() => read("policy/name", "PolicyName", "Policy"),
        "PolicyRead" => read("policy", "PolicyID", "Policy"),
        "PolicyList" => list("policies", "Policies"),
        "PolicySet" => set("policy", "Policy"),
        "PolicyDelete" => delete("policy", "PolicyID"),
        "RoleRead" if arguments["RoleID"].is_null() => read("role/name", "RoleName", "Role"),
        "RoleRead" => read("role", "RoleID", "Role"),
        "RoleList" => list("roles", "Roles"),
        "RoleSet" => set("role", "Role"),
        "RoleDelete" => delete("role", "RoleID"),
        "AuthMethodRead" => read("auth-method", "AuthMethodName", "AuthMethod"),
        "AuthMethodList" => list("auth-methods", "AuthMethods"),
        "AuthMethodSet" => set("auth-method", "AuthMethod"),
        "AuthMethodDelete" => delete("auth-method", "AuthMethodName"),
        "BindingRuleRead" => read("binding-rule", "BindingRuleID", "BindingRule"),
        "BindingRuleList" => {
            let request = Request::get("/v1/acl/binding-rules").with("authmethod", arguments["AuthMethod"].text());
            Translation::field(request, "BindingRules")
        }
        "BindingRuleSet" => set("binding-rule", "BindingRule"),
        "BindingRuleDelete" => delete("binding-rule", "BindingRuleID"),
        _ => return None,
    })
}

/// Request that creates a record, or updates the record with this ID.
fn write(collection: &str, id: Option<&str>, record: &Value) -> Request {
    let id = id.map(|id| format!("/{id}")).unwrap_or_default();
    Request::put(format!("/v1/acl/{collection}{id}")).json(&writable(record))
}

/// The response has the fields of a token beside the fields of its expansion. The reply has the token in a field.
fn with_token_apart(response: Value) -> Value {
    let mut fields = response.as_object().cloned().unwrap_or_default();
    fields.insert("Token".to_owned(), response);
    Value::Object(fields)
}

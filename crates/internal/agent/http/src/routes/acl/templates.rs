//! Handlers of templated policies. The templates are built in, so no server is called.
use proconsul_acl::{TEMPLATES, Template};
use proconsul_agent::{check_variables, host::Access, synthetic_policy};
use proconsul_structs::acl::AclTemplatedPolicyVariables;
use serde_json::{Value, json};

use super::require_acls;
use crate::{
    json::Mode,
    prelude::*,
    routes::common::{decode_body, quoted},
};

/// JSON schema of the variables of a template that takes a name.
const NAME_SCHEMA: &str =
    r#"{"type": "object", "required": ["name"], "properties": {"name": {"type": "string", "minLength": 1}}}"#;

pub(super) async fn list(request: &Request) -> Result<Response> {
    require_acls(request)?;
    authorize(request).await?;
    Ok(Response::plain(&TEMPLATES.iter().map(|template| (template.name, describe(template))).collect::<Value>()))
}

pub(super) async fn read(request: &Request) -> Result<Response> {
    let name = authorized_name(request).await?;
    let unknown = || Error::bad_request(format!("Invalid templated policy Name: {name}"));
    Ok(Response::plain(&describe(Template::named(&name).ok_or_else(unknown)?)))
}

pub(super) async fn preview(request: &Request) -> Result<Response> {
    let name = authorized_name(request).await?;
    let unknown = || Error::bad_request(format!("templated policy {} does not exist", quoted(&name)));
    let template = Template::named(&name).ok_or_else(unknown)?;
    let variables: AclTemplatedPolicyVariables =
        decode_body(request, Mode::Strict, "Failed to decode request body").await?;
    check_variables(template, Some(&variables)).map_err(|cause| {
        Error::bad_request(format!("validation error for templated policy: {}: {cause}", quoted(&name)))
    })?;
    Ok(Response::typed(&synthetic_policy(template, &variables.name, None)))
}

async fn authorized_name(request: &Request) -> Result<GoStr> {
    require_acls(request)?;
    let name = request.required_argument("Missing templated policy Name")?;
    authorize(request).await?;
    Ok(name)
}

async fn authorize(request: &Request) -> Result<()> {
    request.reject_enterprise()?;
    request.rights().await?.demand(Access::AclRead).map_err(|fault| Error::other(fault.text))
}

fn describe(template: &Template) -> Value {
    json!({
        "TemplateName": template.name,
        "Schema": if template.takes_name { NAME_SCHEMA } else { "" },
        "Template": synthetic_policy(template, &"{{.Name}}".into(), None).rules,
        "Description": template.description,
    })
}

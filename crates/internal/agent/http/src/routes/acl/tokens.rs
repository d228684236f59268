//! Handlers of tokens, the bootstrap and the replication status.
use proconsul_backend::ErrorKind;
use proconsul_msgpack::Wire;
use proconsul_structs::{
    Token,
    acl::{
        AclInitialTokenBootstrapRequest, AclToken, AclTokenDeleteRequest, AclTokenGetRequest, AclTokenIdType,
        AclTokenListRequest, AclTokenListResponse, AclTokenSetRequest,
    },
    methods::acl,
    query::{DcSpecificRequest, WriteRequest},
};
use proconsul_types::WireText;
use serde_json::{Map, Value, json};

use super::{Write, decode_record, deleted, found, id_to_delete, require_acls, take_id_from_path};
use crate::{
    json::{self, Mode, Style},
    prelude::*,
    routes::read::{Query, Read},
};

/// Body of a bootstrap.
#[derive(Wire, Default)]
struct BootstrapRequest {
    /// Secret of the new token. If it is empty, the server chooses one.
    bootstrap_secret: Token,
}

pub(super) async fn bootstrap(request: &Request) -> Result<Response> {
    require_acls(request)?;
    let mut args =
        AclInitialTokenBootstrapRequest { datacenter: request.local_datacenter().clone(), ..Default::default() };
    if let Some(decoded) =
        request.parse_body(|body| (!body.is_empty()).then(|| json::decode(body, Mode::Strict))).await?
    {
        let body: BootstrapRequest =
            decoded.map_err(|error| Error::bad_request(format!("Request decoding failed: {error}")))?;
        args.bootstrap_secret = body.bootstrap_secret;
    }
    let token = request.call::<acl::BootstrapTokens>(args).await.map_err(|error| {
        if error.kind() == ErrorKind::BootstrapClosed {
            Error::forbidden(format!("{}: {error}", WireText::PERMISSION_DENIED))
        } else {
            error
        }
    })?;
    // Clients of the legacy ACL system read the secret from `ID`.
    merged([Document::plain(&json!({ "ID": token.secret_id.reveal() })), Document::typed(&token)]).await
}

pub(super) async fn replication_status(request: &Request) -> Result<Response> {
    require_acls(request)?;
    let mut args = DcSpecificRequest::default();
    request.parse_query(&mut args)?;
    Ok(Response::typed(&request.call::<acl::ReplicationStatus>(args).await?))
}

pub(super) fn list(request: &Request) -> Result<Read> {
    require_acls(request)?;
    let mut args = AclTokenListRequest {
        include_local: true,
        include_global: true,
        policy: request.param_or_empty("policy"),
        role: request.param_or_empty("role"),
        auth_method: request.param_or_empty("authmethod"),
        service_name: request.param_or_empty("servicename"),
        ..Default::default()
    };
    request.parse_query(&mut args)?;
    request.reject_enterprise()?;
    if request.param("authmethod-ns").is_some() {
        let text = "Invalid query parameter: \"authmethod-ns\" - Namespaces are a Consul Enterprise feature";
        return Err(Error::bad_request(text));
    }
    let query = Query::plain::<acl::TokenList>(request, &args)?;
    Ok(query.select(|reply| Document::reply::<AclTokenListResponse>(reply).field("Tokens").or_empty()))
}

pub(super) async fn read_own(request: &Request) -> Result<Response> {
    require_acls(request)?;
    let mut args = AclTokenGetRequest { token_id_type: AclTokenIdType::Secret, ..Default::default() };
    request.parse_query(&mut args)?;
    args.token_id = args.query_options.token.clone();
    let reply = request.read::<acl::TokenRead>(args).await?;
    reply.token.as_deref().map(Response::typed).ok_or_else(|| Error::not_found("Supplied token does not exist"))
}

pub(super) async fn read(request: &Request) -> Result<Response> {
    require_acls(request)?;
    let mut args = AclTokenGetRequest {
        token_id: Token::new(request.required_argument("Missing token AccessorID")?),
        token_id_type: AclTokenIdType::Accessor,
        expanded: request.has("expanded"),
        ..Default::default()
    };
    request.parse_query(&mut args)?;
    request.reject_enterprise()?;
    let reply = request.read::<acl::TokenRead>(args).await?;
    match reply.token.as_deref() {
        Some(token) if request.has("expanded") => {
            merged([Document::typed(token), Document::typed(&reply.expanded)]).await
        }
        token => found(token, "token"),
    }
}

pub(super) async fn write(request: &Request, write: Write) -> Result<Response> {
    let mut token: AclToken = decode_record(request, "Token decoding failed").await?;
    if write == Write::Update {
        take_id_from_path(request, &mut token.accessor_id, "Token Accessor ID")?;
    }
    Ok(Response::typed(&request.call::<acl::TokenSet>(set_request(request, token, write)).await?))
}

pub(super) async fn clone(request: &Request) -> Result<Response> {
    let mut token: AclToken = decode_record(request, "Token decoding failed").await?;
    token.accessor_id = request.argument().clone();
    Ok(Response::typed(&request.call::<acl::TokenClone>(set_request(request, token, Write::Create)).await?))
}

pub(super) async fn delete(request: &Request) -> Result<Response> {
    let args = AclTokenDeleteRequest {
        token_id: id_to_delete(request, "Missing token AccessorID")?,
        datacenter: request.local_datacenter().clone(),
        write_request: WriteRequest { token: request.token() },
    };
    deleted(request.call_encoded::<acl::TokenDelete>(&args).await, "token")
}

/// Writes ignore `?dc`: the server forwards writes of global tokens to the primary datacenter.
fn set_request(request: &Request, acl_token: AclToken, write: Write) -> AclTokenSetRequest {
    AclTokenSetRequest {
        acl_token,
        create: write == Write::Create,
        datacenter: request.local_datacenter().clone(),
        write_request: WriteRequest { token: request.token() },
    }
}

/// Responds with one object that has the fields of two.
async fn merged(objects: [Document; 2]) -> Result<Response> {
    let mut fields = Map::new();
    for object in objects {
        if let Ok(Value::Object(part)) = serde_json::from_slice(&object.encode(Style::Compact).await?) {
            fields.extend(part);
        }
    }
    Ok(Response::plain(&Value::Object(fields)))
}

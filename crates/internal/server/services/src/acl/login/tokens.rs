//! `ACL.Login` and `ACL.Logout`.
use std::{sync::Arc, time::SystemTime};

use proconsul_login::Identity;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{Tables, WatchSet, entry_rules::quoted};
use proconsul_structs::{
    Map, Token,
    acl::{
        AclAuthMethod, AclLoginParams, AclLoginRequest, AclLogoutRequest, AclPolicy, AclRole, AclToken, TokenLocality,
    },
    methods::acl::Logout,
};
use proconsul_types::WireText;

use super::{admit, auth_methods, binder};
use crate::{
    Failure, Rights, Services,
    acl::{gate, stored::Stored, token_writer, token_writer::Origin},
    call::Route,
};

/// Step at which a login failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LoginError {
    /// No auth method has this name.
    #[error("auth method {} not found", quoted(.0))]
    UnknownMethod(GoStr),
    /// The stored auth method cannot be used.
    #[error("{0}")]
    UnusableMethod(Fault),
    /// The bearer token was not verified.
    #[error(transparent)]
    Unverified(#[from] proconsul_login::Refusal),
    /// No binding rule grants anything.
    #[error("{}", WireText::PERMISSION_DENIED)]
    Unbound,
    /// A bind name is invalid, or the log did not take the token.
    #[error("{0}")]
    NotCreated(Fault),
    /// This server has lost leadership, and has changed nothing.
    #[error("{}", WireText::NO_LEADER)]
    NotLeader,
}

/// Reason why a logout deleted nothing.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LogoutError {
    /// No token has this secret.
    #[error("{}", WireText::ACL_NOT_FOUND)]
    UnknownToken,
    /// The token has no auth method.
    #[error("{}: token wasn't created via login", WireText::PERMISSION_DENIED)]
    NotFromLogin,
    /// The token is global, so the primary datacenter must be asked.
    #[error("only the primary datacenter deletes global tokens")]
    Global,
    /// The log did not take the deletion.
    #[error("{0}")]
    NotDeleted(Fault),
    /// This server has lost leadership, and has changed nothing.
    #[error("{}", WireText::NO_LEADER)]
    NotLeader,
}

/// Exchanges a bearer token for an ACL token.
///
/// # Errors
/// See [`LoginError`].
pub async fn log_in(services: &Services, login: &AclLoginParams) -> Result<AclToken, LoginError> {
    let unknown = || LoginError::UnknownMethod(login.auth_method.clone());
    let method = auth_methods::stored(services, &login.auth_method).ok_or_else(unknown)?;
    let validator = services.validators.of(&method).map_err(LoginError::UnusableMethod)?;
    let identity = validator.validate(login.bearer_token.reveal(), SystemTime::now()).await?;
    // Verification takes time. The rules of a method that has since taken over the name are not for this identity.
    let method = auth_methods::stored(services, &method.name)
        .filter(|now| now.raft_index.create_index == method.raft_index.create_index)
        .ok_or_else(unknown)?;
    let name = auth_methods::token_name(&method, &identity).map_err(LoginError::NotCreated)?;
    let grants = grants(services, &method, identity).await.map_err(LoginError::NotCreated)?;
    let mut token = AclToken {
        description: description(&login.meta).into(),
        auth_method: method.name.clone(),
        local: method.token_locality != TokenLocality::Global,
        expiration_ttl: method.max_token_ttl,
        ..grants.ok_or(LoginError::Unbound)?
    };
    if let Some(name) = name {
        token.set_name(&name).map_err(|error| LoginError::NotCreated(Fault::unencodable(&error)))?;
    }
    token_writer::create(services, token.clone(), Origin::Login).await.map_err(|failure| match failure {
        Failure::Forward(_) => LoginError::NotLeader,
        // The state store refuses a token whose policies and roles were all deleted after the binding rules ran.
        Failure::Refused(_) if !has_privileges(&services.context.store.snapshot(), &token) => LoginError::Unbound,
        Failure::Refused(fault) => LoginError::NotCreated(fault),
    })
}

/// True if the token has an identity, a templated policy, or a link to a policy or role that exists.
fn has_privileges(at: &Tables, token: &AclToken) -> bool {
    token.policies.iter().flatten().any(|link| matches!(AclPolicy::by_id(at, &link.id), Ok(Some(_))))
        || token.roles.iter().flatten().any(|link| matches!(AclRole::by_id(at, &link.id), Ok(Some(_))))
        || token.service_identities.iter().flatten().next().is_some()
        || token.node_identities.iter().flatten().next().is_some()
        || token.templated_policies.iter().flatten().next().is_some()
}

/// Deletes a token that a login has made. Its secret is all the authority that this needs.
///
/// # Errors
/// See [`LogoutError`].
pub async fn log_out(services: &Services, secret: &Token) -> Result<(), LogoutError> {
    let (_, token) = services.context.store.snapshot().token_by_secret(secret.reveal(), &mut WatchSet::off());
    match token {
        None => Err(LogoutError::UnknownToken),
        Some(token) if token.auth_method.is_empty() => Err(LogoutError::NotFromLogin),
        Some(token) if !token.local && !services.is_primary() => Err(LogoutError::Global),
        Some(token) => token_writer::delete(services, &token).await.map_err(|failure| match failure {
            Failure::Forward(_) => LogoutError::NotLeader,
            Failure::Refused(fault) => LogoutError::NotDeleted(fault),
        }),
    }
}

pub(super) fn admit_login(services: &Services, request: &mut AclLoginRequest) -> Result<Route, Fault> {
    let route = admit(services, request)?;
    match request.auth {
        None => Err(Fault::answer("Invalid Login request: Missing auth parameters")),
        Some(_) if request.write_request.token.is_anonymous() => Ok(route),
        Some(_) => Err(Fault::answer("do not provide a token when logging in")),
    }
}

pub(super) async fn answer_login(
    services: Arc<Services>,
    _: Rights,
    request: AclLoginRequest,
) -> Result<AclToken, Failure> {
    log_in(&services, &request.auth.unwrap_or_default()).await.map_err(|error| match error {
        LoginError::UnknownMethod(_) => Fault::answer(format!("{}: {error}", WireText::ACL_NOT_FOUND)).into(),
        LoginError::NotLeader => Failure::NOT_LEADER,
        LoginError::UnusableMethod(fault) | LoginError::NotCreated(fault) => fault.into(),
        LoginError::Unverified(_) | LoginError::Unbound => Fault::answer(error.to_string()).into(),
    })
}

pub(super) fn admit_logout(services: &Services, request: &mut AclLogoutRequest) -> Result<Route, Fault> {
    let route = admit(services, request)?;
    if request.write_request.token.is_anonymous() {
        return Err(gate::not_found("no valid token ID provided"));
    }
    Ok(route)
}

pub(super) async fn answer_logout(
    services: Arc<Services>,
    _: Rights,
    request: AclLogoutRequest,
) -> Result<bool, Failure> {
    match log_out(&services, &request.write_request.token).await {
        Ok(()) => Ok(true),
        Err(LogoutError::Global) => Ok(services
            .calls
            .send::<Logout>(&AclLogoutRequest { datacenter: services.primary.clone(), ..request })
            .await?),
        Err(LogoutError::NotDeleted(fault)) => Err(fault.into()),
        Err(LogoutError::NotLeader) => Err(Failure::NOT_LEADER),
        Err(refusal) => Err(Fault::answer(refusal.to_string()).into()),
    }
}

/// Runs the binder off the runtime's threads: it compiles the selector of every rule.
async fn grants(services: &Services, method: &AclAuthMethod, identity: Identity) -> Result<Option<AclToken>, Fault> {
    let (at, datacenter, method) =
        (services.context.store.snapshot(), services.context.datacenter.clone(), method.name.clone());
    let bound = tokio::task::spawn_blocking(move || binder::bind(&at, &datacenter, &method, &identity)).await;
    bound.map_err(|_| WireText::SHUTTING_DOWN)?.map_err(Fault::answer)
}

/// Description of a token, with the caller's metadata in JSON as Go writes it. Tools find their tokens by it.
fn description(meta: &Map<GoStr>) -> String {
    let mut text = String::from("token created via login");
    let Some(meta) = meta.as_ref().filter(|meta| !meta.is_empty()) else { return text };
    let json: serde_json::Value = meta.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
    for c in format!(": {json}").chars() {
        match c {
            '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => text.push_str(&format!("\\u{:04x}", u32::from(c))),
            _ => text.push(c),
        }
    }
    text
}

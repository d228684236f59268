//! `ACL.TokenSet`, `ACL.TokenClone` and `ACL.TokenDelete`.
use std::sync::Arc;

use proconsul_msgpack::{Carrier, GoStr};
use proconsul_netrpc::Fault;
use proconsul_state::acl::{ANONYMOUS_ACCESSOR, is_expired};
use proconsul_structs::{
    Token,
    acl::{AclToken, AclTokenDeleteRequest, AclTokenSetRequest},
    methods::acl::{TokenClone, TokenDelete},
    raft::RaftIndex,
};

use super::{
    gate::{local_tokens_enabled, not_found, now},
    names::is_uuid,
    stored::Stored,
    token_writer,
    token_writer::{Origin, same_secret},
};
use crate::{
    Access, Failure, Rights, Services,
    call::{Route, faults::require, to_primary},
};

/// Sends a global token to the primary datacenter.
pub(super) fn route_set(services: &Services, request: &mut AclTokenSetRequest) -> Result<Route, Fault> {
    if !request.acl_token.local {
        return Ok(to_primary(services, &mut request.datacenter));
    }
    require!(local_tokens_enabled(services), "Local tokens are disabled");
    Ok(Route::AsSent)
}

pub(super) async fn set(
    services: Arc<Services>,
    rights: Rights,
    request: AclTokenSetRequest,
) -> Result<AclToken, Failure> {
    rights.demand(Access::AclWrite)?;
    if request.create || request.acl_token.accessor_id.is_empty() {
        token_writer::create(&services, request.acl_token, Origin::Request).await
    } else {
        token_writer::update(&services, request.acl_token).await
    }
}

pub(super) async fn clone(
    services: Arc<Services>,
    rights: Rights,
    mut request: AclTokenSetRequest,
) -> Result<AclToken, Failure> {
    rights.demand(Access::AclWrite)?;
    let original = AclToken::by_id(&services.context.store.snapshot(), &request.acl_token.accessor_id)?;
    let original = original.ok_or_else(|| not_found("token does not exist"))?;
    if is_expired(&original, now()) {
        return Err(not_found("token is expired").into());
    }
    if !services.is_primary() && !original.local {
        request.datacenter = services.primary.clone();
        return Ok(services.calls.send::<TokenClone>(&request).await?);
    }
    require!(original.auth_method.is_empty(), "Cannot clone a token created from an auth method");
    let asked = request.acl_token;
    // The copy has the original's unknown fields, unless the request has some.
    let unknown =
        if asked.unknown_fields().without_zeros().is_empty() { AclToken::clone(&original) } else { asked.clone() };
    let description = asked.description;
    let mut copy = AclToken {
        accessor_id: GoStr::EMPTY,
        secret_id: Token::default(),
        description: if description.is_empty() { original.description.clone() } else { description },
        raft_index: RaftIndex::default(),
        ..Arc::unwrap_or_clone(original)
    };
    copy.copy_unknown_fields(&unknown);
    token_writer::create(&services, copy, Origin::Request).await
}

pub(super) async fn delete(
    services: Arc<Services>,
    rights: Rights,
    mut request: AclTokenDeleteRequest,
) -> Result<GoStr, Failure> {
    rights.demand(Access::AclWrite)?;
    require!(is_uuid(&request.token_id), "Accessor ID is missing or an invalid UUID");
    require!(request.token_id != ANONYMOUS_ACCESSOR, "Delete operation not permitted on the anonymous token");
    let token = AclToken::by_id(&services.context.store.snapshot(), &request.token_id)?;
    let is_own = token.as_ref().is_some_and(|token| same_secret(&token.secret_id, &request.write_request.token));
    require!(!is_own, "Deletion of the request's authorization token is not permitted");
    let configured = services.acl.tokens();
    let is_initial = token.as_ref().is_some_and(|token| same_secret(&token.secret_id, &configured.initial_management));
    require!(
        !(is_initial && services.is_primary()),
        "Deletion of the initial management token is not permitted, because the next leader would create it again: \
         remove acl.tokens.initial_management from every server, and reload them first"
    );
    match token {
        Some(token) if token.local || services.is_primary() => {
            token_writer::delete(&services, &token).await.map(|()| token.accessor_id.clone())
        }
        None if services.is_primary() => Err(not_found("token does not exist").into()),
        _ => {
            request.datacenter = services.primary.clone();
            Ok(services.calls.send::<TokenDelete>(&request).await?)
        }
    }
}

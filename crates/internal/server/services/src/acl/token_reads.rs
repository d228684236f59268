//! `ACL.TokenRead`, `ACL.TokenList` and `ACL.TokenBatchRead`.
use std::sync::Arc;

use proconsul_netrpc::Fault;
use proconsul_state::{
    WatchSet,
    acl::{TokenLink, is_expired},
};
use proconsul_structs::{
    Shared, Token,
    acl::{
        AclToken, AclTokenBatchGetRequest, AclTokenBatchResponse, AclTokenGetRequest, AclTokenIdType,
        AclTokenListRequest, AclTokenListResponse, AclTokenListStub, AclTokenResponse, ExpandedTokenInfo,
    },
    methods::acl::{TokenBatchRead, TokenList, TokenRead},
};

use super::{
    AclSettings,
    expanded::expand,
    gate::{local_tokens_enabled, not_found, now, to_tokens},
    stored::{Stored, found, has_secret},
};
use crate::{
    Access, Services, View,
    blocking::{Found, Query},
    call::{Route, faults::require, to_primary},
};

/// Secret of a token in an answer to a caller without `acl = "write"`.
pub(super) const REDACTED: &str = "<hidden>";

/// Leaves a secret that this follower lacks to the leader: an agent would cache "ACL not found" for a token that is just created.
pub(super) fn route_read(services: &Services, request: &mut AclTokenGetRequest) -> Result<Route, Fault> {
    if !local_tokens_enabled(services) {
        return Ok(to_primary(services, &mut request.datacenter));
    }
    let is_secret = request.token_id_type != AclTokenIdType::Accessor;
    let may_lag = is_secret && !services.context.leadership.leads();
    let is_stored = || has_secret(&services.context.store.snapshot(), request.token_id.reveal());
    Ok(if may_lag && !is_stored() { Route::Leader } else { Route::AsSent })
}

/// Asks the primary datacenter for its global tokens if this one stores none.
pub(super) fn route_list(services: &Services, request: &mut AclTokenListRequest) -> Result<Route, Fault> {
    let route = to_tokens(services, &mut request.datacenter);
    if route == Route::Rewritten {
        (request.include_local, request.include_global) = (false, true);
    }
    Ok(route)
}

pub(super) struct Read(pub(super) AclSettings);

impl Query for Read {
    type Method = TokenRead;

    /// The secret is its own proof.
    fn needs_rights(&self, request: &AclTokenGetRequest) -> bool {
        request.token_id_type == AclTokenIdType::Accessor
    }

    fn evaluate(
        &self,
        view: View<'_>,
        request: &AclTokenGetRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<AclTokenResponse>, Fault> {
        let (View { at, rights, .. }, id) = (view, request.token_id.reveal());
        let (token, redacted) = if self.needs_rights(request) {
            rights.demand(Access::AclRead)?;
            (AclToken::watched(at, id, watches)?, !rights.allows(Access::AclWrite))
        } else {
            (at.token_by_secret(id, watches).1.map(|token| token.relinked(at)), false)
        };
        let token = token.ok_or_else(|| not_found("token does not exist"))?;
        if is_expired(&token, now()) {
            return Err(not_found("token has expired"));
        }
        let expanded =
            if request.expanded { expand(view, &self.0, &token, watches)? } else { ExpandedTokenInfo::default() };
        Ok(found(AclTokenResponse {
            token: Some(shown(token, redacted)),
            redacted,
            source_datacenter: request.datacenter.clone(),
            expanded,
            query_meta: AclToken::meta(at),
        }))
    }
}

pub(super) struct BatchRead;

impl Query for BatchRead {
    type Method = TokenBatchRead;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &AclTokenBatchGetRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<AclTokenBatchResponse>, Fault> {
        let mut tokens = AclToken::batch(at, &request.accessor_ids, watches).map_err(AclToken::lookup_failed)?;
        let removed = rights.filter(&mut tokens, |rights, _| rights.allows(Access::AclRead));
        let redacted = !tokens.is_empty() && !rights.allows(Access::AclWrite);
        let tokens = Some(tokens.into_iter().map(|token| shown(token.0, redacted)).collect());
        Ok(found(AclTokenBatchResponse { tokens, redacted, removed, query_meta: AclToken::meta(at) }))
    }
}

pub(super) struct List;

impl Query for List {
    type Method = TokenList;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &AclTokenListRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<AclTokenListResponse>, Fault> {
        rights.demand(Access::AclRead)?;
        check_filters(request)?;
        let (now, redacted) = (now(), !rights.allows(Access::AclWrite));
        let (_, mut tokens) = match wanted_link(request) {
            Some(link) => at.tokens_linked_to(link, watches),
            None => at.records::<AclToken>(watches),
        };
        tokens.retain(|token| has_wanted_locality(request, token) && !is_expired(token, now));
        // The order of Consul's table.
        tokens.sort_by(|one, other| one.secret_id.reveal().cmp(other.secret_id.reveal()));
        let stubs =
            tokens.into_iter().map(|token| AclTokenListStub::from(&*shown(token.relinked(at), redacted)).into());
        Ok(found(AclTokenListResponse { tokens: Some(stubs.collect()), query_meta: AclToken::meta(at) }))
    }
}

fn check_filters(request: &AclTokenListRequest) -> Result<(), Fault> {
    let AclTokenListRequest { policy, role, auth_method, service_name, .. } = request;
    let filters = [policy, role, auth_method, service_name].iter().filter(|filter| !filter.is_empty()).count();
    require!(filters <= 1, "can only filter by one of policy, role, serviceName, or methodName at a time");
    let mut ids = [policy, role].into_iter().filter(|id| !id.is_empty());
    ids.try_for_each(|id| AclToken::check_id(id)).map_err(AclToken::lookup_failed)
}

/// The filter of a request, which has at most one.
fn wanted_link(request: &AclTokenListRequest) -> Option<TokenLink<'_>> {
    let AclTokenListRequest { policy, role, auth_method, service_name, .. } = request;
    let links = [
        (policy, TokenLink::Policy(policy)),
        (role, TokenLink::Role(role)),
        (auth_method, TokenLink::AuthMethod(auth_method)),
        (service_name, TokenLink::Service(service_name)),
    ];
    links.into_iter().find_map(|(filter, link)| (!filter.is_empty()).then_some(link))
}

/// A request for neither locality is one for both.
fn has_wanted_locality(request: &AclTokenListRequest, token: &AclToken) -> bool {
    request.include_local == request.include_global || request.include_local == token.local
}

fn shown(mut token: Arc<AclToken>, redacted: bool) -> Shared<AclToken> {
    if redacted {
        Arc::make_mut(&mut token).secret_id = Token::new(REDACTED);
    }
    Shared(token)
}

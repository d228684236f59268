//! Creation, change and deletion of tokens, for requests and logins. The caller's permissions are checked before.
use std::sync::Arc;

use proconsul_msgpack::{GoStr, Time};
use proconsul_netrpc::Fault;
use proconsul_state::{
    Entry, Tables,
    acl::{expiry, is_expired},
};
use proconsul_structs::{
    GoDuration, Token,
    acl::{AclToken, AclTokenBatchDeleteRequest, AclTokenBatchSetRequest},
};
use subtle::ConstantTimeEq;

use super::{
    gate::{apply, local_tokens_enabled, now},
    grants,
    names::{RESERVED_PREFIX, is_uuid, new_id, quoted},
    stored::{Stored, has_secret},
};
use crate::{Failure, Services, call::faults::require};

const SECOND_NANOS: i64 = 1_000_000_000;
/// Shortest life of a token that expires.
pub(crate) const TTL_MIN: GoDuration = GoDuration(60 * SECOND_NANOS);
/// Refusal of a global token in a secondary datacenter.
pub(crate) const GLOBAL_TOKEN_HERE: &str = "Cannot upsert global tokens within this datacenter";

/// Cause of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// A caller with `acl = "write"` asks for it.
    Request,
    /// An auth method has accepted a proof of identity.
    Login,
}

/// Checks that this datacenter owns tokens of this locality.
pub(crate) fn check_writable(services: &Services, token: &AclToken) -> Result<(), Fault> {
    require!(local_tokens_enabled(services), "Cannot upsert tokens within this datacenter");
    require!(services.is_primary() || token.local, "{GLOBAL_TOKEN_HERE}");
    Ok(())
}

/// Stores a new token, and returns it as stored. Missing ids are drawn.
pub(crate) async fn create(services: &Services, mut token: AclToken, origin: Origin) -> Result<AclToken, Failure> {
    check_writable(services, &token)?;
    complete_new(&services.context.store.snapshot(), &mut token, now())?;
    let has_method = !token.auth_method.is_empty();
    require!(has_method || origin == Origin::Request, "AuthMethod field is required during login");
    require!(!has_method || origin == Origin::Login, "AuthMethod field is disallowed outside of login");
    store(services, token, origin).await
}

/// Replaces the description and the grants of a token, and returns it as stored.
pub(super) async fn update(services: &Services, mut token: AclToken) -> Result<AclToken, Failure> {
    check_writable(services, &token)?;
    require!(is_uuid(&token.accessor_id), "AccessorID is not a valid UUID");
    require!(!is_root_name(&token.secret_id), "Permission denied: Cannot modify root ACL");
    let old = AclToken::by_id(&services.context.store.snapshot(), &token.accessor_id)?;
    let old = old.filter(|old| !is_expired(old, now()));
    let old = old.ok_or_else(|| Fault::answer(format!("Cannot find token {}", quoted(&token.accessor_id))))?;
    inherit(&mut token, &old)?;
    store(services, token, Origin::Request).await
}

/// Deletes a stored token.
pub(crate) async fn delete(services: &Services, token: &AclToken) -> Result<(), Failure> {
    apply(services, deletion(vec![token.accessor_id.clone()]), "Failed to apply token delete request").await
}

/// Entry that deletes the tokens with these accessor ids.
pub(super) fn deletion(accessors: Vec<GoStr>) -> Entry {
    Entry::AclTokenDelete(Box::new(AclTokenBatchDeleteRequest { token_ids: Some(accessors) }))
}

/// Entry that stores one token.
pub(super) fn upsert(token: AclToken, origin: Origin) -> Entry {
    Entry::AclTokenSet(Box::new(AclTokenBatchSetRequest {
        tokens: Some(vec![token.into()]),
        allow_missing_links: origin == Origin::Login,
        prohibit_unprivileged: origin == Origin::Login,
        ..Default::default()
    }))
}

/// Reads a token that was just stored.
pub(super) fn read_back(services: &Services, accessor: &[u8]) -> Result<AclToken, Fault> {
    let stored = AclToken::by_id(&services.context.store.snapshot(), accessor)?;
    stored.map(Arc::unwrap_or_clone).ok_or_else(|| Fault::answer("Failed to retrieve token after insertion"))
}

/// True if a token has this id as its accessor or as its secret.
pub(super) fn is_in_use(at: &Tables, id: &[u8]) -> bool {
    matches!(AclToken::by_id(at, id), Ok(Some(_))) || has_secret(at, id)
}

/// True for the names of Consul's fixed authorizers, which no token has as its secret.
pub(super) fn is_root_name(secret: &Token) -> bool {
    matches!(secret.reveal().as_bytes(), b"allow" | b"deny" | b"manage")
}

/// Compares two secrets in constant time.
pub(super) fn same_secret(one: &Token, other: &Token) -> bool {
    one.reveal().as_bytes().ct_eq(other.reveal()).into()
}

async fn store(services: &Services, mut token: AclToken, origin: Origin) -> Result<AclToken, Failure> {
    grants::complete_token(&services.context.store.snapshot(), &mut token)?;
    let accessor = token.accessor_id.clone();
    apply(services, upsert(token, origin), "Failed to apply token write request").await?;
    Ok(read_back(services, &accessor)?)
}

/// Sets the ids and the times of a new token.
fn complete_new(at: &Tables, token: &mut AclToken, now: Time) -> Result<(), Fault> {
    token.accessor_id = free_id(at, &token.accessor_id, "AccessorID")?;
    token.secret_id = Token::new(free_id(at, token.secret_id.reveal(), "SecretID")?);
    token.create_time = now;
    let ttl = std::mem::take(&mut token.expiration_ttl);
    require!(ttl >= GoDuration::ZERO, "Token Expiration TTL '{ttl}' should be > 0");
    if ttl > GoDuration::ZERO {
        require!(expiry(token).is_none(), "Token Expiration TTL and Expiration Time cannot both be set");
        token.expiration_time = Some(later(now, ttl));
    }
    if let Some(life) = expiry(token).map(|end| between(now, end)) {
        require!(life >= GoDuration::ZERO, "ExpirationTime cannot be before CreateTime");
        require!(life >= TTL_MIN, "ExpirationTime cannot be less than {TTL_MIN} in the future (was {life})");
    }
    Ok(())
}

/// Checks an id that the caller has chosen, or draws one.
fn free_id(at: &Tables, chosen: &GoStr, field: &str) -> Result<GoStr, Fault> {
    if chosen.is_empty() {
        return Ok(new_id());
    }
    let is_reserved = chosen.starts_with(RESERVED_PREFIX.as_bytes());
    require!(!is_reserved, "Invalid Token: {field} - UUIDs with the prefix \"{RESERVED_PREFIX}\" are reserved");
    require!(is_uuid(chosen), "Invalid Token: {field} - not a valid UUID");
    require!(!is_in_use(at, chosen), "Invalid Token: {field} is already in use");
    Ok(chosen.clone())
}

/// Takes over the fields that never change. The request may repeat them or leave them out.
fn inherit(token: &mut AclToken, old: &AclToken) -> Result<(), Fault> {
    let id = &token.accessor_id;
    let keeps_secret = token.secret_id.reveal().is_empty() || same_secret(&token.secret_id, &old.secret_id);
    let keeps_expiry = expiry(token).is_none_or(|end| expiry(old).is_some_and(|old| old.unix() == end.unix()));
    require!(keeps_secret, "Changing a token's SecretID is not permitted");
    require!(token.local == old.local, "Cannot toggle local mode of {id}");
    require!(token.auth_method.is_empty() || token.auth_method == old.auth_method, "Cannot change AuthMethod of {id}");
    require!(keeps_expiry && token.expiration_ttl == GoDuration::ZERO, "Cannot change expiration time of {id}");
    token.secret_id = old.secret_id.clone();
    token.auth_method = old.auth_method.clone();
    token.expiration_time = expiry(token).or(old.expiration_time);
    token.create_time = old.create_time;
    Ok(())
}

fn later(time: Time, GoDuration(by): GoDuration) -> Time {
    let (secs, nanos) = time.unix();
    let nanos = i64::from(nanos) + by % SECOND_NANOS;
    Time::from_unix(secs + by / SECOND_NANOS + nanos / SECOND_NANOS, (nanos % SECOND_NANOS) as u32)
}

/// Time from `start` to `end`, or the nearest that a duration can express.
fn between(start: Time, end: Time) -> GoDuration {
    let ((start_secs, start_nanos), (end_secs, end_nanos)) = (start.unix(), end.unix());
    let whole = end_secs.saturating_sub(start_secs).saturating_mul(SECOND_NANOS);
    GoDuration(whole.saturating_add(i64::from(end_nanos) - i64::from(start_nanos)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Time = Time::from_unix(1_000, 900_000_000);

    fn end_of(ttl: i64, expiration_time: Option<Time>) -> Result<Option<(i64, u32)>, String> {
        let mut token = AclToken { expiration_ttl: GoDuration(ttl), expiration_time, ..AclToken::default() };
        complete_new(&Tables::new(), &mut token, NOW).map_err(|fault| fault.to_string())?;
        assert_eq!((token.create_time, token.expiration_ttl), (NOW, GoDuration::ZERO));
        Ok(expiry(&token).map(|end| end.unix()))
    }

    #[test]
    fn a_token_lives_a_minute_at_least_and_has_no_longest_life() {
        let at = |secs| Some(Time::from_unix(secs, 0));
        for (ttl, time, expected) in [
            (0, None, Ok(None)),
            (0, Some(Time::default()), Ok(None)),
            (TTL_MIN.0, None, Ok(Some((1_060, 900_000_000)))),
            (i64::MAX, None, Ok(Some((9_223_373_037, 754_775_807)))),
            (0, at(i64::MAX), Ok(Some((i64::MAX, 0)))),
            (0, at(i64::MIN), Err("ExpirationTime cannot be before CreateTime")),
            (0, at(1_060), Err("ExpirationTime cannot be less than 1m0s in the future (was 59.1s)")),
            (-1, None, Err("Token Expiration TTL '-1ns' should be > 0")),
            (1, at(9_000), Err("Token Expiration TTL and Expiration Time cannot both be set")),
        ] {
            assert_eq!(end_of(ttl, time), expected.map_err(str::to_owned));
        }
    }
}

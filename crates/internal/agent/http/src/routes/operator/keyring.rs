//! Handler of the gossip keyring.
use std::num::IntErrorKind;

use proconsul_msgpack::Wire;
use proconsul_structs::{
    Secret, Token,
    internal::{KeyringOp, KeyringRequest, KeyringResponse},
    methods::internal,
};
use proconsul_types::WireText;

use crate::{prelude::*, routes::common::quoted};

/// Largest number of members that relay a response.
const RELAY_FACTOR_MAX: u8 = 5;

/// Body of a change to the keyring. `Token` and `LocalOnly` are accepted and have no effect.
#[derive(Wire, Default)]
struct KeyringArgs {
    key: Secret,
    token: Token,
    relay_factor: u8,
    local_only: bool,
}

pub(super) async fn operate(request: &Request, operation: KeyringOp) -> Result<Response> {
    let is_list = operation == KeyringOp::List;
    let body: KeyringArgs = if is_list { KeyringArgs::default() } else { request.decode().await? };
    let mut args = KeyringRequest { operation, key: body.key, relay_factor: body.relay_factor, ..Default::default() };
    args.query_options.token = request.token();
    if let Some(text) = request.param("relay-factor") {
        args.relay_factor = parse_relay_factor(text).map_err(Error::bad_request)?;
    }
    if let Some(text) = request.param("local-only") {
        args.local_only = proconsul_bexpr::go_bool(text)
            .map_err(|cause| Error::bad_request(format!("Error parsing local-only: {cause}")))?;
        if args.local_only && !is_list {
            return Err(Error::bad_request("Invalid use of local-only: local-only can only be set for list requests"));
        }
    }
    let pools = request.call::<internal::KeyringOperation>(args).await?.responses;
    let failures: Vec<_> = pools.iter().flatten().flat_map(failures_of).map(WireText::other).collect();
    if !failures.is_empty() {
        return Err(WireText::several(&failures).into());
    }
    Ok(if is_list { Response::typed(&pools) } else { Response::empty() })
}

fn parse_relay_factor(text: &GoStr) -> Result<u8, String> {
    let number = text.to_str_lossy().parse::<i64>().map_err(|error| {
        let is_overflow = matches!(error.kind(), IntErrorKind::PosOverflow | IntErrorKind::NegOverflow);
        let cause = if is_overflow { "value out of range" } else { "invalid syntax" };
        format!("Error parsing relay factor: strconv.Atoi: parsing {}: {cause}", quoted(text))
    })?;
    let factor = u8::try_from(number).ok().filter(|factor| *factor <= RELAY_FACTOR_MAX);
    factor.ok_or_else(|| format!("Invalid relay-factor: Relay factor must be in range: [0, {RELAY_FACTOR_MAX}]"))
}

/// The error of a pool followed by the messages of its members; nothing if the operation succeeded in that pool.
fn failures_of(pool: &KeyringResponse) -> Vec<String> {
    if pool.error.is_empty() {
        return Vec::new();
    }
    let name = if pool.wan { "WAN".to_owned() } else { format!("{} (LAN)", pool.datacenter) };
    let members = pool.messages.iter().flatten().map(|(member, message)| format!("{member}: {message}"));
    [format!("{name} error: {}", pool.error)].into_iter().chain(members).collect()
}

//! `Internal.KeyringOperation`.
mod pools; // asks the members of gossip pools

use std::collections::BTreeMap;

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_structs::{
    Secret,
    internal::{KeyringOp, KeyringRequest, KeyringResponse, KeyringResponses},
};
use proconsul_types::WireText;

use crate::{Access, Caller, Rights};

pub(super) use pools::in_pools;

/// Answers for a single server without gossip encryption: there are no keys to list or change.
///
/// The request may name any datacenter: Consul forwards it by itself, and sends no leader metadata with the reply.
pub(super) fn operate(
    Caller { context, rights }: Caller<'_>,
    request: KeyringRequest,
) -> Result<KeyringResponses, Fault> {
    check(rights, &request)?;
    let message = match request.operation {
        KeyringOp::List => "Keyring is empty (encryption not enabled)",
        _ => "No keyring to modify (encryption not enabled)",
    };
    let key = key_of(&request);
    let pool = |wan: bool| {
        let name = if wan { format!("{}.{}", context.node, context.datacenter) } else { context.node.to_string() };
        let answered = match &key {
            Ok(_) => no_keyring(name.into(), message),
            Err(place) => invalid_key(*place),
        };
        KeyringResponse { wan, datacenter: context.datacenter.clone(), ..answered }
    };
    let responses = if stays_here(&request) { vec![pool(false)] } else { vec![pool(true), pool(false)] };
    Ok(KeyringResponses { responses: Some(responses), ..KeyringResponses::default() })
}

/// Checks the request and the caller's permissions.
fn check(rights: &Rights, request: &KeyringRequest) -> Result<(), Fault> {
    if request.local_only && request.operation != KeyringOp::List {
        return Err(WireText::LOCAL_ONLY_IS_FOR_LISTS.into());
    }
    match request.operation {
        KeyringOp::List => rights.demand(Access::KeyringRead),
        KeyringOp::Install | KeyringOp::Use | KeyringOp::Remove => rights.demand(Access::KeyringWrite),
        // Consul itself crashes here.
        KeyringOp::Unknown(_) => Err(Fault::answer("Invalid keyring operation")),
    }
}

/// True if the request is for this datacenter's own pool only.
fn stays_here(request: &KeyringRequest) -> bool {
    request.local_only || request.forwarded
}

/// Key to install, use or remove; empty for a list. The error is the offset at which the key stops being base64.
fn key_of(request: &KeyringRequest) -> Result<Vec<u8>, usize> {
    if request.operation == KeyringOp::List {
        return Ok(Vec::new());
    }
    proconsul_go_json::decode_base64(&String::from_utf8_lossy(request.key.reveal()))
}

/// Reply of a pool whose only node reports that it has no keyring.
fn no_keyring(node: GoStr, message: &'static str) -> KeyringResponse {
    KeyringResponse {
        messages: Some(BTreeMap::from([(node, GoStr::from_static(message))])),
        keys: Secret::new(Some(BTreeMap::new())),
        // Serf counts disabled encryption as a key with an empty name.
        primary_keys: Secret::new(Some(BTreeMap::from([(GoStr::EMPTY, 1)]))),
        num_nodes: 1,
        error: GoStr::from_static("1/1 nodes reported failure"),
        ..KeyringResponse::default()
    }
}

/// Reply to a key that is not base64. No node is asked.
fn invalid_key(place: usize) -> KeyringResponse {
    KeyringResponse {
        messages: Some(BTreeMap::new()),
        keys: Secret::new(Some(BTreeMap::new())),
        primary_keys: Secret::new(Some(BTreeMap::new())),
        error: format!("illegal base64 data at input byte {place}").into(),
        ..KeyringResponse::default()
    }
}

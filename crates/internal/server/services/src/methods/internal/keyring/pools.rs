//! Keyring operations of a server with gossip.
use std::{collections::BTreeMap, sync::Arc};

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_structs::{
    Secret,
    internal::{KeyringRequest, KeyringResponse, KeyringResponses},
    methods::internal::KeyringOperation,
};
use tokio::join;

use super::{check, invalid_key, key_of, stays_here};
use crate::{
    Context,
    call::{Handler, future},
    methods::gossip::{Gossip, KeyringSummary, Pool},
};

/// Handler that asks the members of the server's pools, and the other datacenters unless the request comes from one.
pub(in crate::methods::internal) fn in_pools(gossip: Arc<dyn Gossip>) -> Handler<KeyringOperation> {
    future(move |services, rights, request| {
        let gossip = Arc::clone(&gossip);
        async move {
            check(&rights, &request)?;
            let responses = Some(operate(&*gossip, &services.context, request).await?);
            Ok::<_, Fault>(KeyringResponses { responses, ..KeyringResponses::default() })
        }
    })
}

/// Asks all pools at once: the first poll sends every request, so that a caller who hangs up leaves no pool out.
async fn operate(
    gossip: &dyn Gossip,
    Context { datacenter, authorizers, .. }: &Context,
    request: KeyringRequest,
) -> Result<Vec<KeyringResponse>, Fault> {
    let key = key_of(&request);
    let ask = async |pool| {
        let answered = match &key {
            Ok(key) => {
                let operation = request.operation.clone();
                response(gossip.keyring(pool, operation, key.clone(), request.relay_factor).await)
            }
            Err(place) => invalid_key(*place),
        };
        KeyringResponse { wan: pool == Pool::Wan, datacenter: datacenter.clone(), ..answered }
    };
    if stays_here(&request) || !gossip.has_wan() {
        return Ok(vec![ask(Pool::Lan).await]);
    }
    let mut forwarded = KeyringRequest { forwarded: true, ..request.clone() };
    let _token_use = authorizers.prepare_for_other_datacenter(&mut forwarded.query_options.token).await?;
    let (wan, lan, elsewhere) = join!(ask(Pool::Wan), ask(Pool::Lan), gossip.keyring_elsewhere(forwarded));
    let mut responses = vec![wan, lan];
    responses.extend(elsewhere?);
    Ok(responses)
}

fn response(summary: KeyringSummary) -> KeyringResponse {
    let counts = |counts: BTreeMap<String, u64>| -> Secret<_> {
        Secret::new(Some(counts.into_iter().map(|(key, count)| (GoStr::from(key), number(count))).collect()))
    };
    KeyringResponse {
        messages: Some(summary.messages.into_iter().map(|(node, text)| (node.into(), text.into())).collect()),
        keys: counts(summary.keys),
        primary_keys: counts(summary.primary_keys),
        num_nodes: number(summary.nodes),
        error: summary.error.into(),
        ..KeyringResponse::default()
    }
}

fn number(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

//! Gives the handlers of `Internal.EventFire` and `Internal.KeyringOperation` access to the gossip pools.
use std::{collections::BTreeMap, future::ready, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::try_join_all;
use proconsul_gossip::{KeyOperation, KeySummary, Pool as Member, consul::USER_EVENT_PREFIX};
use proconsul_msgpack::{GoStr, from_bytes, to_vec};
use proconsul_netrpc::Fault;
use proconsul_router::{Destination, Outgoing, Router};
use proconsul_services::gossip::{Answered, Gossip, KeyringSummary, Pool};
use proconsul_structs::{
    Method,
    internal::{KeyringOp, KeyringRequest, KeyringResponse, KeyringResponses},
    methods::internal::KeyringOperation,
};

/// Time limit for the answer of another datacenter.
const KEYRING_TIMEOUT: Duration = Duration::from_secs(60);

/// Pools behind the methods.
pub(crate) struct PoolServices {
    pub(crate) lan: Member,
    pub(crate) wan: Option<Member>,
    pub(crate) router: Router,
    pub(crate) datacenter: String,
}

impl Gossip for PoolServices {
    fn fire(&self, name: &GoStr, payload: &Bytes) -> Result<(), String> {
        let name = format!("{USER_EVENT_PREFIX}{}", name.to_str_lossy());
        self.lan.fire_event(&name, payload, false).map_err(|error| error.to_string())
    }

    fn keyring(&self, pool: Pool, operation: KeyringOp, key: Vec<u8>, relay_factor: u8) -> Answered<KeyringSummary> {
        let member = match pool {
            Pool::Lan => Some(self.lan.clone()),
            Pool::Wan => self.wan.clone(),
        };
        Box::pin(async move {
            let (Some(member), Some(operation)) = (member, operation_of(operation)) else {
                return KeyringSummary::default();
            };
            match member.change_keys(operation, &key, relay_factor).await {
                Ok(summary) => counts(summary),
                Err(error) => KeyringSummary { error: error.to_string(), ..KeyringSummary::default() },
            }
        })
    }

    fn has_wan(&self) -> bool {
        self.wan.is_some()
    }

    fn keyring_elsewhere(&self, request: KeyringRequest) -> Answered<Result<Vec<KeyringResponse>, Fault>> {
        let body = match to_vec(&request) {
            Ok(body) => Bytes::from(body),
            Err(error) => return Box::pin(ready(Err(Fault::unencodable(&error)))),
        };
        let others = self.router.datacenters().into_iter().filter(|datacenter| **datacenter != *self.datacenter);
        let answers = others.map(|datacenter| ask(self.router.clone(), datacenter, body.clone()));
        let answers = try_join_all(answers);
        Box::pin(async move { Ok(answers.await?.into_iter().flatten().collect()) })
    }
}

/// Has a server of another datacenter ask its pool.
async fn ask(router: Router, datacenter: Arc<str>, body: Bytes) -> Result<Vec<KeyringResponse>, Fault> {
    let method = KeyringOperation::ROW.name;
    let timeout = Some(KEYRING_TIMEOUT);
    let call = Outgoing { method, body: &body, repeatable: false, timeout, ..Outgoing::default() };
    let answer = router.call(Destination::Datacenter(&datacenter), call).await;
    let answer = answer.map_err(|error| Fault::from(error.wire_text()))?;
    let responses: KeyringResponses = from_bytes(&answer).map_err(|error| Fault::answer(error.to_string()))?;
    Ok(responses.responses.unwrap_or_default())
}

fn operation_of(operation: KeyringOp) -> Option<KeyOperation> {
    Some(match operation {
        KeyringOp::List => KeyOperation::List,
        KeyringOp::Install => KeyOperation::Install,
        KeyringOp::Use => KeyOperation::Use,
        KeyringOp::Remove => KeyOperation::Remove,
        KeyringOp::Unknown(_) => return None,
    })
}

fn counts(summary: KeySummary) -> KeyringSummary {
    let numbers =
        |counts: BTreeMap<String, usize>| counts.into_iter().map(|(key, count)| (key, count as u64)).collect();
    KeyringSummary {
        error: summary.error().unwrap_or_default(),
        messages: summary.messages,
        keys: numbers(summary.keys),
        primary_keys: numbers(summary.primary_keys),
        nodes: summary.nodes as u64,
    }
}

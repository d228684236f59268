//! Records the requests that change something in the audit log. Reads are not logged, because `top` and the live page repeat them every
//! second.
use hyper::{
    header::{HOST, USER_AGENT},
    http::request::Parts,
};
use proconsul_backend::audit::{Auditor, CallRecord, Request};

use crate::view::{GossipAnswer, GossipRequest};

/// Creates the record of a request from the client at `peer`.
pub(crate) fn record(auditor: &Auditor, head: &Parts, peer: &str) -> CallRecord {
    let header = |name| head.headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
    let mut request = Request::default();
    request.listener = "admin";
    request.operation = head.method.to_string();
    request.endpoint = head.uri.path().to_owned();
    request.remote_addr = peer.to_owned();
    request.user_agent = header(USER_AGENT).unwrap_or_default();
    request.host = header(HOST).unwrap_or_default();
    CallRecord::new(auditor, request)
}

/// Notes what a gossip request asks for, without its key or payload.
pub(crate) fn note_gossip_request(request: &GossipRequest) {
    let note = |verb: &str, name: &str| CallRecord::note_target(verb, name.as_bytes());
    match request {
        GossipRequest::Join { wan, addresses } => {
            addresses.iter().for_each(|address| note(if *wan { "join-wan" } else { "join" }, address));
        }
        GossipRequest::Leave => note("leave", "gossip"),
        GossipRequest::ForceLeave { node, prune, .. } => note(if *prune { "prune" } else { "force-leave" }, node),
        GossipRequest::Keyring { operation, .. } => note(&format!("{operation:?}").to_lowercase(), "gossip-key"),
        GossipRequest::Event { name, .. } => note("fire-event", name),
        GossipRequest::Rtt { .. } => {}
    }
}

/// Notes the failure of a gossip pool, which has the status 200.
pub(crate) fn note_gossip_answer(answer: &GossipAnswer) {
    if matches!(answer, GossipAnswer::Keyring { pools } if pools.iter().any(|pool| !pool.error.is_empty())) {
        CallRecord::current().inspect(|record| record.note_failure("error"));
    }
}

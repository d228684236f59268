//! Events and keys on a server with gossip.
use std::{
    future::{pending, ready},
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use proconsul_msgpack::{GoStr, Value};
use proconsul_netrpc::Fault;
use proconsul_services::{
    Access, AllowAll, Authorizer, Authorizers, Rights,
    gossip::{Answered, Gossip, KeyringSummary, Pool},
};
use proconsul_structs::{
    Secret, Token,
    internal::{KeyringOp, KeyringRequest, KeyringResponse, KeyringResponses},
};

use crate::{mutate::map, server::Server};

/// Gossip that records what it is asked.
#[derive(Default)]
struct Recorder {
    asked: Mutex<Vec<String>>,
    /// True if there is no pool between datacenters.
    lan_only: bool,
    /// True if members do not answer.
    silent: bool,
    /// Error of a keyring request to another datacenter.
    unreachable: Option<&'static str>,
}

impl Recorder {
    fn note(&self, asked: String) {
        self.asked.lock().unwrap().push(asked);
    }

    fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.asked.lock().unwrap())
    }
}

/// Shared recorder. [`Gossip`] returns futures that outlive the borrow of it.
struct Members(Arc<Recorder>);

impl Gossip for Members {
    fn fire(&self, name: &GoStr, payload: &Bytes) -> Result<(), String> {
        self.0.note(format!("{name}: {payload:?}"));
        if name.is_empty() { Err("too large".into()) } else { Ok(()) }
    }

    fn keyring(&self, pool: Pool, operation: KeyringOp, key: Vec<u8>, relay_factor: u8) -> Answered<KeyringSummary> {
        let recorder = Arc::clone(&self.0);
        Box::pin(async move {
            recorder.note(format!("{pool:?} {operation:?} {key:?} {relay_factor}"));
            if recorder.silent {
                pending::<()>().await;
            }
            KeyringSummary {
                messages: [("n".to_owned(), format!("{pool:?}"))].into(),
                keys: [("TWFu".to_owned(), 2)].into(),
                primary_keys: [("TWFu".to_owned(), 1)].into(),
                nodes: 3,
                error: "2/3 nodes reported success".into(),
            }
        })
    }

    fn has_wan(&self) -> bool {
        !self.0.lan_only
    }

    fn keyring_elsewhere(&self, request: KeyringRequest) -> Answered<Result<Vec<KeyringResponse>, Fault>> {
        self.0.note(format!("elsewhere {:?} forwarded={}", request.operation, request.forwarded));
        let response = KeyringResponse { datacenter: "dc2".into(), ..KeyringResponse::default() };
        Box::pin(ready(self.0.unreachable.map_or(Ok(vec![response]), |cause| Err(Fault::answer(cause)))))
    }
}

struct DenyAll;

impl Authorizer for DenyAll {
    fn allows(&self, _: Access<'_>) -> bool {
        false
    }

    fn accessor(&self) -> Option<GoStr> {
        None
    }
}

impl Authorizers for DenyAll {
    fn of(&self, _: Option<&Token>) -> Result<Rights, Fault> {
        Ok(Rights::new(Arc::new(DenyAll)))
    }
}

fn server(recorder: Recorder) -> (Server, Arc<Recorder>) {
    server_for(recorder, Arc::new(AllowAll))
}

fn server_for(recorder: Recorder, authorizers: Arc<dyn Authorizers>) -> (Server, Arc<Recorder>) {
    let recorder = Arc::new(recorder);
    let gossip: Arc<dyn Gossip> = Arc::new(Members(Arc::clone(&recorder)));
    (Server::with_gossip(&gossip, authorizers), recorder)
}

fn keyring(operation: &str, more: &[(&str, Value)]) -> Value {
    let common = [("Operation", operation.into()), ("Key", "TWFu".into()), ("RelayFactor", 4u64.into())];
    map(&[&common[..], more].concat())
}

/// Result of [`Members`] for a pool.
fn result(pool: Pool) -> KeyringResponse {
    let count = |count| Secret::new(Some([("TWFu".into(), count)].into()));
    KeyringResponse {
        wan: pool == Pool::Wan,
        datacenter: "dc1".into(),
        messages: Some([("n".into(), format!("{pool:?}").into())].into()),
        keys: count(2),
        primary_keys: count(1),
        num_nodes: 3,
        error: "2/3 nodes reported success".into(),
        ..KeyringResponse::default()
    }
}

async fn responses(server: &Server, request: &Value) -> Vec<KeyringResponse> {
    let reply = server.send("Internal.KeyringOperation", request).await.replied();
    proconsul_msgpack::from_slice::<KeyringResponses>(&reply).unwrap().responses.unwrap()
}

#[tokio::test]
async fn an_event_goes_to_gossip_and_its_error_to_the_caller() {
    let (server, recorder) = server(Recorder::default());
    let payload = Value::Bytes(Bytes::from_static(b"now"));
    let reply = server.send("Internal.EventFire", &map(&[("Name", "deploy".into()), ("Payload", payload)])).await;
    let reply: Value = proconsul_msgpack::from_slice(&reply.replied()).unwrap();
    assert_eq!(reply.get("KnownLeader"), Some(&true.into()));
    let refused = server.send("Internal.EventFire", &map(&[])).await.refused();
    assert_eq!(refused, "error broadcasting event: too large");
    assert_eq!(recorder.take(), ["deploy: b\"now\"", ": b\"\""]);
}

/// The answer of a server without gossip is that of Consul's server, whose gossip refuses the event.
#[tokio::test]
async fn without_gossip_an_event_has_the_same_limit() {
    let server = Server::new();
    let fire = |bytes| map(&[("Name", "deploy".into()), ("Payload", Value::Bytes(vec![0; bytes].into()))]);
    server.send("Internal.EventFire", &fire(493)).await.replied();
    let refused = server.send("Internal.EventFire", &fire(494)).await.refused();
    assert_eq!(refused, "error broadcasting event: user event exceeds configured limit of 512 bytes before encoding");
}

#[tokio::test]
async fn a_keyring_request_goes_to_every_pool_and_datacenter() {
    let (server, recorder) = server(Recorder::default());
    let dc2 = KeyringResponse { datacenter: "dc2".into(), ..KeyringResponse::default() };
    let everywhere = [result(Pool::Wan), result(Pool::Lan), dc2];
    assert_eq!(responses(&server, &keyring("install", &[])).await, everywhere);
    let mut asked = recorder.take();
    asked.sort();
    let install = "Install [77, 97, 110] 4";
    assert_eq!(asked, [format!("Lan {install}"), format!("Wan {install}"), "elsewhere Install forwarded=true".into()]);

    for local in ["Forwarded", "LocalOnly"] {
        let list = keyring("list", &[(local, true.into())]);
        assert_eq!(responses(&server, &list).await, [result(Pool::Lan)], "{local}");
        assert_eq!(recorder.take(), ["Lan List [] 4"], "{local}");
    }
}

#[tokio::test]
async fn a_server_without_a_pool_between_datacenters_asks_its_own() {
    let (server, recorder) = server(Recorder { lan_only: true, ..Recorder::default() });
    assert_eq!(responses(&server, &keyring("use", &[])).await, [result(Pool::Lan)]);
    assert_eq!(recorder.take(), ["Lan Use [77, 97, 110] 4"]);
}

#[tokio::test]
async fn a_datacenter_that_cannot_be_asked_fails_the_request() {
    let (server, _) = server(Recorder { unreachable: Some("No path to datacenter"), ..Recorder::default() });
    let refused = server.send("Internal.KeyringOperation", &keyring("remove", &[])).await.refused();
    assert_eq!(refused, "No path to datacenter");
}

#[tokio::test]
async fn a_caller_who_hangs_up_leaves_no_pool_out() {
    let (server, recorder) = server(Recorder { silent: true, ..Recorder::default() });
    let request = keyring("use", &[]);
    tokio::select! {
        biased;
        _ = server.send("Internal.KeyringOperation", &request) => panic!("no member answers"),
        () = ready(()) => {}
    }
    assert_eq!(recorder.take().len(), 3, "both pools and the other datacenters");
}

#[tokio::test]
async fn nothing_reaches_gossip_that_the_server_refuses() {
    let (server, recorder) = server(Recorder { lan_only: true, ..Recorder::default() });
    let malformed = responses(&server, &map(&[("Operation", "install".into()), ("Key", "not a key".into())])).await;
    assert_eq!(malformed[0].error, "illegal base64 data at input byte 3");
    let local = keyring("use", &[("LocalOnly", true.into())]);
    assert!(server.send("Internal.KeyringOperation", &local).await.refused().starts_with("argument error: LocalOnly"));
    assert_eq!(recorder.take(), [""; 0]);

    let (server, recorder) = server_for(Recorder::default(), Arc::new(DenyAll));
    for (method, request) in [
        ("Internal.EventFire", map(&[("Name", "deploy".into())])),
        ("Internal.KeyringOperation", keyring("list", &[])),
        ("Internal.KeyringOperation", keyring("install", &[])),
    ] {
        let refused = server.send(method, &request).await.refused();
        assert!(refused.starts_with("Permission denied"), "{refused}");
    }
    assert_eq!(recorder.take(), [""; 0]);
}

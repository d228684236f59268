//! The retries of every method, beside those of Consul's agent.
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use proconsul_mux::{Route, driver::dial::DialError};
use proconsul_router::{Area, Cause, Connect, Io, Peer, ServerMeta, Session, SessionRequest};
use proconsul_structs::{
    METHODS,
    internal::{KeyringOp, KeyringRequest},
};
use proconsul_types::WireText;
use serde_json::Value;

use super::*;
use crate::remote::RemoteSettings;

/// Consul's methods, as recorded from version 1.21.4. `rpcinfo.is_read` is the result of the request's `IsRead`.
const REFERENCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/golden/wire/netrpc.json");

/// Consul sends these twice. But a second change of the keyring can undo a later one, and a second event runs its handlers again.
const NEVER_RESENT: [&str; 2] = ["Internal.KeyringOperation", "Internal.EventFire"];

/// Servers of which the first to get a call fails it with this cause.
#[derive(Clone)]
struct FailingOnce(Arc<Mutex<Option<Cause>>>);

impl Connect for FailingOnce {
    fn connect<'a>(&'a self, _: &'a Peer) -> BoxFuture<'a, Result<Arc<dyn Session>, Arc<DialError>>> {
        Box::pin(async { Ok(Arc::new(self.clone()) as _) })
    }

    fn open<'a>(&'a self, _: &'a Peer, _: Route) -> BoxFuture<'a, Result<Box<dyn Io>, Arc<DialError>>> {
        unreachable!("only net/rpc is called")
    }
}

impl Session for FailingOnce {
    fn send<'a>(&'a self, _: SessionRequest<'a>) -> BoxFuture<'a, Result<Bytes, Cause>> {
        Box::pin(async { self.0.lock().take().map_or(Ok(Bytes::from_static(b"\xc0")), Err) })
    }

    fn is_over(&self) -> bool {
        false
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

/// Returns true if a call succeeds although its first attempt fails with this cause.
async fn is_retried(method: &str, cause: &Cause) -> bool {
    let servers = FailingOnce(Arc::new(Mutex::new(Some(cause.clone()))));
    let remote = Remote::new(&RemoteSettings::new("dc1", "agent"), servers);
    for port in [1, 2] {
        remote.router().upsert(Area::Lan, ServerMeta::at("dc1", &format!("s{port}"), ([127, 0, 0, 1], port).into()));
    }
    let (index, row) = (0..).zip(&METHODS).find(|(_, row)| row.name == method).unwrap();
    // Only the keyring's request decides anything, so every method gets a change of the keyring.
    let request = KeyringRequest { operation: KeyringOp::Install, ..KeyringRequest::default() };
    let body = proconsul_msgpack::to_vec(&request).unwrap();
    remote.backend().call_encoded(EncodedCall::from_row(row, index, Origin::local(), body.into())).await.is_ok()
}

#[tokio::test(start_paused = true)]
async fn every_method_is_retried_where_consuls_agent_retries_it() {
    let reference: Value = std::fs::read_to_string(REFERENCE).unwrap().parse().unwrap();
    let methods = reference["methods"].as_array().unwrap();
    assert!(!methods.is_empty());
    let forwarded = |text: WireText| Cause::from(WireText::error_making_call(&text));
    let rejections = [WireText::NO_LEADER, WireText::PLEASE_RECHUNK, WireText::RATE_LIMITED];
    let rejections = [rejections.clone().map(Cause::from), rejections.map(forwarded)].concat();
    let losses = ["EOF", "stream closed", "session shutdown"].map(|text| forwarded(WireText::other(text)));
    // The two methods of the insecure route enroll an agent. Consul calls them without its router and its retries.
    for method in methods.iter().filter(|method| method["listener"] == "rpc") {
        let name = method["name"].as_str().unwrap();
        for cause in &rejections {
            assert!(is_retried(name, cause).await, "{name} after {cause}");
        }
        // The few requests without `IsRead` only read. Consul does not retry them, and proconsul does.
        let is_read = method["rpcinfo"]["is_read"].as_bool().unwrap_or(true);
        for cause in losses.iter().chain([&Cause::ClosedByPeer]) {
            assert_eq!(is_retried(name, cause).await, is_read && !NEVER_RESENT.contains(&name), "{name} after {cause}");
        }
        assert!(!is_retried(name, &Cause::from(WireText::PERMISSION_DENIED)).await, "{name}");
    }
}

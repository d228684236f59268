//! Reads a server's health from its response to `Status.Ping`.
use std::{collections::BTreeMap, sync::Weak};

use bytes::Bytes;

use super::Inner;
use crate::{Cause, Peer, policy::NOT_SERVING_KEY, pool::HealthCheck};

/// Maximum size of a ping's reply that is parsed for its list of services that are not serving. A larger reply counts as an empty list.
const PING_REPLY_BYTES_MAX: usize = 8 * 1024;

impl Inner {
    /// Records which services a server is serving, according to its response to `Status.Ping`.
    pub(super) fn record_ping(&self, server: &Peer, result: &Result<Bytes, Cause>) {
        match result {
            Ok(reply) => self.set_not_serving(server, &services_not_serving(reply).unwrap_or_default()),
            Err(cause) if cause.is_not_serving() => self.set_not_serving(server, &[String::new()]),
            Err(Cause::Answered(_) | Cause::Refused(_)) => self.set_not_serving(server, &[]),
            // There was no response, so the previous health report stays valid.
            Err(_) => {}
        }
    }

    /// Replaces the net/rpc services that a server does not serve. The empty name stands for the whole server.
    pub(super) fn set_not_serving(&self, server: &Peer, names: &[String]) {
        let earlier = self.directory.lock().not_serving(server);
        for name in earlier.iter().filter(|name| !is_of_grpc(name) && !names.iter().any(|still| **still == ***name)) {
            self.set_serving(server, name, true);
        }
        for name in names.iter().filter(|name| !is_of_grpc(name)) {
            self.set_serving(server, name, false);
        }
    }
}

impl HealthCheck for Weak<Inner> {
    fn is_needed(&self, server: &Peer) -> bool {
        self.upgrade().is_some_and(|router| router.directory.lock().has_alternative_to(server))
    }

    fn report(&self, server: &Peer, result: &Result<Bytes, Cause>) {
        if let Some(router) = self.upgrade() {
            router.record_ping(server, result);
        }
    }
}

/// Returns true if the name of an unhealthy service comes from gRPC's health service (`/package.Jobs`), and not from the reply to a net/rpc
/// ping (`Jobs`).
pub(super) fn is_of_grpc(name: &str) -> bool {
    name.starts_with('/')
}

fn services_not_serving(reply: &[u8]) -> Option<Vec<String>> {
    if reply.len() > PING_REPLY_BYTES_MAX {
        return None;
    }
    proconsul_msgpack::from_slice::<BTreeMap<String, _>>(reply).ok()?.remove(NOT_SERVING_KEY)
}

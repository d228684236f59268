//! Servers that a client knows by name, such as `host:port`, and dials with a [`ConnectByName`](crate::ConnectByName).
use std::{net::SocketAddr, sync::Arc};

use super::{Attempt, Exchange, RoutedCall, Router};
use crate::{
    Cause, DialError, Outgoing, Persistence, SendError, ServerMeta, key_of,
    pool::made_up_address,
    request::{RpcRequest, Target},
};

/// Returns the `ServerMeta` with which a server that is known by a name, such as `host:port`, is added to a router.
///
/// The router identifies servers by socket address, so a name that is not a socket address gets a placeholder address, derived from its
/// hash.
pub fn named_server(datacenter: &str, name: &str) -> ServerMeta {
    let address = match name.parse::<SocketAddr>() {
        Ok(address) if address.port() != 0 => address,
        _ => made_up_address(key_of(name.as_bytes())),
    };
    ServerMeta::at(datacenter, name, address)
}

/// Connects to a server ahead of the next net/rpc call, which will use that connection.
///
/// If the router has the policy [`Policy::CONSUL_NAMED`](crate::Policy::CONSUL_NAMED), this dials one server after another until a dial
/// succeeds.
///
/// # Errors
/// No server could be connected to.
pub async fn open_session(router: &Router, datacenter: &str) -> Result<(), SendError> {
    // `waits: true` treats this request like a blocking query, so that the duration of the dial is not recorded as the server's latency.
    let call = Outgoing { waits: true, ..Outgoing::default() };
    let request = RpcRequest::new(Target::Datacenter(datacenter), call, Persistence::Once.into());
    RoutedCall::new(&router.0, &router.0.policy, &request, None).run(&OpenSession).await
}

/// Returns the error of each server whose latest dial has failed, in the order in which the servers were first listed.
pub fn dial_errors(router: &Router) -> Vec<Arc<DialError>> {
    let mut errors = Vec::new();
    for pause in router.0.dial_pauses.lock().values() {
        if let Cause::Dial(error) = &pause.cause {
            errors.push(Arc::clone(error));
        }
    }
    errors
}

struct OpenSession;

impl Exchange for OpenSession {
    type Output = ();

    async fn run(&self, attempt: &Attempt<'_>) -> Result<(), Cause> {
        attempt.pool().lease(attempt.server(), attempt).await.map(drop)
    }
}

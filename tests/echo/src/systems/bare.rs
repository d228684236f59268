//! The crates beneath `proconsul-rpc`, wired by hand, with the same layers and the same timeout.
use std::{
    future::{pending, ready},
    net::SocketAddr,
    sync::Arc,
};

use anyhow::Result;
use bytes::Bytes;
use proconsul_layers::{RpcType, Stack};
use proconsul_mux::{
    Reason, Route,
    driver::{self as port, Accepted, Serve},
};
use proconsul_netrpc::{Dispatch, Registry, server as netrpc, waiting};
use proconsul_router::{Area, Destination, Directory, Order, Outgoing, Router, RouterOptions, ServerMeta, TcpConnect};
use proconsul_types::{CallInfo, Listener, MethodRow};
use serde::de::IgnoredAny;

const DATACENTER: &str = "dc1";
const ECHO: &str = "Echo.Echo";

static METHODS: [MethodRow; 2] = [MethodRow::bare(ECHO), MethodRow::bare("Status.Ping")];

struct Routes(netrpc::Server<Stack<Dispatch>>);

impl Serve for Routes {
    fn serves(&self, route: Route) -> bool {
        route == Route::RpcMulti
    }

    async fn serve(&self, Accepted { io, peer, .. }: Accepted) -> Reason {
        self.0.session(io, netrpc::Connection::new(peer)).await.map_or(Reason::Reset, |()| Reason::PeerClosed)
    }
}

pub fn serve() -> Result<SocketAddr> {
    let mut registry = Registry::new(&METHODS, Listener::Rpc);
    registry.insert(0, waiting(|_: CallInfo, payload: Bytes| ready(Ok(payload))));
    registry.insert(1, waiting(|_: CallInfo, _: IgnoredAny| ready(Ok(()))));
    let dispatch = registry.into_service();
    let registry = dispatch.registry();
    let service = proconsul_layers::stack(dispatch, METHODS.len(), RpcType::NetRpc, Arc::default(), Arc::default());
    let routes = Routes(netrpc::Server::new(service, registry, netrpc::Limits::default()));

    let listener = port::Listener::bind(super::ANY_PORT)?;
    let address = listener.address();
    let settings = port::Settings { max_conns_per_client: 0, ..port::Settings::default() };
    tokio::spawn(port::serve(listener, settings, port::Registry::new(), routes, pending()));
    Ok(address)
}

#[derive(Clone)]
pub struct Client(Router);

impl crate::load::EchoClient for Client {
    async fn connect(address: SocketAddr) -> Result<Self> {
        let directory = Directory::new(DATACENTER, "client", Order::Balanced, 0);
        let router = Router::new(directory, TcpConnect::new(DATACENTER, None), RouterOptions::default());
        router.upsert(Area::Lan, ServerMeta::at(DATACENTER, "server", address));
        let maintained = router.clone();
        tokio::spawn(async move { maintained.run().await });
        Ok(Self(router))
    }

    async fn echo(&mut self, payload: Bytes) -> Result<Bytes> {
        let body = &proconsul_msgpack::to_vec(&payload)?;
        let timeout = Some(proconsul_rpc::CALL_TIMEOUT);
        let call = Outgoing { method: ECHO, body, repeatable: true, timeout, ..Outgoing::default() };
        Ok(proconsul_msgpack::from_slice(&self.0.call(Destination::Datacenter(DATACENTER), call).await?)?)
    }
}

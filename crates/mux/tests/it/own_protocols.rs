//! Protocols of an embedder on Consul's port.
use std::{future::pending, sync::Arc};

use proconsul_mux::{
    Reason, Route,
    driver::{Accepted, Entry, Listener, OwnProtocol, Registry, Serve, ServingOwn, Settings, Stream, serve},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

/// Serves yamux's route and its own protocols, by writing their names.
struct Names(Vec<OwnProtocol>);

impl Serve for Names {
    fn serves(&self, route: Route) -> bool {
        route == Route::RpcMulti
    }

    async fn serve(&self, mut accepted: Accepted) -> Reason {
        accepted.io.write_all(b"route").await.unwrap();
        Reason::PeerClosed
    }

    fn own_protocols(&self) -> &[OwnProtocol] {
        &self.0
    }

    fn serve_own(&self, index: usize, mut io: Stream, _: Arc<Entry>) -> ServingOwn<'_> {
        Box::pin(async move {
            io.write_all(index.to_string().as_bytes()).await.unwrap();
            Reason::PeerClosed
        })
    }
}

#[tokio::test]
async fn an_own_protocol_gets_every_byte_that_no_served_route_has() {
    let listener = Listener::bind(([127, 0, 0, 1], 0).into()).unwrap();
    let (address, handler) = (listener.address(), Names((0..=u8::MAX).map(OwnProtocol::TypeByte).collect()));
    tokio::spawn(serve(listener, Settings::default(), Registry::new(), handler, pending()));
    for byte in 0..=u8::MAX {
        let (mut client, mut name) = (TcpStream::connect(address).await.unwrap(), String::new());
        client.write_u8(byte).await.unwrap();
        client.shutdown().await.unwrap();
        client.read_to_string(&mut name).await.unwrap();
        assert_eq!(name, if byte == 4 { "route".into() } else { byte.to_string() });
    }
}

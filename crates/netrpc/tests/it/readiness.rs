//! Low-level services that reserve capacity in `poll_ready`.
use std::time::Duration;

use futures_util::future::join_all;
use proconsul_netrpc::{
    Answer, Dispatch, Fault, Registry,
    client::Client,
    server::{Connection, Limits, RpcService, Server},
    waiting,
};
use proconsul_types::{Listener, MethodRow};
use tower::{BoxError, ServiceBuilder};

async fn burst<S, F>(layers: impl FnOnce(Dispatch) -> S)
where
    S: RpcService<F> + Unpin,
    F: Future<Output = Result<Answer, Fault>> + Send + Unpin + 'static,
{
    static METHODS: [MethodRow; 1] = [MethodRow::bare("T.Sleep")];
    let mut registry = Registry::new(&METHODS, Listener::Rpc);
    let sleep = async |_, (): ()| {
        tokio::time::sleep(Duration::from_secs(1)).await;
        Ok(())
    };
    registry.insert(0, waiting(sleep));
    let handlers = registry.into_service();
    let server = Server::new(layers(handlers.clone()), handlers.registry(), Limits::default());
    let mut clients = [(); 12].map(|()| {
        let (here, there) = tokio::io::duplex(4096);
        tokio::spawn(server.single(there, Connection::new(([127, 0, 0, 1], 1).into())));
        Client::new(here)
    });
    for callers in clients.chunks_mut(8) {
        let results = join_all(callers.iter_mut().map(|client| client.call::<()>("T.Sleep", &()))).await;
        assert_eq!(results.iter().flatten().count(), 4, "{results:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_server_is_not_overloaded_after_a_burst() {
    burst(|handlers| ServiceBuilder::new().concurrency_limit(4).service(handlers)).await;
    let shed = ServiceBuilder::new().map_err(|error: BoxError| Fault::answer(error.to_string())).load_shed();
    burst(|handlers| shed.concurrency_limit(4).service(handlers)).await;
}

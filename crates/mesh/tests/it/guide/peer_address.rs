//! The section "The caller's address".
use std::net::SocketAddr;

use axum::{Extension, Router, extract::Request, middleware::map_request};
use proconsul_rpc::Context;

/// Call it as `with_peer_address(router, axum::extract::ConnectInfo)`, after the router's other layers.
fn with_peer_address<T: Clone + Send + Sync + 'static>(router: Router, wrap: fn(SocketAddr) -> T) -> Router {
    router.layer(map_request(move |Extension(context): Extension<Context>, mut request: Request| async move {
        request.extensions_mut().insert(wrap(context.address()));
        request
    }))
}

/// `ConnectInfo` needs axum's feature `tokio`, which this workspace does not build. It is an extension like `Peer`.
#[tokio::test]
async fn it_runs() {
    #[derive(Clone)]
    struct Peer(SocketAddr);

    let router = Router::new().fallback(async |Extension(Peer(peer))| [("peer", peer.ip().to_string())]);
    let server = proconsul_rpc::Server::builder().http(with_peer_address(router, Peer));
    let datacenter = crate::datacenter::Datacenter::start().await;
    datacenter.shop_to("stock", "allow").await;
    let _instance = datacenter.join("stock").await.register(server).bind("127.0.0.1:0").await.unwrap();
    let client = datacenter.join("shop").await.http_client();
    for version in [http::Version::HTTP_11, http::Version::HTTP_2] {
        let request = Request::get("http://stock/").version(version).body(String::new()).unwrap();
        assert_eq!(client.request(request).await.unwrap().headers()["peer"], "127.0.0.1");
    }
}

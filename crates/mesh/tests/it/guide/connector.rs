//! The section "Libraries that need hyper's client".
use hyper_util::{client::legacy::Client, rt::TokioExecutor};
use proconsul_mesh::Mesh;
use proconsul_rpc::Result;

async fn call(shop: Mesh) -> Result<http::StatusCode> {
    let client: Client<_, String> = Client::builder(TokioExecutor::new()).build(shop);
    Ok(client.get("http://stock/items".parse()?).await?.status())
}

#[tokio::test]
async fn it_runs() {
    let datacenter = crate::datacenter::Datacenter::start().await;
    datacenter.shop_to("stock", "allow").await;
    let server = crate::canaries::labelled("a");
    let _instance = datacenter.join("stock").await.register(server).bind("127.0.0.1:0").await.unwrap();
    assert_eq!(call(datacenter.join("shop").await).await.unwrap(), 200);
}

//! The section "Timeouts".
use std::time::Duration;

use proconsul_mesh::{Error, Mesh};
use proconsul_rpc::Result;

async fn order(shop: &Mesh) -> Result<&'static str> {
    let client = shop.http_client().timeout(Duration::from_secs(15));
    let request = http::Request::post("http://stock/orders").body("bread".to_owned())?;
    Ok(match client.request(request).await {
        Ok(response) if response.status().is_success() => "ordered",
        Ok(_) => "refused",
        Err(Error::NoResponse { .. }) => "check whether the order exists",
        Err(_) => "order again",
    })
}

#[tokio::test]
async fn it_runs() {
    let datacenter = crate::datacenter::Datacenter::start().await;
    datacenter.shop_to("stock", "allow").await;
    let server = crate::canaries::labelled("a");
    let _instance = datacenter.join("stock").await.register(server).bind("127.0.0.1:0").await.unwrap();
    assert_eq!(order(&datacenter.join("shop").await).await.unwrap(), "ordered");
}

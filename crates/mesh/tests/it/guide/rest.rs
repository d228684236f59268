//! The section "Serve and call REST".
use axum::{Extension, Router, routing::get};
use http_body_util::BodyExt;
use proconsul_mesh::{Agent, Instance};
use proconsul_rpc::{Context, Result, Server};

async fn items(Extension(context): Extension<Context>) -> String {
    format!("bread for {}", context.calling_service().unwrap_or("a stranger"))
}

async fn serve(agent: &Agent) -> Result<Instance> {
    let server = Server::builder().http(Router::new().route("/items", get(items)));
    Ok(agent.join("stock").await?.register(server).bind("127.0.0.1:0").await?)
}

async fn call(agent: &Agent) -> Result<String> {
    let client = agent.join("shop").await?.http_client();
    let response = client.request(http::Request::get("http://stock/items").body(String::new())?).await?;
    Ok(String::from_utf8(response.into_body().collect().await?.to_bytes().into())?)
}

#[tokio::test]
async fn it_runs() {
    let datacenter = crate::datacenter::Datacenter::start().await;
    datacenter.shop_to("stock", "allow").await;
    let _instance = serve(&datacenter.agent(&datacenter.token("stock").await)).await.unwrap();
    assert_eq!(call(&datacenter.agent(&datacenter.token("shop").await)).await.unwrap(), "bread for shop");
}

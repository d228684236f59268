//! The section "Discovery without the mesh".
use proconsul_mesh::{Agent, Instance};
use proconsul_rpc::{Result, Server};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

async fn serve(agent: &Agent) -> Result<Instance> {
    let registration = agent.register("search", Server::builder()).tag("v2").meta("zone", "a").weight(3);
    Ok(registration.bind("127.0.0.1:0").await?)
}

async fn call(agent: &Agent) -> Result<()> {
    let client = agent.client("search").tag("v2").filter("Service.Meta.zone == a").await?;
    HealthClient::new(client.channel()).check(HealthCheckRequest::default()).await?;
    Ok(())
}

#[tokio::test]
async fn it_runs() {
    let datacenter = crate::datacenter::Datacenter::start().await;
    let _instance = serve(&datacenter.agent(&datacenter.token("search").await)).await.unwrap();
    let shop = datacenter.agent(&datacenter.token("shop").await);
    call(&shop).await.unwrap();
}

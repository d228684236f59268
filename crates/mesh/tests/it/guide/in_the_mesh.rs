//! The section "Serve and call a service trait".
use proconsul_mesh::{Agent, Instance};
use proconsul_rpc::{Context, Result, Server};

#[proconsul_rpc::service]
trait Billing {
    async fn charge(&self, context: &Context, cents: u64) -> Result<String>;
}

struct Ledger;

impl Billing for Ledger {
    async fn charge(&self, context: &Context, cents: u64) -> Result<String> {
        Ok(format!("charged {cents} cents for {}", context.calling_service().ok_or("unknown caller")?))
    }
}

async fn serve(agent: &Agent) -> Result<Instance> {
    let server = Server::builder().service(BillingServer::new(Ledger));
    Ok(agent.join("billing").await?.register(server).bind("127.0.0.1:0").await?)
}

async fn call(agent: &Agent) -> Result<String> {
    let client = agent.join("shop").await?.client("billing").await?;
    Ok(BillingClient::new(&client).charge(250).await?)
}

#[tokio::test]
async fn it_runs() {
    let datacenter = crate::datacenter::Datacenter::start().await;
    assert!(
        datacenter.local.command().args(["intention", "create", "shop", "billing"]).output().unwrap().status.success()
    );
    let _instance = serve(&datacenter.agent(&datacenter.token("billing").await)).await.unwrap();
    let shop = datacenter.agent(&datacenter.token("shop").await);
    assert_eq!(call(&shop).await.unwrap(), "charged 250 cents for shop");
}

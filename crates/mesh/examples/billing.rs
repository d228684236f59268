//! A service in the mesh, and its caller. Beside `proconsul server --dev`, run this with `serve`, and then with `call`.
//!
//! In a Nomad job with `connect { native = true }`, `serve ADDRESS` uses the address that Nomad has registered.
use proconsul_mesh::Mesh;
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

#[tokio::main]
async fn main() -> Result<()> {
    match std::env::args().nth(1).as_deref() {
        Some("serve") => {
            let server = Server::builder().service(BillingServer::new(Ledger));
            let registration = Mesh::join("billing").await?.register(server);
            let instance = match std::env::args().nth(2) {
                Some(address) => registration.already_registered().bind(address).await?,
                None => registration.bind("127.0.0.1:0").await?,
            };
            println!("billing serves at {}", instance.address());
            instance.run_until_signal().await?;
        }
        Some("call") => {
            let client = Mesh::join("shop").await?.client("billing").await?;
            println!("{}", BillingClient::new(&client).charge(250).await?);
        }
        _ => return Err("usage: billing serve [ADDRESS] | call".into()),
    }
    Ok(())
}

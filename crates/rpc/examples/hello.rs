//! A net/rpc server and its client: `cargo run -p proconsul-rpc --example hello`.
use proconsul_rpc::{Client, Result, Server};

#[proconsul_rpc::service]
trait Greeter {
    #[rpc(repeatable)]
    async fn hello(&self, name: String) -> Result<String>;
}

struct Polite;

impl Greeter for Polite {
    async fn hello(&self, name: String) -> Result<String> {
        Ok(format!("Hello, {name}!"))
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let server = Server::builder().service(GreeterServer::new(Polite)).bind("127.0.0.1:0").await?;
    let greeter = GreeterClient::new(&Client::connect(server.address()).await?);
    println!("{}", greeter.hello("world".into()).await?);
    Ok(())
}

#[test]
fn it_runs() -> Result<()> {
    main()
}

//! net/rpc and gRPC on one port with mTLS, two servers, and a client that goes on when one of them is lost:
//! `cargo run -p proconsul-rpc --example failover`. Any service that tonic has generated can take the place of `DnsService`.
use proconsul_proto_public::pbdns::dns_service_server::{DnsService, DnsServiceServer};
use proconsul_proto_public::pbdns::{QueryRequest, QueryResponse, dns_service_client::DnsServiceClient};
use proconsul_rpc::{Client, Result, Server, TestCa};
use tonic::{Request, Response, Status};

#[proconsul_rpc::service]
trait Greeter {
    #[rpc(repeatable)]
    async fn hello(&self, name: String) -> Result<String>;
}

struct Node(&'static str);

impl Greeter for Node {
    async fn hello(&self, name: String) -> Result<String> {
        Ok(format!("{} greets {name}", self.0))
    }
}

#[tonic::async_trait]
impl DnsService for Node {
    async fn query(&self, _: Request<QueryRequest>) -> Result<Response<QueryResponse>, Status> {
        Ok(Response::new(QueryResponse { msg: format!("{} greets gRPC", self.0).into() }))
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let ca = TestCa::new()?;
    let mut servers = Vec::new();
    for name in ["alpha", "beta"] {
        let builder = Server::builder().service(GreeterServer::new(Node(name))).grpc(DnsServiceServer::new(Node(name)));
        servers.push((name, builder.tls(ca.server()?).bind("127.0.0.1:0").await?));
    }
    let addresses = servers.iter().map(|(_, server)| server.address());
    let client = Client::builder().servers(addresses).tls(ca.client("example")?).build().await?;
    let greeter = GreeterClient::new(&client);
    let mut dns = DnsServiceClient::new(client.channel().repeatable());

    let first = String::from_utf8(dns.query(QueryRequest::default()).await?.into_inner().msg.into())?;
    println!("{first}\n{}", greeter.hello("net/rpc".into()).await?);

    // A server that is dropped closes its sockets at once, as in a crash.
    servers.retain(|(name, _)| !first.starts_with(name));
    println!("only {} is left", servers[0].0);

    let second = String::from_utf8(dns.query(QueryRequest::default()).await?.into_inner().msg.into())?;
    println!("{second}\n{}", greeter.hello("net/rpc".into()).await?);
    assert_ne!(first, second);
    Ok(())
}

#[test]
fn it_runs() -> Result<()> {
    main()
}

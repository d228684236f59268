//! Writes a resource and watches the servers, with tonic's own channel and the ACL token in `CONSUL_HTTP_TOKEN`.
//!
//! `cargo run -p proconsul-proto-public --features client --example stock_tonic -- http://127.0.0.1:8502`
use proconsul_proto_public::{
    Token,
    pbmulticluster::v2::ExportedServices,
    pbresource::{Resource, WriteRequest, resource_service_client::ResourceServiceClient},
    pbserverdiscovery::{Server, WatchServersRequest, server_discovery_service_client::ServerDiscoveryServiceClient},
};
use tonic::transport::Channel;

type Error = Box<dyn std::error::Error>;

#[tokio::main]
async fn main() -> Result<(), Error> {
    let url = std::env::args().nth(1).ok_or("give the URL of a gRPC port, such as http://127.0.0.1:8502")?;
    let token = Token::new(&std::env::var("CONSUL_HTTP_TOKEN").unwrap_or_default())?;
    run(Channel::from_shared(url)?.connect().await?, token, |servers| println!("{servers:?}")).await
}

pub(crate) async fn run(channel: Channel, token: Token, on_servers: impl Fn(Vec<Server>)) -> Result<(), Error> {
    let mut resources = ResourceServiceClient::with_interceptor(channel.clone(), token.clone());
    let data = ExportedServices { services: vec!["web".into()], consumers: Vec::new() };
    let written = resources.write(WriteRequest { resource: Some(Resource::new("web", &data)) }).await?;
    println!("wrote version {}", written.into_inner().resource.unwrap_or_default().version);

    let mut discovery = ServerDiscoveryServiceClient::with_interceptor(channel, token);
    let mut lists = discovery.watch_servers(WatchServersRequest::default()).await?.into_inner();
    while let Some(list) = lists.message().await? {
        on_servers(list.servers);
    }
    Ok(())
}

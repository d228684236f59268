//! Asks a Nomad server for its leader and its nodes, on its RPC port: `cargo run -p proconsul-rpc --example nomad -- [HOST:PORT]`.
//! The server is one without TLS and ACLs, in the region `global`, such as `nomad agent -dev`.
use proconsul_rpc::{Client, Result};
use serde::{Deserialize, Serialize};
use tokio::{io::AsyncWriteExt, net::TcpStream};

/// Nomad's type byte for net/rpc over yamux. Consul's is 4.
const MULTIPLEX: u8 = 3;

#[proconsul_rpc::service]
trait Status {
    #[rpc(repeatable)]
    async fn leader(&self, query: Query) -> Result<String>;
}

#[proconsul_rpc::service]
trait Node {
    #[rpc(repeatable)]
    async fn list(&self, query: Query) -> Result<NodeList>;
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Query {
    region: String,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NodeList {
    nodes: Vec<NodeStub>,
}

/// Some of the fields of a node. The others are skipped.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NodeStub {
    #[serde(rename = "ID")]
    id: String,
    name: String,
    datacenter: String,
    version: String,
    status: String,
}

#[tokio::main]
async fn main() -> Result<()> {
    let server = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:4647".into());
    let builder = Client::builder().servers([server]).connect_with(|address, _route| async move {
        let mut stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        stream.write_u8(MULTIPLEX).await?;
        Ok(stream)
    });
    let client = builder.build().await?;

    let query = Query { region: "global".into() };
    println!("leader: {}", StatusClient::new(&client).leader(query.clone()).await?);
    for node in NodeClient::new(&client).list(query).await?.nodes {
        println!("node {} ({}) in {}: Nomad {}, {}", node.name, node.id, node.datacenter, node.version, node.status);
    }
    Ok(())
}

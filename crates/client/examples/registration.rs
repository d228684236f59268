//! Registers an external service in the catalog under a new node, looks it up, and deregisters it.
//!
//! The catalog only stores the entry. Nobody checks the service's health, and the entry stays if the program dies. A
//! service that needs a health check registers with its agent, through the HTTP API or `proconsul-mesh`.
//!
//! `cargo run -p proconsul-client --example registration -- 127.0.0.1:8300`
use anyhow::{Result, ensure};
use proconsul_client::{
    AskQuery, Client, Transport,
    structs::{
        catalog::{DeregisterRequest, RegisterRequest, ServiceSpecificRequest},
        methods::catalog,
        service::NodeService,
    },
};

const NODE: &str = "example-node";

#[tokio::main]
async fn main() -> Result<()> {
    let server = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:8300".to_owned());
    run(&Client::connect([server], Transport::Plain).await?).await
}

/// Runs the example, and deregisters everything that it has registered.
pub(crate) async fn run(client: &Client) -> Result<()> {
    let service = NodeService {
        service: "example-web".into(),
        port: 8080,
        tags: Some(vec!["v1".into()]),
        ..NodeService::default()
    };
    let registration = RegisterRequest {
        node: NODE.into(),
        address: "10.0.0.7".into(),
        service: Some(service),
        ..RegisterRequest::default()
    };
    client.call::<catalog::Register>(&registration).await?;

    let question = ServiceSpecificRequest { service_name: "example-web".into(), ..ServiceSpecificRequest::default() };
    let question = question.filter("ServicePort == 8080");
    let answer = client.call::<catalog::ServiceNodes>(&question).await?;
    for instance in answer.service_nodes.iter().flatten() {
        println!("{} on {} ({}:{})", instance.service_name, instance.node, instance.address, instance.service_port);
    }
    ensure!(answer.service_nodes.is_some_and(|instances| instances.len() == 1), "one instance was registered");

    // Deregistering a node also removes its services and checks.
    client
        .call::<catalog::Deregister>(&DeregisterRequest { node: NODE.into(), ..DeregisterRequest::default() })
        .await?;
    let answer = client.call::<catalog::ServiceNodes>(&question).await?;
    ensure!(answer.service_nodes.unwrap_or_default().is_empty(), "the instance is still there");
    println!("removed, as of {}", answer.query_meta.index);
    Ok(())
}

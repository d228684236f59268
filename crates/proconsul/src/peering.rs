//! `proconsul peering`: Consul's commands for cluster peering, over gRPC on the server port or over the HTTP API.
//!
//! Source: Consul 1.21.4, flags and output of `consul peering`.
mod arguments; // the command line
mod http; // peerings as the HTTP API returns them
mod show; // peerings as text and JSON

use anyhow::{Context, Result, ensure};
use proconsul_client::grpc::GrpcChannel;
use proconsul_peering::Report;
use proconsul_proto::pbpeering::{
    EstablishRequest, GenerateTokenRequest, Peering, PeeringDeleteRequest, PeeringListRequest, PeeringReadRequest,
    peering_service_client::PeeringServiceClient,
};
use proconsul_state::PeeringFacts;
use serde_json::json;
use tonic::metadata::MetadataValue;

use crate::{
    api::{Fields, Request, block_on},
    input,
    operator::{Output, Remote},
    snapshot::Format,
};
pub(crate) use arguments::Command;
use arguments::{Meta, Named};

/// Name of these commands' requests in an error.
const CALLS: &str = "calls about peerings";

/// Largest reply. A list has the names of all imported and exported services.
const REPLY_BYTES_MAX: usize = 256 << 20;

pub(crate) fn run(command: &Command, json: bool) -> Result<()> {
    block_on(async {
        let (output, shown) = match command {
            Command::GenerateToken { peer, meta, server_external_addresses, shown } => {
                (generate_token(peer, meta, server_external_addresses).await?, Some(shown))
            }
            Command::Establish { peer, meta, peering_token } => (establish(peer, meta, peering_token).await?, None),
            Command::List { remote, shown } => (list(remote).await?, Some(shown)),
            Command::Read { peer, shown } => {
                let (peering, report) = read(peer).await?;
                (show::one(&peering, report.as_ref()), Some(shown))
            }
            Command::ExportedServices { peer, shown } => (show::exported(&read(peer).await?.0), Some(shown)),
            Command::Delete(peer) => (delete(peer).await?, None),
            Command::Resync(peer) => (resync(peer).await?, None),
        };
        output.print(json || shown.is_some_and(|shown| shown.format == Format::Json));
        Ok(())
    })
}

async fn generate_token(Named { name, remote }: &Named, meta: &Meta, addresses: &[String]) -> Result<Output> {
    let addresses: Vec<String> = addresses.iter().filter(|address| !address.is_empty()).cloned().collect();
    let token = if let Some(agent) = remote.local_http(CALLS).await? {
        let body = json!({"PeerName": name, "Meta": meta.pairs(), "ServerExternalAddresses": addresses});
        agent.json(Request::post("/v1/peering/token").json(&body)).await?["PeeringToken"].text().to_owned()
    } else {
        let request = remote.grpc_request(GenerateTokenRequest {
            peer_name: name.clone(),
            meta: meta.pairs(),
            server_external_addresses: addresses,
            ..GenerateTokenRequest::default()
        })?;
        let reply = client(remote).await?.generate_token(request).await;
        reply.map_err(|status| remote.grpc_error("GenerateToken", &status))?.into_inner().peering_token
    };
    Ok(Output { json: json!({"PeeringToken": token}), text: token })
}

async fn establish(Named { name, remote }: &Named, meta: &Meta, token: &str) -> Result<Output> {
    let peering_token = input::inline_or_file(token)?;
    if let Some(agent) = remote.local_http(CALLS).await? {
        let body = json!({"PeerName": name, "Meta": meta.pairs(), "PeeringToken": peering_token});
        agent.json(Request::post("/v1/peering/establish").json(&body)).await?;
    } else {
        let request = EstablishRequest {
            peer_name: name.clone(),
            meta: meta.pairs(),
            peering_token,
            ..EstablishRequest::default()
        };
        let reply = client(remote).await?.establish(remote.grpc_request(request)?).await;
        reply.map_err(|status| remote.grpc_error("Establish", &status))?;
    }
    Ok(done(format!("Successfully established peering connection with {name}")))
}

async fn list(remote: &Remote) -> Result<Output> {
    if let Some(agent) = remote.local_http(CALLS).await? {
        let peerings = agent.json(Request::get("/v1/peerings")).await?;
        return Ok(show::all(&peerings.items().iter().map(http::peering).collect::<Vec<_>>()));
    }
    let reply = client(remote).await?.peering_list(remote.grpc_request(PeeringListRequest::default())?).await;
    Ok(show::all(&reply.map_err(|status| remote.grpc_error("PeeringList", &status))?.into_inner().peerings))
}

/// Reads a peering, and on the server port the progress of its stream.
async fn read(peer @ Named { name, remote }: &Named) -> Result<(Peering, Option<Report>)> {
    let Some(agent) = remote.local_http(CALLS).await? else { return read_with_key(peer, Report::REQUEST_KEY).await };
    let (peering, _) = agent.optional(Request::get(format!("/v1/peering/{name}"))).await?;
    ensure!(!peering.is_null(), "No peering with name {name} found.");
    Ok((http::peering(&peering), None))
}

/// Reads a peering with a metadata key of proconsul. Consul ignores them, and sends no report.
async fn read_with_key(Named { name, remote }: &Named, key: &'static str) -> Result<(Peering, Option<Report>)> {
    let mut request =
        remote.grpc_request(PeeringReadRequest { name: name.clone(), ..PeeringReadRequest::default() })?;
    request.metadata_mut().insert(key, MetadataValue::from_static("true"));
    let reply = client(remote).await?.peering_read(request).await;
    let reply = reply.map_err(|status| remote.grpc_error("PeeringRead", &status))?;
    let report =
        reply.metadata().get_bin(Report::REPLY_KEY).and_then(|it| serde_json::from_slice(&it.to_bytes().ok()?).ok());
    Ok((reply.into_inner().peering.with_context(|| format!("No peering with name {name} found."))?, report))
}

async fn delete(Named { name, remote }: &Named) -> Result<Output> {
    if let Some(agent) = remote.local_http(CALLS).await? {
        agent.json(Request::delete(format!("/v1/peering/{name}"))).await?;
    } else {
        let request =
            remote.grpc_request(PeeringDeleteRequest { name: name.clone(), ..PeeringDeleteRequest::default() })?;
        let reply = client(remote).await?.peering_delete(request).await;
        reply.map_err(|status| remote.grpc_error("PeeringDelete", &status))?;
    }
    Ok(done(format!("Successfully submitted peering connection, {name}, for deletion")))
}

async fn resync(peer: &Named) -> Result<Output> {
    peer.remote.at.require_server_port("`peering resync`")?;
    let (peering, report) = read_with_key(peer, Report::RESYNC_KEY).await?;
    ensure!(
        report.is_some() && peering.is_active(),
        "the server has no stream of {} to restart: the peering is {}, and only a leader that runs proconsul can resync",
        peer.name,
        peering.state().as_str_name()
    );
    Ok(done(format!("Requested a resync of peering connection {}", peer.name)))
}

async fn client(remote: &Remote) -> Result<PeeringServiceClient<GrpcChannel>> {
    Ok(PeeringServiceClient::new(remote.grpc_channel(CALLS).await?).max_decoding_message_size(REPLY_BYTES_MAX))
}

fn done(text: String) -> Output {
    Output { text, json: json!({"Success": true}) }
}

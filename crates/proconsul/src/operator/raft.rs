//! `proconsul operator raft`.
use anyhow::{Context, Result, ensure};
use proconsul_proto::pboperator::{TransferLeaderRequest, operator_service_client::OperatorServiceClient};
use proconsul_structs::{
    methods::operator,
    operator::{RaftRemovePeerRequest, RaftServer},
};
use serde_json::{Value, json};

use super::{
    Output, Remote,
    arguments::{RemovePeer, TransferLeader},
};
use crate::{api::Request, print};

const HEADER: [&str; 8] =
    ["Node", "ID", "Address", "State", "Voter", "RaftProtocol", "Commit Index", "Trails Leader By"];

pub(super) async fn list_peers(remote: &Remote) -> Result<Output> {
    let reply = remote.call::<operator::RaftGetConfiguration>(&remote.query()).await;
    let reply = reply.context("failed to list the peers")?;
    let servers = reply.servers.unwrap_or_default();
    let json = json!({"Servers": servers.iter().map(peer_json).collect::<Value>(), "Index": reply.index});
    Ok(Output { text: peers(&servers), json })
}

pub(super) async fn remove_peer(RemovePeer { address, id, remote }: &RemovePeer) -> Result<Output> {
    let [address, id] = [address, id].map(|given| given.as_deref().unwrap_or_default());
    let request = RaftRemovePeerRequest {
        datacenter: remote.datacenter(),
        address: address.into(),
        id: id.into(),
        write_request: remote.write(),
    };
    let (removed, text) = if id.is_empty() {
        (
            remote.call::<operator::RaftRemovePeerByAddress>(&request).await,
            format!("Removed peer with address {address:?}"),
        )
    } else {
        (remote.call::<operator::RaftRemovePeerByID>(&request).await, format!("Removed peer with id {id:?}"))
    };
    removed.context("failed to remove the peer")?;
    Ok(Output { text, json: json!({"Success": true}) })
}

pub(super) async fn transfer_leader(TransferLeader { id, remote }: &TransferLeader) -> Result<Output> {
    let is_done = transfer(remote, id.clone().unwrap_or_default()).await.context("failed to transfer leadership")?;
    ensure!(is_done, "the leader did not transfer its leadership");
    Ok(Output { text: "Success".to_owned(), json: json!({"Success": true}) })
}

async fn transfer(remote: &Remote, id: String) -> Result<bool> {
    if let Some(client) = remote.local_http("transfers").await? {
        return Ok(
            client.json(Request::post("/v1/operator/raft/transfer-leader").with("id", id)).await?["Success"] == true
        );
    }
    let request = remote.grpc_request(TransferLeaderRequest { id })?;
    let reply = OperatorServiceClient::new(remote.grpc_channel("transfers").await?).transfer_leader(request).await;
    Ok(reply.map_err(|status| remote.grpc_error("TransferLeader", &status))?.get_ref().success)
}

pub(crate) fn peers(servers: &[RaftServer]) -> String {
    let leader = servers.iter().find(|server| server.leader);
    let row = |server: &RaftServer| {
        // Indexes are fetched at different moments, so a follower can seem to be ahead.
        let trails =
            match leader.filter(|_| !server.leader).map(|leader| leader.last_index.saturating_sub(server.last_index)) {
                None => "-".to_owned(),
                Some(1) => "1 commit".to_owned(),
                Some(commits) => format!("{commits} commits"),
            };
        [
            server.node.to_string(),
            server.id.to_string(),
            server.address.to_string(),
            if server.leader { "leader" } else { "follower" }.to_owned(),
            server.voter.to_string(),
            server.protocol_version.to_string(),
            server.last_index.to_string(),
            trails,
        ]
    };
    print::columns_under(HEADER, servers.iter().map(row))
}

fn peer_json(server: &RaftServer) -> Value {
    json!({
        "ID": server.id.to_string(),
        "Node": server.node.to_string(),
        "Address": server.address.to_string(),
        "Leader": server.leader,
        "ProtocolVersion": server.protocol_version.to_string(),
        "Voter": server.voter,
        "LastIndex": server.last_index,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_are_listed_in_consuls_columns_and_none_trails_by_less_than_nothing() {
        let servers = [("a", 9), ("b", 8), ("c\n", 10)].map(|(node, last_index)| RaftServer {
            id: "1".into(),
            node: node.into(),
            address: "10.0.0.1:8300".into(),
            leader: node == "a",
            protocol_version: "3".into(),
            voter: node != "b",
            last_index,
        });
        let expected = "\
Node  ID  Address        State     Voter  RaftProtocol  Commit Index  Trails Leader By
a     1   10.0.0.1:8300  leader    true   3             9             -
b     1   10.0.0.1:8300  follower  false  3             8             1 commit
c\u{fffd}    1   10.0.0.1:8300  follower  true   3             10            0 commits";
        assert_eq!(peers(&servers), expected);
        assert!(peers(&servers[1..]).ends_with(" -"), "there is no leader to trail");
    }
}

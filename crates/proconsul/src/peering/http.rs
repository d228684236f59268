//! Peerings as the HTTP API returns them.
use proconsul_msgpack::Time;
use proconsul_proto::{
    pbcommon::Locality,
    pbpeering::{Peering, PeeringState, RemoteInfo, StreamStatus},
};
use prost_reflect::prost_types::Timestamp;
use serde_json::Value;

use crate::api::Fields;

/// Converts the JSON of a peering to the message that gRPC returns.
pub(super) fn peering(json: &Value) -> Peering {
    let text = |value: &Value| value.text().to_owned();
    let (status, remote) = (&json["StreamStatus"], &json["Remote"]);
    let locality = Some(&remote["Locality"]).filter(|locality| locality.is_object());
    Peering {
        id: text(&json["ID"]),
        name: text(&json["Name"]),
        deleted_at: time(&json["DeletedAt"]),
        meta: json["Meta"].pairs(),
        state: PeeringState::from_str_name(json["State"].text()).unwrap_or_default().into(),
        peer_id: text(&json["PeerID"]),
        peer_ca_pems: json["PeerCAPems"].texts(),
        peer_server_name: text(&json["PeerServerName"]),
        peer_server_addresses: json["PeerServerAddresses"].texts(),
        stream_status: Some(StreamStatus {
            imported_services: status["ImportedServices"].texts(),
            exported_services: status["ExportedServices"].texts(),
            last_heartbeat: time(&status["LastHeartbeat"]),
            last_receive: time(&status["LastReceive"]),
            last_send: time(&status["LastSend"]),
        }),
        create_index: json["CreateIndex"].number(),
        modify_index: json["ModifyIndex"].number(),
        remote: Some(RemoteInfo {
            partition: text(&remote["Partition"]),
            datacenter: text(&remote["Datacenter"]),
            locality: locality.map(|it| Locality { region: text(&it["Region"]), zone: text(&it["Zone"]) }),
        }),
        ..Peering::default()
    }
}

fn time(json: &Value) -> Option<Timestamp> {
    let (seconds, nanos) = json.as_str()?.parse::<Time>().ok()?.unix();
    Some(Timestamp { seconds, nanos: nanos.try_into().ok()? })
}

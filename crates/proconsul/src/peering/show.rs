//! Peerings as Consul's commands print them. The progress of a stream is proconsul's addition.
use proconsul_msgpack::Time;
use proconsul_peering::Report;
use proconsul_proto::pbpeering::Peering;
use prost_reflect::prost_types::Timestamp;
use serde_json::{Value, json};

use crate::{
    acl::go_time,
    operator::Output,
    print::{columns_under, printable},
};

pub(super) fn all(peerings: &[Peering]) -> Output {
    let row = |peering: &Peering| {
        let status = peering.stream_status.clone().unwrap_or_default();
        let [imported, exported] = [status.imported_services, status.exported_services].map(|it| it.len().to_string());
        [peering.name.clone(), peering.state().as_str_name().into(), imported, exported, meta(peering).join(",")]
    };
    let text = match peerings {
        [] => "There are no peering connections.".into(),
        _ => columns_under(["Name", "State", "Imported Svcs", "Exported Svcs", "Meta"], peerings.iter().map(row)),
    };
    Output { text, json: peerings.iter().map(as_json).collect() }
}

pub(super) fn one(peering: &Peering, report: Option<&Report>) -> Output {
    let mut lines = [identity(peering), peer(peering), stream(peering)].concat();
    let mut json = as_json(peering);
    if let Some(Report { last_ack, unacknowledged, lag, rejected, last_error, .. }) = report {
        let last_ack = last_ack.map(Timestamp::from);
        lines.extend([
            format!("Last Ack:          {}", time_text(last_ack)),
            format!("Unacknowledged:    {unacknowledged}"),
            format!("Lag:               {:.3}s", lag.as_secs_f64()),
            format!("Rejected:          {rejected}"),
        ]);
        lines.extend((!last_error.is_empty()).then(|| format!("Last Error:        {last_error}")));
        lines.push(String::new());
        json["Progress"] = json!({"LastAck": time_json(last_ack), "Unacknowledged": unacknowledged,
            "LagSeconds": lag.as_secs_f64(), "Rejected": rejected, "LastError": last_error});
    }
    Output { text: joined(&lines), json }
}

pub(super) fn exported(peering: &Peering) -> Output {
    let names = peering.stream_status.as_ref().map_or(&[][..], |status| &status.exported_services);
    Output { text: joined(names), json: names.iter().map(|name| json!({"ID": name})).collect() }
}

fn identity(peering: &Peering) -> Vec<String> {
    let mut lines = vec![format!("Name:         {}", peering.name), format!("ID:           {}", peering.id)];
    lines.extend(peering.deleted_at.map(|at| format!("DeletedAt:    {}", Time::from_unix(at.seconds, 0))));
    lines.push(format!("State:        {}", peering.state().as_str_name()));
    lines.extend((!peering.meta.is_empty()).then(|| "Meta:".to_owned()));
    lines.extend(meta(peering).iter().map(|pair| format!("    {pair}")));
    lines
}

fn peer(peering: &Peering) -> Vec<String> {
    let mut lines = vec![
        String::new(),
        format!("Peer ID:               {}", peering.peer_id),
        format!("Peer Server Name:      {}", peering.peer_server_name),
        format!("Peer CA Pems:          {}", peering.peer_ca_pems.len()),
    ];
    lines.extend((!peering.peer_server_addresses.is_empty()).then(|| "Peer Server Addresses:".to_owned()));
    lines.push(peering.peer_server_addresses.iter().flat_map(|address| ["    ", address]).collect());
    lines
}

fn stream(peering: &Peering) -> Vec<String> {
    let status = peering.stream_status.clone().unwrap_or_default();
    vec![
        format!("Imported Services: {}", status.imported_services.len()),
        format!("Exported Services: {}", status.exported_services.len()),
        String::new(),
        format!("Last Heartbeat:    {}", time_text(status.last_heartbeat)),
        format!("Last Send:         {}", time_text(status.last_send)),
        format!("Last Receive:      {}", time_text(status.last_receive)),
        String::new(),
        format!("Create Index: {}", peering.create_index),
        format!("Modify Index: {}", peering.modify_index),
        String::new(),
    ]
}

fn as_json(peering: &Peering) -> Value {
    proconsul_http::peering_json(Peering { partition: String::new(), ..peering.clone() })
}

fn meta(peering: &Peering) -> Vec<String> {
    peering.meta.iter().map(|(key, value)| format!("{key}={value}")).collect()
}

fn joined(lines: &[String]) -> String {
    lines.iter().map(|line| printable(line)).collect::<Vec<_>>().join("\n")
}

fn time(at: Timestamp) -> Time {
    Time::from_unix(at.seconds, at.nanos.unsigned_abs())
}

fn time_text(at: Option<Timestamp>) -> String {
    at.map(time).map_or_else(|| "<nil>".into(), go_time)
}

fn time_json(at: Option<Timestamp>) -> Value {
    at.map(|at| time(at).to_string()).into()
}

//! Events as protobuf messages: messages of `subscribe`, and of `pbevents` for private topics.
use proconsul_convert::{ConvertError, Mirror, add_ports, encode_instance, encode_nested, narrowed};
use proconsul_proto::{
    pbevents, pbservice,
    pbsubscribe::{
        CatalogOp, ConfigEntryUpdate, Event, ServiceHealthUpdate, ServiceListUpdate, config_entry_update::UpdateOp,
        event,
    },
};
use proconsul_structs::{health::CheckServiceNode, kvs::DirEntry, session::Session};
use prost::Message;

use super::{Op, Payload, Unencodable};

/// Numbers of the fields that lead from an event to its instance: `ServiceHealth`, `CheckServiceNode`.
const TO_INSTANCE: [u32; 2] = [10, 2];

/// Room for the event of an instance with a few checks.
const USUAL_HEALTH_BYTES: usize = 1024;

/// Encodes one event.
pub(super) fn encode(index: u64, payload: &Payload) -> Result<Vec<u8>, Unencodable> {
    Ok(match payload {
        Payload::Health(op, instance) => health(index, *op, instance)?,
        Payload::ConfigEntry(op, entry) => consul(
            index,
            event::Payload::ConfigEntry(ConfigEntryUpdate {
                op: match op {
                    Op::Set => UpdateOp::Upsert,
                    Op::Removed => UpdateOp::Delete,
                }
                .into(),
                config_entry: Some(narrowed(entry).to_proto()?),
            }),
        ),
        Payload::ServiceName(op, name) => consul(
            index,
            event::Payload::Service(ServiceListUpdate {
                op: catalog_op(*op).into(),
                name: name.to_proto()?,
                enterprise_meta: Some(Default::default()),
                peer_name: String::new(),
            }),
        ),
        Payload::CaRoots(_) | Payload::ReadyServers(_) => return Err(Unencodable::Internal),
        Payload::Key(op, entry) => own(index, pbevents::event::Payload::Key(key(*op, entry)?)),
        Payload::Node(op, node) => {
            let node = match op {
                Op::Set => node.to_proto()?,
                Op::Removed => pbservice::Node {
                    node: node.node.to_proto()?,
                    peer_name: node.peer_name.to_proto()?,
                    ..Default::default()
                },
            };
            own(index, pbevents::event::Payload::Node(pbevents::NodeUpdate { op: own_op(*op), node: Some(node) }))
        }
        Payload::Check(op, check) => {
            let check = match op {
                Op::Set => check.to_proto()?,
                Op::Removed => pbservice::HealthCheck {
                    node: check.node.to_proto()?,
                    check_id: check.check_id.to_proto()?,
                    peer_name: check.peer_name.to_proto()?,
                    ..Default::default()
                },
            };
            own(index, pbevents::event::Payload::Check(pbevents::CheckUpdate { op: own_op(*op), check: Some(check) }))
        }
        Payload::Session(op, session) => own(index, pbevents::event::Payload::Session(self::session(*op, session)?)),
    })
}

fn health(index: u64, op: Op, instance: &CheckServiceNode) -> Result<Vec<u8>, ConvertError> {
    let [update_field, instance_field] = TO_INSTANCE;
    let mut encoded = Vec::with_capacity(USUAL_HEALTH_BYTES);
    // In both messages, the field that is left out here is the last one.
    Event { index, payload: None }.encode_raw(&mut encoded);
    encode_nested(update_field, &mut encoded, |out| {
        ServiceHealthUpdate { op: catalog_op(op).into(), check_service_node: None }.encode_raw(out);
        encode_nested(instance_field, out, |out| encode_instance(instance, out))
    })?;
    Ok(instance.service.iter().fold(encoded, |encoded, service| add_ports(encoded, &TO_INSTANCE, service)))
}

fn consul(index: u64, payload: event::Payload) -> Vec<u8> {
    Event { index, payload: Some(payload) }.encode_to_vec()
}

fn own(index: u64, payload: pbevents::event::Payload) -> Vec<u8> {
    pbevents::Event { index, payload: Some(payload) }.encode_to_vec()
}

fn catalog_op(op: Op) -> CatalogOp {
    match op {
        Op::Set => CatalogOp::Register,
        Op::Removed => CatalogOp::Deregister,
    }
}

fn own_op(op: Op) -> i32 {
    match op {
        Op::Set => pbevents::Op::Set,
        Op::Removed => pbevents::Op::Delete,
    }
    .into()
}

fn key(op: Op, entry: &DirEntry) -> Result<pbevents::KeyUpdate, ConvertError> {
    let entry = match op {
        Op::Set => entry.to_proto()?,
        Op::Removed => pbevents::KeyEntry { key: entry.key.to_proto()?, ..Default::default() },
    };
    Ok(pbevents::KeyUpdate { op: own_op(op), entry: Some(entry) })
}

fn session(op: Op, session: &Session) -> Result<pbevents::SessionUpdate, ConvertError> {
    let session = match op {
        Op::Set => session.to_proto()?,
        Op::Removed => {
            pbevents::Session { id: session.id.to_proto()?, node: session.node.to_proto()?, ..Default::default() }
        }
    };
    Ok(pbevents::SessionUpdate { op: own_op(op), session: Some(session) })
}

#[cfg(test)]
mod tests {
    use proconsul_msgpack::{from_slice, to_vec};
    use serde_json::json;

    use super::*;

    /// Encodes the fields of a message, each with its key.
    fn field(key: &[u8], content: &[u8]) -> Vec<u8> {
        [key, &[content.len() as u8], content].concat()
    }

    /// Returns the entry that a subscriber gets.
    fn as_received(document: serde_json::Value) -> serde_json::Value {
        let entry = proconsul_entries::from_document(&serde_json::from_value(document).unwrap()).unwrap();
        let encoded = encode(7, &Payload::ConfigEntry(Op::Set, entry.into())).unwrap();
        let Some(event::Payload::ConfigEntry(update)) = Event::decode(&encoded[..]).unwrap().payload else { panic!() };
        let entry = proconsul_structs::config_entry::ConfigEntry::from_proto(update.config_entry.unwrap()).unwrap();
        from_slice(&to_vec(&entry).unwrap()).unwrap()
    }

    #[test]
    fn a_part_of_an_entry_whose_meaning_the_message_would_change_is_left_out() {
        let header = |name: &str, invert: bool| json!({"Headers": [{"Name": name, "Invert": invert}]});
        let rules = json!([{"Matches": [header("a", true)]}, {"Matches": [header("b", true), header("c", false)]}]);
        let route = as_received(json!({"Kind": "http-route", "Name": "shop", "Rules": rules}));
        assert_eq!(route["Rules"].as_array().unwrap().len(), 1);
        assert_eq!(route["Rules"][0]["Matches"][0]["Headers"][0]["Name"], "c");

        let listeners = json!([
            {"Name": "grpc", "Protocol": "grpc"},
            {"Name": "sds", "TLS": {"SDS": {"ClusterName": "vault", "CertResource": "shop"}}},
            {"Name": "inline", "TLS": {"Certificates": [{"Name": "shop"}]}},
            {"Name": "plain"},
        ]);
        for (enabled, expected) in [(false, &["inline", "plain"][..]), (true, &["inline"])] {
            let gateway =
                json!({"Kind": "api-gateway", "Name": "edge", "TLS": {"Enabled": enabled}, "Listeners": listeners});
            let gateway = as_received(gateway);
            let names: Vec<_> =
                gateway["Listeners"].as_array().unwrap().iter().map(|it| it["Name"].as_str().unwrap()).collect();
            assert_eq!(names, expected);
        }
    }

    #[test]
    fn a_health_event_has_the_named_ports_in_the_fields_of_newer_consul() {
        let ports = json!([{"Name": "http", "Port": 80, "Default": true}]);
        let upstreams = json!([{"DestinationName": "a"}, {"DestinationName": "b", "DestinationPort": "admin"}]);
        let service =
            json!({"Service": "web", "Ports": ports, "Proxy": {"LocalServicePorts": ports, "Upstreams": upstreams}});
        let instance = from_slice(&to_vec(&json!({"Node": {"Node": "n"}, "Service": service})).unwrap()).unwrap();
        let encoded = encode(7, &Payload::Health(Op::Set, instance)).unwrap();
        let Some(event::Payload::ServiceHealth(update)) = Event::decode(&encoded[..]).unwrap().payload else {
            panic!()
        };
        let known = update.check_service_node.unwrap().service.unwrap();
        let (proxy, port) = (known.proxy.clone().unwrap(), b"\x08\x50\x12\x04http\x18\x01");
        let upstream = [proxy.upstreams[1].encode_to_vec(), field(b"\x72", b"admin")].concat();
        for part in [field(b"\x32", &upstream), field(b"\x72", port)] {
            assert!(encoded.windows(part.len()).any(|window| window == part), "{part:x?}");
        }
        // The service is the last part of the event, and `Ports` is field 20 of it.
        assert!(known.service == "web" && encoded.ends_with(&field(b"\xa2\x01", port)));
    }
}

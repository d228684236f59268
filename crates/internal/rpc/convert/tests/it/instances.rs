//! Instances that are encoded directly have the bytes of their messages.
use proconsul_convert::{Mirror, encode_instance};
use proconsul_msgpack::{GoStr, from_slice};
use proconsul_proto::pbservice;
use proconsul_structs::{
    check::HealthCheck,
    health::{CheckServiceNode, IndexedCheckServiceNodes},
    node::{Locality, Node},
    raft::RaftIndex,
    service::{NodeService, ServiceAddress, Weights},
};
use proptest::{collection::vec, prelude::*};
use prost::Message;

fn assert_equals_its_message(instance: &CheckServiceNode) {
    let mut encoded = Vec::new();
    let message: Result<pbservice::CheckServiceNode, _> = instance.to_proto();
    assert_eq!(
        encode_instance(instance, &mut encoded).map(|()| encoded),
        message.map(|message| message.encode_to_vec())
    );
}

#[test]
fn recorded_instances_equal_their_messages() {
    let lines = super::recorded().into_iter().filter(|line| line.name == "structs.IndexedCheckServiceNodes");
    let lists = lines.filter_map(|line| from_slice::<IndexedCheckServiceNodes>(&line.bytes).unwrap().nodes);
    assert!(lists.flatten().inspect(assert_equals_its_message).count() > 0);
    assert_equals_its_message(&CheckServiceNode::default());
}

fn any_text() -> impl Strategy<Value = GoStr> {
    prop_oneof![
        150 => Just(GoStr::EMPTY),
        200 => any::<u16>().prop_map(|number| number.to_string().into()),
        // Around these lengths, a length takes one more byte.
        20 => (55..70_usize).prop_map(|letters| "ä".repeat(letters).into()),
        2 => (16_370..16_390_usize).prop_map(|letters| "x".repeat(letters).into()),
        1 => Just(GoStr::from(&b"\xff"[..])),
    ]
}

proptest! {
    #[test]
    fn any_instance_equals_its_message_or_has_its_error(
        mut texts in vec(any_text(), 48),
        mut numbers in vec(prop_oneof![30 => Just(0), 40 => -300..70_000_i64, 1 => Just(i64::MAX)], 12),
    ) {
        let mut text = || texts.pop().unwrap();
        let mut number = || numbers.pop().unwrap();
        let raft_index = RaftIndex { create_index: number() as u64, modify_index: number() as u64 };
        let locality = (number() > 0).then(|| Locality { region: text(), zone: text() });
        let node = Node {
            id: text(),
            node: text(),
            address: text(),
            datacenter: text(),
            partition: text(),
            peer_name: text(),
            tagged_addresses: Some([(text(), text())].into()),
            meta: Some([(text(), text()), (text(), text())].into()),
            locality: locality.clone(),
            raft_index,
        };
        let mut service = NodeService {
            kind: text().into(),
            id: text(),
            service: text(),
            tags: Some(vec![text(), text()]),
            address: text(),
            tagged_addresses: Some([(text(), ServiceAddress { address: text(), port: number() })].into()),
            meta: Some([(text(), text())].into()),
            port: number(),
            socket_path: text(),
            weights: (number() > 0).then(|| Weights { passing: number(), warning: 0 }),
            enable_tag_override: number() > 0,
            locally_registered_as_sidecar: number() > 0,
            peer_name: text(),
            locality,
            raft_index,
            ..NodeService::default()
        };
        service.proxy.destination_service_name = text();
        service.connect.native = number() > 0;
        let mut check = HealthCheck {
            node: text(),
            check_id: text(),
            name: text(),
            status: text(),
            notes: text(),
            output: text(),
            service_id: text(),
            service_name: text(),
            service_tags: Some(vec![text()]),
            check_type: text(),
            interval: text(),
            timeout: text(),
            exposed_port: number(),
            peer_name: text(),
            raft_index,
            ..HealthCheck::default()
        };
        check.definition.http = text();
        let checks = Some(vec![check.into(), HealthCheck::default().into()]);
        assert_equals_its_message(&CheckServiceNode { node: Some(node.into()), service: Some(service.into()), checks });
    }
}

use std::collections::BTreeMap;

use proconsul_state::Entry;
use proconsul_structs::{
    Shared,
    catalog::RegisterRequest,
    check::{HealthCheck, PASSING},
    federation::{FederationStateOp, FederationStateRequest},
    node::Node,
    service::{NodeService, ServiceAddress},
};

use super::*;

/// A gateway at `10.0.0.N:8443`, with port 443 for other datacenters.
fn gateway(number: u8, meta: &str, status: &str) -> (NodeService, HealthCheck) {
    let key = GoStr::from("consul-wan-federation");
    let wan = ServiceAddress { address: format!("192.0.2.{number}").into(), port: 443 };
    let service = NodeService {
        kind: ServiceKind::MeshGateway,
        id: format!("gateway-{number}").into(),
        service: "mesh-gateway".into(),
        address: format!("10.0.0.{number}").into(),
        port: 8443,
        meta: Some(BTreeMap::from([(key, meta.into())])),
        tagged_addresses: Some(BTreeMap::from([("wan".into(), wan)])),
        ..NodeService::default()
    };
    let check = HealthCheck {
        node: "n1".into(),
        check_id: format!("check-{number}").into(),
        service_id: service.id.clone(),
        status: status.into(),
        ..HealthCheck::default()
    };
    (service, check)
}

fn register(store: &Store, index: u64, (service, check): (NodeService, HealthCheck)) {
    let request = RegisterRequest {
        node: "n1".into(),
        address: "10.0.0.200".into(),
        service: Some(service),
        checks: Some(vec![check]),
        ..RegisterRequest::default()
    };
    store.apply(index, &Entry::Register(Box::new(request)));
}

fn locator(store: &Arc<Store>) -> Locator {
    let config = MeshGateways { primary_gateways: vec!["gateway.example:8443".into()] };
    Locator::new(Arc::clone(store), "dc1", config)
}

fn every_choice(locator: &Locator, to: &str) -> Vec<String> {
    let mut picked: Vec<String> = (0..8).filter_map(|_| locator.pick(to)).collect();
    picked.sort_unstable();
    picked.dedup();
    picked
}

#[test]
fn healthy_gateways_of_this_datacenter_lead_to_the_others() {
    let store = Arc::new(Store::new());
    let locator = locator(&store);
    assert_eq!(locator.pick("dc3"), None);
    let gateways = [("1", PASSING), ("1", PASSING), ("", PASSING), ("1", CRITICAL)];
    for (number, (meta, status)) in (1..).zip(gateways) {
        register(&store, number.into(), gateway(number, meta, status));
    }
    assert_eq!(every_choice(&locator, "dc3"), ["10.0.0.1:8443", "10.0.0.2:8443"]);
    assert_eq!(every_choice(&locator, "dc1"), ["10.0.0.1:8443", "10.0.0.2:8443"]);
}

#[test]
fn the_primary_datacenter_is_dialled_through_its_own_gateways_if_no_other_way_leads_there() {
    let store = Arc::new(Store::new());
    let locator = locator(&store);
    assert_eq!(every_choice(&locator, "dc1"), ["gateway.example:8443"], "as configured");

    let (service, check) = gateway(7, "1", PASSING);
    let gateway_there = CheckServiceNode {
        node: Some(Shared::from(Node::default())),
        service: Some(Shared::from(service)),
        checks: Some(vec![Shared::from(check)]),
    };
    let state = FederationState {
        datacenter: "dc1".into(),
        mesh_gateways: Some(vec![gateway_there]),
        ..FederationState::default()
    };
    let request = FederationStateRequest {
        op: FederationStateOp::Upsert,
        state: Some(Shared::from(state)),
        ..FederationStateRequest::default()
    };
    store.apply(1, &Entry::FederationState(Box::new(request)));
    assert_eq!(every_choice(&locator, "dc1"), ["192.0.2.7:443", "gateway.example:8443"], "as replicated, too");

    register(&store, 2, gateway(1, "1", PASSING));
    assert_eq!(every_choice(&locator, "dc1"), ["10.0.0.1:8443"]);
    for _ in 0..LOCAL_FAILURES_MAX {
        locator.dialled("dc3", false);
        assert_eq!(every_choice(&locator, "dc1"), ["10.0.0.1:8443"]);
        locator.dialled("dc1", false);
    }
    assert_eq!(every_choice(&locator, "dc1"), ["192.0.2.7:443", "gateway.example:8443"], "the way is broken here");
    locator.dialled("dc1", true);
    assert_eq!(every_choice(&locator, "dc1"), ["10.0.0.1:8443"]);
}

#[test]
fn an_address_of_version_6_has_brackets() {
    let (mut service, check) = gateway(1, "1", PASSING);
    (service.address, service.tagged_addresses) = (GoStr::default(), None);
    let node = Node {
        address: "fd00::1".into(),
        tagged_addresses: Some(BTreeMap::from([("wan".into(), "wan.example".into())])),
        ..Node::default()
    };
    let gateway = CheckServiceNode {
        node: Some(Shared::from(node)),
        service: Some(Shared::from(service)),
        checks: Some(vec![Shared::from(check)]),
    };
    assert_eq!(address(&gateway, false).as_deref(), Some("[fd00::1]:8443"));
    assert_eq!(address(&gateway, true).as_deref(), Some("wan.example:8443"));
}

#[tokio::test]
async fn a_cloud_auto_join_entry_supplies_the_gateways_of_the_primary_datacenter() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    let ec2 = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    // With a region, a key and an endpoint, the lookup calls nothing else.
    let entry = format!(
        "provider=aws tag_key=a tag_value=b region=r access_key_id=i secret_access_key=s endpoint=http://{}",
        ec2.local_addr().unwrap()
    );
    let serve = async {
        let (mut stream, _) = ec2.accept().await.unwrap();
        let body = "<DescribeInstancesResponse><reservationSet><item><instancesSet><item><privateIpAddress>127.0.0.9\
                    </privateIpAddress></item></instancesSet></item></reservationSet></DescribeInstancesResponse>";
        stream.read_u8().await.unwrap();
        let response = format!("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all(response.as_bytes()).await.unwrap();
        stream.read_to_end(&mut Vec::new()).await.unwrap();
    };
    let config = MeshGateways { primary_gateways: vec![entry] };
    assert!(format!("{config:?}").contains("secret_access_key=hidden"));
    let locator = Arc::new(Locator::new(Arc::new(Store::new()), "dc1", config));
    locator.discover("dc3").await;
    assert_eq!(locator.pick("dc1"), None, "only a dial of the primary datacenter asks the cloud");
    tokio::join!(locator.discover("dc1"), serve);
    assert_eq!(every_choice(&locator, "dc1"), ["127.0.0.9:8443"]);
}

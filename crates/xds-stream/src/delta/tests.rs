mod simulation; // a proxy that answers late, rejects and reconnects

use proconsul_envoy::{
    cluster::{
        Cluster as ClusterMessage,
        cluster::{ClusterDiscoveryType, DiscoveryType, EdsClusterConfig},
    },
    discovery::{DeltaDiscoveryRequest, DeltaDiscoveryResponse},
    google::rpc::Status,
    hcm::{HttpConnectionManager, Rds, http_connection_manager::RouteSpecifier},
    listener::{Filter, FilterChain, Listener as ListenerMessage, filter::ConfigType},
    pack,
};
use proptest::{collection::vec, prelude::*};
use prost::Message;

use super::*;
use crate::{Version, wire::put_field};

/// Makes a resource whose bytes depend on `revision`. A cluster has the endpoints of its name, and a listener the routes of its name.
fn resource(kind: ResourceType, name: &str, revision: u8) -> Resource {
    let mut message = match kind {
        Cluster => eds_cluster(name).encode_to_vec(),
        Listener => {
            let rds = RouteSpecifier::Rds(Rds { route_config_name: name.into(), ..Default::default() });
            let manager = pack(&HttpConnectionManager { route_specifier: Some(rds), ..Default::default() });
            let filter = Filter { config_type: Some(ConfigType::TypedConfig(manager)), ..Default::default() };
            let filter_chains = vec![FilterChain { filters: vec![filter], ..Default::default() }];
            ListenerMessage { name: name.into(), filter_chains, ..Default::default() }.encode_to_vec()
        }
        _ => {
            let mut message = Vec::new();
            put_field(&mut message, 1, name.as_bytes());
            message
        }
    };
    put_field(&mut message, 15, &[revision]);
    Resource::from_encoded(kind, &message)
}

fn eds_cluster(name: &str) -> ClusterMessage {
    let cluster_discovery_type = Some(ClusterDiscoveryType::Type(DiscoveryType::Eds.into()));
    ClusterMessage { name: name.into(), cluster_discovery_type, ..Default::default() }
}

fn request(kind: ResourceType) -> DeltaDiscoveryRequest {
    DeltaDiscoveryRequest { type_url: kind.url().into(), ..Default::default() }
}

fn receive(stream: &mut DeltaStream, request: &DeltaDiscoveryRequest) -> Result<Received, ProtocolError> {
    stream.receive(DeltaRequest::parse(&request.encode_to_vec()).expect("a valid request"))
}

/// A stream whose responses are described as text, such as `clusters a -b` for the addition of `a` and the removal of `b`.
#[derive(Default)]
struct Conversation {
    stream: DeltaStream,
    nonces: [String; 5],
}

impl Conversation {
    /// A proxy that has accepted the cluster, the endpoints, the listener and the routes `a`, in revision 0.
    fn synced() -> Self {
        let mut talk = Self::default();
        talk.set(&[(Cluster, "a", 0), (Endpoints, "a", 0), (Listener, "a", 0), (Route, "a", 0)]);
        for (kind, names) in [(Cluster, &[][..]), (Endpoints, &["a"]), (Listener, &[]), (Route, &["a"])] {
            assert_eq!(talk.subscribe(kind, names), format!("{} a", kind.as_str()));
            assert_eq!(talk.ack(kind), "");
        }
        talk
    }

    fn responses(&mut self) -> String {
        let mut lines = Vec::new();
        while let Some(response) = self.stream.poll_response() {
            let added = response.resources.iter().map(|resource| format!(" {}", resource.name()));
            let names: String = added.chain(response.removed.iter().map(|name| format!(" -{name}"))).collect();
            lines.push(format!("{}{names}", response.kind.as_str()));
            self.nonces[response.kind as usize] = response.nonce;
        }
        lines.join(", ")
    }

    fn set(&mut self, resources: &[(ResourceType, &str, u8)]) -> String {
        self.stream.set_resources(resources.iter().map(|(kind, name, at)| resource(*kind, name, *at)).collect());
        self.responses()
    }

    /// Replaces or adds resources.
    fn change(&mut self, resources: &[(ResourceType, &str, u8)]) -> String {
        let before = self.stream.resources().cloned().unwrap_or_default();
        self.stream.set_resources(before.with(resources.iter().map(|(kind, name, at)| resource(*kind, name, *at))));
        self.responses()
    }

    fn send(&mut self, request: &DeltaDiscoveryRequest) -> String {
        receive(&mut self.stream, request).expect("the request is allowed");
        self.responses()
    }

    fn subscribe(&mut self, kind: ResourceType, names: &[&str]) -> String {
        let resource_names_subscribe = names.iter().map(|name| (*name).to_owned()).collect();
        self.send(&DeltaDiscoveryRequest { resource_names_subscribe, ..request(kind) })
    }

    fn ack(&mut self, kind: ResourceType) -> String {
        self.send(&DeltaDiscoveryRequest { response_nonce: self.nonces[kind as usize].clone(), ..request(kind) })
    }

    fn nack(&mut self, kind: ResourceType) -> String {
        let (response_nonce, error_detail) = (self.nonces[kind as usize].clone(), Some(Status::default()));
        self.send(&DeltaDiscoveryRequest { response_nonce, error_detail, ..request(kind) })
    }
}

#[test]
fn a_cluster_that_leaves_the_configuration_while_it_warms_holds_nothing_back() {
    let mut talk = Conversation::synced();
    assert_eq!(talk.change(&[(Cluster, "b", 0), (Cluster, "slow", 0), (Endpoints, "b", 0)]), "clusters b slow");
    let rest = [(Cluster, "a", 0), (Endpoints, "a", 0), (Listener, "a", 0), (Route, "a", 1), (Cluster, "slow", 0)];
    assert_eq!(talk.set(&rest), "");
    assert_eq!(talk.subscribe(Endpoints, &["b", "slow"]), "endpoints -b");
    assert_eq!(talk.subscribe(Secret, &["roots-of-b"]), "secrets -roots-of-b");
    assert_eq!(talk.ack(Endpoints), "");
    assert_eq!(talk.set(&rest[..4]), "endpoints -slow");
    assert_eq!(talk.ack(Endpoints), "");
    assert_eq!(talk.ack(Cluster), "routes a");
    assert_eq!(talk.change(&[(Cluster, "b", 0), (Endpoints, "b", 0)]), "endpoints b");
}

#[test]
fn nothing_is_sent_before_the_first_configuration_or_of_a_type_that_was_not_requested() {
    let mut talk = Conversation::default();
    assert_eq!(talk.subscribe(Cluster, &[]), "");
    assert_eq!(
        talk.send(&DeltaDiscoveryRequest { type_url: "type.googleapis.com/x".into(), ..Default::default() }),
        ""
    );
    assert_eq!(talk.set(&[(Cluster, "a", 0), (Listener, "a", 0)]), "clusters a");
    assert_eq!(talk.ack(Cluster), "");
    assert_eq!(receive(&mut talk.stream, &DeltaDiscoveryRequest::default()), Err(ProtocolError::NoType));
}

#[test]
fn additions_precede_their_users_and_removals_follow_them() {
    let mut talk = Conversation::synced();
    assert_eq!(talk.set(&[(Cluster, "b", 0), (Endpoints, "b", 0), (Listener, "b", 0), (Route, "b", 0)]), "clusters b");
    assert_eq!(talk.subscribe(Endpoints, &["b"]), "endpoints b");
    assert_eq!(talk.ack(Cluster), "");
    assert_eq!(talk.ack(Endpoints), "listeners b -a");
    assert_eq!(talk.subscribe(Route, &["b"]), "routes b");
    assert_eq!(talk.ack(Listener), "");
    assert_eq!(talk.ack(Route), "clusters -a");
    assert_eq!(talk.ack(Cluster), "");
}

#[test]
fn children_are_sent_again_after_their_parent_also_if_their_ack_is_late() {
    for (parent, child) in [(Cluster, Endpoints), (Listener, Route)] {
        let (parents, children) = (format!("{} a", parent.as_str()), format!("{} a", child.as_str()));
        let mut talk = Conversation::synced();
        assert_eq!(talk.change(&[(parent, "a", 1)]), format!("{parents}, {children}"));
        assert_eq!(talk.ack(parent), "");
        assert_eq!(talk.change(&[(child, "a", 0)]), "");
        assert_eq!(talk.ack(child), "");

        assert_eq!(talk.change(&[(child, "a", 1)]), children);
        assert_eq!(talk.change(&[(parent, "a", 2)]), parents);
        assert_eq!(talk.ack(child), children, "the ACK is of a response that preceded the parent");
    }
}

#[test]
fn a_late_proxy_skips_versions_and_a_stale_nonce_answers_nothing() {
    let mut talk = Conversation::synced();
    let stale = DeltaDiscoveryRequest { response_nonce: talk.nonces[Endpoints as usize].clone(), ..request(Endpoints) };
    assert_eq!(talk.change(&[(Endpoints, "a", 1)]), "endpoints a");
    for revision in 2..10 {
        assert_eq!(talk.change(&[(Endpoints, "a", revision)]), "");
    }
    assert_eq!(talk.send(&stale), "");
    assert_eq!(talk.ack(Endpoints), "endpoints a");
    assert_eq!(talk.ack(Endpoints), "");
}

#[test]
fn a_rejected_cluster_holds_no_listener_back_and_is_retried_after_the_next_change() {
    let mut talk = Conversation::synced();
    assert_eq!(talk.change(&[(Cluster, "a", 1), (Listener, "a", 1)]), "clusters a, endpoints a");
    assert_eq!(talk.nack(Cluster), "");
    assert_eq!(talk.ack(Endpoints), "listeners a, routes a");
    assert_eq!(talk.ack(Listener) + &talk.ack(Route), "");
    assert!(talk.stream.has_rejected());
    assert_eq!(talk.change(&[(Route, "a", 1)]), "routes a");
    assert_eq!(talk.ack(Route), "clusters a, endpoints a");
    assert_eq!(talk.ack(Cluster) + &talk.ack(Endpoints), "");
    assert!(!talk.stream.has_rejected());
}

#[test]
fn a_rejected_resource_is_found_and_then_shares_no_response() {
    let mut talk = Conversation::synced();
    assert_eq!(talk.change(&["b", "c", "d", "e"].map(|name| (Listener, name, 0))), "listeners b c d e");
    assert_eq!(talk.nack(Listener), "listeners b c");
    assert_eq!(talk.nack(Listener), "listeners b");
    assert_eq!(talk.nack(Listener), "listeners c");
    assert_eq!(talk.ack(Listener), "listeners d e");
    assert_eq!(talk.ack(Listener), "");
    assert_eq!(talk.change(&[(Listener, "c", 1)]), "listeners c");
    assert_eq!(talk.ack(Listener), "listeners b");
    assert_eq!(talk.nack(Listener), "");
}

#[test]
fn a_change_that_precedes_a_nack_is_sent_after_it() {
    let mut talk = Conversation::synced();
    assert_eq!(talk.change(&[(Listener, "b", 0)]), "listeners b");
    assert_eq!(talk.change(&[(Listener, "a", 1)]), "");
    assert_eq!(talk.nack(Listener), "listeners a, routes a");
}

#[test]
fn an_inbound_listener_does_not_wait_for_a_warming_cluster() {
    let mut talk = Conversation::synced();
    assert_eq!(talk.change(&[(Cluster, "b", 0), (Listener, "b", 0)]), "clusters b");
    let direction = ListenerMessage { traffic_direction: 1, ..Default::default() }.encode_to_vec();
    let inbound = Resource::from_encoded(Listener, &[resource(Listener, "a", 1).message(), &direction].concat());
    talk.stream.set_resources(talk.stream.resources().cloned().expect("a configuration").with([inbound]));
    assert_eq!(talk.responses(), "listeners a, routes a");
    assert_eq!(talk.ack(Listener) + &talk.ack(Route), "");
    assert_eq!(talk.ack(Cluster), "listeners b");
}

#[test]
fn what_a_rejected_response_may_have_changed_is_undone() {
    let mut talk = Conversation::synced();
    let accepted = talk.stream.resources().cloned().expect("a configuration");
    assert_eq!(talk.change(&[(Listener, "a", 1), (Listener, "b", 0)]), "listeners a b, routes a");
    talk.stream.set_resources(accepted);
    assert_eq!(talk.ack(Route) + &talk.nack(Listener), "listeners -b");
    assert_eq!(talk.ack(Listener), "listeners a, routes a");
}

#[test]
fn a_reconnect_sends_only_differences_and_an_empty_first_response() {
    let mut talk = Conversation::default();
    talk.set(&[(Cluster, "a", 0), (Cluster, "b", 1), (Cluster, "c", 0), (Listener, "a", 0)]);
    let version = |kind, name: &str| (name.to_owned(), resource(kind, name, 0).version().to_string());
    let foreign = ("c".to_owned(), "version of another control plane".to_owned());
    let initial_resource_versions =
        [version(Cluster, "a"), version(Cluster, "b"), foreign, version(Cluster, "d")].into();
    assert_eq!(talk.send(&DeltaDiscoveryRequest { initial_resource_versions, ..request(Cluster) }), "clusters b c");
    let initial_resource_versions = [version(Listener, "a")].into();
    assert_eq!(talk.send(&DeltaDiscoveryRequest { initial_resource_versions, ..request(Listener) }), "");
    assert_eq!(talk.ack(Cluster), "listeners");
    assert_eq!(talk.ack(Listener), "clusters -d");
}

#[test]
fn a_name_that_is_subscribed_again_is_sent_again_and_an_unsubscribed_one_is_not() {
    let mut talk = Conversation::synced();
    assert_eq!(talk.subscribe(Endpoints, &["a"]), "endpoints a");
    assert_eq!(
        talk.send(&DeltaDiscoveryRequest { resource_names_unsubscribe: vec!["a".into()], ..request(Endpoints) }),
        ""
    );
    assert_eq!(talk.ack(Endpoints), "");
    assert_eq!(talk.change(&[(Endpoints, "a", 1)]), "");
}

#[test]
fn a_secret_is_sent_when_it_is_subscribed_also_after_a_first_request_without_names() {
    let mut talk = Conversation::synced();
    assert_eq!(talk.change(&[(Secret, "leaf", 0)]), "");
    assert_eq!(talk.subscribe(Secret, &[]), "secrets leaf");
    assert_eq!(talk.ack(Secret), "");
    assert_eq!(talk.subscribe(Secret, &["leaf"]), "secrets leaf");
}

#[test]
fn a_secret_does_not_wait_for_the_cluster_that_is_warming_for_it() {
    let mut talk = Conversation::synced();
    assert_eq!(talk.change(&[(Cluster, "b", 0), (Secret, "leaf", 0), (Secret, "other", 0)]), "clusters b");
    assert_eq!(talk.subscribe(Secret, &["leaf"]), "secrets leaf");
    assert_eq!(talk.ack(Secret), "");
    assert_eq!(talk.change(&[(Secret, "leaf", 1)]), "secrets leaf");
}

#[test]
fn an_empty_type_is_sent_only_where_it_is_allowed() {
    let mut talk = Conversation::default();
    assert_eq!(talk.subscribe(Cluster, &[]) + &talk.set(&[]), "");
    talk.stream.set_resources(Resources::default().allowing_empty(Cluster));
    assert_eq!(talk.responses(), "clusters");
    assert_eq!(talk.ack(Cluster), "");
}

#[test]
fn names_that_do_not_exist_are_limited_and_unsubscribing_frees_their_room() {
    let mut talk = Conversation::synced();
    let storm = |from: usize| (from..from + 3000).map(|n| format!("{n:01000}")).collect::<Vec<_>>();
    talk.send(&DeltaDiscoveryRequest { resource_names_subscribe: storm(0), ..request(Route) });
    talk.send(&DeltaDiscoveryRequest { resource_names_unsubscribe: storm(0), ..request(Route) });
    talk.send(&DeltaDiscoveryRequest { resource_names_subscribe: storm(3000), ..request(Route) });
    let more = DeltaDiscoveryRequest { resource_names_subscribe: storm(6000), ..request(Route) };
    assert_eq!(receive(&mut talk.stream, &more), Err(ProtocolError::TooManyNames(Route)));
}

#[test]
fn a_response_decodes_with_the_generated_types() {
    let added = resource(Listener, "a", 0);
    let response =
        DeltaResponse { kind: Listener, nonce: "n".into(), resources: vec![added.clone()], removed: vec!["b".into()] };
    let mut bytes = Vec::new();
    response.encode(&mut bytes);
    assert_eq!(bytes.len(), response.encoded_len());
    let decoded = DeltaDiscoveryResponse::decode(&*bytes).expect("a response");
    assert_eq!((&*decoded.type_url, &*decoded.nonce), (Listener.url(), "n"));
    assert_eq!(decoded.removed_resources, ["b"]);
    let [entry] = &decoded.resources[..] else { panic!("{decoded:?}") };
    let any = entry.resource.as_ref().expect("a message");
    assert_eq!((&*entry.name, Version::parse(&entry.version)), ("a", Some(added.version())));
    assert_eq!((&*any.type_url, &any.value[..]), (Listener.url(), added.message()));
}

#[test]
fn the_child_of_a_cluster_is_its_eds_service_name() {
    let children = |cluster: ClusterMessage| Resource::new(Cluster, &cluster).children().collect::<String>();
    let eds_cluster_config = Some(EdsClusterConfig { service_name: "other".into(), ..Default::default() });
    assert_eq!(children(eds_cluster("a")), "a");
    assert_eq!(children(ClusterMessage { eds_cluster_config, ..eds_cluster("a") }), "other");
    assert_eq!(children(ClusterMessage { name: "static".into(), ..Default::default() }), "");
}

proptest! {
    #[test]
    fn a_damaged_request_is_read_as_prost_reads_it_or_refused(
        names in vec("[a-zé]{0,5}", 0..4),
        damage in vec((any::<prop::sample::Index>(), any::<u8>()), 0..3),
    ) {
        let mut bytes = DeltaDiscoveryRequest {
            resource_names_subscribe: names.clone(),
            initial_resource_versions: names.iter().map(|name| (name.clone(), "1".into())).collect(),
            response_nonce: "00000001".into(),
            error_detail: Some(Status { message: "no".into(), ..Default::default() }),
            ..request(Route)
        }
        .encode_to_vec();
        for (at, byte) in &damage {
            *at.get_mut(&mut bytes) = *byte;
        }
        let parsed = DeltaRequest::parse(&bytes);
        prop_assert!(parsed.is_ok() || !damage.is_empty());
        if let Ok(ours) = parsed {
            let _no_panic = (DeltaStream::default().receive(ours), ours.node().map(|node| node.envoy_version()));
            if let Ok(theirs) = DeltaDiscoveryRequest::decode(&*bytes) {
                prop_assert_eq!((ours.type_url(), ours.nonce()), (&*theirs.type_url, &*theirs.response_nonce));
                prop_assert_eq!(ours.subscribe().collect::<Vec<_>>(), theirs.resource_names_subscribe);
                prop_assert_eq!(ours.error().is_some(), theirs.error_detail.is_some());
            }
        }
    }
}

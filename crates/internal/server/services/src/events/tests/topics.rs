//! The table of topics.
use std::collections::BTreeSet;

use proconsul_msgpack::GoStr;
use proconsul_proto::{
    pbevents,
    pbsubscribe::{self, NamedSubject, SubscribeRequest, subscribe_request},
};
use proconsul_structs::{
    Shared,
    check::HealthCheck,
    config_entry::{
        ConfigEntry, ExportedServices, JwtProvider, Mesh, SamenessGroup, ServiceIntentions, ServiceResolver,
    },
    health::CheckServiceNode,
    kvs::DirEntry,
    node::Node,
    service::NodeService,
    session::Session,
};
use proconsul_types::WireText;

use crate::{
    Access, Authorizer, Rights,
    events::{EventBatch, Op, Payload, Refused, Subject, Topic, topic::PRIVATE_TOPICS},
};

#[test]
fn every_topic_of_both_protocols_has_a_row_with_its_number_and_name() {
    let consul = (1..).map_while(|number| pbsubscribe::Topic::try_from(number).ok());
    let consul: Vec<_> = consul.map(|topic| (topic as i32, topic.as_str_name())).collect();
    assert_eq!(consul.len(), 18);
    let private = PRIVATE_TOPICS.map_while(|number| pbevents::Topic::try_from(number).ok());
    let known: Vec<_> = consul.into_iter().chain(private.map(|topic| (topic as i32, topic.as_str_name()))).collect();
    let rows = Topic::ALL.iter().filter_map(|topic| Some((topic.number()?, topic.name())));
    assert_eq!(rows.collect::<Vec<_>>(), known);
    let names: BTreeSet<_> = Topic::ALL.iter().map(|topic| topic.name()).collect();
    assert_eq!(names.len(), Topic::ALL.len());
}

fn request(topic: i32, subject: Option<subscribe_request::Subject>) -> SubscribeRequest {
    SubscribeRequest { topic, subject, ..SubscribeRequest::default() }
}

fn named(key: &str) -> Option<subscribe_request::Subject> {
    Some(subscribe_request::Subject::NamedSubject(NamedSubject { key: key.into(), ..NamedSubject::default() }))
}

/// Recorded: golden group `subscribe`. The others are in `PBToStreamSubscribeRequest` and in `EventPublisher.Subscribe`.
#[test]
fn what_is_no_subject_is_refused_in_consuls_words() {
    let all = || Some(subscribe_request::Subject::WildcardSubject(true));
    let subject = |text: &'static str| Refused::Subject(WireText::other(text));
    let topic = |text: &'static str| Refused::Topic(WireText::other(text));
    for (request, refused) in [
        (request(0, None), subject("either WildcardSubject or NamedSubject.Key is required")),
        (request(1, None), subject("either WildcardSubject or NamedSubject.Key is required")),
        (request(99, named("x")), subject("cannot construct subject for topic 99")),
        (request(0, named("x")), subject("cannot construct subject for topic Unknown")),
        (request(14, named("x")), subject("cannot construct subject for topic IPRateLimit")),
        (request(7, named("x")), subject("topic ServiceList can only be consumed using WildcardSubject")),
        (request(1, all()), topic("topic ServiceHealth does not support wildcard subscriptions")),
        (request(2, all()), topic("topic ServiceHealthConnect does not support wildcard subscriptions")),
        (request(99, all()), topic("unknown topic 99")),
        (request(0, all()), topic("unknown topic Unknown")),
    ] {
        assert_eq!(Subject::of(&request), Err(refused), "{request:?}");
    }
    for number in (3..=18).chain([1000, 1001, 1002, 1003]) {
        assert!(Subject::of(&request(number, all())).is_ok(), "{number}");
    }
}

#[test]
fn requests_for_the_same_have_the_same_subject() {
    let of = |request: &SubscribeRequest| Subject::of(request).expect("it has a subject");
    let older = SubscribeRequest { topic: 1, key: "Web".into(), ..SubscribeRequest::default() };
    assert_eq!(of(&older), of(&request(1, named("web"))));
    let imported = SubscribeRequest { peer_name: "east".into(), ..older.clone() };
    assert_ne!(of(&older), of(&imported), "instances of a peer are others");
    let [entry, of_peer] = [&older, &imported].map(|asked| of(&SubscribeRequest { topic: 8, ..asked.clone() }));
    assert_eq!(entry, of_peer, "config entries belong to no peer");
    assert_ne!(of(&request(1000, named("a"))), of(&request(1000, named("A"))), "letter case counts in keys");
}

/// Allows what is in the list.
struct Only(&'static [&'static str]);

impl Authorizer for Only {
    fn allows(&self, access: Access<'_>) -> bool {
        let name = access.subject().map(GoStr::to_string).unwrap_or_default();
        self.0.contains(&format!("{} {name}", access.permission()).trim_end())
    }

    fn accessor(&self) -> Option<GoStr> {
        None
    }
}

fn rights(allowed: &'static [&'static str]) -> Rights {
    Rights::new(std::sync::Arc::new(Only(allowed)))
}

fn instance(node: &str, service: &str) -> Payload {
    Payload::Health(
        Op::Set,
        CheckServiceNode {
            node: Some(Shared::from(Node { node: node.into(), ..Node::default() })),
            service: Some(Shared::from(NodeService { service: service.into(), ..NodeService::default() })),
            checks: None,
        },
    )
}

#[test]
fn each_event_needs_the_rights_that_consul_demands() {
    let entry = |entry: ConfigEntry| Payload::ConfigEntry(Op::Set, entry.into());
    let check = HealthCheck { node: "n".into(), service_name: "s".into(), ..HealthCheck::default() };
    let rows: &[(Payload, &'static [&'static str])] = &[
        (instance("n", "s"), &["node:read n", "service:read s"]),
        (entry(ServiceResolver { name: "s".into(), ..Default::default() }.into()), &["service:read s"]),
        (entry(ServiceIntentions { name: "s".into(), ..Default::default() }.into()), &["intention:read s"]),
        (entry(ExportedServices::default().into()), &["mesh:read"]),
        (entry(JwtProvider::default().into()), &["mesh:read"]),
        (entry(JwtProvider::default().into()), &["service:write"]),
        (entry(Mesh::default().into()), &[]),
        (entry(SamenessGroup::default().into()), &[]),
        (Payload::ServiceName(Op::Set, "s".into()), &["service:read s"]),
        (Payload::CaRoots(Vec::new()), &["service:write"]),
        (Payload::ReadyServers(Vec::new()), &["service:write"]),
        (Payload::Key(Op::Set, DirEntry { key: "k".into(), ..Default::default() }.into()), &["key:read k"]),
        (Payload::Node(Op::Set, Node { node: "n".into(), ..Default::default() }.into()), &["node:read n"]),
        (Payload::Check(Op::Set, check.into()), &["node:read n", "service:read s"]),
        (Payload::Session(Op::Set, Session { node: "n".into(), ..Default::default() }.into()), &["session:read n"]),
    ];
    for (event, needed) in rows {
        assert!(event.is_visible_to(&rights(needed)), "{event:?}");
        assert!(event.is_visible_to(&Rights::default()));
        assert_eq!(event.is_visible_to(&rights(&[])), needed.is_empty(), "{event:?}");
        if let [_, second] = needed {
            assert!(!event.is_visible_to(&rights(std::slice::from_ref(second))), "{event:?}");
        }
    }
}

#[test]
fn a_batch_is_encoded_once_and_cut_for_partial_rights() {
    use pbsubscribe::{Event, event};
    use prost::Message;

    let events = vec![instance("a", "s"), instance("b", "s"), instance("c", "s")];
    let batch = EventBatch::new(7, events).expect("it has events");
    let whole = batch.message().expect("it can be encoded");
    let again = batch.message_for(&Rights::default()).expect("it can be encoded").expect("all is visible");
    assert_eq!(whole.as_ptr(), again.as_ptr(), "the bytes are shared");
    let nodes = |message: &[u8]| -> Vec<String> {
        let Ok(Event { index: 7, payload: Some(event::Payload::EventBatch(batch)) }) = Event::decode(message) else {
            panic!("{message:?}")
        };
        let node = |event: Event| match event.payload {
            Some(event::Payload::ServiceHealth(update)) => update.check_service_node?.node.map(|node| node.node),
            _ => None,
        };
        batch.events.into_iter().inspect(|event| assert_eq!(event.index, 7)).filter_map(node).collect()
    };
    assert_eq!(nodes(&whole), ["a", "b", "c"]);
    let seen = |allowed| batch.message_for(&rights(allowed)).expect("it can be encoded");
    assert_eq!(nodes(&seen(&["node:read a", "node:read c", "service:read s"]).expect("two are visible")), ["a", "c"]);
    assert_eq!(nodes(&seen(&["node:read b", "service:read s"]).expect("one is visible")), ["b"]);
    assert_eq!(seen(&["node:read b"]), None);
    assert!(EventBatch::new(7, Vec::new()).is_none());
}

//! A view that is folded from events equals the store's answer at every announced index, whatever the history.
use std::{collections::BTreeMap, sync::Arc};

use proconsul_msgpack::GoStr;
use proconsul_state::{Entry, Store, Tables};
use proconsul_structs::{
    config_entry::{
        ConfigEntry, ConfigEntryOp, LinkedService, Mesh, ServiceDefaults, ServiceIntentions, ServiceResolver,
        TerminatingGateway,
    },
    kvs::KvOp,
    proxy::ConnectProxyConfig,
    service::{CONSUL_SERVICE, NodeService, ServiceConnect, ServiceKind},
    session::SessionOp,
};
use proconsul_types::internal::quick_set;
use proptest::{collection::vec, prelude::*, sample::select};

use super::{
    entries,
    view::{self, Reader},
};
use crate::events::{Feed, Subject, Topic};

/// Index before the first entry. The log of a cluster begins with entries that no topic is about.
const START: u64 = 10;
/// Peer that some instances are imported from.
const PEER: &str = "east";
/// Names of nodes, services and their like. Letter case does not tell them apart.
const NAMES: [&str; 4] = ["web", "Web", "db", "gate"];

#[derive(Clone, Debug)]
enum Step {
    /// Applies entries, together if there are several.
    Apply(Vec<Entry>),
    /// Publishes what was applied.
    CatchUp,
    /// Opens a subscription to one of the subjects, with the index that an earlier subscriber of it has, if there is one.
    Subscribe { subject: usize, resume: bool },
    /// Lets a subscriber read some messages.
    Read { reader: usize, messages: usize },
    /// Closes a subscription.
    Close { reader: usize },
}

fn any_name() -> impl Strategy<Value = &'static str> {
    select(&NAMES[..])
}

fn any_service() -> impl Strategy<Value = NodeService> {
    let kinds = select(vec![ServiceKind::Typical, ServiceKind::ConnectProxy, ServiceKind::TerminatingGateway]);
    let service = prop_oneof![9 => any_name(), 1 => Just(CONSUL_SERVICE)];
    (any_name(), service, kinds, any_name(), any::<bool>(), 0..3i64, prop::bool::weighted(0.2)).prop_map(
        |(id, service, kind, destination, native, port, imported)| NodeService {
            id: id.into(),
            service: service.into(),
            proxy: ConnectProxyConfig {
                destination_service_name: match kind {
                    ServiceKind::ConnectProxy => destination.into(),
                    _ => GoStr::EMPTY,
                },
                ..ConnectProxyConfig::default()
            },
            connect: ServiceConnect { native: native && kind == ServiceKind::Typical, ..ServiceConnect::default() },
            kind,
            port,
            peer_name: if imported { PEER.into() } else { GoStr::EMPTY },
            ..NodeService::default()
        },
    )
}

fn any_config() -> impl Strategy<Value = ConfigEntry> {
    let linked = |name: &str| LinkedService { name: name.into(), ..LinkedService::default() };
    prop_oneof![
        1 => any_name().prop_map(|name| ServiceResolver { name: name.into(), ..ServiceResolver::default() }.into()),
        1 => any_name().prop_map(|name| ServiceIntentions { name: name.into(), ..ServiceIntentions::default() }.into()),
        1 => (any_name(), select(vec!["", "http"])).prop_map(|(name, protocol)| {
            ServiceDefaults { name: name.into(), protocol: protocol.into(), ..ServiceDefaults::default() }.into()
        }),
        1 => any::<bool>().prop_map(|allow| Mesh { allow_enabling_permissive_mutual_tls: allow, ..Mesh::default() }.into()),
        3 => (any_name(), vec(prop_oneof![4 => any_name(), 1 => Just("*")], 0..3)).prop_map(move |(name, services)| {
            let services = Some(services.into_iter().map(linked).collect());
            TerminatingGateway { name: name.into(), services, ..TerminatingGateway::default() }.into()
        }),
    ]
}

fn any_entry() -> impl Strategy<Value = Entry> {
    let keys = || select(vec!["a", "a/b", "a/c", "b"]);
    let on_node = || prop_oneof![1 => Just(""), 2 => any_name()];
    let status = select(vec!["passing", "critical"]);
    let ids = select(vec!["s1", "s2"]);
    prop_oneof![
        8 => (any_name(), any_service()).prop_map(|(node, service)| entries::service(node, service)),
        5 => (any_name(), any_name(), on_node(), status)
            .prop_map(|(node, id, service, status)| entries::check(node, id, service, status)),
        2 => (any_name(), on_node(), on_node()).prop_map(|(node, service, check)| entries::deregister(node, service, check)),
        4 => any_config().prop_map(|entry| entries::configure(ConfigEntryOp::Upsert, entry)),
        2 => any_config().prop_map(|entry| entries::configure(ConfigEntryOp::Delete, entry)),
        3 => (keys(), select(vec!["1", "2"])).prop_map(|(key, value)| entries::key(KvOp::Set, key, value)),
        1 => keys().prop_map(|key| entries::key(KvOp::Delete, key, "")),
        1 => keys().prop_map(|key| entries::key(KvOp::DeleteTree, key, "")),
        2 => (ids.clone(), any_name()).prop_map(|(id, node)| entries::session(SessionOp::Create, id, node)),
        1 => ids.prop_map(|id| entries::session(SessionOp::Destroy, id, "")),
    ]
}

fn any_step(subjects: usize) -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => any_entry().prop_map(|entry| Step::Apply(vec![entry])),
        2 => vec(any_entry(), 2..5).prop_map(Step::Apply),
        3 => Just(Step::CatchUp),
        4 => (0..subjects, any::<bool>()).prop_map(|(subject, resume)| Step::Subscribe { subject, resume }),
        4 => (any::<usize>(), 1..4usize).prop_map(|(reader, messages)| Step::Read { reader, messages }),
        1 => any::<usize>().prop_map(|reader| Step::Close { reader }),
    ]
}

/// Every subject of every topic, for a few names.
fn subjects() -> Vec<Subject> {
    let of_topic = |topic: &Topic| {
        let names = ["web", "DB", "gate", "mesh", "a", "a/"].map(str::as_bytes);
        let named = names.iter().filter_map(|name| Subject::named(*topic, b"", name));
        let imported = Subject::named(*topic, PEER.as_bytes(), b"web");
        Subject::all(*topic).into_iter().chain(named).chain(imported).collect::<Vec<_>>()
    };
    Topic::ALL.iter().flat_map(of_topic).collect()
}

struct World {
    store: Arc<Store>,
    feed: Arc<Feed>,
    index: u64,
    /// Tables after each entry.
    states: BTreeMap<u64, Tables>,
}

impl World {
    fn new() -> Self {
        let store = Arc::new(Store::new());
        let feed = Feed::new(&store);
        Self { store, feed, index: START, states: [(0, Tables::new())].into() }
    }

    fn apply(&mut self, entries: &[Entry]) {
        for (entry, index) in entries.iter().zip(self.index + 1..) {
            let next = self.at(index).apply(index, entry).0;
            self.states.insert(index, next);
        }
        self.store.apply_all((self.index + 1..).zip(entries));
        self.index += entries.len() as u64;
    }

    /// Tables at an index.
    fn at(&self, index: u64) -> &Tables {
        self.states.range(..=index).next_back().expect("there is a first state").1
    }

    /// Lets a subscriber read up to `messages`, and compares its view wherever it has a state.
    fn read(&self, reader: &mut Reader, messages: usize) -> Result<(), TestCaseError> {
        for _ in 0..messages {
            match reader.read() {
                None => return Ok(()),
                Some(None) => {}
                Some(Some(index)) => {
                    let expected = view::at(self.at(index), &reader.subject);
                    prop_assert_eq!(&reader.view, &expected, "{:?} at {}", reader.subject, index);
                }
            }
        }
        Ok(())
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(quick_set::count(160)))]

    #[test]
    fn a_view_equals_the_store_at_every_announced_index(steps in vec(any_step(subjects().len()), 1..80)) {
        let (mut world, subjects, mut readers) = (World::new(), subjects(), Vec::<Reader>::new());
        for step in steps {
            match step {
                Step::Apply(entries) => world.apply(&entries),
                Step::CatchUp => world.feed.catch_up(),
                Step::Subscribe { subject, resume } => {
                    let subject = &subjects[subject];
                    let earlier = readers.iter().find(|reader| resume && reader.subject == *subject && reader.index > 0);
                    let (after, known) = earlier.map(|it| (it.index, it.view.clone())).unwrap_or_default();
                    let subscription = world.feed.subscribe(subject, after).expect("there is room");
                    let mut reader = Reader::new(subject.clone(), subscription);
                    (reader.index, reader.view) = (after, known);
                    readers.push(reader);
                }
                Step::Read { reader, messages } if !readers.is_empty() => {
                    let reader = reader % readers.len();
                    world.read(&mut readers[reader], messages)?;
                }
                Step::Close { reader } if !readers.is_empty() => drop(readers.swap_remove(reader % readers.len())),
                Step::Read { .. } | Step::Close { .. } => {}
            }
        }
        world.feed.catch_up();
        for reader in &mut readers {
            world.read(reader, usize::MAX)?;
            prop_assert_eq!(&reader.view, &view::at(&world.store.snapshot(), &reader.subject), "{:?}", reader.subject);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(quick_set::count(64)))]

    /// Subscribes to every subject from the start, so that no change goes unseen.
    #[test]
    fn every_change_reaches_every_subject(steps in vec(vec(any_entry(), 1..3), 1..40)) {
        let mut world = World::new();
        let subscribe = |subject: Subject| {
            let subscription = world.feed.subscribe(&subject, 0).expect("there is room");
            Reader::new(subject, subscription)
        };
        let mut readers: Vec<Reader> = subjects().into_iter().map(subscribe).collect();
        for entries in steps {
            world.apply(&entries);
            world.feed.catch_up();
            for reader in &mut readers {
                world.read(reader, usize::MAX)?;
                let now = view::at(&world.store.snapshot(), &reader.subject);
                prop_assert_eq!(&reader.view, &now, "{:?} after {:?}", reader.subject, entries);
            }
        }
    }
}

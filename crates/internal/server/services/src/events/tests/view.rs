//! View of a subject, folded from the bytes that a subscriber receives.
use std::{
    collections::BTreeMap,
    task::{Context, Poll, Waker},
};

use proconsul_proto::{
    pbevents, pbservice,
    pbsubscribe::{self, CatalogOp},
};
use proconsul_state::Tables;
use proconsul_stream::{Batch, Message};
use prost::Message as _;

use crate::events::{EventBatch, Subject, Subscription, read};

/// Records by what identifies them to a subscriber.
pub(super) type View = BTreeMap<String, String>;

/// The view of a subscriber who reads the present state.
pub(super) fn at(tables: &Tables, subject: &Subject) -> View {
    let mut view = View::new();
    read(tables, subject).batches.iter().for_each(|batch| apply(&mut view, batch));
    view
}

/// Applies a batch to a view.
pub(super) fn apply(view: &mut View, batch: &EventBatch) {
    let Ok(message) = batch.message() else {
        // Events that stay within the server hold the whole state.
        let [event] = batch.events() else { panic!("{batch:?}") };
        *view = [(String::new(), format!("{event:?}"))].into();
        return;
    };
    let own = pbevents::Event::decode(&message[..]).expect("it was just encoded");
    let consul = pbsubscribe::Event::decode(&message[..]).expect("it was just encoded");
    assert_eq!((own.index, consul.index), (batch.index(), batch.index()));
    let (owns, consuls) = match (own.payload, consul.payload) {
        (Some(pbevents::event::Payload::EventBatch(own)), Some(pbsubscribe::event::Payload::EventBatch(consul))) => {
            assert!(own.events.len() > 1, "a single event is not wrapped");
            let owns = own.events.into_iter().map(|event| event.payload).collect::<Vec<_>>();
            (owns, consul.events.into_iter().map(|event| event.payload).collect::<Vec<_>>())
        }
        (own, consul) => (vec![own], vec![consul]),
    };
    owns.into_iter().flatten().for_each(|event| apply_own(view, event));
    consuls.into_iter().flatten().for_each(|event| apply_consul(view, event));
}

fn set(view: &mut View, is_set: bool, id: String, record: &impl std::fmt::Debug) {
    if is_set {
        view.insert(id, format!("{record:?}"));
    } else {
        assert!(view.remove(&id).is_some(), "{id} is removed without having been there");
    }
}

fn apply_consul(view: &mut View, event: pbsubscribe::event::Payload) {
    match event {
        pbsubscribe::event::Payload::ServiceHealth(update) => {
            let is_set = update.op() == CatalogOp::Register;
            let one = update.check_service_node.expect("it is sent");
            set(view, is_set, unique_id(&one), &one);
        }
        pbsubscribe::event::Payload::ConfigEntry(update) => {
            let entry = update.config_entry.as_ref().expect("it is sent");
            set(view, update.op == 0, format!("{}/{}", entry.kind, entry.name), entry);
        }
        pbsubscribe::event::Payload::Service(update) => {
            set(view, update.op() == CatalogOp::Register, update.name.clone(), &update.name);
        }
        other => panic!("{other:?} is no event"),
    }
}

/// Source: `CheckServiceNode.UniqueID`.
fn unique_id(one: &pbservice::CheckServiceNode) -> String {
    let (node, service) = (one.node.as_ref().expect("it is sent"), one.service.as_ref().expect("it is sent"));
    format!("{}/{}/{}", node.peer_name, node.node, service.id)
}

fn apply_own(view: &mut View, event: pbevents::event::Payload) {
    let is_set = |op: i32| op == pbevents::Op::Set as i32;
    match event {
        pbevents::event::Payload::Key(pbevents::KeyUpdate { op, entry: Some(entry) }) => {
            set(view, is_set(op), entry.key.escape_ascii().to_string(), &entry);
        }
        pbevents::event::Payload::Node(pbevents::NodeUpdate { op, node: Some(node) }) => {
            set(view, is_set(op), format!("{}/{}", node.peer_name, node.node), &node);
        }
        pbevents::event::Payload::Check(pbevents::CheckUpdate { op, check: Some(check) }) => {
            set(view, is_set(op), format!("{}/{}/{}", check.peer_name, check.node, check.check_id), &check);
        }
        pbevents::event::Payload::Session(pbevents::SessionUpdate { op, session: Some(session) }) => {
            set(view, is_set(op), session.id.clone(), &session);
        }
        other => panic!("{other:?} is no event"),
    }
}

/// Subscriber that folds what it receives.
pub(super) struct Reader {
    pub(super) subject: Subject,
    pub(super) subscription: Subscription,
    pub(super) view: View,
    /// Index of the state that it has; zero while it reads a snapshot.
    pub(super) index: u64,
}

impl Reader {
    pub(super) fn new(subject: Subject, subscription: Subscription) -> Self {
        Self { subject, subscription, view: View::new(), index: 0 }
    }

    /// Takes the next message. Returns the index whose state it has then, if it has one; `None` without a message.
    pub(super) fn read(&mut self) -> Option<Option<u64>> {
        let cx = &mut Context::from_waker(Waker::noop());
        let message = match self.subscription.poll_next(cx) {
            Poll::Pending => return None,
            Poll::Ready(message) => message.expect("it is open"),
        };
        match message {
            Message::NewSnapshotToFollow => (self.view, self.index) = (View::new(), 0),
            Message::EndOfSnapshot { index } => self.index = index,
            Message::Batch(batch) => {
                apply(&mut self.view, &batch);
                if self.index > 0 {
                    assert!(batch.index() > self.index, "{:?}", self.subject);
                    self.index = batch.index();
                }
            }
        }
        Some(Some(self.index).filter(|index| *index > 0))
    }
}

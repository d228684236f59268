//! Property tests of a view that follows a publisher while connections drop, the publisher loses its history, and messages are repeated
//! or reordered.
use std::{
    collections::{BTreeMap, VecDeque},
    task::{Context, Poll, Waker},
    time::Instant,
};

use proptest::{collection::vec, prelude::*};

use super::{
    tests::{Changes, Latest},
    *,
};
use crate::{End, Limits, Publisher, Snapshot, Subscription};

/// Event in the life of a subscription.
#[derive(Clone, Debug)]
enum Step {
    /// A write to the server's state. Each key is set to its value, or deleted if the value is `None`.
    Write(Vec<(u8, Option<u8>)>),
    /// A test step that delivers up to this many pending messages to the subscriber.
    Deliver(u8),
    /// The connection is lost.
    Cut,
    /// The server forgets its history.
    Forget,
    /// An injected fault: the next message for the subscriber is delivered twice.
    Repeat,
    /// An injected fault: if the subscriber's next two messages are event batches, they are delivered in the wrong order.
    Exchange,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        4 => vec((0..6u8, any::<Option<u8>>()), 1..4).prop_map(Step::Write),
        4 => (1..6u8).prop_map(Step::Deliver),
        1 => Just(Step::Cut),
        1 => Just(Step::Forget),
        1 => Just(Step::Repeat),
        1 => Just(Step::Exchange),
    ];
    vec(step, 0..80)
}

/// The test fixture: a publisher, one subscriber with its materialized view, and the server's state at every index, to check the view
/// against.
struct Pair {
    states: BTreeMap<u64, BTreeMap<u8, u8>>,
    publisher: Publisher<(), Changes>,
    subscription: Subscription<Changes>,
    /// Messages that the publisher has sent and the subscriber has not received yet.
    sent: VecDeque<Message<Changes>>,
    view: View<Latest>,
}

impl Pair {
    fn new() -> Self {
        let limits = Limits { batches: 8, ..Limits::default() };
        let mut publisher = Publisher::new(limits);
        let states = BTreeMap::from([(1, BTreeMap::new())]);
        let subscription = subscribe(&mut publisher, &states, 0);
        Self { states, publisher, subscription, sent: VecDeque::new(), view: View::new(Latest::default()) }
    }

    fn write(&mut self, keys: &[(u8, Option<u8>)]) {
        let (index, state) = newest(&self.states);
        let (index, mut state) = (index + 1 + u64::from(keys[0].0), state.clone());
        for (key, value) in keys {
            match value {
                Some(value) => state.insert(*key, *value),
                None => state.remove(key),
            };
        }
        let events = keys.iter().map(|(key, value)| (index, (Some(*key), *value))).collect();
        self.states.insert(index, state);
        self.publisher.publish(&(), Changes { index, events });
    }

    fn subscribe(&mut self) {
        self.sent.clear();
        self.subscription = subscribe(&mut self.publisher, &self.states, self.view.subscribe());
    }

    /// Moves the subscription's ready messages to the in-flight queue `sent`. Returns false if the subscription has ended.
    fn send(&mut self) -> bool {
        loop {
            match self.subscription.poll_next(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(Ok(message)) => self.sent.push_back(message),
                Poll::Ready(Err(_)) => return false,
                Poll::Pending => return true,
            }
        }
    }

    /// Delivers up to `count` messages to the subscriber's materialized view. Subscribes again if the view rejects a message or the
    /// subscription has ended.
    fn deliver(&mut self, count: usize) {
        for _ in 0..count {
            let is_open = self.send();
            match self.sent.pop_front() {
                Some(message) if self.view.receive(&message).is_err() => self.subscribe(),
                None if !is_open => self.subscribe(),
                _ => {}
            }
        }
    }
}

fn newest(states: &BTreeMap<u64, BTreeMap<u8, u8>>) -> (u64, &BTreeMap<u8, u8>) {
    let (index, state) = states.last_key_value().expect("there is the empty one");
    (*index, state)
}

fn subscribe(
    publisher: &mut Publisher<(), Changes>,
    states: &BTreeMap<u64, BTreeMap<u8, u8>>,
    after: u64,
) -> Subscription<Changes> {
    publisher.subscribe(&(), after, Instant::now(), || {
        let (index, state) = newest(states);
        let batch = |(key, value): (&u8, &u8)| Changes { index, events: vec![(index, (Some(*key), Some(*value)))] };
        Snapshot { index, batches: state.iter().map(batch).collect() }
    })
}

proptest! {
    /// Every value that a reader gets equals the server's state at the reported index. Once connections are no longer cut, and messages no
    /// longer repeated or reordered, the reader gets the newest state.
    #[test]
    fn a_reading_is_the_state_at_its_index(steps in steps()) {
        let mut pair = Pair::new();
        for step in steps {
            match step {
                Step::Write(keys) => pair.write(&keys),
                Step::Deliver(count) => pair.deliver(count.into()),
                Step::Cut => pair.subscribe(),
                Step::Forget => pair.publisher.reset_all(End::Reset),
                Step::Repeat => {
                    pair.send();
                    if let Some(first) = pair.sent.front().cloned() {
                        pair.sent.push_front(first);
                    }
                }
                Step::Exchange => {
                    pair.send();
                    if let [Message::Batch(_), Message::Batch(_), ..] = pair.sent.make_contiguous() {
                        pair.sent.swap(0, 1);
                        pair.deliver(2);
                    }
                }
            }
            if let Some(reading) = pair.view.newer_than(0) {
                prop_assert_eq!(Some(&*reading.value), pair.states.get(&reading.index));
            }
        }
        pair.deliver(500);
        let (index, state) = newest(&pair.states);
        let reading = pair.view.newer_than(0).expect("the stream is whole again");
        prop_assert_eq!((reading.index, &*reading.value), (index, state));
    }
}

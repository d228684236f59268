//! A store with its publisher and subscribers, and a model of what each subscriber must see.
use std::{
    collections::BTreeMap,
    task::Waker,
    time::{Duration, Instant},
};

use proconsul_stream::{End, Limits, Message, Publisher, Snapshot, Subscription};

use crate::common::{Change, Client, View, batches, fold, poll};

/// Batches of writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Batches {
    /// One batch for each write. A snapshot may be ahead of the publisher.
    Each,
    /// One batch for all writes since the last, made by comparing states.
    Merged,
}

/// Next step of a run. Numbers of subjects and subscribers are taken modulo those that exist.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    Write {
        subject: usize,
        key: u8,
        value: Option<u32>,
    },
    Publish,
    Subscribe {
        subject: usize,
    },
    /// Reads at most this many messages.
    Read {
        subscriber: usize,
        messages: usize,
    },
    /// Drops the subscription and subscribes anew with the index and the view that the subscriber has.
    Resume {
        subscriber: usize,
    },
    /// The same, with the index and the view that the subscriber had when it last did this.
    ResumeOld {
        subscriber: usize,
    },
    Leave {
        subscriber: usize,
    },
    End {
        subscriber: usize,
    },
    Reset {
        subject: usize,
    },
    /// Moves the clock and drops what is past its time.
    Prune {
        seconds: u64,
    },
}

pub(crate) struct World {
    batches: Batches,
    publisher: Publisher<usize, Change>,
    now: Instant,
    /// Index of the last write, and of the last one that the publisher has seen.
    written: u64,
    published: u64,
    subjects: Vec<Subject>,
    pub(crate) subscribers: Vec<Subscriber>,
    pub(crate) seen: Seen,
}

/// Counts of events among the subscribers, to show that a run was not idle.
#[derive(Debug, Default)]
pub(crate) struct Seen {
    pub(crate) live: usize,
    pub(crate) snapshots: usize,
    pub(crate) resumed: usize,
    pub(crate) too_slow: usize,
}

/// State of a subject after each write to it, by index.
struct Subject(BTreeMap<u64, View>);

impl Subject {
    fn at(&self, index: u64) -> &View {
        self.0.range(..=index).next_back().expect("a first state").1
    }

    /// Index of the last write up to `index`.
    fn last(&self, index: u64) -> u64 {
        *self.0.range(..=index).next_back().expect("a first state").0
    }

    /// Makes the batch that leads from one state to another.
    fn diff(&self, from: u64, to: u64) -> Option<Change> {
        let (before, after) = (self.at(from), self.at(to));
        let gone = before.keys().filter(|key| !after.contains_key(key)).map(|key| (*key, None));
        let new =
            after.iter().filter(|(key, value)| before.get(key) != Some(value)).map(|(key, value)| (*key, Some(*value)));
        let writes: Vec<_> = gone.chain(new).collect();
        (!writes.is_empty()).then_some(Change { index: to, writes })
    }
}

pub(crate) struct Subscriber {
    subject: usize,
    subscription: Subscription<Change>,
    client: Client,
    /// State of the client when it last resumed.
    had: Client,
}

impl World {
    pub(crate) fn new(batches: Batches, subjects: usize, limits: Limits) -> Self {
        Self {
            batches,
            publisher: Publisher::new(limits),
            now: Instant::now(),
            written: 1,
            published: 1,
            subjects: (0..subjects).map(|_| Subject(BTreeMap::from([(1, View::new())]))).collect(),
            subscribers: Vec::new(),
            seen: Seen::default(),
        }
    }

    pub(crate) fn step(&mut self, step: &Step) {
        match *step {
            Step::Write { subject, key, value } => self.write(subject % self.subjects.len(), key, value),
            Step::Publish => self.publish(),
            Step::Subscribe { subject } => {
                let subscriber = self.subscribe(subject % self.subjects.len(), Client::default());
                self.subscribers.push(subscriber);
            }
            Step::Reset { subject } => self.publisher.reset(&(subject % self.subjects.len()), End::Reset),
            Step::Prune { seconds } => {
                self.now += Duration::from_secs(seconds);
                self.publisher.prune(self.now);
            }
            Step::Read { subscriber, .. }
            | Step::Resume { subscriber }
            | Step::ResumeOld { subscriber }
            | Step::Leave { subscriber }
            | Step::End { subscriber } => {
                if !self.subscribers.is_empty() {
                    let at = subscriber % self.subscribers.len();
                    self.step_of(at, step);
                }
            }
        }
    }

    fn step_of(&mut self, at: usize, step: &Step) {
        match *step {
            Step::Read { messages, .. } => self.read(at, messages),
            Step::Resume { .. } => {
                let client = self.subscribers[at].client.subscribes_anew();
                self.subscribers[at].had = client.clone();
                self.start_over(at, client);
            }
            Step::ResumeOld { .. } => {
                let client = self.subscribers[at].had.clone();
                self.start_over(at, client);
            }
            Step::Leave { .. } => drop(self.subscribers.swap_remove(at)),
            _ => self.subscribers[at].subscription.cancel_handle().end(End::RightsChanged),
        }
    }

    fn write(&mut self, subject: usize, key: u8, value: Option<u32>) {
        self.written += 1;
        let states = &mut self.subjects[subject].0;
        let mut view = states.last_entry().expect("a first state").get().clone();
        fold(&mut view, &Change { index: 0, writes: vec![(key, value)] });
        states.insert(self.written, view);
    }

    /// Publishes the writes that the publisher has not seen.
    fn publish(&mut self) {
        let ends: Vec<u64> = match self.batches {
            Batches::Each => (self.published + 1..=self.written).collect(),
            Batches::Merged => vec![self.written],
        };
        for end in ends {
            for (number, subject) in self.subjects.iter().enumerate() {
                if let Some(change) = subject.diff(self.published, end) {
                    let expected = self.publisher.has_subscribers(&number);
                    assert_eq!(self.publisher.publish(&number, change), expected);
                }
            }
            self.published = end;
        }
    }

    fn subscribe(&mut self, number: usize, client: Client) -> Subscriber {
        let subject = &self.subjects[number];
        let ahead = self.batches == Batches::Each;
        let present = if ahead { self.written } else { self.published };
        let subscription = self.publisher.subscribe(&number, client.index, self.now, || Snapshot {
            // A read announces either the index of the whole state or that of the subject.
            index: if present.is_multiple_of(2) { present } else { subject.last(present) },
            batches: batches(subject.at(present)),
        });
        Subscriber { subject: number, subscription, had: client.clone(), client }
    }

    fn start_over(&mut self, at: usize, client: Client) {
        let Subscriber { subject, had, .. } = &self.subscribers[at];
        let (subject, had) = (*subject, had.clone());
        // The new subscription comes first, so that the subject keeps its batches.
        self.subscribers[at] = Subscriber { had, ..self.subscribe(subject, client) };
    }

    fn read(&mut self, at: usize, messages: usize) {
        for _ in 0..messages {
            let Subscriber { subject, subscription, client, .. } = &mut self.subscribers[at];
            let subject = &self.subjects[*subject];
            match poll(subscription, Waker::noop()) {
                Some(Ok(message)) => {
                    self.seen.count(client, &message);
                    client.receive(&message);
                    if client.live {
                        assert_eq!(&client.view, subject.at(client.index), "at {}", client.index);
                    }
                }
                Some(Err(why)) => {
                    self.seen.too_slow += usize::from(why == End::TooSlow);
                    let client = client.subscribes_anew();
                    return self.start_over(at, client);
                }
                None => {
                    assert!(client.live, "a snapshot is complete at once");
                    let index = client.index.max(self.published);
                    assert_eq!(&client.view, subject.at(index), "nothing is missing at {index}");
                    return;
                }
            }
        }
    }

    /// Lets all subscribers read what there is, and checks that they see the last state.
    pub(crate) fn settle(&mut self) {
        self.publish();
        for at in 0..self.subscribers.len() {
            // An ended subscription starts over within the first reading.
            self.read(at, usize::MAX);
            self.read(at, usize::MAX);
            let subscriber = &self.subscribers[at];
            assert_eq!(&subscriber.client.view, self.subjects[subscriber.subject].at(self.written));
        }
        assert_eq!(self.publisher.counts().subscribers, self.subscribers.len());
        self.subscribers.clear();
        assert_eq!(self.publisher.counts().bytes, 0);
        self.publisher.prune(self.now);
        assert!(self.publisher.prune(self.now).is_empty());
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.publisher.counts().bytes
    }
}

impl Seen {
    fn count(&mut self, client: &Client, message: &Message<Change>) {
        match message {
            Message::Batch(_) if client.live => {
                self.live += 1;
                self.resumed += usize::from(!client.begun);
            }
            Message::EndOfSnapshot { .. } => self.snapshots += 1,
            _ => {}
        }
    }
}

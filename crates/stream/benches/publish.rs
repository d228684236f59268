//! Cost of a batch for those who publish it and those who wait for it, of a subscription, and its memory.
//!
//! `cargo bench -p proconsul-stream`. A woken task does nothing here but count.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a measurement that fails panics")]
use std::{
    alloc::System,
    hint::black_box,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll, Wake, Waker},
    time::{Duration, Instant},
};

use criterion::{Criterion, criterion_group, criterion_main};
use proconsul_stream::{Batch, Limits, Publisher, Snapshot, Subscription};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};

#[global_allocator]
static HEAP: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// Number of batches in a snapshot.
const INSTANCES: usize = 1_000;

struct Event(u64);

impl Batch for Event {
    fn index(&self) -> u64 {
        self.0
    }

    fn weight(&self) -> usize {
        size_of::<Self>()
    }
}

#[derive(Default)]
struct Task(AtomicUsize);

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Relaxed);
    }
}

/// Publisher of one subject, with subscribers that wait.
struct Waiting {
    publisher: Publisher<(), Event>,
    index: u64,
    subscribers: Vec<(Subscription<Event>, Waker)>,
}

impl Waiting {
    fn new(count: usize) -> Self {
        let mut waiting = Self { publisher: Publisher::new(Limits::default()), index: 2, subscribers: Vec::new() };
        waiting.subscribers.reserve_exact(count);
        for _ in 0..count {
            let subscription = waiting.subscribe(0);
            waiting.subscribers.push((subscription, Waker::from(Arc::new(Task::default()))));
        }
        waiting.read();
        waiting
    }

    fn subscribe(&mut self, after: u64) -> Subscription<Event> {
        let index = self.index;
        self.publisher.subscribe(&(), after, Instant::now(), || Snapshot {
            index,
            batches: (0..INSTANCES).map(|_| Event(index)).collect(),
        })
    }

    fn publish(&mut self) {
        self.index += 1;
        assert!(self.publisher.publish(&(), Event(self.index)));
    }

    /// Lets all subscribers read what there is, and wait.
    fn read(&mut self) {
        for (subscription, waker) in &mut self.subscribers {
            let mut cx = Context::from_waker(waker);
            while let Poll::Ready(message) = subscription.poll_next(&mut cx) {
                black_box(message.expect("it is not slow"));
            }
        }
    }
}

/// Measures one of two actions that take turns.
fn time(rounds: u64, mut prepare: impl FnMut(), mut action: impl FnMut()) -> Duration {
    let mut total = Duration::ZERO;
    for _ in 0..rounds {
        prepare();
        let started = Instant::now();
        action();
        total += started.elapsed();
    }
    total
}

fn batches(criterion: &mut Criterion) {
    for count in [1_000, 10_000] {
        let waiting = std::cell::RefCell::new(Waiting::new(count));
        let (read, publish) = (|| waiting.borrow_mut().read(), || waiting.borrow_mut().publish());
        criterion.bench_function(&format!("publish a batch to {count} waiting subscribers"), |bencher| {
            bencher.iter_custom(|rounds| time(rounds, read, publish));
        });
        criterion.bench_function(&format!("{count} subscribers read a batch and wait"), |bencher| {
            bencher.iter_custom(|rounds| time(rounds, publish, read));
        });
    }
}

fn subscriptions(criterion: &mut Criterion) {
    let mut waiting = Waiting::new(1);
    waiting.publish();
    let index = waiting.index;
    criterion.bench_function("subscribe and leave, with a shared snapshot", |bencher| {
        bencher.iter(|| waiting.subscribe(0));
    });
    criterion.bench_function("subscribe and leave, resuming", |bencher| bencher.iter(|| waiting.subscribe(index)));
}

/// Prints what a waiting subscriber takes, its task's waker and the shared snapshot left out.
fn memory(_: &mut Criterion) {
    const COUNT: usize = 10_000;
    let mut waiting = Waiting::new(1);
    let mut others = Vec::with_capacity(COUNT);
    let region = Region::new(HEAP);
    for _ in 0..COUNT {
        let mut subscription = waiting.subscribe(waiting.index);
        let _ = subscription.poll_next(&mut Context::from_waker(Waker::noop()));
        others.push(subscription);
    }
    let change = region.change();
    let heap = (change.bytes_allocated - change.bytes_deallocated) / COUNT;
    println!("memory per waiting subscriber: {} bytes, and {heap} on the heap", size_of::<Subscription<Event>>());
}

criterion_group!(group, memory, batches, subscriptions);
criterion_main!(group);

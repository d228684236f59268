//! A network in one process, with a clock of its own. It may lose packets, cut members off, and counts bytes.
#![allow(dead_code, reason = "each test uses a part of it")]
use std::{
    cmp::Reverse,
    collections::BinaryHeap,
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

use fastrand::Rng;
use proconsul_gossip::{Assembler, Delegate, Memberlist, Serf, StreamId, Transmit};

/// Time that a packet takes.
const LATENCY: Duration = Duration::from_millis(1);

/// A member without I/O.
pub(crate) trait Machine {
    fn receive_packet(&mut self, from: SocketAddr, packet: &[u8], now: Instant);
    fn receive_stream(&mut self, from: SocketAddr, message: Vec<u8>, now: Instant) -> Vec<u8>;
    fn stream_ended(&mut self, id: StreamId, result: Result<Vec<u8>, String>, now: Instant) -> Result<(), String>;
    fn next_timeout(&self) -> Option<Instant>;
    fn handle_timeout(&mut self, now: Instant);
    fn poll_transmit(&mut self) -> Option<Transmit>;
}

macro_rules! machine {
    ([$($generics:tt)*] $type:ty) => {
        impl<$($generics)*> Machine for $type {
            fn receive_packet(&mut self, from: SocketAddr, packet: &[u8], now: Instant) {
                <$type>::receive_packet(self, from, packet, now);
            }
            fn receive_stream(&mut self, from: SocketAddr, message: Vec<u8>, now: Instant) -> Vec<u8> {
                <$type>::receive_stream(self, from, message, now).bytes
            }
            fn stream_ended(&mut self, id: StreamId, result: Result<Vec<u8>, String>, now: Instant) -> Result<(), String> {
                <$type>::stream_ended(self, id, result, now)
            }
            fn next_timeout(&self) -> Option<Instant> {
                <$type>::next_timeout(self)
            }
            fn handle_timeout(&mut self, now: Instant) {
                <$type>::handle_timeout(self, now);
            }
            fn poll_transmit(&mut self) -> Option<Transmit> {
                <$type>::poll_transmit(self)
            }
        }
    };
}

machine!([D: Delegate] Memberlist<D>);
machine!([] Serf);

/// Something that happens at a time.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Happening {
    Timeout(usize),
    Packet { from: usize, to: usize, bytes: Vec<u8> },
    Stream { from: usize, to: usize, number: usize },
}

pub(crate) struct Network<M> {
    pub(crate) members: Vec<M>,
    pub(crate) now: Instant,
    /// Share of packets that are lost.
    pub(crate) loss: f64,
    /// Members of different sides do not reach each other; `None`: the member is off.
    pub(crate) sides: Vec<Option<u8>>,
    pub(crate) packet_bytes: u64,
    pub(crate) stream_bytes: u64,
    /// Results of streams that failed.
    pub(crate) failed_streams: Vec<String>,
    random: Rng,
    queue: BinaryHeap<Reverse<(Instant, u64, Happening)>>,
    streams: Vec<Option<(StreamId, Vec<u8>, Instant)>>,
    happened: u64,
    timers: Vec<Option<Instant>>,
}

/// Address of a member by its number.
pub(crate) fn address(number: usize) -> SocketAddr {
    let [_, high, mid, low] = (number as u32).to_be_bytes();
    SocketAddr::new(IpAddr::from([10, high, mid, low]), 7946)
}

fn number(address: SocketAddr) -> usize {
    let IpAddr::V4(address) = address.ip() else { panic!("{address}") };
    (u32::from(address) & 0x00ff_ffff) as usize
}

impl<M: Machine> Network<M> {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            members: Vec::new(),
            now: Instant::now(),
            loss: 0.0,
            sides: Vec::new(),
            packet_bytes: 0,
            stream_bytes: 0,
            failed_streams: Vec::new(),
            random: Rng::with_seed(seed),
            queue: BinaryHeap::new(),
            streams: Vec::new(),
            happened: 0,
            timers: Vec::new(),
        }
    }

    /// Adds a member, made for its address.
    pub(crate) fn add(&mut self, make: impl FnOnce(SocketAddr, Instant) -> M) -> usize {
        let place = self.members.len();
        self.members.push(make(address(place), self.now));
        self.sides.push(Some(0));
        self.timers.push(None);
        self.settle(place);
        place
    }

    /// Calls a member, and sends what it has to say.
    pub(crate) fn with<T>(&mut self, place: usize, call: impl FnOnce(&mut M, Instant) -> T) -> T {
        let result = call(&mut self.members[place], self.now);
        self.settle(place);
        result
    }

    /// Lets time pass until `done`, or until `limit` is over. Returns the time that it took.
    pub(crate) fn run_until(&mut self, limit: Duration, mut done: impl FnMut(&Self) -> bool) -> Option<Duration> {
        const CHECK: Duration = Duration::from_millis(100);
        let begin = self.now;
        while self.now - begin < limit {
            if done(self) {
                return Some(self.now - begin);
            }
            self.run(CHECK);
        }
        None
    }

    /// Lets time pass.
    pub(crate) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(Reverse((at, ..))) = self.queue.peek()
            && *at <= end
        {
            let Some(Reverse((at, _, happening))) = self.queue.pop() else { break };
            self.now = self.now.max(at);
            self.happen(happening);
        }
        self.now = end;
    }

    /// Gives back the memory of what was under way once.
    pub(crate) fn forget_past(&mut self) {
        self.queue.shrink_to_fit();
        while self.streams.pop_if(|stream| stream.is_none()).is_some() {}
        self.streams.shrink_to_fit();
    }

    fn push(&mut self, at: Instant, happening: Happening) {
        self.happened += 1;
        self.queue.push(Reverse((at, self.happened, happening)));
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        self.sides[from].is_some() && self.sides.get(to).is_some_and(|side| *side == self.sides[from])
    }

    fn happen(&mut self, happening: Happening) {
        match happening {
            Happening::Timeout(place) => {
                if self.timers[place].take_if(|at| *at <= self.now).is_none() {
                    return;
                }
                if self.sides[place].is_some() {
                    self.members[place].handle_timeout(self.now);
                    self.settle(place);
                }
            }
            Happening::Packet { from, to, bytes } => {
                if self.reaches(from, to) {
                    self.members[to].receive_packet(address(from), &bytes, self.now);
                    self.settle(to);
                }
            }
            Happening::Stream { from, to, number } => {
                let Some((id, bytes, deadline)) = self.streams[number].take() else { return };
                let reply = if self.reaches(from, to) {
                    let mut assembler = Assembler::default();
                    assert_eq!(assembler.feed(&bytes), Ok(true), "a member sends whole messages");
                    let reply = self.members[to].receive_stream(address(from), assembler.into_message(), self.now);
                    self.stream_bytes += (bytes.len() + reply.len()) as u64;
                    self.settle(to);
                    if reply.is_empty() { Err("closed".to_owned()) } else { Ok(reply) }
                } else if self.now < deadline {
                    self.streams[number] = Some((id, bytes, deadline));
                    return self.push(deadline, Happening::Stream { from, to, number });
                } else {
                    Err("it did not answer in time".to_owned())
                };
                self.failed_streams.extend(self.members[from].stream_ended(id, reply, self.now).err());
                self.settle(from);
            }
        }
    }

    /// Sends what a member has to send, and notes its next timer.
    fn settle(&mut self, place: usize) {
        while let Some(transmit) = self.members[place].poll_transmit() {
            match transmit {
                Transmit::Packet { to, bytes, .. } => {
                    self.packet_bytes += bytes.len() as u64;
                    if self.loss == 0.0 || self.random.f64() >= self.loss {
                        self.push(self.now + LATENCY, Happening::Packet { from: place, to: number(to), bytes });
                    }
                }
                Transmit::Stream { id, to, bytes, deadline, .. } => {
                    let stream = self.streams.len();
                    self.streams.push(Some((id, bytes, deadline)));
                    let happening = Happening::Stream { from: place, to: number(to), number: stream };
                    self.push(self.now + LATENCY, happening);
                }
            }
        }
        if let Some(next) = self.members[place].next_timeout().map(|next| next.max(self.now))
            && self.timers[place].is_none_or(|known| next < known)
        {
            self.timers[place] = Some(next);
            self.push(next, Happening::Timeout(place));
        }
    }
}

//! What each message causes.
use std::{
    collections::{HashMap, VecDeque},
    fs::{self, File},
    io::{ErrorKind, Read, Write},
    mem,
    net::{SocketAddr, TcpListener, TcpStream, UdpSocket},
    os::{fd::AsRawFd, unix::fs::FileExt},
    path::Path,
};

use anyhow::{Context, Result, bail};
use mio::{Events, Interest, Poll, Token, unix::SourceFd};

use crate::link::{Link, Message, Tls};

/// A client asks for events, whose length is the argument. It gets `DONE`.
const SUBSCRIBE: u32 = 0;
/// A client's durable write. The argument is the number of events that it causes on each server.
const WRITE: u32 = 1;
/// The reply to a write, a read or a subscription, and an event.
const DONE: u32 = 2;
/// A read, whose argument is the length of the reply.
const READ: u32 = 3;
/// A follower introduces itself.
const FOLLOW: u32 = 4;
/// Entries for a follower, with the number of their events. It also commits the entries before them.
const APPEND: u32 = 5;
/// A commit that does not wait for the next entries, because it causes events.
const COMMIT: u32 = 6;
/// A follower's reply, with the number of appends that it has synced.
const SYNCED: u32 = 7;

/// Length of the bodies of Raft's messages without entries, and of a forwarded read.
const SMALL_BYTES: u32 = 200;

/// Length of the log, which is overwritten in a circle.
const LOG_BYTES: usize = 64 << 20;

/// More than all that a connection has in flight, so that one read takes everything.
const BUFFER_BYTES: usize = 4 << 20;

const SERVER_PORT: Token = Token(0);
const HTTP_PORT: Token = Token(1);
const UDP_PORT: Token = Token(2);

/// Who gets a reply.
enum Caller {
    Link(Token),
    /// An HTTP client, with the length of its response's body.
    Http(Token, usize),
    Udp(SocketAddr, usize),
}

/// Writes that share a sync.
#[derive(Default)]
struct Group {
    callers: Vec<Token>,
    bytes: u32,
    events: u32,
}

pub(crate) struct Server {
    poll: Poll,
    ready: Option<Events>,
    listeners: [TcpListener; 2],
    udp: UdpSocket,
    tls: Option<Tls>,
    links: HashMap<Token, Link>,
    next_token: usize,
    unflushed: Vec<Token>,
    buffer: Vec<u8>,
    /// HTTP responses by the length of their bodies.
    responses: HashMap<usize, Vec<u8>>,
    log: File,
    log_offset: usize,
    /// A follower's connections to its leader: for Raft, and for calls.
    leader: Option<(Token, Token)>,
    forwarded: VecDeque<Caller>,
    followers: Vec<Token>,
    /// Writes that are not in the log yet.
    waiting: Group,
    /// Writes that are in the log, and not committed.
    appended: Option<Group>,
    appends: u32,
    /// Each with the length of its events. They take turns.
    subscribers: VecDeque<(Token, u32)>,
}

impl Server {
    pub(crate) fn start(directory: &Path, leader: Option<&str>) -> Result<Self> {
        let path = directory.join(format!("log-{}", std::process::id()));
        fs::write(&path, [])?;
        let mut log = File::options().write(true).open(&path)?;
        // With all its blocks on the disk, a sync changes nothing in the file system's journal.
        (0..LOG_BYTES / 4096).try_for_each(|_| log.write_all(&[0; 4096]))?;
        log.sync_all()?;
        let listeners = [TcpListener::bind("127.0.0.1:0")?, TcpListener::bind("127.0.0.1:0")?];
        let udp = UdpSocket::bind("127.0.0.1:0")?;
        listeners.iter().try_for_each(|listener| listener.set_nonblocking(true))?;
        udp.set_nonblocking(true)?;
        let mut server = Self {
            poll: Poll::new()?,
            ready: None,
            listeners,
            udp,
            tls: Tls::load(directory)?,
            links: HashMap::new(),
            next_token: UDP_PORT.0,
            unflushed: Vec::new(),
            buffer: vec![0; BUFFER_BYTES],
            responses: HashMap::new(),
            log,
            log_offset: 0,
            leader: None,
            forwarded: VecDeque::new(),
            followers: Vec::new(),
            waiting: Group::default(),
            appended: None,
            appends: 0,
            subscribers: VecDeque::new(),
        };
        server.watch(&server.listeners[SERVER_PORT.0], SERVER_PORT)?;
        server.watch(&server.listeners[HTTP_PORT.0], HTTP_PORT)?;
        server.watch(&server.udp, UDP_PORT)?;
        if let Some(address) = leader {
            let raft = server.dial(address)?;
            server.leader = Some((raft, server.dial(address)?));
            server.send(raft, FOLLOW, 0, 0);
            server.flush();
        }
        Ok(server)
    }

    pub(crate) fn addresses(&self) -> Result<String> {
        let [server, http] = &self.listeners;
        Ok(format!("{} {} {}", server.local_addr()?, http.local_addr()?, self.udp.local_addr()?))
    }

    /// Waits for input, and does all that it causes.
    pub(crate) fn turn(&mut self) -> Result<()> {
        let mut ready = self.ready.take().unwrap_or_else(|| Events::with_capacity(1024));
        match self.poll.poll(&mut ready, None) {
            Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error.into()),
            _ => {}
        }
        for event in &ready {
            match event.token() {
                port @ (SERVER_PORT | HTTP_PORT) => self.accept(port)?,
                UDP_PORT => {
                    while let Ok((length, from)) = self.udp.recv_from(&mut self.buffer) {
                        let (reply, response) = lengths(&self.buffer[..length])?;
                        self.read(Caller::Udp(from, response), reply)?;
                    }
                }
                token => self.receive(token)?,
            }
        }
        self.ready = Some(ready);
        self.append()?;
        self.flush();
        Ok(())
    }

    fn watch(&self, socket: &impl AsRawFd, token: Token) -> Result<()> {
        Ok(self.poll.registry().register(&mut SourceFd(&socket.as_raw_fd()), token, Interest::READABLE)?)
    }

    fn add(&mut self, link: Link) -> Result<Token> {
        self.next_token += 1;
        let token = Token(self.next_token);
        self.watch(&link.socket, token)?;
        self.links.insert(token, link);
        self.unflushed.push(token);
        Ok(token)
    }

    fn dial(&mut self, address: &str) -> Result<Token> {
        self.add(Link::new(TcpStream::connect(address)?, self.tls.as_ref().map(Tls::dial).transpose()?, false)?)
    }

    fn accept(&mut self, port: Token) -> Result<()> {
        while let Ok((socket, _)) = self.listeners[port.0].accept() {
            let tls = self.tls.as_ref().filter(|_| port == SERVER_PORT).map(Tls::accept).transpose()?;
            self.add(Link::new(socket, tls, port == HTTP_PORT)?)?;
        }
        Ok(())
    }

    fn receive(&mut self, from: Token) -> Result<()> {
        let Some(link) = self.links.get_mut(&from) else { return Ok(()) };
        let Ok(length @ 1..) = link.socket.read(&mut self.buffer) else {
            self.links.remove(&from);
            return Ok(());
        };
        if link.is_http {
            let (reply, response) = lengths(&self.buffer[..length])?;
            return self.read(Caller::Http(from, response), reply);
        }
        let mut messages = Vec::new();
        link.receive(&self.buffer[..length], &mut messages)?;
        self.unflushed.push(from);
        messages.into_iter().try_for_each(|message| self.handle(from, message))
    }

    fn handle(&mut self, from: Token, Message { kind, argument, length }: Message) -> Result<()> {
        match (kind, self.leader) {
            (SUBSCRIBE, _) => {
                self.subscribers.push_back((from, argument));
                self.send(from, DONE, 0, 0);
            }
            (READ, _) => self.send(from, DONE, 0, argument),
            (FOLLOW, None) => self.followers.push(from),
            (WRITE, Some((_, calls))) => {
                self.forwarded.push_back(Caller::Link(from));
                self.send(calls, WRITE, argument, length);
            }
            (WRITE, None) | (APPEND, Some(_)) => {
                self.waiting.callers.push(from);
                self.waiting.bytes += length;
                self.waiting.events += argument;
            }
            (DONE, Some(_)) => {
                let caller = self.forwarded.pop_front().context("a reply without a call")?;
                self.respond(caller)?;
            }
            (COMMIT, Some(_)) => {
                // In hashicorp/raft's protocol, every request has a reply.
                self.send(from, SYNCED, 0, SMALL_BYTES);
                self.commit();
            }
            (SYNCED, None) if argument == self.appends => self.commit(),
            (SYNCED, None) => {}
            _ => bail!("an unexpected message of kind {kind}"),
        }
        Ok(())
    }

    /// Responds at once, or after the leader has sent a reply of this length.
    fn read(&mut self, caller: Caller, reply: u32) -> Result<()> {
        let Some((_, calls)) = self.leader else { return self.respond(caller) };
        self.forwarded.push_back(caller);
        self.send(calls, READ, reply, SMALL_BYTES);
        Ok(())
    }

    fn respond(&mut self, caller: Caller) -> Result<()> {
        match caller {
            Caller::Link(to) => self.send(to, DONE, 0, 0),
            Caller::Udp(to, length) => drop(self.udp.send_to(&self.buffer[..length], to)?),
            Caller::Http(to, length) => {
                let response =
                    || format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{}", " ".repeat(length)).into();
                let link = self.links.get_mut(&to).context("a client has not waited for its response")?;
                link.socket.write_all(self.responses.entry(length).or_insert_with(response))?;
            }
        }
        Ok(())
    }

    /// Writes the waiting entries to the log. A leader has one group in flight, and sends it to the followers before it syncs.
    fn append(&mut self) -> Result<()> {
        if self.waiting.callers.is_empty() || (self.leader.is_none() && self.appended.is_some()) {
            return Ok(());
        }
        self.commit();
        let mut group = mem::take(&mut self.waiting);
        for follower in self.followers.clone() {
            self.send(follower, APPEND, group.events, SMALL_BYTES + group.bytes);
        }
        self.flush();
        let entries = &self.buffer[..group.bytes as usize];
        self.log_offset = if self.log_offset + entries.len() > LOG_BYTES { 0 } else { self.log_offset };
        self.log.write_all_at(entries, self.log_offset as u64)?;
        self.log.sync_data()?;
        self.log_offset += entries.len();
        match self.leader {
            None => self.appends += 1,
            Some((raft, _)) => {
                self.appends += mem::take(&mut group.callers).len() as u32;
                self.send(raft, SYNCED, self.appends, SMALL_BYTES);
            }
        }
        self.appended = Some(group);
        if self.leader.is_none() && self.followers.is_empty() {
            self.commit();
        }
        Ok(())
    }

    fn commit(&mut self) {
        let Some(Group { callers, events, .. }) = self.appended.take() else { return };
        if events > 0 && self.waiting.callers.is_empty() {
            for follower in self.followers.clone() {
                self.send(follower, COMMIT, 0, SMALL_BYTES);
            }
        }
        for caller in callers {
            self.send(caller, DONE, 0, 0);
        }
        for _ in 0..events {
            let Some((subscriber, length)) = self.subscribers.pop_front() else { break };
            self.send(subscriber, DONE, 0, length);
            self.subscribers.push_back((subscriber, length));
        }
    }

    fn send(&mut self, to: Token, kind: u32, argument: u32, length: u32) {
        if let Some(link) = self.links.get_mut(&to) {
            link.queue(Message { kind, argument, length });
            self.unflushed.push(to);
        }
    }

    fn flush(&mut self) {
        for token in self.unflushed.drain(..) {
            if self.links.get_mut(&token).is_some_and(|link| link.flush().is_err()) {
                self.links.remove(&token);
            }
        }
    }
}

/// Reads `GET /REPLY/RESPONSE/`: the lengths of the leader's reply and of the response.
fn lengths(request: &[u8]) -> Result<(u32, usize)> {
    let mut parts = request.split(|byte| *byte == b'/').skip(1);
    let mut next = || str::from_utf8(parts.next()?).ok()?.parse::<u32>().ok();
    next().zip(next()).map(|(reply, response)| (reply, response as usize)).context("a request names no lengths")
}

//! Virtual network with a machine for each server.
use std::{
    collections::BTreeMap,
    future::pending,
    io,
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use proconsul_mux::{
    Route,
    driver::dial::{Cause as DialCause, DialError, Step},
};
use proconsul_router::{Cause, Connect, HOLD, Io, Peer, Session, SessionRequest, internal::LEADER_CHECK};
use proconsul_types::WireText;
use proconsul_yamux::OpenError;
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout_at},
};

use super::Mutant;

/// Method of a call that writes. Its body is the number of the write.
pub(crate) const WRITE: &str = "KVS.Apply";
/// Method of a call that reads.
pub(crate) const READ: &str = "KVS.Get";

/// Method of a stale blocking query. It returns once a write was applied and its server has a leader.
pub(crate) const WATCH: &str = "KVS.List";

/// Silence after which a session gives a server up, for calls that may be made again.
const SILENCE_MAX: Duration = Duration::from_millis(750);
/// Silence after which a session ends.
const KEEPALIVE: Duration = Duration::from_secs(40);

/// Condition of a machine, as others see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    Up,
    /// It refuses connections.
    Down,
    /// Its kernel takes connections and bytes, and its program does nothing.
    Frozen,
    /// Nothing reaches it.
    CutOff,
}

/// A machine with a server.
pub(crate) struct Machine {
    pub(crate) condition: Condition,
    /// Time to the machine and back.
    pub(crate) round_trip: Duration,
    /// Its answer to every call but pings, if it is an error.
    pub(crate) refusal: Option<WireText>,
    /// Without a leader, it holds reads and writes for the hold time, and then rejects them.
    pub(crate) has_leader: bool,
    /// Its reply to a leader check while it has a leader.
    pub(crate) leader: String,
    /// Number of blocking queries that have arrived.
    pub(crate) watches: u64,
    /// Number of reads that were answered.
    pub(crate) reads: u64,
    /// Number of calls and connections that were tried.
    pub(crate) attempts: u64,
    /// Sessions of earlier epochs have ended.
    epoch: u64,
    /// Writes that have arrived, and that a frozen program has not read.
    unread: Vec<u64>,
    changed: Arc<Notify>,
}

/// All machines, by the address of their server port. Clones are the same network.
#[derive(Clone)]
pub(crate) struct Network {
    world: Arc<Mutex<World>>,
    mutant: Option<Mutant>,
}

pub(crate) struct World {
    began: Instant,
    pub(crate) machines: BTreeMap<SocketAddr, Machine>,
    /// Number of times that each write was applied, by its number.
    pub(crate) applied: BTreeMap<u64, u32>,
    /// Lines about what happened, for a run that is looked at.
    pub(crate) log: Option<Vec<String>>,
}

impl World {
    pub(crate) fn add(&mut self, address: SocketAddr, round_trip: Duration) {
        let machine = Machine {
            condition: Condition::Up,
            round_trip,
            refusal: None,
            has_leader: true,
            leader: "leader".to_owned(),
            watches: 0,
            reads: 0,
            attempts: 0,
            epoch: 0,
            unread: Vec::new(),
            changed: Arc::default(),
        };
        self.machines.insert(address, machine);
    }

    /// Changes a machine's condition. A machine that goes down forgets what it has not read.
    pub(crate) fn set(&mut self, address: SocketAddr, condition: Condition) {
        let Some(machine) = self.machines.get_mut(&address) else { return };
        machine.condition = condition;
        match condition {
            Condition::Down => {
                machine.epoch += 1;
                machine.unread.clear();
            }
            Condition::Up => {
                for write in machine.unread.drain(..) {
                    *self.applied.entry(write).or_default() += 1;
                }
            }
            Condition::Frozen | Condition::CutOff => {}
        }
        machine.changed.notify_waiters();
    }

    /// Resets the connections of a machine.
    pub(crate) fn reset(&mut self, address: SocketAddr) {
        if let Some(machine) = self.machines.get_mut(&address) {
            machine.epoch += 1;
            machine.changed.notify_waiters();
        }
    }
}

impl Network {
    pub(crate) fn new(mutant: Option<Mutant>, is_logged: bool) -> Self {
        let log = is_logged.then(Vec::new);
        let world = World { began: Instant::now(), machines: BTreeMap::new(), applied: BTreeMap::new(), log };
        Self { world: Arc::new(Mutex::new(world)), mutant }
    }

    /// Logs a line, if the run is looked at. The time is that since the run began.
    pub(crate) fn log(&self, line: impl FnOnce() -> String) {
        let mut world = self.world();
        let time = world.began.elapsed().as_secs_f64();
        if let Some(log) = &mut world.log {
            log.push(format!("{time:8.3} s  {}", line()));
        }
    }

    pub(crate) fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn with<T>(&self, address: SocketAddr, read: impl FnOnce(&mut Machine) -> T) -> Option<T> {
        self.world().machines.get_mut(&address).map(read)
    }

    async fn dial(&self, to: &Peer) -> Result<u64, Arc<DialError>> {
        let refused = || {
            let cause = DialCause::Io(io::ErrorKind::ConnectionRefused.into());
            Arc::new(DialError { server: to.address.to_string(), step: Step::Connect, cause })
        };
        self.with(to.address, |machine| machine.attempts += 1);
        loop {
            let seen = self.with(to.address, |machine| {
                let changed = Arc::clone(&machine.changed).notified_owned();
                (machine.condition, machine.round_trip, machine.epoch, changed)
            });
            let Some((condition, round_trip, epoch, changed)) = seen else { return Err(refused()) };
            match condition {
                Condition::CutOff => changed.await,
                Condition::Down => {
                    sleep(round_trip).await;
                    return Err(refused());
                }
                Condition::Up | Condition::Frozen => {
                    sleep(round_trip).await;
                    return Ok(epoch);
                }
            }
        }
    }
}

impl Connect for Network {
    fn connect<'a>(&'a self, to: &'a Peer) -> BoxFuture<'a, Result<Arc<dyn Session>, Arc<DialError>>> {
        Box::pin(async move {
            let epoch = self.dial(to).await?;
            let session = Connection { network: self.clone(), address: to.address, epoch, given_up: Mutex::default() };
            Ok(Arc::new(session) as Arc<dyn Session>)
        })
    }

    fn open<'a>(&'a self, to: &'a Peer, _route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, Arc<DialError>>> {
        Box::pin(async move {
            self.dial(to).await?;
            // A connection on which nothing arrives. It holds both ends, so that it stays open.
            let (reader, writer) = tokio::io::duplex(1);
            Ok(Box::new(tokio::io::join(reader, writer)) as Box<dyn Io>)
        })
    }
}

/// A session with a machine.
struct Connection {
    network: Network,
    address: SocketAddr,
    epoch: u64,
    /// The machine was silent for too long.
    given_up: Mutex<bool>,
}

/// State of a call on its way.
enum Way {
    /// It goes on.
    Open(Condition),
    /// The connection has ended.
    Ended,
}

impl Connection {
    fn look(&self) -> (Way, tokio::sync::futures::OwnedNotified) {
        let seen = self.network.with(self.address, |machine| {
            let way = if machine.epoch == self.epoch { Way::Open(machine.condition) } else { Way::Ended };
            (way, Arc::clone(&machine.changed).notified_owned())
        });
        seen.unwrap_or_else(|| (Way::Ended, Arc::new(Notify::new()).notified_owned()))
    }

    fn is_given_up(&self) -> bool {
        *self.given_up.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the machine is in a condition that `goes_on` accepts.
    async fn until(&self, deadline: Instant, goes_on: impl Fn(Condition) -> bool) -> Result<(), Cause> {
        loop {
            let (way, changed) = self.look();
            match way {
                Way::Ended => return Err(Cause::ClosedByPeer),
                Way::Open(condition) if goes_on(condition) => return Ok(()),
                Way::Open(_) => timeout_at(deadline, changed).await.map_err(|_| {
                    *self.given_up.lock().unwrap_or_else(PoisonError::into_inner) = true;
                    Cause::Frozen(SILENCE_MAX)
                })?,
            }
        }
    }

    async fn exchange(&self, call: SessionRequest<'_>) -> Result<Bytes, Cause> {
        self.hold(call.method()).await?;
        let deadline = Instant::now() + if call.is_repeatable() { SILENCE_MAX } else { KEEPALIVE };
        let write = (call.method() == WRITE).then(|| u64::from_be_bytes(call.body().try_into().expect("a number")));
        let round_trip = self.network.with(self.address, |machine| {
            machine.attempts += 1;
            machine.round_trip
        });
        let half = round_trip.unwrap_or_default() / 2;
        sleep(half).await;
        self.until(deadline, |condition| condition != Condition::CutOff).await?;
        let refusal = self.arrives(write);
        self.until(deadline, |condition| condition == Condition::Up).await?;
        sleep(half).await;
        self.until(deadline, |condition| condition != Condition::CutOff).await?;
        if call.method() == READ {
            self.network.with(self.address, |machine| machine.reads += 1);
        }
        if call.method() == LEADER_CHECK.method {
            let leader =
                self.network.with(self.address, |machine| machine.leader.clone()).filter(|_| self.has_leader());
            return Ok(proconsul_msgpack::to_vec(&leader.unwrap_or_default()).expect("a string is encoded").into());
        }
        refusal.filter(|_| call.method() == READ || write.is_some()).map_or(Ok(Bytes::new()), |text| Err(text.into()))
    }

    fn has_leader(&self) -> bool {
        self.network.with(self.address, |machine| machine.has_leader).unwrap_or_default()
    }

    /// Holds a call that needs a leader, or that waits for a change.
    async fn hold(&self, method: &str) -> Result<(), Cause> {
        let began = Instant::now();
        self.network.with(self.address, |machine| machine.watches += u64::from(method == WATCH));
        loop {
            match method {
                WATCH if !self.has_leader() || self.network.world().applied.is_empty() => {}
                READ | WRITE if !self.has_leader() && began.elapsed() < HOLD => {}
                READ | WRITE if !self.has_leader() => return Err(Cause::from(WireText::NO_LEADER)),
                _ => return Ok(()),
            }
            sleep(Duration::from_millis(250)).await;
        }
    }

    /// Hands a call to the machine, and returns the error that it answers.
    fn arrives(&self, write: Option<u64>) -> Option<WireText> {
        let mut world = self.network.world();
        let World { machines, applied, .. } = &mut *world;
        let machine = machines.get_mut(&self.address)?;
        if let (Some(write), None) = (write, &machine.refusal) {
            match machine.condition {
                Condition::Frozen => machine.unread.push(write),
                _ => *applied.entry(write).or_default() += 1,
            }
        }
        machine.refusal.clone()
    }
}

impl Session for Connection {
    fn send<'a>(&'a self, call: SessionRequest<'a>) -> BoxFuture<'a, Result<Bytes, Cause>> {
        Box::pin(async move {
            if self.is_over() {
                return Err(Cause::Open(OpenError::Over));
            }
            let answer = self.exchange(call).await;
            match (&answer, self.network.mutant) {
                (Err(Cause::ClosedByPeer), Some(Mutant::WriteSentTwice)) => Err(Cause::Open(OpenError::Over)),
                (Err(Cause::ClosedByPeer), Some(Mutant::WaiterNotTold)) => pending().await,
                _ => answer,
            }
        })
    }

    fn is_over(&self) -> bool {
        self.is_given_up() || matches!(self.look().0, Way::Ended)
    }

    fn is_frozen(&self) -> bool {
        self.is_given_up()
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

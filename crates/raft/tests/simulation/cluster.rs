//! Hosts, and the processes that run on them one after another.
use std::{ops::Range, sync::Arc, time::Duration};

use fastrand::Rng;
use parking_lot::{Mutex, MutexGuard};
use proconsul_raft::{Configuration, Options, Raft, Role, Server, TaskWrapper};
use tokio::time::{Instant, sleep};

use crate::{
    Mutant,
    coverage::count,
    disk::Drive,
    life::Life,
    machine::Machine,
    mutants,
    network::{Interface, Network},
    oracle::Oracle,
    scenario::Scenario,
};

/// The heartbeat timeout with a multiplier of 1.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Cluster {
    /// The founders, and one spare.
    pub(crate) hosts: Vec<Mutex<Host>>,
    pub(crate) network: Mutex<Network>,
    pub(crate) mutant: Option<Mutant>,
    pub(crate) scenario: Scenario,
    /// Bytes by which each snapshot is longer than its keys.
    pub(crate) snapshot_padding: usize,
    /// Ends when the faults do.
    pub(crate) storm: Life,
    pub(crate) run: Life,
    pub(crate) oracle: Arc<Mutex<Oracle>>,
    pub(crate) options: Options,
    /// Each start draws its `raft_multiplier` from these.
    multipliers: &'static [u32],
    rng: Mutex<Rng>,
}

pub(crate) struct Host {
    pub(crate) id: String,
    pub(crate) drive: Drive,
    /// Life of the current process, which may still be starting.
    pub(crate) life: Life,
    /// The disk was made to fail, so the process may stop by itself.
    pub(crate) may_fail: bool,
    /// Length of a second by its clock, in milliseconds. Drift is simulated by scaling its timeouts, and the leases that it is told.
    pub(crate) second_ms: u32,
    process: Option<Process>,
}

impl Host {
    /// Puts an empty server with a new id at this host's address.
    pub(crate) fn replace(&mut self, seed: u64) {
        self.life.end();
        (self.id, self.drive) = (format!("{}'", self.id), Drive::new(seed));
    }
}

#[derive(Clone)]
pub(crate) struct Process {
    pub(crate) raft: Raft,
    pub(crate) machine: Arc<Machine>,
    pub(crate) life: Life,
    pub(crate) started: Instant,
}

impl Cluster {
    pub(crate) fn new(seed: u64, mutant: Option<Mutant>) -> Self {
        let (mut rng, scenario) = (Rng::with_seed(seed), Scenario::of(seed));
        count(&format!("scenario {scenario:?}"));
        let mut options = Options::new("", "", "/raft");
        options.seed = seed;
        options.heartbeat_timeout = TIMEOUT;
        options.pre_vote = rng.u8(..8) > 0;
        options.snapshot_threshold = [2, 10, 1000][rng.usize(..3)];
        options.snapshot_interval = Duration::from_millis(rng.u64(200..1500));
        options.trailing_logs = [0, 3, 30][rng.usize(..3)];
        options.cache_bytes = [0, 600, 1 << 20][rng.usize(..3)];
        options.segment_bytes = [400, 1500, 5000][rng.usize(..3)];
        let founders = [3, 3, 5][rng.usize(..3)];
        count(&format!("cluster of {founders}"));
        let is_unequal = rng.u8(..5) == 0 || scenario == Scenario::UnequalLeases;
        let multipliers: &[u32] = match scenario {
            // A successor can then be elected, and write, within the old leader's own timeout.
            Scenario::UnequalLeases => &[1, 1, 10],
            _ if is_unequal => &[1, 1, 3, 5],
            _ => &[1],
        };
        let drift_ms = [0, 0, 40][rng.usize(..3)];
        count(if is_unequal { "multipliers unequal" } else { "multipliers equal" });
        count(if drift_ms > 0 { "clocks drift" } else { "clocks agree" });
        let host = |host| Host {
            id: format!("s{host}"),
            drive: Drive::new(rng.u64(..)),
            life: Life::default(),
            may_fail: false,
            second_ms: rng.u32(1000 - drift_ms..=1000 + drift_ms),
            process: None,
        };
        let hosts = (0..=founders).map(host).map(Mutex::new).collect();
        let (oracle, rng) = (Arc::new(Mutex::new(Oracle::new())), Mutex::new(rng));
        oracle.lock().note(format!("{options:?}"));
        Self {
            hosts,
            network: Mutex::default(),
            mutant,
            scenario,
            snapshot_padding: 0,
            storm: Life::default(),
            run: Life::default(),
            oracle,
            options,
            multipliers,
            rng,
        }
    }

    pub(crate) fn oracle(&self) -> MutexGuard<'_, Oracle> {
        self.oracle.lock()
    }

    /// The longest heartbeat timeout that a server may have.
    pub(crate) fn timeout_max(&self) -> Duration {
        TIMEOUT * *self.multipliers.iter().max().unwrap() * 105 / 100
    }

    pub(crate) fn below(&self, end: usize) -> usize {
        self.rng.lock().u32(..end as u32) as usize
    }

    pub(crate) fn chance(&self, percent: u64) -> bool {
        self.rng.lock().u64(..100) < percent
    }

    pub(crate) fn millis(&self, range: Range<u64>) -> Duration {
        Duration::from_millis(self.rng.lock().u64(range))
    }

    pub(crate) fn one_of<T: Copy>(&self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    pub(crate) fn all(&self) -> Range<usize> {
        0..self.hosts.len()
    }

    pub(crate) fn any(&self) -> usize {
        self.below(self.hosts.len())
    }

    /// One of the hosts that take themselves for the leader, or any if none does.
    pub(crate) fn leader(&self) -> usize {
        let leads = |host: &usize| self.process(*host).is_some_and(|process| process.raft.view().role == Role::Leader);
        let leaders: Vec<_> = self.all().filter(leads).collect();
        if leaders.is_empty() { self.any() } else { self.one_of(&leaders) }
    }

    pub(crate) fn process(&self, host: usize) -> Option<Process> {
        self.hosts[host].lock().process.clone().filter(|process| !process.life.has_ended())
    }

    pub(crate) fn server(&self, host: usize, voter: bool) -> Server {
        Server { id: self.hosts[host].lock().id.clone(), address: host.to_string(), voter }
    }

    /// Starts a host's process again whenever it ends, until the run does.
    pub(crate) async fn supervise(self: Arc<Self>, host: usize) {
        let founders =
            Configuration { servers: (0..self.hosts.len() - 1).map(|host| self.server(host, true)).collect() };
        while !self.run.has_ended() {
            let (life, drive) = (Life::default(), self.hosts[host].lock().drive.clone());
            self.hosts[host].lock().life = life.clone();
            self.network.lock().change(|network| network.dark.retain(|dark| *dark != host));
            if let Err(failure) = self.live(host, &life, &drive, &founders).await
                && !life.has_ended()
            {
                count("stop for a failing disk");
                let excused = self.hosts[host].lock().may_fail;
                self.oracle().note(format!("host {host} stops: {failure}"));
                self.oracle()
                    .require(excused && !failure.contains("damaged"), || format!("server stops by itself: {failure}"));
            }
            life.end();
            let ending = self.one_of(&["kill", "power cut", "power cut"]);
            let ending = if self.scenario == Scenario::PowerCuts { "power cut" } else { ending };
            count(ending);
            self.oracle().note(format!("host {host} is down: {ending}"));
            if ending == "power cut" {
                drive.cut_power();
                self.network.lock().dark.insert(host);
            }
            self.hosts[host].lock().may_fail &= drive.faults().trap.is_some();
            let process = self.hosts[host].lock().process.take();
            if let Some(process) = process {
                process.raft.shutdown().await;
            }
            sleep(self.millis(1..10)).await;
            self.storm.during(sleep(self.millis(0..self.one_of(&[10, 300, 2500])))).await;
        }
    }

    /// Runs one process until its life ends, or it fails.
    async fn live(
        self: &Arc<Self>,
        host: usize,
        life: &Life,
        drive: &Drive,
        founders: &Configuration,
    ) -> Result<(), String> {
        let (mut options, started, disk) = (self.options.clone(), Instant::now(), drive.mount(life));
        Server { id: options.id, address: options.address, .. } = self.server(host, true);
        options.seed = self.rng.lock().u64(..);
        options.heartbeat_timeout = TIMEOUT * self.one_of(self.multipliers) * self.hosts[host].lock().second_ms / 1000;
        let pauses = life.clone();
        options.task_wrapper = Some(TaskWrapper::new(move |task| Box::pin(pauses.clone().pausable(task))));
        let _failed = mutants::before_start(self, &disk, &mut options, founders);
        let mutant = self.mutant.filter(|mutant| *mutant != Mutant::OwnLimit || host == 0);
        let mut machine = Machine::new(self.oracle.clone(), mutant);
        machine.snapshot_padding = self.snapshot_padding;
        let (machine, timeout) = (Arc::new(machine), options.heartbeat_timeout);
        let interface = Arc::new(Interface { cluster: self.clone(), host, life: life.clone() });
        let raft = match Raft::start(options, disk, interface, machine.clone()).await {
            Ok(raft) => raft,
            Err(error) if error.to_string().contains(&std::io::ErrorKind::StorageFull.to_string()) => return Ok(()),
            Err(error) => return Err(error.to_string()),
        };
        machine.started();
        self.oracle().note(format!("{} has started with a timeout of {timeout:?}: {:?}", raft.id(), raft.progress()));
        self.hosts[host].lock().process = Some(Process { raft: raft.clone(), machine, life: life.clone(), started });
        let watching = async {
            if founders.is_voter(raft.id()) && !raft.has_state() {
                let _overtaken = raft.bootstrap(founders.clone()).await;
            }
            let mut views = raft.watch();
            loop {
                let view = views.borrow_and_update().clone();
                self.oracle().viewed(raft.id(), &view);
                if let Some(failure) = view.failure {
                    return Err(failure.to_string());
                }
                views.changed().await.unwrap();
            }
        };
        life.during(watching).await.unwrap_or(Ok(()))
    }
}

//! Hosts, and the processes that run on them one after another.
use std::{ops::Range, sync::Arc, time::Duration};

use fastrand::Rng;
use parking_lot::{Mutex, MutexGuard};
use proconsul_raft::{Configuration, Options, Raft, Role, Server, storage};
use tokio::time::{Instant, sleep};

use crate::{
    Mutant,
    coverage::count,
    disk::Drive,
    life::Life,
    machine::Machine,
    network::{Interface, Network},
    oracle::Oracle,
};

/// The heartbeat timeout.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Cluster {
    /// The founders, and one spare.
    pub(crate) hosts: Vec<Mutex<Host>>,
    pub(crate) network: Mutex<Network>,
    pub(crate) mutant: Option<Mutant>,
    /// Ends when the faults do.
    pub(crate) storm: Life,
    pub(crate) run: Life,
    oracle: Arc<Mutex<Oracle>>,
    options: Options,
    rng: Mutex<Rng>,
}

pub(crate) struct Host {
    pub(crate) id: String,
    pub(crate) drive: Drive,
    /// Life of the current process, which may still be starting.
    pub(crate) life: Life,
    /// The disk was made to fail, so the process may stop by itself.
    pub(crate) may_fail: bool,
    process: Option<Process>,
}

#[derive(Clone)]
pub(crate) struct Process {
    pub(crate) raft: Raft,
    pub(crate) machine: Arc<Machine>,
    pub(crate) life: Life,
    pub(crate) started: Instant,
}

impl Cluster {
    pub(crate) fn new(seed: u64, mutant: Option<Mutant>) -> Arc<Self> {
        let mut rng = Rng::with_seed(seed);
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
        let host = |host| Host {
            id: format!("s{host}"),
            drive: Drive::new(rng.u64(..)),
            life: Life::default(),
            may_fail: false,
            process: None,
        };
        let hosts = (0..=founders).map(host).map(Mutex::new).collect();
        let (oracle, rng) = (Arc::new(Mutex::new(Oracle::new())), Mutex::new(rng));
        oracle.lock().note(format!("{options:?}"));
        Arc::new(Self {
            hosts,
            network: Mutex::default(),
            mutant,
            storm: Life::default(),
            run: Life::default(),
            oracle,
            options,
            rng,
        })
    }

    pub(crate) fn oracle(&self) -> MutexGuard<'_, Oracle> {
        self.oracle.lock()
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
        if self.mutant == Some(Mutant::ForgottenVote) {
            let _failed = forget_vote(&disk, &options);
        }
        let forgetful = self.mutant == Some(Mutant::IncompleteSnapshot);
        let machine = Arc::new(Machine { keys: Mutex::default(), oracle: self.oracle.clone(), forgetful });
        let interface = Arc::new(Interface { cluster: self.clone(), host, life: life.clone() });
        let raft = match Raft::start(options, disk, interface, machine.clone()).await {
            Ok(raft) => raft,
            Err(error) if error.to_string().contains(&std::io::ErrorKind::StorageFull.to_string()) => return Ok(()),
            Err(error) => return Err(error.to_string()),
        };
        self.oracle().note(format!("{} has started: {:?}", raft.id(), raft.progress()));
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

fn forget_vote(disk: &Arc<dyn storage::Disk>, options: &Options) -> std::io::Result<()> {
    let (mut log, recovered) = storage::Log::open(disk.clone(), &options.directory, options.segment_bytes)?;
    log.save_vote(&storage::Vote { term: recovered.last.term, candidate: String::new() })
}

//! Seeded runs of calls and a watch through random faults. `cargo xtask sim rpc` runs more of them.
use std::{sync::Arc, time::Duration};

use fastrand::Rng;
use futures_util::{StreamExt, TryStreamExt, future::join_all, stream};
use parking_lot::Mutex;
use proconsul_router::Router;
use proconsul_rpc::{Balance, CallError, Client, Code, MethodConfig, RetryPolicy};
use tokio::time::{Instant, sleep, timeout};

use super::{consul, world::*};

/// Runs of `cargo test`. CI's step `seeds` makes more.
const QUICK_SEEDS: u64 = 60;
/// Runs within which each deliberate bug must show.
const SEEDS: u64 = 1000;
/// Time in which calls begin and faults happen.
const FAULTS_MILLIS: u32 = 3000;
/// Time that a caller waits, unless it is an impatient one. It outlasts the keepalive.
const PATIENCE: Duration = Duration::from_secs(140);
/// Limit of attempts of a call without a retry policy.
const DEFAULT_ATTEMPTS: u32 = 3;
const BALANCES: [Balance; 5] =
    [Balance::LeastRequest, Balance::StickyWrites, Balance::LatencyAndLoad, Balance::RoundRobin, Balance::FirstListed];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Invariant {
    NotRunMeansNoHandlerRan,
    WriteRunsAtMostOnce,
    SlowServerGetsOneRun,
    RepeatableCallFindsHealthyServer,
    GoneServerGetsNoCall,
    RetriesStayWithinBudget,
    WatchEndsOnCurrentValue,
    HandlersGoWithTheirCaller,
    CutStreamNeverLooksComplete,
    ReadsDoNotGoBack,
    FailingServerGetsFewCalls,
    AttemptsStayWithinLimit,
    StickyCallsLeaveOnlyHungServer,
}

/// Deliberate bugs of a client, put around the engine. Each has to break one invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    TrustsErrorTexts,
    RepeatsWrites,
    FixedTimeout,
    NoFailover,
    IgnoresLists,
    RetriesWithoutBudget,
    WatchStopsAtError,
    DetachesCalls,
    TakesErrorForEnd,
    BalancesStaleReads,
    IgnoresErrors,
    IgnoresMaxAttempts,
}

/// The faults of a run, which decide what can be expected of its calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Weather {
    /// Anything happens to any server.
    Chaos,
    /// The only server is slow, and pauses.
    Slow,
    /// Server 0 stays listed and healthy, however distant.
    OneHealthy,
    /// Every handler loses its connection.
    AllFail,
    /// Servers lag, and pause.
    Lagging,
    /// One server fails every call at once.
    OneFailsFast,
    /// Requests crash or block the servers that run them.
    HarmfulRequests,
    /// The handlers of one server hang, and callers drop their calls.
    OneHangs,
}

#[derive(Debug)]
struct Call {
    id: usize,
    is_repeatable: bool,
    /// The call follows Consul's rules, which have no limit of attempts.
    is_consuls: bool,
    began: Instant,
    /// The caller waits for the result.
    is_patient: bool,
    /// `None`: the caller has gone. A reply is true unless it is a stream that lacks items.
    result: Option<Result<bool, CallError>>,
}

type Violation = (Invariant, String);

struct Simulation {
    world: World,
    weather: Weather,
    bug: Option<Bug>,
    random: Rng,
    log: Vec<String>,
    index: u64,
    /// With this router of an agent or of a forwarding server, net/rpc calls follow Consul's policy.
    consul: Option<Router>,
}

fn run(seed: u64, bug: Option<Bug>) -> Result<(), Violation> {
    // The client takes its own seeds from this thread's generator.
    proconsul_testkit::seed(seed);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let mut random = Rng::with_seed(seed);
        let (weather, servers) = match seed % 100 {
            0 => (Weather::AllFail, random.u8(1..=2)),
            number if number % 10 == 3 => (Weather::Lagging, random.u8(2..=3)),
            number if number % 20 == 7 => (Weather::OneFailsFast, random.u8(2..=3)),
            number if number % 10 == 4 => (Weather::HarmfulRequests, random.u8(2..=8)),
            number if number % 20 == 11 => (Weather::OneHangs, random.u8(2..=3)),
            number if number % 4 == 1 => (Weather::Slow, 1),
            number if number % 4 == 2 => (Weather::OneHealthy, random.u8(2..=3)),
            _ => (Weather::Chaos, random.u8(1..=3)),
        };
        let world = World::new(servers).await;
        let is_agent = weather != Weather::OneFailsFast && random.bool();
        let consul = (weather == Weather::Lagging || random.u8(..3) == 0).then(|| consul::router(&world, is_agent));
        let log = vec![format!("Consul's policy: {}, of an agent: {is_agent}", consul.is_some())];
        let mut simulation = Simulation { world, weather, bug, random, log, index: 0, consul };
        let result = match weather {
            Weather::Lagging => simulation.read_from_lagging_servers().await,
            Weather::OneFailsFast => simulation.call_beside_a_failing_server().await,
            Weather::HarmfulRequests => simulation.send_harmful_requests().await,
            Weather::OneHangs => simulation.drop_calls().await,
            _ => simulation.run().await,
        };
        result.map_err(|(invariant, seen)| (invariant, format!("{seen}\n{weather:?}\n{}", simulation.log.join("\n"))))
    })
}

impl Simulation {
    async fn run(&mut self) -> Result<(), Violation> {
        let began = Instant::now();
        if self.weather == Weather::AllFail {
            self.world.machines.iter().for_each(|machine| machine.state.lock().crashes = true);
        } else {
            (0..self.world.machines.len()).for_each(|number| self.change_link(number));
        }
        let client = self.client().await;
        let systems = self.random.choice([&SYSTEMS[..1], &SYSTEMS[..1], &SYSTEMS[1..], &SYSTEMS[..]]).unwrap();
        let watched = (systems[0] == System::NetRpc && self.random.u8(..3) == 0).then(|| self.watch(&client));
        let count = if self.weather == Weather::AllFail { 10 } else { self.random.usize(1..=3) };
        let tasks: Vec<_> =
            (0..count).map(|id| tokio::spawn(self.call(id, client.clone(), systems[id % systems.len()]))).collect();
        let faults = if self.weather == Weather::AllFail { 0 } else { self.random.u32(1..=4) };
        for _ in 0..faults {
            sleep(MS * self.random.u32(..FAULTS_MILLIS / faults)).await;
            self.log.push(format!("at {:?}:", began.elapsed()));
            self.fault().await;
            self.change_value();
        }
        if self.weather != Weather::OneHealthy {
            sleep(MS * self.random.u32(..if self.weather == Weather::Slow { 1500 } else { 9000 })).await;
            self.log.push(format!("thaw at {:?}", began.elapsed()));
            self.world.set_links(|link| link.is_frozen = false);
        }
        let mut calls = Vec::new();
        for task in tasks {
            calls.push(task.await.unwrap());
        }
        let duration = began.elapsed();

        // Requests that a frozen link has held arrive now, and count as runs.
        self.world.set_links(|link| link.is_frozen = false);
        sleep(SECOND * 3).await;
        let are_gone = eventually(|| self.world.running() == 0).await;
        require(are_gone, Invariant::HandlersGoWithTheirCaller, &calls)?;
        calls.iter().try_for_each(|call| self.check(call))?;
        // A fifth of the calls, the floor of 10, and its refill of one a second. Consul's router has a budget of its own.
        let budget = count / 5 + (10 + duration.as_secs() as usize) * (1 + usize::from(self.consul.is_some()));
        require(
            self.world.runs().len() <= count + budget,
            Invariant::RetriesStayWithinBudget,
            &self.world.runs().len(),
        )?;
        // Two pauses between dials a second, their shorter beginnings, and a probe a second.
        let dials = self.world.machines.iter().map(|machine| machine.state.lock().dials).max().unwrap_or_default();
        require(dials <= 20 + 5 * duration.as_secs() as usize, Invariant::RetriesStayWithinBudget, &("dials", dials))?;
        for call in calls.iter().filter(|call| !call.is_consuls) {
            let runs = self.world.runs().iter().filter(|run| run.job == call.id).count();
            require(runs <= DEFAULT_ATTEMPTS as usize, Invariant::AttemptsStayWithinLimit, &(call, runs))?;
        }
        match watched {
            Some(items) => self.check_watch(&items).await,
            None => Ok(()),
        }
    }

    /// One caller makes successive stale reads, while its servers apply changes late and pause.
    async fn read_from_lagging_servers(&mut self) -> Result<(), Violation> {
        let router = self.consul.clone().unwrap();
        let allow_stale = self.bug != Some(Bug::BalancesStaleReads);
        let mut seen = Vec::new();
        let reads = async {
            for _ in 0..40 {
                seen.push(consul::read(&router, Query { allow_stale, ..Query::default() }).await);
                sleep(MS * 300).await;
            }
        };
        let faults = async {
            for _ in 0..3 {
                self.change_value();
                sleep(MS * self.random.u32(..1500)).await;
                let number = self.random.usize(..self.world.machines.len());
                let pause = MS * self.random.u32(500..9000);
                self.log.push(format!("server {number} pauses for {pause:?}"));
                self.world.machines[number].freeze(true);
                sleep(pause / 2).await;
                self.change_value();
                sleep(pause / 2).await;
                self.world.machines[number].freeze(false);
            }
        };
        tokio::join!(reads, faults);
        require(seen[0].is_some() && seen.is_sorted(), Invariant::ReadsDoNotGoBack, &seen)
    }

    async fn call_beside_a_failing_server(&mut self) -> Result<(), Violation> {
        const CALLS: usize = 120;
        let servers = self.world.machines.len();
        self.world.machines[0].state.lock().fails = true;
        let balance =
            self.random.choice([Balance::StickyWrites, Balance::LatencyAndLoad, Balance::RoundRobin]).unwrap();
        let balance = if self.bug == Some(Bug::IgnoresErrors) { Balance::FirstListed } else { balance };
        let client = self.world.builder().balance(balance).build().await.unwrap();
        let system = self.random.choice(SYSTEMS).unwrap();
        let job = Job::read(self.random.u32(1..50));
        let calls = stream::repeat(job).take(CALLS).map(|job| send(job, &client, self.consul.as_ref(), system));
        let failed: Vec<_> = calls.buffered(self.random.usize(1..=4)).map(|result| result.is_err()).collect().await;
        let counts: Vec<_> =
            failed.chunks(CALLS / 2).map(|half| half.iter().filter(|failed| **failed).count()).collect();
        let share = CALLS / 2 / servers;
        require(
            counts[0] <= share && counts[1] <= share / 3,
            Invariant::FailingServerGetsFewCalls,
            &(balance, system, counts),
        )
    }

    /// Calls with any retry policy harm their servers, of which some are down, refuse calls or fail them.
    async fn send_harmful_requests(&mut self) -> Result<(), Violation> {
        for number in 0..self.world.machines.len() {
            self.change_link(number);
            let machine = &self.world.machines[number];
            match self.random.u8(..10) {
                0 => machine.kill(),
                1 => machine.state.lock().refuses = true,
                2 => machine.state.lock().fails = true,
                _ => {}
            }
        }
        let Self { world, random, bug, .. } = self;
        let limit = random.bool().then(|| random.u32(1..=5));
        let codes = [Code::Unavailable, Code::ResourceExhausted, Code::Unknown].into_iter().filter(|_| random.bool());
        let policy = RetryPolicy::on(codes);
        let config = match limit.filter(|_| *bug != Some(Bug::IgnoresMaxAttempts)) {
            Some(limit) => MethodConfig::new().retry(policy.max_attempts(limit)),
            None => MethodConfig::new(),
        };
        let balance = random.choice(BALANCES).unwrap();
        let client = world.builder().balance(balance).method_config("", config).build().await.unwrap();
        let system = random.choice(SYSTEMS).unwrap();
        let harm = random.choice([Harm::Crashes, Harm::Restarts, Harm::Blocks]);
        let job = Job { harm, is_repeatable: random.u8(..4) > 0, ..Job::write(1) };
        let patience = if random.bool() { PATIENCE } else { MS * random.u32(..9000) };
        let result = timeout(patience, job.clone().send(&client, system)).await;
        // Requests that are still on a slow link arrive now.
        sleep(SECOND * 5).await;

        let seen = (world.attempts(), system, balance, config, job, &result);
        let is_within_limit = world.attempts() <= limit.unwrap_or(DEFAULT_ATTEMPTS) as usize;
        require(is_within_limit, Invariant::AttemptsStayWithinLimit, &seen)?;
        let says_not_run = matches!(result, Ok(Err(CallError::NotRun(_))));
        require(world.runs().is_empty() || !says_not_run, Invariant::NotRunMeansNoHandlerRan, &seen)
    }

    /// Callers drop batches of sticky calls. The client must move once they have given up three calls in a row over three seconds,
    /// and no sooner. A single batch may have been cancelled as a whole, and moves nothing.
    async fn drop_calls(&mut self) -> Result<(), Violation> {
        let Self { world, random, bug, log, .. } = self;
        let round_trip = MS * random.u32(1..=50);
        world.set_links(|link| link.round_trip = round_trip);
        let balance = if *bug == Some(Bug::IgnoresErrors) { Balance::FirstListed } else { Balance::StickyWrites };
        let client = world.builder().balance(balance).build().await.unwrap();
        let system = random.choice(SYSTEMS).unwrap();
        let own = Job::write(1).send(&client, system).await.unwrap();
        let mut given_up: Vec<(usize, Duration)> = Vec::new();
        for _ in 0..8 {
            let (hangs, is_late) = (random.u8(..5) > 0, random.bool());
            let patience = MS * random.u32(if is_late { 1000..4000 } else { 250..1000 });
            world.machines[own].state.lock().hangs = hangs;
            let calls = (0..random.u8(1..=4)).map(|_| timeout(patience, Job::write(1).send(&client, system)));
            let results = join_all(calls).await;
            log.push(format!("hangs: {hangs}, within {patience:?}: {results:?}"));
            let count: usize = given_up.iter().map(|(calls, _)| calls).sum();
            let time: Duration = given_up.iter().map(|(_, patience)| patience).sum();
            let must_move = given_up.len() > 1 && count >= 3 && time >= SECOND * 3;
            let holds = results.iter().all(|it| matches!(it, Ok(Ok(server)) if *server != own) == must_move);
            require(holds, Invariant::StickyCallsLeaveOnlyHungServer, &(system, own))?;
            match (must_move, hangs) {
                (true, _) => {}
                (false, true) => given_up.push((results.len(), patience)),
                (false, false) => given_up.clear(),
            }
        }
        require(eventually(|| world.running() == 0).await, Invariant::HandlersGoWithTheirCaller, &system)
    }

    async fn client(&mut self) -> Client {
        let balance = self.random.choice(BALANCES).unwrap();
        self.log.push(format!("{balance:?}"));
        let builder = match self.bug {
            Some(Bug::FixedTimeout) => self.world.builder().timeout(MS * 750),
            Some(Bug::NoFailover) => self.world.builder().hold(Duration::ZERO),
            Some(Bug::IgnoresLists) => self.world.connecting().servers((0..self.world.machines.len()).map(address)),
            _ => self.world.builder(),
        };
        builder.balance(balance).build().await.unwrap()
    }

    fn call(&mut self, id: usize, client: Client, system: System) -> impl Future<Output = Call> + use<> {
        let Self { random, bug, weather, consul, .. } = self;
        let consul = consul.clone();
        let bug = *bug;
        let is_patient = random.u8(..6) > 0;
        let is_repeatable = *weather == Weather::AllFail || random.bool();
        let is_stream = system == System::NetRpc && !is_repeatable && random.bool();
        let delay = MS * random.u32(..FAULTS_MILLIS);
        let patience = if is_patient { PATIENCE } else { MS * random.u32(..3000) };
        let job = Job {
            id,
            is_repeatable: is_repeatable || bug == Some(Bug::RepeatsWrites),
            millis: if is_patient { random.choice([1, 300, 2000]).unwrap() } else { 3_600_000 },
            // Under Consul's policy, some of these texts rightly cause retries.
            error: PASSED_ON
                .get(random.usize(..PASSED_ON.len() * 4))
                .filter(|_| consul.is_none())
                .map(|text| (*text).to_owned()),
            padding: "x".repeat(if random.u8(..12) == 0 { 30_000 } else { 0 }),
            ..Job::default()
        };
        let is_consuls = consul.is_some() && system == System::NetRpc && !is_stream;
        self.log.push(format!(
            "call {id} at {delay:?}: {system:?}, stream: {is_stream}, {} ms, {} bytes",
            job.millis,
            job.padding.len()
        ));
        let sending = async move {
            if bug == Some(Bug::RetriesWithoutBudget) {
                for _ in 0..8 {
                    drop(timeout(MS * 100, job.clone().send(&client, system)).await);
                }
            }
            if is_stream {
                let echoed = job.echo(&client, vec![1, 2, 3]).await?;
                let echoed =
                    echoed.filter(|item| std::future::ready(item.is_ok() || bug != Some(Bug::TakesErrorForEnd)));
                return Ok(echoed.try_collect::<Vec<_>>().await? == [1, 2, 3]);
            }
            send(job, &client, consul.as_ref(), system).await.map(|_| true).map_err(|error| match error {
                CallError::Failed(text) if bug == Some(Bug::TrustsErrorTexts) && text.contains("refused") => {
                    CallError::NotRun(text.into())
                }
                error => error,
            })
        };
        let send = Box::pin(sending);
        async move {
            sleep(delay).await;
            let began = Instant::now();
            let result = match bug {
                Some(Bug::DetachesCalls) => timeout(patience, tokio::spawn(send)).await.map(Result::unwrap),
                _ => timeout(patience, send).await,
            };
            Call { id, is_repeatable, is_consuls, began, is_patient, result: result.ok() }
        }
    }

    /// Starts a watch, and returns its items so far. `None` stands for an error.
    fn watch(&self, client: &Client) -> Arc<Mutex<Vec<Option<u64>>>> {
        let items = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&items);
        let mut changes = watch_value(client);
        let stops = self.bug == Some(Bug::WatchStopsAtError);
        tokio::spawn(async move {
            while !(stops && seen.lock().contains(&None)) {
                let item = changes.changed().await.ok();
                seen.lock().push(item);
            }
        });
        items
    }

    fn change_link(&mut self, number: usize) {
        let longest = self.random.choice([1, 1, 50, 1000, 5000]).unwrap();
        self.world.machines[number].link.send_modify(|link| {
            link.round_trip = MS * self.random.u32(longest / 2..=longest);
            link.bytes_per_second = (self.random.u8(..5) == 0).then(|| self.random.u32(16_000..100_000));
            link.has_proxy = self.random.u8(..3) == 0;
            self.log.push(format!("server {number}: {link:?}"));
            self.world.machines[number].state.lock().was_slow |=
                link.round_trip > STOP_HEARD_AFTER || link.bytes_per_second.is_some();
        });
    }

    /// Gives the watched value its next index, on some of the replicas.
    fn change_value(&mut self) {
        self.index += 1;
        for machine in self.world.machines.iter().filter(|_| self.random.bool()) {
            machine.value.set_at(self.index, self.index);
            machine.state.lock().index = self.index;
        }
    }

    async fn fault(&mut self) {
        const FAULTS: [&str; 8] = ["link", "freeze", "cut", "kill", "stop", "restart", "list", "refuse"];
        let (first, kinds) = match self.weather {
            Weather::Slow => (0, 2),
            Weather::OneHealthy => (1, 7),
            _ => (0, 8),
        };
        let servers = self.world.machines.len();
        let number = self.random.usize(first..servers);
        let machine = Arc::clone(&self.world.machines[number]);
        let fault = FAULTS[self.random.usize(..kinds)];
        self.log.push(format!("server {number}: {fault}"));
        match fault {
            "link" => self.change_link(number),
            "freeze" => machine.freeze(true),
            "cut" => machine.cut(),
            "kill" => machine.kill(),
            "stop" => machine.stop(),
            "restart" => machine.start().await,
            "refuse" => machine.state.lock().refuses = true,
            _ => {
                let listed: Vec<_> = (0..servers).filter(|number| *number < first || self.random.bool()).collect();
                self.log.push(format!("{listed:?}"));
                self.world.list(&listed);
                self.consul.iter().for_each(|router| consul::list(router, &self.world, &listed));
            }
        }
    }

    fn check(&self, call: &Call) -> Result<(), Violation> {
        let runs: Vec<_> = self.world.runs().into_iter().filter(|run| run.job == call.id).collect();
        let require = |holds, invariant| require(holds, invariant, &(call, &runs));
        require(
            runs.is_empty() || !matches!(call.result, Some(Err(CallError::NotRun(_)))),
            Invariant::NotRunMeansNoHandlerRan,
        )?;
        require(runs.len() <= 1 || call.is_repeatable, Invariant::WriteRunsAtMostOnce)?;
        require(
            runs.iter().all(|run| run.gone_since.is_none_or(|gone| call.began <= gone)),
            Invariant::GoneServerGetsNoCall,
        )?;
        require(!matches!(call.result, Some(Ok(false))), Invariant::CutStreamNeverLooksComplete)?;
        let is_answered = matches!(call.result, Some(Ok(_) | Err(CallError::Failed(_))));
        match self.weather {
            Weather::Slow if call.is_patient => {
                require(is_answered && runs.len() == 1, Invariant::SlowServerGetsOneRun)
            }
            Weather::OneHealthy if call.is_patient && call.is_repeatable => {
                require(is_answered, Invariant::RepeatableCallFindsHealthyServer)
            }
            _ => Ok(()),
        }
    }

    /// Ends all faults, and lets the replicas catch up.
    async fn check_watch(&self, items: &Mutex<Vec<Option<u64>>>) -> Result<(), Violation> {
        for machine in &self.world.machines {
            machine.value.set_at(self.index, self.index);
            machine.state.lock().refuses = false;
            machine.state.lock().crashes = false;
            if machine.state.lock().server.is_none() {
                machine.start().await;
            }
        }
        self.world.list(&Vec::from_iter(0..self.world.machines.len()));
        let is_current = eventually(|| items.lock().last() == Some(&Some(self.index))).await;
        let items = items.lock();
        require(is_current && items.iter().flatten().is_sorted(), Invariant::WatchEndsOnCurrentValue, &*items)
    }
}

async fn send(job: Job, client: &Client, consul: Option<&Router>, system: System) -> Result<usize, CallError> {
    match consul {
        Some(router) if system == System::NetRpc => consul::send(router, job).await,
        _ => job.send(client, system).await,
    }
}

/// Returns true if the condition holds within 40 s, which is less than any handler's deadline.
async fn eventually(holds: impl Fn() -> bool) -> bool {
    let wait = async {
        while !holds() {
            sleep(SECOND).await;
        }
    };
    timeout(SECOND * 40, wait).await.is_ok()
}

fn require(holds: bool, invariant: Invariant, seen: &dyn std::fmt::Debug) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err((invariant, format!("{seen:?}"))) }
}

#[test]
fn calls_keep_their_invariants() {
    check_seeds(QUICK_SEEDS, |seed| run(seed, None));
}

/// In these runs, hedged requests that get `UNAVAILABLE` use up the attempts, and then the first attempt is lost.
#[test]
fn a_call_at_its_limit_reports_the_handlers_status_and_not_a_lost_connection() {
    assert_eq!([10926, 15918].map(|seed| run(seed, None)), [Ok(()), Ok(())]);
}

/// In this run, gossip reports a server anew while a read waits for its overdue dial, and the only other server is down.
#[test]
fn an_agents_read_returns_to_a_slow_server_whose_suspicion_gossip_has_cleared() {
    assert_eq!(run(319962, None), Ok(()));
}

/// The search for each bug begins at the seed that found it last time, and goes on through all others. If a change
/// makes this test slow, copy the seeds that it prints into the table.
#[test]
fn each_check_finds_its_deliberate_bug() {
    for (bug, invariant, first) in [
        (Bug::TrustsErrorTexts, Invariant::NotRunMeansNoHandlerRan, 10),
        (Bug::RepeatsWrites, Invariant::WriteRunsAtMostOnce, 8),
        (Bug::FixedTimeout, Invariant::SlowServerGetsOneRun, 29),
        (Bug::NoFailover, Invariant::RepeatableCallFindsHealthyServer, 402),
        (Bug::IgnoresLists, Invariant::GoneServerGetsNoCall, 2),
        (Bug::RetriesWithoutBudget, Invariant::RetriesStayWithinBudget, 0),
        (Bug::WatchStopsAtError, Invariant::WatchEndsOnCurrentValue, 52),
        (Bug::DetachesCalls, Invariant::HandlersGoWithTheirCaller, 5),
        (Bug::TakesErrorForEnd, Invariant::CutStreamNeverLooksComplete, 12),
        (Bug::BalancesStaleReads, Invariant::ReadsDoNotGoBack, 13),
        (Bug::IgnoresErrors, Invariant::FailingServerGetsFewCalls, 27),
        (Bug::IgnoresErrors, Invariant::StickyCallsLeaveOnlyHungServer, 31),
        (Bug::IgnoresMaxAttempts, Invariant::AttemptsStayWithinLimit, 214),
    ] {
        let finds = |seed: &u64| run(*seed, Some(bug)).is_err_and(|(broken, _)| broken == invariant);
        let seed = (first..SEEDS).chain(0..first).find(finds).unwrap_or_else(|| panic!("{bug:?} passes"));
        println!("{bug:?} breaks {invariant:?} with seed {seed}");
    }
}

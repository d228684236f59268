//! Seeded runs of calls that only the leader accepts, through elections and faults. `cargo xtask sim rpc` runs more of them.
use std::{sync::Arc, time::Duration};

use fastrand::Rng;
use futures_util::TryStreamExt;
use proconsul_rpc::{CallError, Client, Code, MethodConfig, RetryPolicy};
use tokio::time::{Instant, sleep, timeout};

use super::{leaders::BALANCES, world::*};

/// Runs of `cargo test`. CI's step `seeds` makes more.
const QUICK_SEEDS: u64 = 40;
/// Runs within which each deliberate bug must show.
const SEEDS: u64 = 3000;
/// Time in which calls begin and faults happen.
const FAULTS_MILLIS: u32 = 3000;
/// Time within which every call must end. It outlasts the keepalive.
const PATIENCE: Duration = Duration::from_secs(140);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Invariant {
    NotRunMeansNoHandlerRan,
    WriteRunsAtMostOnce,
    CallEnds,
    ElectionAloneFailsNoCall,
    RefusalsArePaced,
    SteadyCallsGoStraight,
}

/// Deliberate bugs of a client, put around the engine. Each has to break one invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    TrustsLastError,
    RepeatsWrites,
    DoesNotWait,
    ForgetsLeader,
}

type Violation = (Invariant, String);

fn run(seed: u64, bug: Option<Bug>) -> Result<(), Violation> {
    proconsul_testkit::seed(seed);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let mut log = Vec::new();
    let result = runtime.block_on(simulate(&mut Rng::with_seed(seed), bug, &mut log));
    result.map_err(|(invariant, seen)| (invariant, format!("{seen}\n{}", log.join("\n"))))
}

async fn simulate(random: &mut Rng, bug: Option<Bug>, log: &mut Vec<String>) -> Result<(), Violation> {
    let (began, servers) = (Instant::now(), random.usize(1..=5));
    let world = World::new(servers as u8).await;
    for machine in &world.machines {
        machine.link.send_modify(|link| link.round_trip = MS * random.choice([0, 1, 20, 80]).unwrap());
    }
    let (system, balance) = (random.choice(SYSTEMS).unwrap(), random.choice(BALANCES).unwrap());
    let (has_faults, has_policy) = (random.u8(..3) > 0, random.u8(..4) == 0);
    log.push(format!("{servers} servers, {system:?}, {balance:?}, retry policy: {has_policy}"));
    let builder = || {
        // No handler returns this status, so the policy must change nothing.
        let config = MethodConfig::new().retry(RetryPolicy::on([Code::Aborted]).max_attempts(2));
        let builder = world.builder().balance(balance);
        let builder = if has_policy { builder.method_config("", config) } else { builder };
        if bug == Some(Bug::DoesNotWait) { builder.hold(Duration::ZERO) } else { builder }
    };
    let client = builder().build().await.unwrap();
    let mut leader = random.usize(..servers);
    world.elect(Some(leader));

    let jobs = Vec::from_iter((0..random.usize(1..=4)).map(|id| Job {
        id,
        is_repeatable: random.bool(),
        ..Job::write(random.choice([1, 300, 2000]).unwrap())
    }));
    let calls = Vec::from_iter(jobs.iter().map(|job| {
        let (delay, is_stream) = (MS * random.u32(..FAULTS_MILLIS), system == System::NetRpc && random.u8(..4) == 0);
        log.push(format!("call {} at {delay:?}, repeatable: {}, stream: {is_stream}", job.id, job.is_repeatable));
        let call = Box::pin(call(job.clone(), client.clone(), system, is_stream, bug));
        tokio::spawn(async move {
            sleep(delay).await;
            timeout(PATIENCE, call).await
        })
    }));

    let steps = random.u32(1..=5);
    for _ in 0..steps {
        sleep(MS * random.u32(..FAULTS_MILLIS / steps)).await;
        let number = if random.bool() { leader } else { random.usize(..servers) };
        let machine = Arc::clone(&world.machines[number]);
        let events = ["elect", "depose", "kill", "cut", "freeze", "stop", "restart"];
        let event = events[random.usize(..if has_faults { events.len() } else { 2 })];
        log.push(format!("at {:?}: {event} {number}", began.elapsed()));
        match event {
            "elect" => {
                leader = random.usize(..servers);
                log.push(format!("{leader} leads"));
                world.elect(Some(leader));
            }
            "depose" => world.elect(None),
            "kill" => machine.kill(),
            "cut" => machine.cut(),
            "freeze" => machine.freeze(true),
            "stop" => machine.stop(),
            _ => machine.start().await,
        }
    }
    // Without faults, this election ends well within the hold time of every call.
    sleep(MS * random.u32(..if has_faults { 12_000 } else { 2000 })).await;
    leader = random.usize(..servers);
    log.push(format!("at {:?}: the faults end, and {leader} leads", began.elapsed()));
    world.elect(Some(leader));
    world.set_links(|link| link.is_frozen = false);
    for machine in &world.machines {
        if machine.state.lock().server.is_none() {
            machine.start().await;
        }
    }

    let mut results = Vec::new();
    for call in calls {
        results.push(call.await.unwrap().map_err(|_| (Invariant::CallEnds, String::new()))?);
    }
    // A round asks each server about once, and the first rounds follow each other fastest. A hedged call asks four times a second.
    let refusals_max = jobs.len() * servers * (16 + 5 * began.elapsed().as_secs() as usize);
    let refusals = world.take_follower_refusals();
    require(refusals.iter().sum::<usize>() <= refusals_max, Invariant::RefusalsArePaced, &refusals)?;
    // Requests that a frozen link has held arrive now, and count as runs.
    sleep(SECOND * 20).await;
    for (job, result) in jobs.iter().zip(&results) {
        let runs = world.runs().iter().filter(|run| run.job == job.id).count();
        let seen = (job.id, result, runs);
        require(runs == 0 || !matches!(result, Err(CallError::NotRun(_))), Invariant::NotRunMeansNoHandlerRan, &seen)?;
        require(runs <= 1 || job.is_repeatable, Invariant::WriteRunsAtMostOnce, &seen)?;
        require(has_faults || result.is_ok() && runs == 1, Invariant::ElectionAloneFailsNoCall, &seen)?;
    }

    // The client has a hint once it has been refused. So it may take one round of the servers until every call goes straight.
    let mut refusals = Vec::new();
    for _ in 0..4 * servers {
        let client = if bug == Some(Bug::ForgetsLeader) { builder().build().await.unwrap() } else { client.clone() };
        world.take_follower_refusals();
        let result = Job::write(1).send(&client, system).await;
        require(matches!(result, Ok(server) if server == leader), Invariant::SteadyCallsGoStraight, &result)?;
        refusals.push(world.take_follower_refusals().iter().sum::<usize>());
    }
    require(refusals.iter().filter(|count| **count > 0).count() <= 1, Invariant::SteadyCallsGoStraight, &refusals)
}

async fn call(
    mut job: Job,
    client: Client,
    system: System,
    is_stream: bool,
    bug: Option<Bug>,
) -> Result<(), CallError> {
    job.is_repeatable |= bug == Some(Bug::RepeatsWrites);
    let result = match is_stream {
        true => job.echo(&client, vec![1]).await?.try_collect::<Vec<_>>().await.map(drop),
        false => job.send(&client, system).await.map(drop),
    };
    result.map_err(|error| match error {
        CallError::MayHaveRun(cause) if bug == Some(Bug::TrustsLastError) && cause.to_string().contains("leader") => {
            CallError::NotRun(cause)
        }
        error => error,
    })
}

fn require(holds: bool, invariant: Invariant, seen: &dyn std::fmt::Debug) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err((invariant, format!("{seen:?}"))) }
}

#[test]
fn calls_keep_their_invariants_while_leaders_change() {
    check_seeds(QUICK_SEEDS, |seed| run(seed, None));
}

/// The search for each bug begins at the seed that found it last time. If a change makes this test slow, copy the seeds that it prints
/// into the table.
#[test]
fn each_check_finds_its_deliberate_bug() {
    for (bug, invariant, first) in [
        (Bug::TrustsLastError, Invariant::NotRunMeansNoHandlerRan, 197),
        (Bug::RepeatsWrites, Invariant::WriteRunsAtMostOnce, 0),
        (Bug::DoesNotWait, Invariant::ElectionAloneFailsNoCall, 2),
        (Bug::ForgetsLeader, Invariant::SteadyCallsGoStraight, 0),
    ] {
        let finds = |seed: &u64| run(*seed, Some(bug)).is_err_and(|(broken, _)| broken == invariant);
        let seed = (first..first + SEEDS).find(finds).unwrap_or_else(|| panic!("{bug:?} passes"));
        println!("{bug:?} breaks {invariant:?} with seed {seed}");
    }
}

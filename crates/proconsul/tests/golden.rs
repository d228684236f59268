//! Replays recorded cases against the proconsul binary. Every case must have the recorded outcome, or the outcome that
//! `tests/golden/DEVIATIONS.md` states.
#![cfg(target_os = "linux")] // Some variants call from 127.0.0.9.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]
use std::{net::SocketAddr, thread};

use anyhow::{Context, Result, ensure};
use proconsul_tests::golden::{
    Case, Report, Suite, Target,
    case::{VARIANTS, golden_dir, load, project_golden_dir},
    lists::{Deviation, load_deviations},
    needs::{Needs, Served},
    server::{binary_or, served_names, start_server},
};

const BUILT: &str = env!("CARGO_BIN_EXE_proconsul");

/// Minimum number of cases that run. Raise it with new cases; never lower it, as fewer cases mean lost coverage.
const CASES_RUN_AT_LEAST: usize = 549;

/// Maximum number of cases that need a second try for their timing. More mean that the server is slow at times.
const SECOND_TRIES_AT_MOST: usize = 5;

/// Variants whose configuration proconsul supports.
const VARIANTS_RUN: &[&str] =
    &["acl", "cluster", "limits", "rate-enforcing", "rate-permissive", "tls", "tls-open", "tls-vsh", "wan"];

/// Methods that are served, and that `rpc list` leaves out as they are not Consul's own.
const UNLISTED: [&str; 4] = [
    "envoy.service.discovery.v3.AggregatedDiscoveryService.DeltaAggregatedResources",
    "envoy.service.discovery.v3.AggregatedDiscoveryService.StreamAggregatedResources",
    "grpc.reflection.v1.ServerReflection.ServerReflectionInfo",
    "grpc.reflection.v1alpha.ServerReflection.ServerReflectionInfo",
];

/// Groups with long pauses. Each runs on a server of its own, in parallel.
const LANES: &[&[&str]] = &[&["routing"], &["netrpc"], &["yamux"]];

/// Stand-in for a server that does not run yet, to derive the ports that it will have: the server port and both gRPC ports.
fn target_to_be() -> Target {
    let somewhere = SocketAddr::from(([127, 0, 0, 1], 0));
    let port = Some(somewhere);
    Target { rpc2: port, grpc: port, grpc_tls: port, ..Target::at(somewhere) }
}

/// Splits the cases of one file into lanes. Each lane runs on a server of its own, in file order, after the cases of group `setup`.
fn lanes(cases: Vec<Case>) -> Vec<Vec<Case>> {
    let mut lanes = vec![Vec::new(); LANES.len() + 1];
    for case in cases {
        let lane = LANES.iter().position(|groups| groups.contains(&case.group.as_str()));
        lanes[lane.unwrap_or(LANES.len())].push(case);
    }
    let setup: Vec<_> = lanes[LANES.len()].iter().filter(|case| case.group == "setup").cloned().collect();
    for lane in &mut lanes[..LANES.len()] {
        lane.splice(0..0, setup.iter().cloned());
    }
    lanes.retain(|lane| lane.iter().any(|case| case.group != "setup"));
    lanes
}

fn run_lane(cases: &[Case], served: &Served, needs: &Needs, deviations: &[Deviation]) -> Result<Report> {
    let variant = &cases.first().context("a lane has cases")?.variant;
    let server = start_server(&binary_or(BUILT)?, &golden_dir().join("variants").join(variant).with_extension("hcl"))?;
    let suite = Suite { target: &server.target, served, needs, deviations, strict: true };
    let report = suite.run(cases, |line| {
        if line.verdict.is_bad() || line.second_try {
            println!("{line}");
        }
    });
    server.target.wait_ready().with_context(|| format!("after its cases; its last words:\n{}", server.last_words()))?;
    Ok(report)
}

#[test]
fn recorded_cases_come_out_as_recorded() {
    if let Err(error) = replay_all() {
        panic!("{error:#}"); // returned, it would be printed below a backtrace that says nothing
    }
}

fn replay_all() -> Result<()> {
    let dir = golden_dir();
    let needs = Needs::from_recordings(&dir)?;
    let served = Served::listed(
        served_names(&binary_or(BUILT)?)?.into_iter().chain(UNLISTED.map(str::to_owned)),
        &target_to_be(),
        VARIANTS_RUN,
    );
    let deviations = load_deviations(&project_golden_dir().join("DEVIATIONS.md"))?;
    let all: Vec<Vec<Case>> = VARIANTS.iter().map(|variant| load(&dir, variant)).collect::<Result<_>>()?;
    check_needs(&all, &needs, &served)?;

    let mut lanes: Vec<_> = all.into_iter().flat_map(lanes).collect();
    let can_run = |case: &Case| case.group != "setup" && needs.missing(case, &served).is_empty();
    lanes.retain(|lane| lane.iter().any(can_run));
    let reports: Vec<Result<Report>> = thread::scope(|scope| {
        let run = |lane| run_lane(lane, &served, &needs, &deviations);
        let running: Vec<_> = lanes.iter().map(|lane: &Vec<Case>| scope.spawn(move || run(lane))).collect();
        running.into_iter().map(|lane| lane.join().expect("a lane's panic is this test's")).collect()
    });
    let mut whole = Report::default();
    for report in reports {
        whole.lines.extend(report?.lines.into_iter().filter(|line| !line.case.starts_with("setup/")));
    }

    println!("{}", whole.summary());
    let bad: Vec<_> = whole.bad().map(ToString::to_string).collect();
    ensure!(bad.is_empty(), "{} of {} cases:\n{}", bad.len(), whole.lines.len(), bad.join("\n"));
    ensure!(whole.ran() >= CASES_RUN_AT_LEAST, "only {} cases ran, of at least {CASES_RUN_AT_LEAST}", whole.ran());
    let again = whole.second_tries();
    ensure!(again <= SECOND_TRIES_AT_MOST, "{again} cases needed a second try, more than {SECOND_TRIES_AT_MOST}");
    println!("{} recorded cases ran", whole.ran());
    Ok(())
}

/// Checks that no case is left out because the server lacks something that it needs.
fn check_needs(all: &[Vec<Case>], needs: &Needs, served: &Served) -> Result<()> {
    for case in all.iter().flatten() {
        let missing = needs.missing(case, served);
        ensure!(missing.is_empty(), "{} {} cannot run without {missing:?}", case.variant, case.name);
    }
    Ok(())
}

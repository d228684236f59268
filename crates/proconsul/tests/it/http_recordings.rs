//! The HTTP API, compared with recordings of Consul; see tests/golden/http/README.md.
mod agent; // the server of a scenario
mod http2; // sends a request over HTTP/2
mod normal; // replaces values that differ from run to run
mod run; // runs a scenario
mod scenario; // the files' format

use std::{
    cmp::Reverse,
    env, fs,
    path::{Path, PathBuf},
};

use proconsul_http::{Permission, Route};
use proconsul_types::internal::quick_set;

use self::{
    agent::Role,
    scenario::{Scenario, Step},
};
use crate::support::{BINARY, in_parallel};

/// Scenarios that run at one time.
const PARALLEL: usize = 4;

/// Scenarios that run at one time through a client agent. Each spends most of its time waiting for the agent's full sync.
const PARALLEL_CLIENTS: usize = 10;

fn files() -> Vec<PathBuf> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/http");
    let all = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    all.filter(|file| file.extension().is_some_and(|extension| extension == "http")).collect()
}

#[test]
fn replay() {
    let consul = env::var_os("PROCONSUL_RECORD_FROM").map(PathBuf::from);
    let (binary, records) = (consul.as_deref().unwrap_or(Path::new(BINARY)), consul.is_some());
    replay_all(files(), binary, Role::Server, records);
}

/// The version of HTTP and the role of the node are independent, so one run covers both.
#[test]
#[ignore = "needs time"]
fn replay_over_http2_through_a_client_agent() {
    replay_all(files(), Path::new(BINARY), Role::Client, false);
}

fn replay_all(mut files: Vec<PathBuf>, binary: &Path, role: Role, records: bool) {
    if let Ok(names) = env::var("PROCONSUL_SCENARIOS") {
        files.retain(|file| names.split(',').any(|name| file.file_stem().unwrap() == name));
    } else if role == Role::Client {
        // Every scenario also runs on a server.
        files.sort();
        files = quick_set::of(files).collect();
    }
    assert!(!files.is_empty(), "no scenario is selected");
    // The longest scenarios start first, so that the threads finish together.
    files.sort_by_cached_key(|file| Reverse(fs::metadata(file).unwrap().len()));
    let threads = if role == Role::Client { PARALLEL_CLIENTS } else { PARALLEL };
    let failures = in_parallel(&files, threads, |file| run::run(binary, file, role, records)).concat();
    assert!(failures.is_empty(), "{} responses differ:\n{}", failures.len(), failures.join("\n"));
}

/// Returns the row that serves a step: the one with the longest fixed part that fits.
fn route_of(step: &Step) -> Option<&'static Route> {
    let path = step.target.split('?').next()?;
    let fits = |route: &&Route| {
        let (fixed, has_argument) = route.path.split_once('{').map_or((route.path, false), |(fixed, _)| (fixed, true));
        let last = route.path.rsplit_once('}').map_or("", |(_, last)| last);
        if has_argument { path.starts_with(fixed) && path.ends_with(last) } else { path == fixed }
    };
    let fixed_len = |route: &&Route| route.path.split(['{', '}']).step_by(2).map(str::len).sum::<usize>();
    proconsul_http::routes().filter(|route| route.verb.as_str() == step.verb).filter(fits).max_by_key(fixed_len)
}

#[test]
fn every_route_has_a_recording_and_refuses_a_caller_without_its_permission() {
    let scenarios = files().into_iter().map(|file| Scenario::parse(&fs::read_to_string(file).unwrap()).unwrap());
    let steps: Vec<_> = scenarios.flat_map(|scenario| scenario.steps).map(|step| (route_of(&step), step)).collect();
    let mut missing = Vec::new();
    // Consul does not have the routes under `/v1/proconsul/`. The browser tests check their permissions.
    // Consul 1.21 does not have the others either; `startup.rs` checks their permissions.
    let unrecorded = ["/v1/proconsul/", "/v1/operator/feature", "/v1/internal/rpc/"];
    for route in proconsul_http::routes().filter(|route| !unrecorded.iter().any(|path| route.path.starts_with(path))) {
        let mut own = steps.iter().filter(|(its, _)| its.is_some_and(|its| std::ptr::eq(its, route)));
        let shows_refusal = |step: &Step| {
            let is_refused = step.expected.first().is_some_and(|status| !status.starts_with('2'));
            step.option("denied").is_some() && (is_refused || !matches!(route.permission, Permission::Required(_)))
        };
        if !own.any(|(_, step)| route.permission == Permission::None || shows_refusal(step)) {
            missing.push(format!("{} {}", route.verb.as_str(), route.path));
        }
    }
    assert!(missing.is_empty(), "these routes have no recording, or none that is marked `denied`: {missing:#?}");
}

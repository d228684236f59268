//! Runs a scenario, to compare its responses or to record them.
use std::{
    collections::BTreeMap,
    fs, io,
    path::Path,
    thread::sleep,
    time::{Duration, Instant},
};

use serde_json::Value;

use super::{
    agent::{Agent, Role, SERVER_BEHIND, fill},
    http2,
    normal::{self, Known},
    scenario::{Scenario, Step},
};
use crate::support::http::{self, Response};

const REPEAT_LIMIT: Duration = Duration::from_secs(20);
/// Words that a client agent puts before an error of a server, as Consul's does.
const FROM_A_SERVER: &str = "rpc error making call: ";
/// Part of a response that has the service of a server.
const SERVERS_SERVICE: &str = r#""serf_protocol_current""#;
/// Characters that a report shows before and after the first difference of a line.
const CONTEXT: (usize, usize) = (80, 240);

/// Runs the scenario in `file`, and returns a description of each failure.
pub(crate) fn run(binary: &Path, file: &Path, role: Role, records: bool) -> Vec<String> {
    let name = file.file_name().unwrap().display();
    let started = Scenario::parse(&fs::read_to_string(file).unwrap())
        .and_then(|scenario| Ok((Agent::start(binary, &scenario, role)?, scenario)));
    let (agent, mut scenario) = match started {
        Ok(started) => started,
        Err(error) => return vec![format!("{name}: {error}")],
    };
    let (mut variables, requests, mut failures) = (agent.variables.clone(), scenario.requests(), Vec::new());
    for step in &mut scenario.steps {
        if role == Role::Client && step.option("server-only").is_some() {
            continue;
        }
        let place = format!("{name}:{}: {} {}", step.line, step.verb, step.target);
        let response = match exchange(&agent, role, step, &variables) {
            Ok(response) => response,
            Err(error) => {
                failures.push(format!("{place}\n  {error}"));
                continue;
            }
        };
        for (variable, source) in &step.saves {
            match saved(&response, source) {
                Some(value) => drop(variables.insert(variable.clone(), value)),
                None => failures.push(format!("{place}\n  no {source} in {} {}", response.status, response.text())),
            }
        }
        let mut lines = normal::lines(step, &response, &Known { variables: &variables, requests: &requests });
        if role == Role::Client && lines != step.expected {
            lines.iter_mut().for_each(|line| *line = line.replacen(FROM_A_SERVER, "", 1));
        }
        // The recording has no second node, and its only node is a server.
        let shows_server =
            response.text().contains(SERVER_BEHIND) || step.expected.iter().any(|it| it.contains(SERVERS_SERVICE));
        if role == Role::Client && shows_server && lines.first() == step.expected.first() {
            continue;
        }
        if !records && lines != step.expected {
            failures.push(format!("{place}\n{}", difference(&step.expected, &lines)));
        } else if step.option("differs").is_none() {
            step.expected = lines;
        }
    }
    if records {
        fs::write(file, scenario.to_text()).unwrap();
    }
    failures
}

fn exchange(agent: &Agent, role: Role, step: &Step, variables: &BTreeMap<String, String>) -> io::Result<Response> {
    let headers: Vec<_> = step.headers.iter().map(|header| fill(header, variables)).collect();
    let headers: Vec<_> = headers.iter().map(String::as_str).collect();
    let (target, body) = (fill(&step.target, variables), fill(&step.body.join("\n"), variables));
    let began = Instant::now();
    loop {
        let response = match step.option("head") {
            head if role == Role::Client => {
                http2::request(agent.http, &step.verb, &target, &headers, &body, head.is_none())?
            }
            Some(_) => http::open(agent.http, &step.verb, &target, &headers, body.as_bytes())?.0,
            None => http::request(agent.http, &step.verb, &target, &headers, body.as_bytes())?,
        };
        let has = |option| step.option(option).map(|text| response.text().contains(&fill(text, variables)));
        if has("until") != Some(false) && has("while") != Some(true) {
            return Ok(response);
        }
        if began.elapsed() > REPEAT_LIMIT {
            return Err(io::Error::other(format!("the response stays {} {}", response.status, response.text())));
        }
        sleep(Duration::from_millis(50));
    }
}

fn saved(response: &Response, source: &str) -> Option<String> {
    if !source.is_empty() && !source.starts_with('/') {
        return response.header(source).map(str::to_owned);
    }
    let body: Value = serde_json::from_slice(&response.body).ok()?;
    body.pointer(source).map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned))
}

/// Lists the lines that only one side has. A long line is cut to the place of its first difference.
fn difference(expected: &[String], got: &[String]) -> String {
    let only = |label: &str, these: &[String], others: &[String]| {
        let shared = |line: &str| {
            let common = |other: &String| line.chars().zip(other.chars()).take_while(|(one, two)| one == two).count();
            others.iter().map(common).max().unwrap_or(0)
        };
        let cut = |line: &String| {
            let shown = line.chars().skip(shared(line).saturating_sub(CONTEXT.0)).take(CONTEXT.0 + CONTEXT.1);
            format!("  {label} {}\n", shown.collect::<String>())
        };
        these.iter().filter(|line| !others.contains(line)).take(8).map(cut).collect::<String>()
    };
    let text = only("recorded", expected, got) + &only("got     ", got, expected);
    if text.is_empty() { "  the same lines in another order".into() } else { text }
}

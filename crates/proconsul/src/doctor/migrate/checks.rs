//! Runs the host's network checks once, and compares each result with the status that the running agent has.
use proconsul_agent::{
    checks::{Rehearsed, Status, rehearse},
    host::AgentTls,
};
use proconsul_tls::Tls;
use serde_json::Value;

use super::Part;
use crate::{
    api::{Client, Fields, Request},
    config::{Loaded, internal::HasParts},
    doctor::finding::{Cause, Finding, note, problem},
};

/// Characters of a check's output that a finding quotes.
const OUTPUT_CHARS_MAX: usize = 300;

pub(super) async fn examine(loaded: &Loaded, tls: &Tls, agent: Option<&Client>) -> Part {
    let part = |summary, findings| Part { name: "checks", summary, findings };
    let mut settings = loaded.parts().agent.clone();
    settings.data_dir.clone_from(&loaded.admin.data_dir);
    let tls = loaded.node.enable_agent_tls_for_checks.then(|| AgentTls::of(tls, &loaded.server.datacenter));
    let rehearsal = match Box::pin(rehearse(&settings, tls)).await {
        Ok(rehearsal) => rehearsal,
        Err(error) => return part("not run".to_owned(), vec![problem(Cause::DataDirectory, error.to_string(), "")]),
    };
    let current = match agent {
        Some(agent) => agent.json(Request::get("/v1/agent/checks")).await.unwrap_or_default(),
        None => Value::Null,
    };
    let left_out = rehearsal.left_out.iter().map(|what| problem(Cause::DataDirectory, what, "repair or remove it"));
    let differing = rehearsal.results.iter().filter_map(|result| compare(result, &current[&*result.id.to_str_lossy()]));
    let passing = rehearsal.results.iter().filter(|result| result.status == Status::Passing).count();
    let summary = format!(
        "{passing} of {} network checks pass; not run: {} script, Docker, TTL and alias checks",
        rehearsal.results.len(),
        rehearsal.skipped.len(),
    );
    part(summary, left_out.chain(differing).collect())
}

/// `current` is the check as the running agent has it; `null` if that is not known.
fn compare(result: &Rehearsed, current: &Value) -> Option<Finding> {
    let id = result.id.to_str_lossy();
    let ours = result.status.as_str();
    let output: String = result.output.to_str_lossy().chars().take(OUTPUT_CHARS_MAX).collect();
    let what = |theirs: &str| format!("the check {id:?} is {theirs} now, and would be {ours}: {output}");
    match (current["Status"].text(), result.status) {
        (theirs, _) if theirs == ours => None,
        ("", Status::Passing) => None,
        ("", _) => Some(problem(
            Cause::CheckDiffers,
            what("of unknown status"),
            "run this while Consul runs, with a --token that may read it",
        )),
        (theirs @ "critical", _) | (theirs, Status::Passing) => Some(note(Cause::CheckDiffers, what(theirs), "")),
        (theirs, _) => {
            Some(problem(Cause::CheckDiffers, what(theirs), "run this again, unless the output names a lasting cause"))
        }
    }
}

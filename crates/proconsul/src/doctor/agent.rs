//! `proconsul doctor agent`: reports why a service of a node is not in the catalog. It changes nothing.
use anyhow::Result;
use clap::Args;
use proconsul_admin::view::{AgentView, RecordView, SyncError, SyncErrorKind};
use serde_json::{Value, json};

use super::Unhealthy;
use crate::{
    admin::{human::duration, listener::AdminListener},
    gossip::wait,
    print::{self, columns, printable},
};

/// Arguments of `proconsul doctor agent`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Name or ID of the service to examine. Default: all services of the node.
    #[arg(value_name = "SERVICE")]
    service: Option<String>,
    #[command(flatten)]
    listener: AdminListener,
}

/// Something that keeps a record out of the catalog.
#[derive(Debug, PartialEq, Eq)]
struct Problem {
    /// Stable name of the cause, for programs.
    cause: &'static str,
    text: String,
    remedy: String,
}

pub(super) fn run(arguments: &Arguments, json: bool) -> Result<()> {
    let mut agent: AgentView = wait(arguments.listener.client()?.get("/v1/agent"))?;
    let wanted = arguments.service.as_deref();
    agent.services.retain(|service| wanted.is_none_or(|wanted| service.id == wanted || service.name == wanted));
    let problems = diagnose(&agent, wanted);
    if json {
        let found = problems.iter().map(|it| json!({"cause": it.cause, "text": it.text, "remedy": it.remedy}));
        print::value(&json!({"ok": problems.is_empty(), "agent": agent, "findings": found.collect::<Value>()}), true);
    } else {
        print::line(&text(&agent, &problems));
    }
    let (server, count) = (format!("the agent of {}", printable(&agent.node)), problems.len());
    if count > 0 { Err(Unhealthy::Problems { server, count }.into()) } else { Ok(()) }
}

fn diagnose(agent: &AgentView, wanted: Option<&str>) -> Vec<Problem> {
    let mut problems = Vec::from_iter(agent.servers_error.as_ref().map(|error| of_servers(agent, error)));
    // A server keeps its own record up to date without an agent token.
    if let Some(error) = agent.own_record.error.as_ref().filter(|_| !agent.is_server) {
        let needs = format!("node:write on {:?}", agent.node);
        problems.push(of_write("the node's record", error, &needs, Some("agent")));
    }
    let has_servers = agent.servers_error.is_none();
    problems.extend(agent.services.iter().filter_map(|service| of_service(service, has_servers)));
    if let Some(wanted) = wanted.filter(|_| agent.services.is_empty()) {
        problems.push(Problem {
            cause: "not-registered",
            text: format!("no service {wanted:?} is registered at this agent, or the token may not read it"),
            remedy: "register it here with `proconsul services register` or in a configuration file; the agent removes what is \
                     registered on its node through /v1/catalog/register"
                .to_owned(),
        });
    }
    problems
}

fn of_servers(agent: &AgentView, error: &SyncError) -> Problem {
    let (cause, text, remedy) = match error.kind {
        _ if !agent.is_server && agent.servers_known == 0 => (
            "no-server-known",
            "the agent has not found a server by gossip".to_owned(),
            "set retry_join or run `proconsul join HOST`; if that fails, test the gossip port and key with `proconsul doctor HOST`",
        ),
        _ if !agent.is_server && agent.servers_alive == 0 => (
            "no-server-alive",
            "gossip reports that every server has failed or left".to_owned(),
            "`proconsul members --why` shows what was tried; the agent syncs by itself when a server returns",
        ),
        SyncErrorKind::NoLeader => (
            "no-leader",
            "the servers have no leader".to_owned(),
            "examine them with `proconsul doctor cluster --server HOST`",
        ),
        SyncErrorKind::UnknownToken => (
            "unknown-token",
            "the servers do not know the agent token".to_owned(),
            "set a valid one with `proconsul acl set-agent-token agent TOKEN`",
        ),
        _ => (
            "servers-unreachable",
            format!("a call to the servers fails: {}", printable(&error.text)),
            "`proconsul servers` lists them; test one with `proconsul doctor HOST --config-file FILE`",
        ),
    };
    Problem { cause, text, remedy: remedy.to_owned() }
}

/// Without servers, a service that waits or has failed is not reported separately.
fn of_service(service: &RecordView, has_servers: bool) -> Option<Problem> {
    let subject = format!("service {:?}", service.id);
    if let Some(ago) = service.reaped_ms_ago {
        return Some(Problem {
            cause: "reaped",
            text: format!("{subject} was deregistered {} ago, as a check was critical for too long", duration(ago)),
            remedy: "fix the check or raise its deregister_critical_service_after, then register the service again"
                .to_owned(),
        });
    }
    if let Some(error) = &service.error {
        let is_acl = matches!(error.kind, SyncErrorKind::PermissionDenied | SyncErrorKind::UnknownToken);
        let needs = format!("service:write on {:?}", service.name);
        return (has_servers || is_acl).then(|| of_write(&subject, error, &needs, service.token.as_deref()));
    }
    (!service.is_pending && service.is_in_catalog == Some(false)).then(|| Problem {
        cause: "removed-from-catalog",
        text: format!("{subject} was written, and something has removed it from the catalog since"),
        remedy: "the next full sync restores it; look for callers of /v1/catalog/deregister, or another agent with this node's name"
            .to_owned(),
    })
}

/// `token` is the key of `acl.tokens` that the write uses; `None`: it uses the token of its registration.
fn of_write(subject: &str, error: &SyncError, needs: &str, token: Option<&str>) -> Problem {
    let (used, replace) = match token {
        Some(key) => {
            (format!("acl.tokens.{key}"), format!("set another with `proconsul acl set-agent-token {key} TOKEN`"))
        }
        None => ("the token of its registration".to_owned(), "register it again with another token".to_owned()),
    };
    let (cause, remedy) = match error.kind {
        SyncErrorKind::PermissionDenied => {
            ("denied", format!("it is written with {used}, which needs {needs}: grant that, or {replace}"))
        }
        SyncErrorKind::UnknownToken => {
            ("unknown-token", format!("it is written with {used}, which is deleted or has expired: {replace}"))
        }
        SyncErrorKind::RateLimited => {
            ("rate-limited", "raise limits.rpc_rate here, or limits.request_limits on the servers".to_owned())
        }
        _ => (
            "write-failed",
            "the agent tries again within 30 seconds; if the error stays, correct what it names".to_owned(),
        ),
    };
    Problem { cause, text: format!("{subject} was not written: {}", printable(&error.text)), remedy }
}

fn text(agent: &AgentView, problems: &[Problem]) -> String {
    let role = if agent.is_server { "Server" } else { "Client agent" };
    let compared = agent.compared_ms_ago.map_or_else(|| "never".to_owned(), |ago| format!("{} ago", duration(ago)));
    let mut parts = vec![format!(
        "{role} {} of datacenter {}. Servers alive: {} of {}. Compared with the catalog: {compared}.",
        printable(&agent.node),
        printable(&agent.datacenter),
        agent.servers_alive,
        agent.servers_known,
    )];
    if !agent.services.is_empty() {
        let header = ["ID", "Service", "State"].map(str::to_owned).into();
        let rows = agent.services.iter().map(|it| vec![printable(&it.id), printable(&it.name), state(it).to_owned()]);
        parts.push(columns(&std::iter::once(header).chain(rows).collect::<Vec<_>>()));
    }
    parts.extend(problems.iter().map(|problem| format!("problem: {}\n  remedy: {}", problem.text, problem.remedy)));
    if problems.is_empty() {
        parts.push("No problem found.".to_owned());
    }
    parts.join("\n\n")
}

fn state(service: &RecordView) -> &'static str {
    match service {
        RecordView { reaped_ms_ago: Some(_), .. } => "deregistered",
        RecordView { error: Some(_), .. } => "not written",
        RecordView { is_pending: true, .. } => "waiting to be written",
        RecordView { is_in_catalog: Some(false), .. } => "missing from the catalog",
        RecordView { is_in_catalog: Some(true), .. } => "in the catalog",
        _ => "written",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_state_has_its_cause() {
        let error = |kind: &str| json!({"kind": kind, "text": "refused"});
        let healthy = |mut view: Value| {
            (view["servers_known"], view["servers_alive"]) = (1.into(), 1.into());
            view
        };
        let service = |service: Value| healthy(json!({"services": [service]}));
        for (view, wanted, causes) in [
            (service(json!({"is_in_catalog": true})), None, &[][..]),
            (service(json!({"is_pending": true, "is_in_catalog": false})), None, &[]),
            (service(json!({"is_in_catalog": false})), None, &["removed-from-catalog"]),
            (service(json!({"reaped_ms_ago": 5})), None, &["reaped"]),
            (service(json!({"error": error("permission_denied")})), None, &["denied"]),
            (service(json!({"error": error("unknown_token")})), None, &["unknown-token"]),
            (service(json!({"error": error("of_a_later_version")})), None, &["write-failed"]),
            (healthy(json!({"own_record": {"error": error("permission_denied")}})), None, &["denied"]),
            (healthy(json!({"servers_error": error("no_leader")})), None, &["no-leader"]),
            (healthy(json!({"servers_error": error("other")})), None, &["servers-unreachable"]),
            (healthy(json!({})), Some("web"), &["not-registered"]),
            (
                json!({"servers_error": error("other"), "services": [{"error": error("other")}]}),
                None,
                &["no-server-known"],
            ),
            (json!({"servers_error": error("other"), "servers_known": 3}), None, &["no-server-alive"]),
        ] {
            let problems = diagnose(&serde_json::from_value(view.clone()).unwrap(), wanted);
            assert_eq!(problems.iter().map(|problem| problem.cause).collect::<Vec<_>>(), causes, "{view}");
        }
    }
}

//! The cluster as the running agent sees it, and proconsul's own TLS handshake with each of its servers.
use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context, Result};
use proconsul_http::Address;
use proconsul_server::is_newer_consul;
use proconsul_structs::Token;
use proconsul_tls::{Outgoing, Tls};
use serde_json::Value;
use tokio::{io::AsyncWriteExt, net::TcpStream, time::timeout};
use tokio_rustls::TlsConnector;

use super::{Arguments, Part, quorum};
use crate::{
    api::{Client, Fields, Request},
    config::{Loaded, internal::HasParts},
    doctor::finding::{Cause, Finding, problem, warning},
    input::token_from_environment,
};

/// Time limit of a request to the agent, and of a handshake with a server.
const TIME_MAX: Duration = Duration::from_secs(10);
/// Type byte of the server port that starts TLS.
const TLS_BYTE: u8 = 3;

/// Returns a client of the running agent. Flags and variables win over the agent's own configuration.
pub(super) fn agent_client(loaded: &Loaded, arguments: &Arguments) -> Result<Client> {
    let mut flags = arguments.connection.clone();
    let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    if flags.http_addr.is_none() && !is_set("CONSUL_HTTP_ADDR") {
        let wants_tls = crate::api::environment_asks_for_tls()?;
        let endpoint = loaded.parts().http.endpoints.iter().min_by_key(|endpoint| endpoint.is_tls != wants_tls);
        let endpoint = endpoint.context("the agent has no HTTP port")?;
        let scheme = if endpoint.is_tls { "https" } else { "http" };
        flags.http_addr = Some(match &endpoint.address {
            Address::Tcp(address) if address.ip().is_unspecified() => {
                format!("{scheme}://127.0.0.1:{}", address.port())
            }
            Address::Unix(path) => format!("unix://{}", path.display()),
            address => format!("{scheme}://{address}"),
        });
    }
    let policy = &loaded.parts().http.tls;
    for (flag, variable, file) in [
        (&mut flags.ca_file, "CONSUL_CACERT", &policy.ca_file),
        (&mut flags.ca_path, "CONSUL_CAPATH", &policy.ca_path),
        (&mut flags.client_cert, "CONSUL_CLIENT_CERT", &policy.cert_file),
        (&mut flags.client_key, "CONSUL_CLIENT_KEY", &policy.key_file),
    ] {
        if flag.is_none() && !is_set(variable) {
            *flag = file.as_ref().map(|path| path.display().to_string());
        }
    }
    let tokens = &loaded.features.acl.tokens;
    let given = [arguments.token.clone(), token_from_environment()?.map(Token::new)].into_iter().flatten();
    let mut candidates = given.chain([&tokens.initial_management, &tokens.agent].map(Token::clone));
    let token = candidates.find(|token| !token.is_anonymous()).unwrap_or_default();
    Ok(Client::new(flags.settings(token)?)?.within(TIME_MAX))
}

/// `is_stopped_and_alone`: the data directory shows that there is no agent to ask, and no other server.
pub(super) async fn examine(
    loaded: &Loaded,
    tls: &Tls,
    agent: Result<&Client, &anyhow::Error>,
    is_stopped_and_alone: bool,
) -> Part {
    let asked = match agent {
        Ok(agent) => Box::pin(ask(loaded, tls, agent)).await.map_err(|error| format!("{error:#}")),
        Err(error) => Err(format!("{error:#}")),
    };
    let (summary, findings) = asked.unwrap_or_else(|error| {
        let severity = if is_stopped_and_alone { warning } else { problem };
        let change = "run this while the agent runs; if it does, give --http-addr, --token or certificates";
        (
            "not examined".to_owned(),
            vec![severity(Cause::NotExamined, format!("the agent was not asked: {error}"), change)],
        )
    });
    Part { name: "cluster", summary, findings }
}

async fn ask(loaded: &Loaded, tls: &Tls, agent: &Client) -> Result<(String, Vec<Finding>)> {
    let members = agent.json(Request::get("/v1/agent/members")).await?;
    let mut findings = Vec::from_iter(of_versions(members.items()));
    let leader = agent.json(Request::get("/v1/status/leader")).await.unwrap_or_default();
    if leader.text().is_empty() {
        findings.push(problem(Cause::NoLeader, "the agent knows no leader", "fix the cluster first"));
        return Ok(("has no leader".to_owned(), findings));
    }
    let peers = agent.json(Request::get("/v1/status/peers")).await?.texts();
    let mut has_reached_one = false;
    for peer in &peers {
        let Ok(Ok(stream)) = timeout(TIME_MAX, TcpStream::connect(peer)).await else { continue };
        let Ok(shaken) = timeout(TIME_MAX, handshake(tls, &loaded.server.datacenter, stream)).await else { continue };
        has_reached_one = true;
        if let Err(error) = shaken {
            let what = format!("the TLS handshake with the server {peer} fails: {error:#}");
            findings.push(problem(Cause::ServerHandshake, what, format!("`proconsul doctor {peer}` explains it")));
        }
    }
    if !has_reached_one {
        findings.push(problem(Cause::NotExamined, "no server can be reached", "run this where the agent runs"));
    }
    if loaded.client.is_none() {
        findings.extend(quorum::examine(loaded, tls, agent, members.items(), leader.text()).await);
    }
    let ours = members.items().iter().filter(|member| !member["Tags"]["proconsul"].is_null()).count();
    let summary =
        format!("has a leader and {} servers; {ours} of {} members run proconsul", peers.len(), members.items().len());
    Ok((summary, findings))
}

async fn handshake(tls: &Tls, dc: &str, mut stream: TcpStream) -> Result<()> {
    let Some(dial) = tls.outgoing(Outgoing::TypeByte { dc })? else { return Ok(()) };
    stream.write_all(&[TLS_BYTE]).await?;
    let _closed = Box::pin(TlsConnector::from(dial.config).connect(dial.name, stream)).await?.shutdown().await;
    Ok(())
}

fn of_versions(members: &[Value]) -> Option<Finding> {
    let builds = members.iter().map(|member| member["Tags"]["build"].text()).filter(|build| is_newer_consul(build));
    let versions = Vec::from_iter(BTreeSet::from_iter(builds.filter_map(|build| build.split(':').next())));
    let what = format!("members run Consul {}, which is newer than proconsul is compatible with", versions.join(", "));
    (!versions.is_empty()).then(|| warning(Cause::NewerVersion, what, "read docs/run/newer-consul.md"))
}

//! The defaults and the stored records by which proconsul will deny what Consul allows.
use anyhow::{Result, ensure};
use proconsul_entries::key_servers::is_https;
use proconsul_node::internal::{follows_acl_default, follows_intention_default};
use proconsul_server::internal::ask_acl_default;
use proconsul_state::Tables;
use proconsul_tls::Tls;
use serde_json::Value;

use super::Part;
use crate::{
    api::{Client, Fields, Request},
    config::Loaded,
    doctor::{
        finding::{Cause, Finding, warning},
        records,
    },
};

/// `stored` is the state in a server's data directory.
pub(super) async fn examine(loaded: &Loaded, tls: &Tls, agent: Option<&Client>, stored: Option<&Tables>) -> Part {
    let mut findings = Vec::from_iter(of_servers_own_default(loaded));
    let acl = &loaded.features.acl;
    if follows_acl_default(loaded) && acl.default_allow {
        findings.extend(of_followed_default(
            Box::pin(servers_allow_accesses(loaded, tls, agent)).await,
            "acl.default_policy",
            "requests to its own API that no ACL rule covers, such as a registration without a token",
            "give those callers tokens",
        ));
    }
    if follows_intention_default(loaded) && (!acl.enabled || acl.default_allow) {
        findings.extend(of_followed_default(
            servers_allow_connections(agent).await,
            "default_intention_policy",
            "the callers of its services that have no intention",
            "create the intentions",
        ));
    }
    match (stored, agent) {
        (Some(tables), _) => findings.extend(records::diagnose(tables)),
        (None, Some(agent)) => findings.extend(of_jwt_providers(agent).await.unwrap_or_else(|error| {
            let what = format!("the JWT providers, whose servers proconsul verifies, are not known: {error:#}");
            vec![warning(Cause::NotExamined, what, "give a --token with mesh:read")]
        })),
        (None, None) => {}
    }
    let summary = if findings.is_empty() { "deny what Consul denies" } else { "may deny more than Consul" };
    Part { name: "defaults", summary: summary.to_owned(), findings }
}

/// Consul's servers do not report `default_intention_policy` to the agents, so it begins to hold there when the servers have switched.
fn of_servers_own_default(loaded: &Loaded) -> Option<Finding> {
    let (acl, denies) = (&loaded.features.acl, loaded.features.default_intention_allow == Some(false));
    (loaded.client.is_none() && denies && (!acl.enabled || acl.default_allow)).then(|| {
        let what = "after the switch, this server's default_intention_policy also denies at the client agents that run \
                    proconsul and set none: their services lose the callers that have no intention";
        warning(Cause::DeniesMore, what, "create the intentions, or set default_intention_policy on those agents")
    })
}

fn of_followed_default(servers_allow: Result<bool>, key: &str, denied: &str, remedy: &str) -> Option<Finding> {
    let what = match servers_allow {
        Ok(true) => return None,
        Ok(false) => format!("this agent sets no {key}, and the servers deny. After the switch it denies {denied}"),
        Err(error) => format!(
            "this agent sets no {key}, and the servers' default is not known ({error:#}). If they deny, it denies {denied} \
             after the switch"
        ),
    };
    Some(warning(Cause::DeniesMore, what, format!("{remedy}, or set {key} = \"allow\" on this agent")))
}

/// Asks the servers themselves, because the HTTP API reports their default only to a token with `acl:read`.
async fn servers_allow_accesses(loaded: &Loaded, tls: &Tls, agent: Option<&Client>) -> Result<bool> {
    let peers = ask(agent, Request::get("/v1/status/peers")).await?.texts();
    ask_acl_default(&loaded.server, tls, &peers).await.map_err(anyhow::Error::msg)
}

/// Sends [the agent's own request](proconsul_agent::authorize::default_check) for the default.
async fn servers_allow_connections(agent: Option<&Client>) -> Result<bool> {
    let check =
        Request::get("/v1/connect/intentions/check").with("source", "no-such-service").with("destination", "DEFAULT/");
    Ok(ask(agent, check).await?["Allowed"] == true)
}

async fn ask(agent: Option<&Client>, request: Request) -> Result<Value> {
    Ok(agent.ok_or_else(|| anyhow::anyhow!("the agent was not asked"))?.json(request).await?)
}

async fn of_jwt_providers(agent: &Client) -> Result<Vec<Finding>> {
    let response = agent.send(Request::get("/v1/config/jwt-provider")).await?.success()?;
    ensure!(!response.headers.contains_key("x-consul-results-filtered-by-acls"), "the token may not read them");
    let mut findings = Vec::new();
    for document in response.json()?.items() {
        // Only the fields that matter are read, because a newer Consul may have more.
        let remote = &document["JSONWebKeySet"]["Remote"];
        let has_ca = remote["JWKSCluster"]["TLSCertificates"]["TrustedCA"].is_object();
        if is_https(remote["URI"].text().as_bytes()) && !has_ca {
            findings.push(records::without_ca(document["Name"].text()));
        }
    }
    Ok(findings)
}

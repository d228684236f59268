//! `proconsul doctor migrate`: reports whether the host of a Consul agent can switch to proconsul. It changes nothing.
mod checks; // the host's network checks
mod cluster; // the cluster, as the running agent sees it
mod data; // the data directory
mod denials; // what proconsul will deny
mod quorum; // whether the cluster can spare this server

use std::time::SystemTime;

use anyhow::Result;
use clap::Args;
use proconsul_server::internal::SummaryInternals;
use proconsul_state::{Snapshot, WatchSet};
use proconsul_structs::{Token, connect_ca::CaConfiguration};
use proconsul_tls::{Settings, Tls};
use serde_json::{Map, Value, json};

use super::{
    Unhealthy,
    finding::{Cause, Finding, Severity, problem, warning},
    report,
};
use crate::{
    api::{ConnectionFlags, block_on},
    cli::Configuration,
    config::{self, Loaded, Mode, internal::Flags},
    print,
};

/// Arguments of `proconsul doctor migrate`.
#[derive(Debug, Args)]
#[command(args_override_self = true)]
#[command(
    after_help = "Run it as the agent's user, while Consul still runs. The agent's HTTP address, certificates and token default \
    to those of its configuration.\nExit codes: 0 the host can switch; 1 it cannot, and the lines say why"
)]
pub(crate) struct Arguments {
    #[command(flatten)]
    configuration: Configuration,
    #[command(flatten)]
    connection: ConnectionFlags,
    /// ACL token that may read the node, its services and the operator's data. Default: CONSUL_HTTP_TOKEN, or a token of the files.
    #[arg(long, value_name = "SECRET", value_parser = crate::rpc::secret)]
    token: Option<Token>,
}

/// One examined part of the host: what was seen, and what stands in the way.
struct Part {
    name: &'static str,
    summary: String,
    findings: Vec<Finding>,
}

pub(super) fn run(arguments: &Arguments, json: bool) -> Result<()> {
    let Configuration { paths, flags } = arguments.configuration.clone();
    let parts = match config::internal::read_with(&paths, Flags { mode: Mode::Clustered, is_agent: true, ..flags }) {
        Ok(loaded) => examine(&loaded, arguments)?,
        Err(error) => {
            let findings = error.problems().into_iter().map(|it| problem(Cause::Configuration, it.to_string(), ""));
            vec![Part { name: "files", summary: "proconsul would not start".to_owned(), findings: findings.collect() }]
        }
    };
    let findings: Vec<_> = parts.iter().flat_map(|part| part.findings.clone()).collect();
    let count = findings.iter().filter(|finding| finding.severity == Severity::Problem).count();
    if json {
        let summaries: Map<_, _> =
            parts.iter().map(|part| (part.name.to_owned(), Value::from(&*part.summary))).collect();
        print::value(
            &json!({"ok": count == 0, "parts": summaries, "findings": report::findings_json(&findings)}),
            true,
        );
    } else {
        for part in &parts {
            print::line(&print::printable(&format!("{:16}{}", part.name, part.summary)));
        }
        report::print_findings(
            if count == 0 { "this host can switch" } else { "this host cannot switch yet" },
            &findings,
        );
    }
    if count > 0 { Err(Unhealthy::Problems { server: "this host".to_owned(), count }.into()) } else { Ok(()) }
}

fn examine(loaded: &Loaded, arguments: &Arguments) -> Result<Vec<Part>> {
    let server = &loaded.server;
    let (datacenter, node_name, domain) = (server.datacenter.clone(), server.node_name.clone(), server.domain.clone());
    let tls = Tls::load(Settings { datacenter, node_name, domain, ..server.tls.clone() })?;
    let (data, inspected) = data::examine(loaded);
    let mut parts = vec![files(loaded), data, certificates(&tls)];
    let is_stopped_and_alone = inspected
        .as_ref()
        .is_some_and(|it| !it.summary.is_locked && it.summary.next_configuration().servers.len() == 1);
    let agent = cluster::agent_client(loaded, arguments);
    block_on(Box::pin(async {
        parts.push(cluster::examine(loaded, &tls, agent.as_ref(), is_stopped_and_alone).await);
        if let Some(inspected) = &inspected {
            parts.extend(Box::pin(vault(loaded, proconsul_server::internal::inspected_state(inspected))).await);
        }
        let stored = inspected.as_ref().map(|it| &proconsul_server::internal::inspected_state(it).tables);
        parts.push(Box::pin(denials::examine(loaded, &tls, agent.as_ref().ok(), stored)).await);
        parts.push(checks::examine(loaded, &tls, agent.as_ref().ok()).await);
        Ok(())
    }))?;
    Ok(parts)
}

fn files(loaded: &Loaded) -> Part {
    let role = if loaded.client.is_some() { "client agent" } else { "server" };
    let harmful = loaded.warnings.iter().filter(|it| it.harmful);
    let unwritable =
        config::internal::check_outputs(loaded).err().map(|error| problem(Cause::Configuration, error.to_string(), ""));
    Part {
        name: "files",
        summary: format!("valid for the {role} {} in {}", loaded.server.node_name, loaded.server.datacenter),
        findings: harmful.map(|it| warning(Cause::NotInEffect, it.to_string(), "")).chain(unwritable).collect(),
    }
}

/// Contacts Vault with the stored settings, as this server would when it leads. `None`: Vault is not the CA.
async fn vault(loaded: &Loaded, state: &Snapshot) -> Option<Part> {
    let (_, stored) = state.tables.records::<CaConfiguration>(&mut WatchSet::off());
    let stored = stored.first().filter(|stored| stored.provider == "vault")?;
    let primary = &loaded.features.primary_datacenter;
    let is_primary = primary.is_empty() || *primary == loaded.server.datacenter;
    let fault = loaded.features.connect.check_stored_vault(stored, is_primary).await.err();
    let summary = if fault.is_some() { "cannot be used" } else { "accepts the stored settings" };
    let finding = fault
        .map(|fault| problem(Cause::Vault, format!("as the leader, this server could not use Vault: {fault}"), ""));
    Some(Part { name: "vault", summary: summary.to_owned(), findings: Vec::from_iter(finding) })
}

fn certificates(tls: &Tls) -> Part {
    let now = SystemTime::now();
    let expiries = tls.expires();
    let findings = expiries.iter().filter(|expiry| expiry.soon(now)).map(|expiry| {
        let what = format!("the certificate of {} ({})", expiry.place, expiry.names.join(", "));
        match expiry.seconds_left(now) {
            ..=0 => problem(
                Cause::OwnCertificate,
                what + " has expired",
                "replace it: the restart ends the open connections",
            ),
            _ => warning(
                Cause::OwnCertificate,
                format!("{what} expires in {} days", expiry.days_left(now)),
                "replace it",
            ),
        }
    });
    let days = expiries.iter().map(|expiry| expiry.days_left(now)).min();
    let summary =
        days.map_or_else(|| "none in the files".to_owned(), |days| format!("usable; the first expires in {days} days"));
    Part { name: "certificates", summary, findings: findings.collect() }
}

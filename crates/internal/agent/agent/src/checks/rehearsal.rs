//! One run of the network checks that an agent would start, without an agent. Nothing is written, and no command is run.
use futures_util::{StreamExt, stream};
use proconsul_msgpack::GoStr;

use super::{CheckKind, CheckSpec, Status, probe::Probe};
use crate::{LoadError, Settings, host::AgentTls, outbound::tls::TlsClient, storage::Storage};

/// Checks that run at the same time.
const AT_ONCE: usize = 32;

/// Outcome of [`rehearse`].
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Rehearsal {
    /// Results of the HTTP, TCP, UDP, gRPC and HTTP/2 checks, by ID.
    pub results: Vec<Rehearsed>,
    /// IDs of the checks of other kinds, which were not run.
    pub skipped: Vec<GoStr>,
    /// Number of services that the agent would have.
    pub services: usize,
    /// A text for each definition and each file of `data_dir` that the agent would leave out.
    pub left_out: Vec<String>,
}

/// Result of one check.
#[derive(Debug)]
#[non_exhaustive]
pub struct Rehearsed {
    /// ID of the check.
    pub id: GoStr,
    /// Its status, without thresholds.
    pub status: Status,
    /// Its output.
    pub output: GoStr,
}

/// Loads the services and checks of the settings and of `data_dir`, and runs each network check once.
///
/// # Errors
/// The agent would not start with the files of `data_dir`.
pub async fn rehearse(settings: &Settings, tls: Option<AgentTls>) -> Result<Rehearsal, LoadError> {
    let (loaded, left_out) = Storage::peek(settings)?;
    let mut probes = Vec::new();
    let mut skipped = Vec::new();
    for (id, entry) in &loaded.checks {
        let Some(mut definition) = entry.definition.clone() else { continue };
        (definition.proxy_http, definition.proxy_grpc) = Default::default();
        let is_network = |kind: &CheckKind| {
            matches!(kind, CheckKind::Http | CheckKind::Tcp | CheckKind::Udp | CheckKind::Grpc | CheckKind::H2Ping)
        };
        let kind = CheckKind::of(&definition).filter(is_network);
        match kind.and_then(|kind| Probe::new(kind, &CheckSpec::new(id.clone(), definition), "").ok()) {
            Some(probe) => probes.push((id.clone(), probe)),
            None => skipped.push(id.clone()),
        }
    }
    let tls = &TlsClient::new(move || tls.clone());
    let run = |(id, probe): (GoStr, Probe)| async move {
        let outcome = Box::pin(probe.run(tls)).await;
        Rehearsed { id, status: outcome.status, output: outcome.output.into() }
    };
    let results = stream::iter(probes).map(run).buffered(AT_ONCE).collect().await;
    Ok(Rehearsal { results, skipped, services: loaded.services.len(), left_out })
}

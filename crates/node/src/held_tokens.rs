//! Reports the ACL tokens that this node holds to a server, so that `acl token usage` does not list them as unused.
use std::{collections::HashSet, time::Duration};

use proconsul_agent::Agent;
use proconsul_backend::{
    Backend, Origin, SharedBackend,
    token_usage::{HOLD_TTL, HoldRequest, HoldTokens},
};
use proconsul_config::{Loaded, internal::HasParts};
use proconsul_gossip::{Pool, Status};
use proconsul_structs::Token;
use proconsul_types::internal::backoff::RetryBackoff;
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until},
};

/// Least time between two reports, and the first pause after a failure.
const REPORT_SPACING: Duration = Duration::from_millis(500);

/// An unchanged list is reported again after one to two times this interval.
const REPORT_INTERVAL: Duration = Duration::from_secs(HOLD_TTL.as_secs() / 5);

/// Time for each member of the cluster over which the agents spread their reports when a server has arrived.
const SPREAD_PER_MEMBER: Duration = Duration::from_millis(5);

/// The server that gets the reports.
pub(crate) enum Recipient {
    /// The node's own server, without its rate limits: no warning would show that this report is missing.
    OwnServer(SharedBackend),
    /// A server of a client agent. `arrivals` changes when one joins or becomes the leader.
    AnyServer { lan: Option<Pool>, arrivals: watch::Receiver<()> },
}

impl Recipient {
    async fn server_arrived(&mut self) -> bool {
        match self {
            Self::OwnServer(_) => false,
            Self::AnyServer { arrivals, .. } => arrivals.changed().await.is_ok(),
        }
    }
}

/// The handle of the reporting task, which runs until the agent stops.
pub(crate) struct TokenReports {
    watch_tokens: watch::Sender<Vec<Token>>,
}

impl TokenReports {
    /// Starts the task, if ACLs are on.
    pub(crate) fn start(agent: &Agent, config: &Loaded, recipient: Recipient) -> Self {
        let reports = Self { watch_tokens: watch::Sender::default() };
        reports.reload(config);
        if config.features.acl.enabled {
            let node = agent.host().node();
            let cached = if node.is_server { Duration::ZERO } else { config.features.acl.token_ttl };
            let request = HoldRequest {
                datacenter: node.datacenter.clone(),
                node: node.name.clone(),
                process: fastrand::u64(..),
                cached_ms: cached.as_millis().try_into().unwrap_or(u64::MAX),
                tokens: Vec::new(),
            };
            let task = run(agent.clone(), recipient, request, reports.watch_tokens.subscribe());
            tokio::spawn(agent.stopping().clone().run_until_cancelled_owned(task));
        }
        reports
    }

    /// Replaces the tokens of the configured watches.
    pub(crate) fn reload(&self, config: &Loaded) {
        self.watch_tokens
            .send_replace(config.parts().watches.iter().map(|watch| Token::new(watch.query.token.as_str())).collect());
    }
}

async fn run(
    agent: Agent,
    mut recipient: Recipient,
    request: HoldRequest,
    mut watch_tokens: watch::Receiver<Vec<Token>>,
) {
    let host = agent.host();
    let mut registrations = agent.changes();
    let mut own_tokens = host.token_changes();
    let mut backoff = RetryBackoff::new(REPORT_SPACING, REPORT_INTERVAL);
    let mut sent = HashSet::new();
    let mut due = Instant::now();
    loop {
        let mut held = agent.held_tokens();
        held.extend(watch_tokens.borrow().iter().cloned());
        held.remove(&Token::default());
        if held != sent || Instant::now() >= due {
            let report = HoldRequest { tokens: held.iter().cloned().collect(), ..request.clone() };
            let pause = if send(&agent, &recipient, report).await {
                backoff.reset();
                REPORT_INTERVAL.mul_f64(1.0 + fastrand::f64())
            } else {
                backoff.next_pause()
            };
            due = Instant::now() + pause;
            sent = held;
        }
        sleep(REPORT_SPACING).await;
        tokio::select! {
            () = sleep_until(due) => {}
            Ok(()) = registrations.changed() => {}
            Ok(()) = own_tokens.changed() => {}
            Ok(()) = watch_tokens.changed() => {}
            // The server that had the report may have restarted or gone.
            true = recipient.server_arrived() => {
                due = due.min(Instant::now() + SPREAD_PER_MEMBER.mul_f64(host.cluster_size() as f64 * fastrand::f64()));
            }
        }
    }
}

/// Returns true if a server has accepted the report.
async fn send(agent: &Agent, recipient: &Recipient, request: HoldRequest) -> bool {
    let backend = match recipient {
        Recipient::OwnServer(backend) => backend,
        Recipient::AnyServer { lan, .. }
            if agent.host().knows_server() && lan.as_ref().is_some_and(servers_have_the_method) =>
        {
            agent.backend()
        }
        Recipient::AnyServer { .. } => return false,
    };
    let result = Box::pin(backend.call::<HoldTokens>(Origin::local(), request)).await;
    result.inspect_err(|error| tracing::debug!(%error, "failed to report the tokens that this node holds")).is_ok()
}

/// A Consul server would log an error for each report. While one is in the cluster, the usage is incomplete anyway.
fn servers_have_the_method(lan: &Pool) -> bool {
    let servers = lan.members_with_tag("role", "consul");
    servers.iter().all(|server| server.status != Status::Alive || !server.tag("proconsul").is_empty())
}

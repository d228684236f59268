//! The node's own services as the admin listeners show them, for `proconsul doctor agent`.
use std::time::Duration;

use proconsul_admin::view::{AgentView, RecordView, SyncError, SyncErrorKind};
use proconsul_agent::{
    Agent, SyncState,
    host::{GossipPool, MemberStatus},
};
use proconsul_backend::{CallError, ErrorKind};

pub(crate) async fn describe(agent: Agent) -> AgentView {
    let (report, node) = (agent.sync_report().await, agent.host().node());
    let mut servers = agent.host().members(GossipPool::Lan);
    servers.retain(|member| member.tags.get("role").is_some_and(|role| role == "consul"));
    let mut view = AgentView::default();
    (view.node, view.datacenter, view.is_server) = (node.name.to_string(), node.datacenter.to_string(), node.is_server);
    view.servers_known = servers.len() as u64;
    view.servers_alive = servers.iter().filter(|server| server.status == MemberStatus::Alive).count() as u64;
    view.servers_error = report.servers.as_ref().err().map(error);
    view.compared_ms_ago = report.compared_ago.map(millis);
    view.own_record = record(&report.node);
    for service in report.services {
        let mut shown = record(&service.state);
        (shown.id, shown.name) = (service.id.to_string(), service.name.to_string());
        shown.token = service.token.map(|kind| kind.as_str().to_owned());
        shown.is_in_catalog = service.is_in_catalog;
        view.services.push(shown);
    }
    for (id, name, ago) in report.reaped {
        let mut shown = RecordView::default();
        (shown.id, shown.name, shown.reaped_ms_ago) = (id.to_string(), name.to_string(), Some(millis(ago)));
        view.services.push(shown);
    }
    view
}

fn record(state: &SyncState) -> RecordView {
    let mut view = RecordView::default();
    view.is_pending = *state != SyncState::Synced;
    if let SyncState::Denied(cause) | SyncState::Failed(cause) = state {
        view.error = Some(error(cause));
    }
    view
}

fn error(error: &CallError) -> SyncError {
    let kind = match error.kind() {
        ErrorKind::PermissionDenied => SyncErrorKind::PermissionDenied,
        ErrorKind::UnknownToken => SyncErrorKind::UnknownToken,
        ErrorKind::NoLeader => SyncErrorKind::NoLeader,
        ErrorKind::RateLimited | ErrorKind::RateLimitedAtLeader => SyncErrorKind::RateLimited,
        _ => SyncErrorKind::Other,
    };
    SyncError::new(kind, error.to_string())
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

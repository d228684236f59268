//! A planned restart: a node announces that it will be back, and the leader holds back its critical `serfHealth` until then.
//!
//! The announcement is a gossip tag, which Consul's members ignore. The node's next start has no such tag, so a later crash gets no grace
//! period.
use std::{
    collections::HashMap,
    net::SocketAddr,
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures_util::future::join_all;
use proconsul_gossip::{Pool, Status};
use proconsul_types::internal::metric;
use tokio::time::{Instant, timeout};

/// Gossip tag with the Unix time, in seconds, until which a node asks not to be marked as failed.
pub(super) const TAG: &str = "proconsul_back_by";

/// Longest time for which the leader holds back a node's failure, whatever the node has announced.
pub const RESTART_GRACE_MAX: Duration = Duration::from_secs(5 * 60);

/// Longest time for which a stop waits until the servers have its announcement.
const ANNOUNCEMENT_WAIT_MAX: Duration = Duration::from_secs(2);

/// Announces that this node stops, and will be back within `grace`.
pub(crate) async fn announce(pool: &Pool, node: &str, grace: Duration) {
    let Some(own) = pool.member(node) else { return };
    let mut tags = (*own.tags).clone();
    let back_by = unix_time() + grace.min(RESTART_GRACE_MAX);
    tags.insert(TAG.to_owned(), back_by.as_secs_f64().ceil().to_string());
    if let Err(error) = pool.set_tags(tags) {
        tracing::warn!(%error, "the restart is not announced");
        return;
    }
    // Gossip would take seconds, and might miss the leader. A join exchanges the state with each server at once.
    let mut servers = pool.members_with_tag("role", "consul");
    servers.retain(|server| server.status == Status::Alive && *server.name != *node);
    let addresses = servers.iter().map(|server| SocketAddr::new(server.address, server.port).to_string());
    let told = addresses.map(|address| async move { pool.join(&[address], false).await.is_ok() });
    match timeout(ANNOUNCEMENT_WAIT_MAX, join_all(told)).await {
        Ok(told) if told.iter().all(|is_told| *is_told) => {
            tracing::info!(?grace, "announced a restart (restart_grace)")
        }
        _ => tracing::warn!(?grace, "announced a restart, but not every server has confirmed it (restart_grace)"),
    }
}

pub(super) fn unix_time() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// The failed members that have announced a restart, each with the end of its grace; `None`: that has passed.
#[derive(Default)]
pub(super) struct Graces(HashMap<Arc<str>, Option<Instant>>);

impl Graces {
    /// Returns true if the failure of a member with this value of [`TAG`] is held back. A failure gets one grace.
    pub(super) fn holds(&mut self, member: &Arc<str>, tag: &str, now: Instant, unix_time: Duration) -> bool {
        let Ok(back_by) = tag.parse().map(Duration::from_secs) else { return false };
        let end = self.0.entry(Arc::clone(member)).or_insert_with(|| {
            let grace = back_by.checked_sub(unix_time)?.min(RESTART_GRACE_MAX);
            tracing::info!(member = &**member, ?grace, "a member has announced a restart, and stays healthy meanwhile");
            Some(now + grace)
        });
        end.is_some()
    }

    /// Forgets a member that is no longer failed.
    pub(super) fn release(&mut self, member: &str, has_returned: bool) {
        if self.0.remove(member).flatten().is_some() && has_returned {
            metrics::counter!(metric::LEADER_RESTART_GRACE.name, "outcome" => "returned").increment(1);
        }
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.0.values().flatten().min().copied()
    }

    /// Returns the members whose grace has just ended.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<Arc<str>> {
        let ended = self.0.iter_mut().filter_map(|(member, end)| end.take_if(|end| *end <= now).map(|_| member));
        let ended: Vec<_> = ended.cloned().collect();
        for member in &ended {
            tracing::warn!(member = &**member, "a member has not returned within its restart_grace");
            metrics::counter!(metric::LEADER_RESTART_GRACE.name, "outcome" => "expired").increment(1);
        }
        ended
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_held_once_until_the_announced_time_and_never_beyond_the_limit() {
        let mut graces = Graces::default();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let holds = |graces: &mut Graces, member: &str, tag, seconds| {
            graces.holds(&member.into(), tag, at(seconds), Duration::from_secs(1000 + seconds))
        };
        for tag in ["", "soon", "-5", "999"] {
            assert!(!holds(&mut graces, "crashed", tag, 0), "{tag}");
        }
        let far = u64::MAX.to_string();
        assert!(holds(&mut graces, "web", "1060", 0) && holds(&mut graces, "greedy", &far, 0));
        assert_eq!((graces.next_due(), graces.take_due(at(59))), (Some(at(60)), vec![]));
        assert_eq!(graces.take_due(at(60)), ["web".into()]);
        assert_eq!(graces.take_due(at(RESTART_GRACE_MAX.as_secs())), ["greedy".into()]);
        assert!(!holds(&mut graces, "greedy", &far, 400) && graces.next_due().is_none());
        graces.release("greedy", true);
        assert!(holds(&mut graces, "greedy", &far, 400), "it has returned, and restarts again");
    }
}

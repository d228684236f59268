//! Reports of servers that disagree on `acl.enabled`.
//!
//! Operators turn ACLs on and off by restarting one server at a time, so such a cluster must keep running. It is not protected,
//! though: a server without ACLs checks no token for the requests that it answers.
use std::time::Duration;

use proconsul_gossip::{Member, Status, internal::PoolInternals};
use tokio::time::{Instant, sleep};

use super::{Cluster, runtime::until_multiple_of};

/// Time between two comparisons of the servers' gossip tags.
const COMPARE_INTERVAL: Duration = Duration::from_secs(1);

/// Time after which an unchanged mismatch is logged again.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

impl Cluster {
    /// Logs the servers whose `acl.enabled` differs from this server's, until the future is dropped.
    pub(super) async fn report_acl_mismatch(&self) {
        let (mut reported, mut reported_at) = (String::new(), Instant::now());
        loop {
            let differs = |server: &&Member| server.status == Status::Alive && (server.tag("acls") == "1") != self.acls;
            let members = self.pools.lan.servers();
            let servers = members.iter().filter(differs).map(|server| &*server.name).collect::<Vec<_>>().join(", ");
            if servers != reported || (!servers.is_empty() && reported_at.elapsed() >= REPEAT_INTERVAL) {
                log(self.acls, &servers);
                (reported, reported_at) = (servers, Instant::now());
            }
            sleep(until_multiple_of(COMPARE_INTERVAL)).await;
        }
    }
}

fn log(acls: bool, servers: &str) {
    if servers.is_empty() {
        tracing::info!(enabled = acls, "all running servers agree on acl.enabled again");
    } else if acls {
        tracing::warn!(
            servers,
            "other servers run without acl.enabled and check no token: give all servers the same acl block"
        );
    } else {
        tracing::error!(
            servers,
            "ACLs are NOT ENFORCED by this server, although other servers have acl.enabled: whoever reaches it can read the cluster's \
             data, and change it while this server leads. Give all servers the same acl block"
        );
    }
}

//! Remembers which servers have failed the blocking queries of one watch, so that the watch's next queries prefer other servers.
use parking_lot::Mutex;

use crate::ServerId;

/// Maximum number of failing servers that one watch (a series of blocking queries) remembers. A further server replaces the oldest.
const SERVERS_MAX: usize = 256;

/// The servers that have returned a server-side error to one watch, which is a series of blocking queries. The watch's next queries prefer
/// other servers.
///
/// Each watch has a separate list. A client normally sends all its watches to the same server, and a watch that fails on every server, for
/// example because of a bad argument, must not drag the other watches from server to server.
#[derive(Debug, Default)]
pub struct FaultyServers(Mutex<Vec<ServerId>>);

impl FaultyServers {
    pub(crate) fn add(&self, server: ServerId) {
        let mut servers = self.0.lock();
        // This server has failed the same series of blocking queries before, and was used again only because no better server was left.
        // Forget all recorded failures, because the other servers may have recovered.
        if servers.contains(&server) {
            servers.clear();
        } else if servers.len() == SERVERS_MAX {
            servers.remove(0);
        }
        servers.push(server);
    }

    pub(crate) fn to_vec(&self) -> Vec<ServerId> {
        self.0.lock().clone()
    }
}

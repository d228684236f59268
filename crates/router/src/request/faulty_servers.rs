//! Remembers which servers have failed the blocking queries of one watch, so that the watch's next queries prefer other servers.
use parking_lot::Mutex;

use crate::ServerId;

/// Maximum number of failing servers that one watch (a series of blocking queries) remembers. A further server replaces the oldest.
const SERVERS_MAX: usize = 256;

/// The servers that have answered a watch's queries with a server-side error. The watch's next queries prefer other servers.
///
/// Each watch has a separate list. All sticky calls of a client share one server, and a watch that fails on every server, for example
/// because of a bad argument, must not drag the other sticky calls from server to server.
#[derive(Debug, Default)]
pub struct FaultyServers(Mutex<Vec<ServerId>>);

impl FaultyServers {
    pub(crate) fn add(&self, server: ServerId) {
        let mut servers = self.0.lock();
        // The watch has returned to a server that failed it before, so no better server was left. Start the list afresh, because the other
        // servers may have recovered.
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

//! Records at which servers a call's attempts have failed or are stuck, so that its retries and hedged requests go to other servers.
use std::time::Instant;

use crate::ServerId;

/// The servers that a call's earlier attempts have used, grouped by what happened there. The choice of the next server avoids them.
#[derive(Debug, Default)]
pub(crate) struct UsedServers {
    /// Servers at which the call has failed since its last backoff. Any other server is preferred to them.
    pub(crate) tried: Vec<ServerId>,
    /// Servers that have responded with a status that the user's retry policy retries. Other servers of the same failover priority are
    /// preferred to them.
    pub(crate) answered: Vec<ServerId>,
    /// Servers that have rejected the call. If another server then accepts the call, the rejection counts against these servers.
    pub(crate) refusing: Vec<ServerId>,
    /// Servers that have refused the call since its last backoff because they are not the leader, in the order of their refusals.
    pub(crate) followers: Vec<ServerId>,
    /// Servers that have returned an outdated reply, or have failed while another attempt was in flight.
    ///
    /// They get no further attempt until the list is cleared, which happens at the latest when the call's only attempt in flight fails.
    pub(super) excluded: Vec<ServerId>,
    /// Servers that seem unresponsive and already have an attempt of this call in flight, so that hedged requests must go elsewhere. If
    /// just one connection is stuck and the server itself responds, the server is not listed, and may get the hedged request.
    busy: Vec<ServerId>,
    /// When the call began to wait for a connected server. `None` if it has not had to wait since its latest failure.
    pub(crate) waits_since: Option<Instant>,
    /// The call is a blocking query that has already blocked at one server, and then got an outdated reply. Its retry must not block again.
    pub(crate) has_waited: bool,
}

impl UsedServers {
    /// Returns the servers that must not get the next attempt, together with `others`.
    pub(crate) fn excluded_with(&self, others: &[ServerId]) -> Vec<ServerId> {
        [&self.excluded, &self.busy, others].concat()
    }

    /// Sets whether hedged requests must avoid this server, because an attempt of the call is stuck there.
    pub(crate) fn set_busy(&mut self, server: ServerId, is_busy: bool) {
        self.busy.retain(|busy| *busy != server);
        self.busy.extend(is_busy.then_some(server));
    }

    /// Records a failed attempt. `server` is `None` if the attempt found no server. `has_rival` says that another attempt is still in
    /// flight.
    pub(super) fn failed(&mut self, server: Option<ServerId>, has_refused: bool, has_rival: bool) {
        self.waits_since = None;
        self.refusing.extend(server.filter(|id| has_refused && !self.refusing.contains(id)));
        if has_rival {
            // Keep further hedged requests away from this server, but leave it out of `tried`, whose servers are normally retried only
            // after a backoff. If the other attempts fail too, the call can then be retried there at once.
            self.excluded.extend(server);
        } else {
            self.tried.extend(server.filter(|id| !self.tried.contains(id)));
            self.excluded.clear();
        }
    }

    /// Stops counting a server as failed for this call, because it responded with a status code that the user's retry policy lists as
    /// retryable.
    ///
    /// With `keeps_server`, the retry goes to the same server. Otherwise it prefers another server of the same failover priority.
    pub(super) fn forgive(&mut self, server: ServerId, keeps_server: bool) {
        self.tried.retain(|tried| *tried != server);
        self.answered.extend((!keeps_server).then_some(server));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_server_is_tried_unless_it_has_failed_beside_another_attempt() {
        let [a, b] = [ServerId(0), ServerId(1)];
        let mut servers = UsedServers::default();
        for (server, has_refused, has_rival, tried, excluded, refusing) in [
            (a, false, true, &[][..], &[a][..], &[][..]),
            (b, true, false, &[b], &[], &[b]),
            (b, true, false, &[b], &[], &[b]),
            (a, false, false, &[b, a], &[], &[b]),
        ] {
            servers.failed(Some(server), has_refused, has_rival);
            assert_eq!([&servers.tried, &servers.excluded_with(&[]), &servers.refusing], [tried, excluded, refusing]);
        }
    }
}

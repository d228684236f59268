//! Which servers a call has used.
use std::time::Instant;

use crate::ServerId;

/// What the picker has to know about a call's earlier attempts.
#[derive(Debug, Default)]
pub(crate) struct UsedServers {
    /// Servers that have failed the call in this round. They are asked last.
    pub(crate) tried: Vec<ServerId>,
    /// Servers whose answers the user's policy has retried. They are asked last within their priority.
    pub(crate) answered: Vec<ServerId>,
    /// Servers that have refused the call. That counts against them if another server accepts it.
    pub(crate) refusing: Vec<ServerId>,
    /// Servers that get no attempt until the call's only attempt in flight fails: they lag, or have failed a hedged request.
    pub(super) excluded: Vec<ServerId>,
    /// Suspected servers at which an attempt is in flight, unless only its connection is lost.
    busy: Vec<ServerId>,
    /// The time at which the call has begun to wait for a ready server, if it has had to since its latest failure.
    pub(crate) waits_since: Option<Instant>,
    /// A blocking query has spent its wait at a server that lags.
    pub(crate) has_waited: bool,
}

impl UsedServers {
    /// Returns the servers that must not get the next attempt, together with `others`.
    pub(crate) fn excluded_with(&self, others: &[ServerId]) -> Vec<ServerId> {
        [&self.excluded, &self.busy, others].concat()
    }

    /// Notes whether an attempt in flight keeps hedged requests away from its server.
    pub(crate) fn set_busy(&mut self, server: ServerId, is_busy: bool) {
        self.busy.retain(|busy| *busy != server);
        self.busy.extend(is_busy.then_some(server));
    }

    /// Notes a failed attempt, which may have found no server. `has_rival`: another attempt is still in flight.
    pub(super) fn failed(&mut self, server: Option<ServerId>, has_refused: bool, has_rival: bool) {
        self.waits_since = None;
        self.refusing.extend(server.filter(|id| has_refused && !self.refusing.contains(id)));
        if has_rival {
            // The server stays untried, so that it is asked at once if the other attempts fail.
            self.excluded.extend(server);
        } else {
            self.tried.extend(server.filter(|id| !self.tried.contains(id)));
            self.excluded.clear();
        }
    }

    /// Takes back a server's failure, because the user's policy retries it there, or at least within its priority.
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

//! The servers in `recursors`, tried in turn.
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use proconsul_types::metric;
use tokio::time::timeout;

use super::{
    answerer::with_short_ids,
    exchange::random,
    liveness::{WarningLimit, next_recursor},
    recursor::Recursor,
};
use crate::{
    ExternalRecord, ListenerSettings, Question, RecursorReply, RecursorStrategy, Request, Transport, shuffle::Shuffle,
};

/// Time for the target of a CNAME while all recursors are silent. The client must get the catalog's records before it gives up.
const SILENT_RESOLVE_TIMEOUT: Duration = Duration::from_millis(100);

/// Each configured recursor, once for each transport: a firewall may drop only one of the two.
#[derive(Default)]
pub(super) struct Recursors {
    all: Vec<Arc<Recursor>>,
    warnings: Mutex<WarningLimit>,
}

impl Recursors {
    /// Returns the recursors at `addresses`. A recursor that stays keeps its slots, and stays silent if it is.
    pub(super) fn reconfigured(&self, addresses: &[String]) -> Self {
        let recursor = |address: &str, transport| {
            let known = self.over(transport).find(|known| *known.address == *address);
            known.cloned().unwrap_or_else(|| Recursor::new(address, transport))
        };
        Self {
            all: addresses
                .iter()
                .flat_map(|address| [recursor(address, Transport::Udp), recursor(address, Transport::Tcp)])
                .collect(),
            warnings: Mutex::default(),
        }
    }

    fn over(&self, transport: Transport) -> impl Iterator<Item = &Arc<Recursor>> {
        self.all.iter().filter(move |recursor| recursor.transport == transport)
    }

    /// Forwards a client's query by the transport on which it came, and returns the response.
    pub(super) async fn forward(
        &self,
        settings: &ListenerSettings,
        transport: Transport,
        query: &[u8],
        request: &Request,
    ) -> Vec<u8> {
        let reply = match &request.question {
            Some(question) => self.ask(settings, transport, query, question).await,
            None => None,
        };
        reply.map_or_else(|| RecursorReply::failure(request), |reply| reply.into_response(request, transport))
    }

    /// Returns the aliases and IPv4 addresses of a name; none if no recursor answers.
    pub(super) async fn resolve(&self, settings: &ListenerSettings, name: &str) -> Vec<ExternalRecord> {
        let Some((query, question)) = RecursorReply::address_query(name) else { return Vec::new() };
        let asking = self.ask(settings, Transport::Udp, &query, &question);
        let all_are_silent = self.over(Transport::Udp).all(|recursor| recursor.is_silent());
        let reply = if all_are_silent {
            timeout(SILENT_RESOLVE_TIMEOUT, asking).await.unwrap_or_default()
        } else {
            asking.await
        };
        reply.map(RecursorReply::into_records).unwrap_or_default()
    }

    /// Tries each recursor in turn, until one gives a final response.
    async fn ask(
        &self,
        settings: &ListenerSettings,
        transport: Transport,
        query: &[u8],
        question: &Question,
    ) -> Option<RecursorReply> {
        let mut recursors: Vec<_> = self.over(transport).collect();
        if settings.recursor_strategy == RecursorStrategy::Random {
            Shuffle::new(random()).list(&mut recursors);
        }
        let mut tried = 0;
        loop {
            let next = next_recursor(&recursors, tried, |recursor| recursor.is_silent());
            recursors[tried..next.unwrap_or(recursors.len())].iter().for_each(|silent| silent.skip(question));
            let Some(index) = next else { break };
            tried = index + 1;
            let recursor = &*recursors[index].address;
            match recursors[index].ask(query, question, settings.recursor_timeout).await {
                Ok(reply) if reply.is_final() => return Some(reply),
                Ok(_) => tracing::debug!(
                    recursor,
                    name = with_short_ids(&question.name),
                    "the recursor returned an error code"
                ),
                Err(error) => {
                    tracing::debug!(recursor, name = with_short_ids(&question.name), %error, "the recursor failed")
                }
            }
        }
        metrics::counter!(metric::DNS_RECURSION_FAILED.name).increment(1);
        if !recursors.is_empty() && self.warnings.lock().admit(Instant::now()) {
            tracing::warn!(?transport, "all recursors failed to resolve a name; the log level debug shows each query");
        }
        None
    }
}

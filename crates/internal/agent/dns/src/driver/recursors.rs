//! The servers in `recursors`, tried in turn.
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use proconsul_types::internal::metric;
use tokio::time::timeout;

use super::{
    answerer::with_short_ids,
    liveness::{WarningLimit, next_recursor},
    recursor::Recursor,
};
use crate::{ExternalRecord, ListenerSettings, Question, RecursorReply, RecursorStrategy, Request, Transport};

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
        let ask = async |transport| {
            let asking = self.ask(settings, transport, &query, &question);
            if self.over(transport).all(|recursor| recursor.is_silent()) {
                timeout(SILENT_RESOLVE_TIMEOUT, asking).await.unwrap_or_default()
            } else {
                asking.await
            }
        };
        let mut reply = ask(Transport::Udp).await;
        // A truncated response is asked for again over TCP (RFC 2181, section 9). If that fails, its records are better than none.
        if reply.as_ref().is_some_and(RecursorReply::is_truncated) {
            reply = Box::pin(ask(Transport::Tcp)).await.or(reply);
        }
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
            fastrand::shuffle(&mut recursors);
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

#[cfg(test)]
mod tests {
    use hickory_proto::{
        op::{Message, MessageType},
        rr::{RData, Record, rdata::A},
    };
    use tokio::{
        io::AsyncWriteExt,
        net::{TcpListener, UdpSocket},
    };

    use super::*;
    use crate::driver::exchange::{framed, read_frame};

    fn response(query: &[u8], addresses: u8, is_truncated: bool) -> Vec<u8> {
        let mut message = Message::from_vec(query).unwrap();
        let name = message.queries[0].name.clone();
        let records = (0..addresses).map(|last| Record::from_rdata(name.clone(), 60, RData::A(A::new(10, 0, 0, last))));
        (message.metadata.message_type, message.metadata.truncation) = (MessageType::Response, is_truncated);
        message.add_answers(records).to_vec().unwrap()
    }

    #[tokio::test]
    async fn a_truncated_response_is_asked_for_again_over_tcp() {
        let (udp, tcp) = loop {
            let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
            if let Ok(udp) = UdpSocket::bind(tcp.local_addr().unwrap()).await {
                break (udp, tcp);
            }
        };
        let recursors = Recursors::default().reconfigured(&[udp.local_addr().unwrap().to_string()]);
        let settings = ListenerSettings { recursor_timeout: Duration::from_secs(600), ..ListenerSettings::default() };
        tokio::spawn(async move {
            for is_tcp_served in [true, false] {
                let mut query = [0; 512];
                let (length, client) = udp.recv_from(&mut query).await.unwrap();
                udp.send_to(&response(&query[..length], 1, true), client).await.unwrap();
                let (mut stream, _) = tcp.accept().await.unwrap();
                let query = read_frame(&mut stream).await.unwrap();
                if is_tcp_served {
                    stream.write_all(&framed(&response(&query, 32, false)).unwrap()).await.unwrap();
                }
            }
        });
        assert_eq!(recursors.resolve(&settings, "pool.test.").await.len(), 32);
        assert_eq!(recursors.resolve(&settings, "pool.test.").await.len(), 1);
    }
}

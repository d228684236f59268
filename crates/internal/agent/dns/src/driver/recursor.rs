//! Queries one recursor over one transport. It limits the queries in flight, and sends the probes that its [`Liveness`] asks for.
use std::{
    io,
    net::SocketAddr,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use futures_util::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use parking_lot::Mutex;
use proconsul_types::internal::metric;
use tokio::{
    net::lookup_host,
    task::AbortHandle,
    time::{sleep, timeout},
};

use super::{
    exchange::{exchange, exchange_with_any, random},
    liveness::{Liveness, WarningLimit},
    shares::Destination,
    waiting::{Waiter, WaitingSlots, waits_for},
};
use crate::{Question, RecursorReply, Transport};

/// Queries that wait for one recursor over one transport; each has a socket. Beyond it, a query for the slowest name goes on to the
/// next recursor, or gets SERVFAIL after the last.
pub(crate) const RECURSIONS_MAX: usize = 512;

/// Shortest time between two rounds of probes to a silent recursor.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// A query is overdue after its time limit divided by this number.
const OVERDUE_DIVISOR: u32 = 4;

/// Addresses of a recursor's host name that are tried.
const ADDRESSES_MAX: usize = 8;

type HostLookup = Shared<BoxFuture<'static, Result<Vec<SocketAddr>, Arc<io::Error>>>>;

pub(super) struct Recursor {
    /// `host:port`, as configured.
    pub(super) address: Arc<str>,
    pub(super) transport: Transport,
    slots: WaitingSlots,
    liveness: Mutex<Liveness>,
    /// A name for which the recursor was skipped. It is probed too, as a recursor may ignore queries for the root.
    skipped_name: Mutex<Option<String>>,
    prober: Mutex<Option<AbortHandle>>,
    host_lookup: Mutex<Option<HostLookup>>,
    /// The address of its host name that responded last, which is asked first.
    responsive_address: Mutex<Option<SocketAddr>>,
    failure_warnings: Mutex<WarningLimit>,
}

impl Recursor {
    pub(super) fn new(address: &str, transport: Transport) -> Arc<Self> {
        Arc::new(Self {
            address: address.into(),
            transport,
            slots: WaitingSlots::new(RECURSIONS_MAX, RECURSIONS_MAX),
            liveness: Mutex::default(),
            skipped_name: Mutex::default(),
            prober: Mutex::default(),
            host_lookup: Mutex::default(),
            responsive_address: Mutex::default(),
            failure_warnings: Mutex::default(),
        })
    }

    pub(super) fn is_silent(&self) -> bool {
        self.liveness.lock().is_silent()
    }

    /// Records that a query has passed over this recursor.
    pub(super) fn skip(&self, question: &Question) {
        metrics::counter!(metric::DNS_RECURSOR_SKIPPED.name).increment(1);
        *self.skipped_name.lock() = Some(question.name.clone());
    }

    /// Sends a client's query, and waits up to `limit` for a response with any code.
    pub(super) async fn ask(
        self: &Arc<Self>,
        query: &[u8],
        question: &Question,
        limit: Duration,
    ) -> io::Result<RecursorReply> {
        let name = question.name.to_ascii_lowercase().into();
        let destination = Destination::Recursor { address: Arc::clone(&self.address), name };
        waits_for(destination.clone());
        let asking = Box::pin(self.exchange_and_judge(query, question, limit));
        Waiter::new(destination).wait(&self.slots, None, asking).await.unwrap_or_else(|| {
            metrics::counter!(metric::DNS_REJECTED.name, "limit" => "recursions").increment(1);
            Err(io::Error::other("too many queries wait for it"))
        })
    }

    async fn exchange_and_judge(
        self: &Arc<Self>,
        query: &[u8],
        question: &Question,
        limit: Duration,
    ) -> io::Result<RecursorReply> {
        let sent = Instant::now();
        let mut response = std::pin::pin!(self.exchange(query, question));
        let overdue = limit / OVERDUE_DIVISOR;
        if let Ok(response) = timeout(overdue, &mut response).await {
            return response;
        }
        if self.liveness.lock().on_overdue(sent, Instant::now()) {
            // A task, because under load every query may lose its slot before it times out.
            tokio::spawn(Arc::clone(self).judge(sent, limit));
        }
        timeout(limit - overdue, response).await.inspect_err(|_| self.on_timeout(sent, limit))?
    }

    /// Probes for the remaining time of an overdue query.
    async fn judge(self: Arc<Self>, sent: Instant, limit: Duration) {
        let remaining = limit - limit / OVERDUE_DIVISOR;
        tokio::join!(self.probe(RecursorReply::root_query(), remaining), sleep(remaining));
        self.on_timeout(sent, limit);
    }

    fn on_timeout(self: &Arc<Self>, sent: Instant, limit: Duration) {
        if self.liveness.lock().on_timeout(sent) {
            let prober = tokio::spawn(Self::probe_while_silent(Arc::downgrade(self), limit));
            if let Some(earlier) = self.prober.lock().replace(prober.abort_handle()) {
                earlier.abort();
            }
        }
    }

    /// Runs until the recursor responds, or is no longer configured.
    async fn probe_while_silent(recursor: Weak<Self>, limit: Duration) {
        while let Some(recursor) = recursor.upgrade().filter(|recursor| recursor.is_silent()) {
            if recursor.liveness.lock().poll_warning(Instant::now()) {
                tracing::warn!(
                    recursor = &*recursor.address,
                    transport = ?recursor.transport,
                    "the recursor is silent, and is skipped while another one responds; check it, or remove it from recursors"
                );
            }
            let skipped = recursor.skipped_name.lock().take().and_then(|name| RecursorReply::address_query(&name));
            tokio::join!(
                recursor.probe(RecursorReply::root_query(), limit),
                recursor.probe(skipped, limit),
                sleep(PROBE_INTERVAL)
            );
        }
    }

    async fn probe(&self, probe: Option<(Vec<u8>, Question)>, limit: Duration) {
        if let Some((query, question)) = probe {
            let _a_response_is_recorded = timeout(limit, self.exchange(&query, &question)).await;
        }
    }

    /// Sends a query with a random id, and records that the recursor has responded.
    async fn exchange(&self, query: &[u8], question: &Question) -> io::Result<RecursorReply> {
        let id = random() as u16;
        let query = [&id.to_be_bytes(), query.get(2..).unwrap_or_default()].concat();
        let read = |message: &[u8]| RecursorReply::read(message, id, question);
        let reply = match self.address.parse() {
            Ok(address) => exchange(address, self.transport, &query, read).await,
            Err(_) => Box::pin(self.exchange_by_name(&query, read)).await,
        };
        let reply = reply.inspect_err(|error| self.report_failure(error))?;
        if self.liveness.lock().on_response(Instant::now()) {
            tracing::info!(recursor = &*self.address, transport = ?self.transport, "the recursor responds again");
        }
        Ok(reply)
    }

    fn report_failure(&self, error: &io::Error) {
        if self.failure_warnings.lock().admit(Instant::now()) {
            tracing::warn!(
                recursor = &*self.address,
                transport = ?self.transport,
                %error,
                "a query to the recursor failed; check it, or remove it from recursors"
            );
        }
    }

    async fn exchange_by_name(
        &self,
        query: &[u8],
        read: impl Fn(&[u8]) -> Option<RecursorReply> + Copy,
    ) -> io::Result<RecursorReply> {
        let mut addresses = self.look_up_host().await?;
        let responsive = *self.responsive_address.lock();
        if let Some(at) = addresses.iter().position(|address| Some(*address) == responsive) {
            addresses.rotate_left(at);
        }
        let (address, reply) = exchange_with_any(addresses, self.transport, query, read).await?;
        *self.responsive_address.lock() = Some(address);
        Ok(reply)
    }

    /// Concurrent queries share one lookup of a host name. A lookup cannot be cancelled, and holds a thread of the runtime's blocking
    /// pool, so one for each query would let a silent system resolver use up that pool.
    async fn look_up_host(&self) -> io::Result<Vec<SocketAddr>> {
        let host = Arc::clone(&self.address);
        let start = async move { Ok(lookup_host(&*host).await?.take(ADDRESSES_MAX).collect()) };
        let lookup = {
            let mut current = self.host_lookup.lock();
            current.take_if(|lookup| lookup.peek().is_some());
            current.get_or_insert_with(|| start.boxed().shared()).clone()
        };
        lookup.await.map_err(io::Error::other)
    }
}

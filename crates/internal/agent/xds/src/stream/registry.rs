//! The open streams of a process, their limit, and the streams that it closed recently.
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use metrics::Gauge;
use parking_lot::Mutex;
use proconsul_admin::view::{ProxiesView, ProxyView};
use proconsul_types::internal::metric;
use tonic::{Code, Status};

use super::{
    Load, LoadSource, ResourceType,
    capacity::Refusals,
    record::{Identity, Record, version_text},
};

/// Closed streams that `proconsul proxies` reports. Of each proxy only the latest is kept.
pub const CLOSED_STREAMS_KEPT: usize = 64;

/// Warnings about NACKs and closed streams in a minute. Further ones are logged at debug level.
const WARNINGS_A_MINUTE_MAX: u32 = 60;

pub(super) struct Streams {
    /// `None`: streams are not limited.
    load: Option<LoadSource>,
    state: Mutex<State>,
    open_gauge: Gauge,
    without_token_gauge: Gauge,
}

#[derive(Default)]
struct State {
    last_number: u64,
    open: BTreeMap<u64, Arc<Record>>,
    /// The open streams that count against the limit, and may be drained.
    counted: BTreeSet<u64>,
    refusals: Refusals,
    /// The latest first.
    closed: VecDeque<ProxyView>,
    /// Start of the current minute, and the warnings in it.
    warnings: Option<(Instant, u32)>,
}

impl State {
    fn may_warn(&mut self) -> bool {
        let current = self.warnings.filter(|(since, _)| since.elapsed() < Duration::from_secs(60));
        let (since, count) = current.unwrap_or_else(|| (Instant::now(), 0));
        self.warnings = Some((since, count.saturating_add(1)));
        count < WARNINGS_A_MINUTE_MAX
    }
}

impl Streams {
    pub(super) fn new(load: Option<LoadSource>) -> Self {
        Self {
            load,
            state: Mutex::default(),
            open_gauge: metrics::gauge!(metric::XDS_SERVER_STREAMS.name, "version" => "v3"),
            without_token_gauge: metrics::gauge!(metric::XDS_SERVER_STREAMS_UNAUTHENTICATED.name),
        }
    }

    fn load(&self) -> Load {
        self.load.as_ref().map(|load| load()).unwrap_or_default()
    }

    /// Lists a new stream until [`remove`](Self::remove) is called.
    pub(super) fn open(&self, peer: SocketAddr, has_no_token: bool) -> Arc<Record> {
        self.open_gauge.increment(1);
        self.without_token_gauge.increment(u8::from(has_no_token));
        let mut state = self.state.lock();
        state.last_number += 1;
        let record = Arc::new(Record::new(state.last_number, peer, has_no_token));
        state.open.insert(record.number, Arc::clone(&record));
        record
    }

    pub(super) fn remove(&self, record: &Record) {
        self.open_gauge.decrement(1);
        self.without_token_gauge.decrement(u8::from(record.has_no_token));
        let mut state = self.state.lock();
        state.open.remove(&record.number);
        state.counted.remove(&record.number);
    }

    pub(super) fn get(&self, number: u64) -> Option<Arc<Record>> {
        self.state.lock().open.get(&number).cloned()
    }

    /// Decides whether the stream of a proxy in the catalog may stay.
    pub(super) fn admit(&self, number: u64, node: &str, id: &str) -> bool {
        let limit = self.load().limit();
        let mut state = self.state.lock();
        if limit.is_none_or(|limit| (state.counted.len() as u64) < limit) {
            state.counted.insert(number);
            return true;
        }
        // A stranded proxy is not counted, because it would be drained again, or another proxy in its place.
        let is_stranded = state.refusals.is_stranded(node, id, Instant::now());
        if is_stranded {
            tracing::info!(
                ?id,
                ?node,
                "accepted a proxy above the limit of xDS streams, as no other server has taken it"
            );
        } else {
            metrics::counter!(metric::XDS_SERVER_STREAM_REFUSED.name).increment(1);
        }
        is_stranded
    }

    /// Closes a stream that is picked at random, if there are more than the limit. Returns the time until the next call.
    pub(super) fn drain_one(&self) -> Duration {
        let load = self.load();
        metrics::gauge!(metric::XDS_SERVER_IDEAL_STREAMS_MAX.name).set(load.limit().unwrap_or(0) as f64);
        let mut state = self.state.lock();
        state.refusals.expire(Instant::now());
        let count = state.counted.len();
        if load.limit().is_some_and(|limit| count as u64 > limit)
            && let Some(&number) = state.counted.iter().nth(fastrand::usize(..count))
        {
            state.counted.remove(&number);
            state.open.get(&number).inspect(|record| record.drained.notify_one());
            metrics::counter!(metric::XDS_SERVER_STREAM_DRAINED.name).increment(1);
        }
        load.drain_interval()
    }

    /// Closes every stream that another server can take, and returns their number.
    pub(super) fn drain_all(&self) -> usize {
        let mut state = self.state.lock();
        let drained = std::mem::take(&mut state.counted);
        drained.iter().filter_map(|number| state.open.get(number)).for_each(|record| record.drained.notify_one());
        metrics::counter!(metric::XDS_SERVER_STREAM_DRAINED.name).increment(drained.len() as u64);
        drained.len()
    }

    pub(super) fn report_nack(&self, record: &Record, kind: ResourceType, reason: String) {
        metrics::counter!(metric::XDS_SERVER_NACK.name, "type" => kind.as_str()).increment(1);
        let Identity { id, node, .. } = record.identity.get().cloned().unwrap_or_default();
        let (resource_type, may_warn) = (kind.as_str(), self.state.lock().may_warn());
        if may_warn {
            tracing::warn!(?id, ?node, resource_type, ?reason, "a proxy has rejected its configuration");
        } else {
            tracing::debug!(?id, ?node, resource_type, ?reason, "a proxy has rejected its configuration");
        }
        record.facts.lock().last_nack = Some((Instant::now(), kind, reason));
    }

    /// Logs and keeps the status with which a stream is closed.
    pub(super) fn report_closed(&self, record: &Record, status: &Status) {
        let Identity { id, node, envoy_version } = record.identity.get().cloned().unwrap_or_default();
        let cause = format!("{:?}: {}", status.code(), status.message());
        // A status with a source is the failure of the connection, and not a decision of this node.
        if status.code() == Code::Cancelled || std::error::Error::source(status).is_some() {
            return tracing::debug!(?id, ?node, peer = %record.peer, ?cause, "lost an xDS stream");
        }
        let mut state = self.state.lock();
        let earlier = state.closed.iter().position(|closed| closed.id == id && closed.node == node);
        let is_repeated = earlier.and_then(|at| state.closed.remove(at)).is_some_and(|closed| closed.cause == cause);
        if !is_repeated && status.code() != Code::ResourceExhausted && state.may_warn() {
            tracing::warn!(?id, ?node, peer = %record.peer, ?cause, "closed an xDS stream");
        } else {
            tracing::debug!(?id, ?node, peer = %record.peer, ?cause, "closed an xDS stream");
        }
        let mut view = ProxyView::default();
        (view.stream, view.id, view.node, view.peer) = (record.number, id, node, record.peer.to_string());
        (view.envoy_version, view.state, view.cause) = (envoy_version.map(version_text), "closed".to_owned(), cause);
        // The admin listener shows the stream only to tokens that may read this service.
        view.service = record.probe.get().map(|probe| probe.service().to_string()).unwrap_or_default();
        state.closed.push_front(view);
        state.closed.truncate(CLOSED_STREAMS_KEPT);
    }

    /// Describes all streams. It may block.
    pub(super) fn view(&self) -> ProxiesView {
        let mut view = ProxiesView::default();
        let open: Vec<_> = {
            let state = self.state.lock();
            (view.closed, view.counted) = (state.closed.iter().cloned().collect(), state.counted.len() as u64);
            state.open.values().cloned().collect()
        };
        (view.open, view.limit) = (open.iter().map(|record| record.view()).collect(), self.load().limit());
        view
    }
}

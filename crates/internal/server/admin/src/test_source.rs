//! Source for the tests of snapshots.
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use crate::{
    LATEST_SHOWN_MAX, Source,
    view::{ClosedView, ConnView, Health, MemberView, MethodView, RouteView, ServerView, SlowView, StreamView},
};

/// A source with these connections and members. It counts its snapshots, which have the count as `up_ms`.
#[derive(Default)]
pub(crate) struct TestSource {
    pub(crate) times: AtomicU64,
    pub(crate) conns: Vec<ConnView>,
    /// Members of the LAN pool; `None`: there is no such pool.
    pub(crate) lan: Option<Vec<MemberView>>,
    /// Members of the WAN pool; `None`: there is no such pool.
    pub(crate) wan: Option<Vec<MemberView>>,
}

impl Source for TestSource {
    async fn conns(&self, _: usize) -> Vec<ConnView> {
        self.times.fetch_add(1, SeqCst);
        self.conns.clone()
    }
    fn conns_total(&self) -> u64 {
        0
    }
    async fn streams(&self, _: usize) -> Vec<StreamView> {
        Vec::new()
    }
    async fn slow(&self) -> Vec<SlowView> {
        Vec::new()
    }
    async fn closed(&self) -> Vec<ClosedView> {
        let line = |at: u64| ClosedView { ordinary: !at.is_multiple_of(5), ago_ms: at, ..ClosedView::default() };
        (0..10 * LATEST_SHOWN_MAX as u64).map(line).collect()
    }
    async fn routes(&self) -> Vec<RouteView> {
        Vec::new()
    }
    async fn methods(&self) -> Vec<MethodView> {
        Vec::new()
    }
    async fn kill(&self, _: u64) -> bool {
        false
    }
    async fn members(&self, wan: bool) -> Result<Vec<MemberView>, String> {
        let pool = if wan { &self.wan } else { &self.lan };
        pool.clone().ok_or_else(|| "no pool".to_owned())
    }
    fn metrics_text(&self) -> String {
        String::new()
    }
    fn healthy(&self) -> Health {
        Health::default()
    }
    fn server(&self) -> ServerView {
        ServerView { datacenter: "dc1".into(), up_ms: self.times.load(SeqCst), ..ServerView::default() }
    }
}

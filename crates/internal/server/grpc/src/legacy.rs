//! Superseded items. The product does not use them.
#![allow(deprecated, reason = "these items name each other")]
use std::{sync::Arc, time::Duration};

use http::Request;
use proconsul_services::Consensus;
use proconsul_types::GrpcListener;
use tonic::{Status, body::Body, codegen::BoxFuture};

use crate::{CallKind, Cluster, Forwarded, Handler, LeaderForwarding};

/// Connections to the leader's server port.
#[deprecated = "implement `LeaderForwarding`"]
pub trait LeaderChannel: Send + Sync + 'static {
    /// Connects to a surface of the leader, unless it is connected. The handler answers as the leader does.
    ///
    /// # Errors
    /// No other server is known to lead, or it cannot be reached.
    fn connect(&self, surface: GrpcListener) -> BoxFuture<Box<dyn Handler>, Status>;
}

impl Cluster {
    /// As [`with_forwarding`](Self::with_forwarding). A call connects once, so any wait for a leader is up to `channel`.
    #[deprecated = "use `Cluster::with_forwarding`"]
    pub fn new(consensus: Arc<dyn Consensus>, channel: Arc<dyn LeaderChannel>, hold: Duration) -> Self {
        Self::with_forwarding(consensus, Arc::new(OneAttempt(channel)), hold)
    }
}

struct OneAttempt(Arc<dyn LeaderChannel>);

impl LeaderForwarding for OneAttempt {
    fn forward(
        &self,
        surface: GrpcListener,
        _: CallKind,
        request: Request<Body>,
    ) -> futures_util::future::BoxFuture<'_, Forwarded> {
        Box::pin(async move {
            let Ok(response) = match self.0.connect(surface).await {
                Ok(leader) => leader.call(request).await,
                Err(status) => Ok(status.into_http()),
            };
            Forwarded::Response(response)
        })
    }
}

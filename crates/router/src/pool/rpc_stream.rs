//! A stream of a pooled session that outlives the attempt which opened it.
use std::{
    fmt, io,
    ops::{Deref, DerefMut},
    sync::Arc,
};

use proconsul_yamux::Stream;

use super::table::Pooled;
use crate::{Cause, liveness::InFlight};

/// A yamux stream for one long call. Its session stays open, and its server watched, until it is dropped.
pub struct RpcStream {
    stream: Stream,
    _in_flight: InFlight,
    _session: Arc<Pooled>,
}

impl RpcStream {
    pub(crate) async fn open(pooled: Arc<Pooled>) -> Result<Self, Cause> {
        let unsupported = || Cause::Stream(Arc::new(io::ErrorKind::Unsupported.into()));
        let session = pooled.session.as_rpc_session().ok_or_else(unsupported)?;
        let in_flight = session.liveness().begin();
        let stream = session.open().await?;
        Ok(Self { stream, _in_flight: in_flight, _session: pooled })
    }
}

impl Deref for RpcStream {
    type Target = Stream;

    fn deref(&self) -> &Stream {
        &self.stream
    }
}

impl DerefMut for RpcStream {
    fn deref_mut(&mut self) -> &mut Stream {
        &mut self.stream
    }
}

impl fmt::Debug for RpcStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RpcStream").field("id", &self.stream.id()).finish_non_exhaustive()
    }
}

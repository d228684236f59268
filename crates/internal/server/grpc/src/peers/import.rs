//! Applies the resources that a peer sends. Each peer has at most one log entry in flight.
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use proconsul_peering::{Import, Importer, Kind, Receipt, Refusal};
use proconsul_proto::{pbpeering::Peering, pbpeerstream::replication_message::Response};
use proconsul_state::Outcome;
use tokio::{sync::mpsc, task::spawn_blocking, time::sleep};
use tonic::Status;

use super::{End, Link, Peers, now, stream::CPU_SHARE};
use crate::{append::append, options};

/// Time of an entry beyond which its peer is charged twice, so that costly entries leave the store to others half of the time.
const SLOW_ENTRY: Duration = Duration::from_millis(10);

/// Further looks of a secondary datacenter at a trust bundle that it would refuse, and the pause before each.
const BUNDLE_RETRIES_MAX: usize = 20;
const BUNDLE_RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Outcome of a resource, as a session answers it.
type Verdict = Result<Option<Arc<[String]>>, Refusal>;

/// Answer to a resource, or the end of the stream.
pub(super) type Imported = Result<(Receipt, Verdict), End>;

/// Importing half of a stream. It is never dropped within an entry, so that a clean-up after it misses nothing.
pub(super) struct Imports<'a> {
    pub(super) peers: &'a Peers,
    pub(super) link: &'a Link,
    pub(super) peering: &'a Peering,
    pub(super) importer: Arc<Mutex<Importer>>,
    pub(super) done: mpsc::Sender<Imported>,
}

impl Imports<'_> {
    /// Imports resources until the other half ends.
    pub(super) async fn run(self, mut resources: mpsc::Receiver<(Response, Receipt)>) {
        while let Some((response, receipt)) = resources.recv().await {
            let verdict = self.import(Arc::new(response)).await;
            let _stream_ended = self.done.send(verdict.map(|verdict| (receipt, verdict))).await;
        }
    }

    /// An entry that the store refuses does not hold back the others. A failure of the log ends the stream, as Consul sends no refused
    /// resource again.
    async fn import(&self, response: Arc<Response>) -> Result<Verdict, End> {
        let Import { entries, names, .. } = match self.plan_with_roots(&response).await? {
            Ok(import) => import,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let mut verdict = Ok(names);
        for entry in entries {
            tokio::select! {
                biased;
                () = self.done.closed() => break,
                () = self.link.paced() => self.link.budget.lock().charge_step(0, now().instant),
            }
            let began = Instant::now();
            let outcome = append(&self.peers.services.context, entry).await;
            self.link.budget.lock().charge(began.elapsed().saturating_sub(SLOW_ENTRY) * 2, now().instant);
            if let Outcome::Error(cause) = outcome.map_err(|fault| Status::unavailable(options::text(&fault)))? {
                verdict = Err(Refusal::of_content(&response, cause));
            }
        }
        Ok(verdict)
    }

    /// Plans an import. A peer that is federated with this datacenter may send a new root before it is replicated here.
    async fn plan_with_roots(&self, response: &Arc<Response>) -> Result<Result<Import, Refusal>, End> {
        let may_lag = !self.peers.services.is_primary() && response.resource_url == Kind::TrustBundle.url();
        let mut retries = if may_lag { BUNDLE_RETRIES_MAX } else { 0 };
        loop {
            match self.plan(Arc::clone(response)).await? {
                Err(_) if retries > 0 && !self.done.is_closed() => sleep(BUNDLE_RETRY_PAUSE).await,
                planned => return Ok(planned),
            }
            retries -= 1;
        }
    }

    async fn plan(&self, response: Arc<Response>) -> Result<Result<Import, Refusal>, End> {
        let peering = self.peers.active(self.peering).ok_or(End::Deleted)?;
        let (importer, snapshot) = (Arc::clone(&self.importer), self.peers.services.context.store.snapshot());
        let plan = move || {
            let began = Instant::now();
            (importer.lock().plan(&snapshot, &peering, &response), began.elapsed())
        };
        let (planned, took) = spawn_blocking(plan).await.map_err(|_| Status::internal("an import has failed"))?;
        self.link.budget.lock().charge(took * CPU_SHARE, now().instant);
        Ok(planned)
    }
}

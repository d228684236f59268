//! Buffer of coordinate updates.
//!
//! Nodes report their coordinates all the time, and a lost report does little harm. So reports are buffered, the latest of each
//! node counts, and a few log entries write them all.
use std::{collections::HashMap, mem, sync::Arc, time::Duration};

use parking_lot::Mutex;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{Entry, Outcome};
use proconsul_structs::coordinate::{Coordinate, Point};
use tokio::time::{MissedTickBehavior, interval};

use crate::Log;

/// Interval between writes of the buffer.
pub(crate) const COORDINATE_UPDATE_PERIOD: Duration = Duration::from_secs(5);
/// Number of coordinates in one log entry, at most.
pub(crate) const COORDINATE_BATCH_SIZE: usize = 128;
/// Number of log entries in one period, at most. Updates beyond that are discarded.
pub(crate) const COORDINATE_BATCHES_MAX: usize = 5;
/// Total length of buffered node and segment names in bytes, at most. Names that agents use need a hundredth of it.
pub(crate) const PENDING_NAME_BYTES_MAX: usize = 1 << 20;

/// Coordinate updates since the last write. Holds at most as many as one period may write.
#[derive(Debug, Default)]
pub struct CoordinateUpdates {
    pending: Mutex<Pending>,
}

#[derive(Debug, Default)]
struct Pending {
    /// Latest coordinates, by node and segment.
    points: HashMap<(GoStr, GoStr), Point>,
    name_bytes: usize,
    discarded: u64,
}

impl CoordinateUpdates {
    /// Records a node's coordinate, in place of an earlier one that is not written yet.
    pub(crate) fn note(&self, node: &GoStr, segment: &GoStr, point: Point) {
        let mut pending = self.pending.lock();
        // Copies the names: a slice would keep the whole buffer of the request in memory.
        let own = |name: &GoStr| GoStr::from(name.as_bytes());
        let key = (own(node), own(segment));
        if let Some(known) = pending.points.get_mut(&key) {
            *known = point;
            return;
        }
        let name_bytes = pending.name_bytes + node.len() + segment.len();
        if pending.points.len() >= COORDINATE_BATCH_SIZE * COORDINATE_BATCHES_MAX || name_bytes > PENDING_NAME_BYTES_MAX
        {
            pending.discarded += 1;
            return;
        }
        pending.name_bytes = name_bytes;
        pending.points.insert(key, point);
    }

    /// Writes the buffer once a period, until the future is dropped.
    pub async fn run(self: Arc<Self>, log: Arc<dyn Log>) {
        let mut ticks = interval(COORDINATE_UPDATE_PERIOD);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            if let Err(fault) = self.flush(&*log).await {
                tracing::warn!(%fault, "failed to write coordinates; nodes will send them again");
            }
        }
    }

    async fn flush(&self, log: &dyn Log) -> Result<(), Fault> {
        let Pending { points, discarded, .. } = mem::take(&mut *self.pending.lock());
        if discarded > 0 {
            tracing::warn!(discarded, "more coordinates came than are written; discarded the rest");
        }
        let mut coordinates: Vec<Coordinate> = points
            .into_iter()
            .map(|((node, segment), point)| Coordinate { node, segment, coord: Some(point), ..Coordinate::default() })
            .collect();
        // Sorted, since the order of a hash map changes from run to run.
        coordinates.sort_by(|one, other| (&one.node, &one.segment).cmp(&(&other.node, &other.segment)));
        for batch in coordinates.chunks(COORDINATE_BATCH_SIZE) {
            let outcome = log.append(Entry::Coordinates(Box::new(Some(batch.to_vec())))).outcome().await;
            if let Outcome::Error(cause) = outcome? {
                return Err(cause.into());
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;

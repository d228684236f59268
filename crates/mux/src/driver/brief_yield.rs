//! A yield that a blocked worker thread cannot prolong.
use std::time::Duration;

use tokio::{task::yield_now, time::timeout};

/// Time after which any worker resumes a task that has yielded.
const YIELD_TIME_MAX: Duration = Duration::from_millis(10);

/// Lets the other ready tasks run.
///
/// tokio keeps the waker of a task that yields on the task's worker, where no other worker can steal it. If that worker
/// next runs a handler that blocks, the task waits beside idle workers. A timer can be fired by any worker.
pub(super) async fn yield_briefly() {
    // The timer is boxed, so that it does not enlarge the future of every connection.
    let _either_resumes = Box::pin(timeout(YIELD_TIME_MAX, yield_now())).await;
}

//! Yields to other tasks, and resumes promptly even if one of them blocks the worker thread.
use std::time::Duration;

use tokio::{task::yield_now, time::timeout};

/// Time after which a timer wakes the yielding task, if its own worker thread has not resumed it.
const YIELD_TIME_MAX: Duration = Duration::from_millis(10);

/// Lets the other ready tasks run.
///
/// tokio stores the waker of a yielding task on the current worker, where no other worker can steal it. If that worker next runs a
/// handler that blocks, the task is stuck even though other workers are idle. Any worker can fire a timer, so the timeout bounds that
/// delay.
pub(super) async fn yield_briefly() {
    // The result is ignored, because it does not matter whether the yield or the timer resumes the task.
    // The timer is boxed, so that it does not enlarge the future of every connection.
    let _ = Box::pin(timeout(YIELD_TIME_MAX, yield_now())).await;
}

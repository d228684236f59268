//! Runs connection attempts to several addresses in order, but starts the next one early when one is slow. An unresponsive address thus
//! does not hold up the addresses after it.
use std::time::Duration;

use futures_util::{StreamExt, stream::FuturesUnordered};
use tokio::time::sleep;

/// If a connection attempt has not finished after this time, the next address is tried in parallel. Together with the timeout of an
/// attempt, this limits the attempts in flight.
const NEXT_ATTEMPT_DELAY: Duration = Duration::from_millis(500);

/// Returns the results in the order in which the attempts finish. A result for which `is_last` holds cancels the other attempts.
pub(super) async fn staggered<F: Future>(attempts: Vec<F>, is_last: fn(&F::Output) -> bool) -> Vec<F::Output> {
    let mut waiting = attempts.into_iter();
    let mut in_flight = FuturesUnordered::new();
    let mut results = Vec::new();
    while !results.last().is_some_and(is_last) {
        in_flight.extend(waiting.next());
        tokio::select! {
            result = in_flight.next() => match result {
                Some(result) => results.push(result),
                None => break,
            },
            () = sleep(NEXT_ATTEMPT_DELAY), if waiting.len() > 0 => {}
        }
    }
    results
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn quick_attempts_keep_their_order_and_overtake_a_slow_attempt() {
        let attempt = |millis| async move {
            sleep(Duration::from_millis(millis)).await;
            millis
        };
        let attempts = || Vec::from([10_000, 20, 10].map(attempt));
        assert_eq!(staggered(attempts(), |_| false).await, [20, 10, 10_000]);
        assert_eq!(staggered(attempts(), |_| true).await, [20]);
    }
}

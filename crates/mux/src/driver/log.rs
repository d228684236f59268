//! Limits repeated log lines to one a minute.
use std::{
    collections::HashMap,
    hash::Hash,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// Maximum number of keys (kinds of log line) that the log rate limiter tracks. When a new key would exceed it, all keys and their counts
/// are cleared.
const REMEMBERED_MAX: usize = 1024;

/// A rate limiter for log lines. For each key, it allows at most one line a minute, and counts the lines that it suppresses.
#[derive(Debug)]
pub struct Quiet<K> {
    seen: Mutex<HashMap<K, (Instant, u64)>>,
    every: Duration,
}

impl<K> Default for Quiet<K> {
    fn default() -> Self {
        Self { seen: Mutex::new(HashMap::new()), every: Duration::from_secs(60) }
    }
}

impl<K: Hash + Eq> Quiet<K> {
    /// Returns `None` if this event should be suppressed. Otherwise returns how many events with this key were suppressed since the
    /// last one that was logged.
    pub fn pass(&self, key: K, now: Instant) -> Option<u64> {
        let mut seen = self.seen.lock();
        if seen.len() >= REMEMBERED_MAX && !seen.contains_key(&key) {
            seen.clear();
        }
        match seen.get_mut(&key) {
            None => {
                seen.insert(key, (now, 0));
                Some(0)
            }
            Some((last, held)) if now.duration_since(*last) >= self.every => {
                *last = now;
                Some(std::mem::take(held))
            }
            Some((_, held)) => {
                *held += 1;
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_passes_then_one_a_minute_with_a_count() {
        let quiet = Quiet::default();
        let start = Instant::now();
        assert_eq!(quiet.pass("a", start), Some(0));
        assert_eq!(quiet.pass("a", start + Duration::from_secs(1)), None);
        assert_eq!(quiet.pass("a", start + Duration::from_secs(59)), None);
        assert_eq!(quiet.pass("b", start), Some(0));
        assert_eq!(quiet.pass("a", start + Duration::from_secs(60)), Some(2));
    }

    #[test]
    fn the_number_of_keys_is_bounded() {
        let quiet = Quiet::default();
        let now = Instant::now();
        for key in 0..10 * REMEMBERED_MAX {
            quiet.pass(key, now);
        }
        assert!(quiet.seen.lock().len() <= REMEMBERED_MAX);
    }
}

//! Threads and memory of this process, from Linux's `/proc`. On other systems there are none.
use std::{collections::BTreeMap, fs};

use tokio::task::spawn_blocking;

/// Unit of the times in `/proc`: Linux's `USER_HZ` is 100.
const TICK_NANOS: u64 = 10_000_000;

/// Name and CPU ticks of each thread, by its id.
#[derive(Default)]
pub(super) struct Threads(BTreeMap<u64, (String, u64)>);

impl Threads {
    pub(super) async fn read() -> Self {
        let read = || {
            let threads = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
            Self(threads.filter_map(|it| parse_stat(&fs::read_to_string(it.path().join("stat")).ok()?)).collect())
        };
        spawn_blocking(read).await.unwrap_or_default()
    }

    /// Counts the threads of each name.
    pub(super) fn counts(&self) -> BTreeMap<String, u64> {
        self.sum_by_name(|_, _| 1)
    }

    /// Adds up the CPU time that the threads of each name have used since `before`. A thread that has ended meanwhile is missing.
    pub(super) fn nanoseconds_since(&self, before: &Self) -> BTreeMap<String, u64> {
        self.sum_by_name(|id, ticks| ticks.saturating_sub(before.0.get(&id).map_or(0, |thread| thread.1)) * TICK_NANOS)
    }

    fn sum_by_name(&self, value: impl Fn(u64, u64) -> u64) -> BTreeMap<String, u64> {
        let mut sums = BTreeMap::new();
        for (id, (name, ticks)) in &self.0 {
            *sums.entry(name.clone()).or_default() += value(*id, *ticks);
        }
        sums
    }
}

/// Parses `ID (NAME) STATE …`, whose fields 14 and 15 are the ticks in user and system mode.
fn parse_stat(stat: &str) -> Option<(u64, (String, u64))> {
    let (id, rest) = stat.split_once(" (")?;
    let (name, fields) = rest.rsplit_once(") ")?;
    let ticks = fields.split(' ').skip(11).take(2).filter_map(|ticks| ticks.parse::<u64>().ok()).sum();
    Some((id.parse().ok()?, (name.to_owned(), ticks)))
}

/// Returns the bytes of resident memory by kind.
pub(super) async fn memory() -> BTreeMap<String, u64> {
    let status =
        spawn_blocking(|| fs::read_to_string("/proc/self/status").unwrap_or_default()).await.unwrap_or_default();
    let bytes = |key: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(key))?;
        Some(line.split_whitespace().next()?.parse::<u64>().ok()? * 1024)
    };
    let kinds = [("heap and stacks", "RssAnon:"), ("mapped files", "RssFile:"), ("shared memory", "RssShmem:")];
    kinds.into_iter().filter_map(|(name, key)| Some((name.to_owned(), bytes(key)?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_added_up_by_thread_name() {
        let threads = |ticks: &[(u64, &str, u64)]| {
            let stat =
                |(id, name, user): &(u64, &str, u64)| format!("{id} ({name}) S 1 1 1 0 -1 64 9 0 0 0 {user} 1 7 7");
            Threads(ticks.iter().filter_map(|thread| parse_stat(&stat(thread))).collect())
        };
        let before = threads(&[(1, "worker", 10), (2, "a) b", 5), (3, "ended", 5)]);
        let now = threads(&[(1, "worker", 12), (2, "a) b", 5), (4, "worker", 3)]);
        let expected = [("a) b".to_owned(), 0), ("worker".to_owned(), 6 * TICK_NANOS)];
        assert_eq!(now.nanoseconds_since(&before), expected.into());
    }
}

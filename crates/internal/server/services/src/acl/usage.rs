//! The use of each token on this server, in bounded tables outside Raft. The caller passes the time, in milliseconds since 1970.
use std::{
    collections::HashMap,
    hash::Hash,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{SystemTime, UNIX_EPOCH},
};

use foldhash::fast::RandomState;
use parking_lot::{Mutex, RwLock};
use proconsul_backend::token_usage::{Gap, TokenCounts, UnknownTokens};
use proconsul_budget::spend;
use proconsul_msgpack::GoStr;
use proconsul_types::internal::metric;
use tokio::sync::Notify;

/// Tokens whose use is kept. The eighth that was used least recently makes room then.
pub(crate) const USED_TOKENS_MAX: usize = 100_000;

/// Addresses whose calls with unknown tokens are kept, likewise.
pub(crate) const UNKNOWN_ADDRESSES_MAX: usize = 4096;

/// Gaps that are kept. A period that includes an older gap includes these too, so it is never taken for complete.
const GAPS_MAX: usize = 16;

/// Length of the two windows that a rate is measured over.
const RATE_WINDOW_MS: u64 = 2000;

/// Time without a use after which the next use is worth saving soon.
const LONG_UNUSED_MS: u64 = 3_600_000;

/// Returns the time of this machine's clock.
pub fn now_ms() -> u64 {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    since_1970.as_secs() * 1000 + u64::from(since_1970.subsec_millis())
}

/// The tables.
pub struct Usage {
    accounts: RwLock<HashMap<GoStr, Arc<Account>, RandomState>>,
    /// Calls and the time of the last one, by address.
    unknown: Mutex<HashMap<IpAddr, (u64, u64)>>,
    since: AtomicU64,
    gaps: Mutex<Vec<Gap>>,
    revived: Notify,
}

/// The counts of one token.
#[derive(Default)]
pub(super) struct Account(pub(super) Mutex<Counts>);

#[derive(Clone, Default)]
pub(super) struct Counts {
    pub(super) reads: u64,
    pub(super) writes: u64,
    pub(super) denied: u64,
    pub(super) limited: u64,
    pub(super) open: u64,
    last_used: u64,
    last_address: Option<IpAddr>,
    /// Number of the window of the last call, and the calls in the window before it and in that one.
    window: u64,
    recent: [u32; 2],
}

impl Counts {
    /// Returns the calls of the previous and the current window at `now`.
    fn recent(&self, now: u64) -> [u32; 2] {
        match (now / RATE_WINDOW_MS).wrapping_sub(self.window) {
            0 => self.recent,
            1 => [self.recent[1], 0],
            _ => [0, 0],
        }
    }

    /// An open stream is a use that goes on.
    fn last_used(&self, now: u64) -> u64 {
        if self.open > 0 { now } else { self.last_used }
    }

    pub(super) fn close(&mut self, now: u64) {
        self.open -= 1;
        self.last_used = now;
    }
}

impl Usage {
    /// Creates empty tables that count from `now` on.
    pub fn new(now: u64) -> Self {
        Self {
            accounts: RwLock::default(),
            unknown: Mutex::default(),
            since: now.into(),
            gaps: Mutex::default(),
            revived: Notify::new(),
        }
    }

    /// Returns the time since which every use of a token is known.
    pub fn since(&self) -> u64 {
        self.since.load(Relaxed)
    }

    /// Waits until a token is used for the first time, or for the first time in an hour.
    pub async fn token_revived(&self) {
        self.revived.notified().await;
    }

    /// Notes a use that is no call, such as a permission check of the node's own agent.
    pub fn touch(&self, accessor: &GoStr, now: u64) {
        self.touched(accessor, now);
    }

    /// Like [`touch`](Self::touch), and returns the token's account.
    pub(super) fn touched(&self, accessor: &GoStr, now: u64) -> Arc<Account> {
        let account = self.account(accessor, now);
        self.set_last_used(&mut account.0.lock(), now);
        account
    }

    /// Notes that uses up to the time `until` may be missing. `reason` is a sentence without its period.
    pub fn note_gap(&self, reason: &str, until: u64) {
        let mut gaps = self.gaps.lock();
        match gaps.iter_mut().find(|gap| gap.reason == reason) {
            Some(gap) => gap.until = gap.until.max(until),
            None => gaps.push(Gap { reason: reason.into(), until }),
        }
        gaps.sort_by_key(|gap| std::cmp::Reverse(gap.until));
        gaps.truncate(GAPS_MAX);
    }

    /// Lists the latest gaps.
    pub fn gaps(&self) -> Vec<Gap> {
        self.gaps.lock().clone()
    }

    /// Counts a call.
    pub(super) fn count(&self, accessor: &GoStr, is_read: bool, address: IpAddr, now: u64) -> Arc<Account> {
        let account = self.account(accessor, now);
        let mut counts = account.0.lock();
        *if is_read { &mut counts.reads } else { &mut counts.writes } += 1;
        let [previous, current] = counts.recent(now);
        counts.recent = [previous, current.saturating_add(1)];
        counts.window = now / RATE_WINDOW_MS;
        counts.last_address = Some(address);
        self.set_last_used(&mut counts, now);
        drop(counts);
        account
    }

    fn set_last_used(&self, counts: &mut Counts, now: u64) {
        if now.saturating_sub(std::mem::replace(&mut counts.last_used, now)) > LONG_UNUSED_MS {
            self.revived.notify_one();
        }
    }

    pub(super) fn count_unknown(&self, address: IpAddr, now: u64) {
        let mut unknown = self.unknown.lock();
        if unknown.len() >= UNKNOWN_ADDRESSES_MAX && !unknown.contains_key(&address) {
            evict_oldest(&mut unknown, "addresses", |(_, last_seen)| *last_seen);
        }
        let (calls, last_seen) = unknown.entry(address).or_default();
        *calls += 1;
        *last_seen = now;
    }

    fn account(&self, accessor: &GoStr, now: u64) -> Arc<Account> {
        if let Some(account) = self.accounts.read().get(accessor) {
            return Arc::clone(account);
        }
        let mut accounts = self.accounts.write();
        if accounts.len() >= USED_TOKENS_MAX {
            // Uses up to this time are forgotten, so an absent token no longer proves that it was not used then.
            let forgotten = evict_oldest(&mut accounts, "tokens", |account| account.0.lock().last_used(now));
            self.since.fetch_max(forgotten, Relaxed);
        }
        // A copy, because the ID may be a slice of a large buffer.
        Arc::clone(accounts.entry(accessor.as_bytes().into()).or_default())
    }

    /// Lists the tokens, in no order.
    pub fn tokens(&self, now: u64) -> Vec<TokenCounts> {
        let accounts: Vec<_> =
            self.accounts.read().iter().map(|(id, account)| (id.clone(), Arc::clone(account))).collect();
        let seconds = (RATE_WINDOW_MS + now % RATE_WINDOW_MS) as f64 / 1000.0;
        let describe = |(accessor_id, account): (GoStr, Arc<Account>)| {
            spend(1);
            let counts = account.0.lock().clone();
            let Counts { reads, writes, denied, limited, open, last_address, .. } = counts;
            TokenCounts {
                accessor_id,
                reads,
                writes,
                denied,
                limited,
                open,
                rate: counts.recent(now).into_iter().map(f64::from).sum::<f64>() / seconds,
                last_used: counts.last_used(now),
                last_address: last_address.map(|address| address.to_string().into()).unwrap_or_default(),
            }
        };
        accounts.into_iter().map(describe).collect()
    }

    /// Lists the senders of unknown tokens, in no order.
    pub fn unknown(&self) -> Vec<UnknownTokens> {
        let describe = |(address, &(calls, last_seen)): (&IpAddr, &(u64, u64))| UnknownTokens {
            address: address.to_string().into(),
            calls,
            last_seen,
        };
        self.unknown.lock().iter().map(describe).collect()
    }

    /// Removes the tokens that `is_gone` selects by their accessor IDs.
    pub fn forget(&self, is_gone: impl Fn(&GoStr) -> bool) {
        let known: Vec<GoStr> = self.accounts.read().keys().cloned().collect();
        known.iter().filter(|id| is_gone(id)).for_each(|id| drop(self.accounts.write().remove(id)));
    }

    /// Adds the counts of an earlier run of this server. With `since`, they continue without a gap from that time on.
    pub fn restore(&self, since: Option<u64>, tokens: impl IntoIterator<Item = TokenCounts>) {
        self.since.fetch_min(since.unwrap_or(u64::MAX), Relaxed);
        for saved in tokens {
            let account = self.account(&saved.accessor_id, saved.last_used);
            let mut counts = account.0.lock();
            counts.reads = counts.reads.saturating_add(saved.reads);
            counts.writes = counts.writes.saturating_add(saved.writes);
            counts.denied = counts.denied.saturating_add(saved.denied);
            counts.limited = counts.limited.saturating_add(saved.limited);
            counts.last_used = counts.last_used.max(saved.last_used);
            counts.last_address = counts.last_address.or(saved.last_address.to_str_lossy().parse().ok());
        }
    }
}

/// Removes the eighth of a table with the earliest times, and returns the latest time among them.
fn evict_oldest<K: Eq + Hash, V, S>(
    table: &mut HashMap<K, V, S>,
    label: &'static str,
    time: impl Fn(&V) -> u64,
) -> u64 {
    let mut times: Vec<u64> = table.values().map(&time).collect();
    let count = times.len() / 8;
    let latest = *times.select_nth_unstable(count - 1).1;
    // Many rows may have the same time, and only as many of those go as are needed.
    let mut ties = times[..count].iter().filter(|at| **at == latest).count();
    table.retain(|_, row| match time(row) {
        at if at == latest && ties > 0 => {
            ties -= 1;
            false
        }
        at => at >= latest,
    });
    metrics::counter!(metric::ACL_TOKEN_USAGE_EVICTED.name, "table" => label).increment(count as u64);
    latest
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};

    use super::*;

    const HOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    #[test]
    fn a_rate_covers_the_last_two_windows_and_then_fades() {
        let usage = Usage::new(0);
        (0..10_000).step_by(10).for_each(|now| drop(usage.count(&"a".into(), true, HOST, now)));
        let rate = |now| usage.tokens(now)[0].rate.round();
        assert_eq!([9_999, 10_000, 11_999, 12_000].map(rate), [100.0, 100.0, 50.0, 0.0]);
    }

    #[test]
    fn a_full_table_forgets_the_oldest_tokens_and_says_since_when_it_is_complete() {
        let usage = Usage::new(5);
        usage.count(&"stream".into(), true, HOST, 6).0.lock().open += 1;
        (10..10 + USED_TOKENS_MAX as u64).for_each(|now| usage.touch(&now.to_string().into(), now));
        let tokens = usage.tokens(1_000_000);
        assert_eq!(tokens.len(), USED_TOKENS_MAX / 8 * 7 + 1);
        assert_eq!(tokens.iter().map(|token| token.last_used).min(), Some(usage.since() + 1));
        assert!(tokens.iter().any(|token| token.accessor_id == "stream"), "an open stream is a use");
    }

    #[test]
    fn any_number_of_senders_of_unknown_tokens_costs_bounded_memory() {
        let usage = Usage::new(0);
        (0..100_000_u128).for_each(|address| usage.count_unknown(Ipv6Addr::from(address).into(), 1));
        assert!((UNKNOWN_ADDRESSES_MAX / 8 * 7..=UNKNOWN_ADDRESSES_MAX).contains(&usage.unknown().len()));
        assert!(usage.tokens(1).is_empty());
    }
}

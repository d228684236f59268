//! Resolves names with the system's resolver.
//!
//! A lookup cannot be cancelled, and occupies a thread until the resolver returns. Lookups therefore stay off the runtime's blocking
//! pool, which Raft and TLS need, and are limited for each domain, so that a zone whose DNS servers are silent delays only its own names.
use std::{
    collections::BTreeMap,
    net::{SocketAddr, ToSocketAddrs},
    sync::Arc,
    thread,
};

use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

/// Most names that checks and watch handlers resolve at once. Further lookups wait.
pub const LOOKUPS_MAX: usize = 1024;
/// Most names that are resolved at once among the names that differ only in their first label. Further lookups of that domain wait.
pub const LOOKUPS_PER_DOMAIN_MAX: usize = 128;

/// Addresses of one name that are tried.
const ADDRESSES_MAX: usize = 16;

pub(super) type Lookup = Result<Vec<SocketAddr>, String>;

static THREADS: Semaphore = Semaphore::const_new(LOOKUPS_MAX);
static THREADS_BY_DOMAIN: Mutex<BTreeMap<String, Arc<Semaphore>>> = Mutex::new(BTreeMap::new());

/// Lookups in flight, by name. Checks of one name share a lookup, so a name whose DNS server hangs occupies only one thread.
static LOOKUPS: Mutex<BTreeMap<String, watch::Receiver<Option<Lookup>>>> = Mutex::new(BTreeMap::new());

/// Returns at least one address, with port 0.
pub(super) async fn look_up(name: &str) -> Lookup {
    let in_flight = LOOKUPS.lock().get(name).cloned();
    let mut result = match in_flight {
        Some(result) => result,
        None => start_lookup(name, ask_system).await,
    };
    let result = result.wait_for(Option::is_some).await.ok().and_then(|result| result.clone());
    result.unwrap_or_else(|| Err("operation was canceled".into()))
}

fn ask_system(name: &str) -> Lookup {
    match (name, 0).to_socket_addrs().map(|found| found.take(ADDRESSES_MAX).collect::<Vec<_>>()) {
        Ok(addresses) if !addresses.is_empty() => Ok(addresses),
        Err(error) if error.to_string().contains("Temporary failure") => Err("server misbehaving".into()),
        _ => Err("no such host".into()),
    }
}

/// Removes a lookup from [`LOOKUPS`], even if its thread never ran.
struct LookupEntry(String);

impl Drop for LookupEntry {
    fn drop(&mut self) {
        LOOKUPS.lock().remove(&self.0);
    }
}

fn threads_of_domain(name: &str) -> Arc<Semaphore> {
    let domain = name.trim_end_matches('.').split_once('.').map_or(name, |(_, domain)| domain).to_ascii_lowercase();
    let mut domains = THREADS_BY_DOMAIN.lock();
    domains.retain(|_, threads| Arc::strong_count(threads) > 1);
    Arc::clone(domains.entry(domain).or_insert_with(|| Arc::new(Semaphore::new(LOOKUPS_PER_DOMAIN_MAX))))
}

async fn start_lookup(name: &str, resolve: fn(&str) -> Lookup) -> watch::Receiver<Option<Lookup>> {
    let permits = (threads_of_domain(name).acquire_owned().await, THREADS.acquire().await);
    let (sender, receiver) = watch::channel(None);
    let shared = LOOKUPS.lock().entry(name.to_owned()).or_insert_with(|| receiver.clone()).clone();
    if shared.same_channel(&receiver) {
        let entry = LookupEntry(name.to_owned());
        let started = thread::Builder::new().name("lookup".into()).spawn(move || {
            let found = resolve(&entry.0);
            drop((entry, permits));
            sender.send_replace(Some(found));
        });
        if let Err(error) = started {
            tracing::warn!(%error, ?name, "failed to start a thread to resolve a name");
        }
    }
    shared
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_silent_domain_delays_only_its_own_names() {
        static SILENCE: Mutex<()> = Mutex::new(());
        let _silent = SILENCE.lock();
        let hang = |_: &str| {
            drop(SILENCE.lock());
            Err("timeout".into())
        };
        let starts = |name: &str| start_lookup(name, hang).now_or_never().is_some();
        let started = (0..LOOKUPS_MAX).filter(|number| starts(&format!("host{number}.silent.invalid")));
        assert_eq!(started.count(), LOOKUPS_PER_DOMAIN_MAX);
        assert!(starts("host.healthy.invalid"));
    }
}

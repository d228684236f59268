use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    time::SystemTime,
};

use proconsul_backend::{EncodedBackend, EncodedCall, EncodedReply};
use proconsul_msgpack::Time;
use proconsul_structs::{Shared, Token, connect_ca::CaRoot};
use proconsul_types::{Rejected, internal::token_limit};
use tokio::sync::watch;

use super::{cache::LEAVES_MAX, *};

const RATE_LIMITED: &str = "Rate limit reached, try again later";

const LIFETIME_SECS: i64 = 600;

/// A CA whose leaves have the indexes 1, 2, 3, and so on.
#[derive(Default)]
struct Authority {
    rotations: watch::Sender<u64>,
    signed: AtomicU64,
    is_rate_limited: AtomicBool,
    /// Every call fails after this time.
    fails_after: parking_lot::Mutex<Option<Duration>>,
    signing_secs: AtomicU64,
}

impl Authority {
    fn sign(&self) -> Result<IssuedCert, CallError> {
        if self.is_rate_limited.load(SeqCst) {
            return Err(CallError::Failed(RATE_LIMITED.into()));
        }
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() as i64;
        let (valid_after, valid_before) = (Time::from_unix(now, 0), Time::from_unix(now + LIFETIME_SECS, 0));
        let mut leaf = IssuedCert { valid_after, valid_before, ..Default::default() };
        leaf.raft_index.modify_index = self.signed.fetch_add(1, SeqCst) + 1;
        Ok(leaf)
    }

    async fn roots(&self, min_index: u64) -> IndexedCaRoots {
        let index = *self.rotations.subscribe().wait_for(|rotations| *rotations >= min_index).await.unwrap() + 1;
        let root = CaRoot { id: index.to_string().into(), active: true, ..Default::default() };
        let mut roots = IndexedCaRoots {
            trust_domain: "id.consul".into(),
            roots: Some(vec![Shared(root.into())]),
            ..Default::default()
        };
        roots.query_meta.index = index;
        roots
    }
}

struct Servers(Arc<Authority>);

impl EncodedBackend for Servers {
    fn call_encoded(&self, call: EncodedCall) -> EncodedReply<'_> {
        Box::pin(async move {
            tokio::task::yield_now().await;
            let fails_after = *self.0.fails_after.lock();
            if let Some(wait) = fails_after {
                sleep(wait).await;
                return Err(CallError::NoLeader);
            }
            if call.method.name == "ConnectCA.Sign" {
                if proconsul_msgpack::from_bytes::<CaSignRequest>(&call.body).unwrap().write_request.token
                    == Token::new("noisy")
                {
                    sleep(Duration::from_millis(300)).await;
                    return Err(CallError::Failed(token_limit::error(Rejected::RateLimited).as_str().into()));
                }
                sleep(Duration::from_secs(self.0.signing_secs.load(SeqCst))).await;
                return Ok(proconsul_msgpack::to_vec(&self.0.sign()?).unwrap().into());
            }
            let request: DcSpecificRequest = proconsul_msgpack::from_bytes(&call.body).unwrap();
            Ok(proconsul_msgpack::to_vec(&self.0.roots(request.query_options.min_query_index).await).unwrap().into())
        })
    }
}

#[derive(Default)]
struct Fixture {
    authority: Arc<Authority>,
    cache: LeafCache,
}

fn key(token: &str, service: &str) -> Key {
    Key { token: Token::new(token), datacenter: "dc1".into(), service: service.into(), proxies: None }
}

impl Fixture {
    /// Returns the index of the leaf, and the seconds for which the request has waited.
    async fn request(&self, key: &Key, min_query_index: u64, wait_secs: u64) -> Result<(u64, u64), LeafError> {
        let (backend, start) = (SharedBackend::new(Servers(self.authority.clone())), Instant::now());
        let options = QueryOptions {
            min_query_index,
            max_query_time: Duration::from_secs(wait_secs).into(),
            ..Default::default()
        };
        let leaf = LeafRequest { backend: &backend, origin: Origin::local(), key, token: &key.token }
            .cached(&self.cache, &options)
            .await?;
        assert!(leaf.certificate.private_key_pem.reveal().starts_with(b"-----BEGIN EC PRIVATE KEY"));
        Ok((leaf.certificate.raft_index.modify_index, start.elapsed().as_secs()))
    }

    async fn index(&self, key: &Key) -> u64 {
        self.request(key, 0, 0).await.unwrap().0
    }
}

#[tokio::test(start_paused = true)]
async fn requests_share_a_leaf_only_with_the_same_token_and_service() {
    let (fixture, web) = (Fixture::default(), key("a", "web"));
    assert_eq!(tokio::join!(fixture.index(&web), fixture.index(&web)), (1, 1));
    assert_eq!(fixture.index(&key("b", "web")).await, 2);
    assert_eq!(fixture.index(&key("a", "db")).await, 3);
    assert_eq!(fixture.index(&web).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_blocking_query_times_out_or_gets_the_renewal_late_in_the_lifetime() {
    let (fixture, web) = (Fixture::default(), key("a", "web"));
    fixture.index(&web).await;
    assert_eq!(fixture.request(&web, 1, 100).await, Ok((1, 100)));
    let (index, waited) = fixture.request(&web, 1, 600).await.unwrap();
    assert!(index == 2 && (355..=540).contains(&(100 + waited)), "{index} {waited}");
}

#[tokio::test(start_paused = true)]
async fn a_new_root_renews_at_once_or_within_the_window_of_a_blocking_query() {
    let (fixture, web) = (Fixture::default(), key("a", "web"));
    fixture.index(&web).await;
    fixture.authority.rotations.send_replace(1);
    assert_eq!(fixture.request(&web, 0, 0).await, Ok((2, 0)));
    let rotate = async {
        sleep(Duration::from_secs(50)).await;
        fixture.authority.rotations.send_replace(2);
    };
    let (index, waited) = tokio::join!(fixture.request(&web, 2, 600), rotate).0.unwrap();
    assert!(index == 3 && (50..=80).contains(&waited), "{index} {waited}");
}

#[tokio::test(start_paused = true)]
async fn a_rate_limited_renewal_keeps_the_leaf_until_it_expires() {
    let (fixture, web) = (Fixture::default(), key("a", "web"));
    let limited = Err(LeafError::Call(CallError::Failed(RATE_LIMITED.into())));
    fixture.index(&web).await;
    fixture.authority.is_rate_limited.store(true, SeqCst);
    assert_eq!(fixture.request(&key("a", "new"), 0, 0).await, limited);
    assert_eq!(fixture.request(&web, 1, 590).await, Ok((1, 590)));
    assert_eq!(fixture.request(&web, 1, 60).await, limited);
    fixture.authority.is_rate_limited.store(false, SeqCst);
    assert_eq!(fixture.index(&web).await, 2);
}

#[tokio::test(start_paused = true)]
async fn a_full_cache_drops_leaves_of_the_token_that_has_the_most() {
    let (fixture, web, first) = (Fixture::default(), key("modest", "web"), key("greedy", "first"));
    assert_eq!((fixture.index(&web).await, fixture.index(&first).await), (1, 2));
    sleep(Duration::from_secs(1)).await;
    let held = fixture.cache.lease(&web).slot().held.borrow().clone();
    sleep(Duration::from_secs(1)).await;
    for number in 0..LEAVES_MAX - 1 {
        fixture.cache.lease(&key("greedy", &number.to_string())).slot().held.send_replace(held.clone());
    }
    fixture.index(&first).await;
    sleep(Duration::from_secs(1)).await;
    fixture.cache.enforce_limits();
    assert_eq!(fixture.index(&web).await, 1);
    let is_cached =
        |number: &usize| fixture.cache.lease(&key("greedy", &number.to_string())).slot().held.borrow().is_some();
    let cached = (0..LEAVES_MAX - 1).filter(is_cached).count()
        + usize::from(fixture.cache.lease(&first).slot().held.borrow().is_some());
    assert_eq!(cached, LEAVES_MAX - 1);
}

#[tokio::test(start_paused = true)]
async fn a_valid_leaf_is_served_while_the_servers_fail_and_an_expired_one_is_not() {
    for fails_after in [0, 7, 60] {
        let fixture = Fixture::default();
        let web = key("a", "web");
        let issued = Instant::now();
        fixture.index(&web).await;
        *fixture.authority.fails_after.lock() = Some(Duration::from_secs(fails_after));
        while issued.elapsed().as_secs() < 590 {
            assert!(matches!(fixture.request(&web, 0, 0).await, Ok((1, ..=2))), "{:?}", issued.elapsed());
            sleep(Duration::from_secs(7)).await;
        }
        sleep(Duration::from_secs(11)).await;
        assert_eq!(fixture.request(&web, 0, 0).await, Err(CallError::NoLeader.into()));
        *fixture.authority.fails_after.lock() = None;
        assert_eq!(fixture.index(&web).await, 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_signature_outlives_the_request_that_began_it() {
    let fixture = Fixture::default();
    let web = key("a", "web");
    fixture.index(&web).await;
    fixture.authority.signing_secs.store(20, SeqCst);
    sleep(Duration::from_secs(545)).await;
    assert_eq!(fixture.request(&web, 0, 0).await, Ok((1, 1)));
    assert_eq!(fixture.request(&web, 1, 60).await.unwrap().0, 2);
    assert_eq!(fixture.authority.signed.load(SeqCst), 2);
}

#[tokio::test(start_paused = true)]
async fn requests_of_a_limited_token_share_one_refusal() {
    let fixture = Fixture::default();
    let web = key("noisy", "web");
    let began = Instant::now();
    let results = futures_util::future::join_all((0..20).map(|_| fixture.request(&web, 0, 0))).await;
    assert!(results.iter().all(Result::is_err) && began.elapsed() < Duration::from_secs(1));
}

#[tokio::test(start_paused = true)]
async fn a_limited_token_leaves_the_renewal_of_a_shared_leaf_to_another_token() {
    let fixture = Fixture::default();
    let shared = Key { proxies: Some(LeafSubject::MeshGateway), ..key("", "") };
    let began = Instant::now();
    fixture.index(&shared).await;
    let backend = SharedBackend::new(Servers(fixture.authority.clone()));
    let request = LeafRequest { backend: &backend, origin: Origin::local(), key: &shared, token: &Token::new("noisy") };
    request.cached(&fixture.cache, &QueryOptions { min_query_index: 1, ..Default::default() }).await.unwrap_err();
    assert_eq!(fixture.index(&shared).await, 2);
    assert!(began.elapsed().as_secs() < 550, "the old leaf is still valid");
}

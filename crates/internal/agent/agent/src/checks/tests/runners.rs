use std::sync::Arc;

use parking_lot::Mutex;
use proconsul_backend::{CallError, EncodedBackend, EncodedCall, EncodedReply, SharedBackend};
use proconsul_msgpack::GoStr;
use proconsul_structs::{Shared, catalog::NodeSpecificRequest, check::HealthCheck, health::IndexedHealthChecks};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep},
};

use super::{Status::*, commands::script, *};
use crate::{
    checks::{CheckSink, LocalHealth, Report, Runner, Runners, StartError},
    outbound::test_targets::{assert_killed, written},
};

/// A local state and a catalog in one.
struct World {
    reports: mpsc::Sender<(Status, String)>,
    local: Mutex<LocalHealth>,
    local_changes: watch::Sender<()>,
    /// Index and checks of the other node; `None` while there is no leader.
    remote: watch::Sender<Option<(u64, Vec<HealthCheck>)>>,
}

impl CheckSink for World {
    fn report(&self, report: Report<'_>) {
        assert!(!report.is_stale());
        self.reports.try_send((report.status, report.output.to_string())).unwrap();
    }

    fn local_health(&self, _: &GoStr) -> LocalHealth {
        self.local.lock().clone()
    }

    fn may_read<'a>(&'a self, _: &'a GoStr) -> crate::host::BoxFuture<'a, bool> {
        Box::pin(async { true })
    }

    fn local_changes(&self) -> watch::Receiver<()> {
        self.local_changes.subscribe()
    }
}

struct Catalog(Arc<World>);

impl EncodedBackend for Catalog {
    fn call_encoded(&self, call: EncodedCall) -> EncodedReply<'_> {
        Box::pin(async move {
            let request: NodeSpecificRequest = proconsul_msgpack::from_bytes(&call.body).unwrap();
            assert_eq!(
                (call.method.name, request.query_options.token.reveal()),
                ("Health.NodeChecks", &"token".into())
            );
            let mut remote = self.0.remote.subscribe();
            let state = remote
                .wait_for(|state| state.as_ref().is_none_or(|state| state.0 > request.query_options.min_query_index));
            let (index, checks) = state.await.unwrap().clone().ok_or(CallError::NoLeader)?;
            let health_checks = Some(checks.into_iter().map(|check| Shared(Arc::new(check))).collect());
            let mut reply = IndexedHealthChecks { health_checks, ..Default::default() };
            reply.query_meta.index = index;
            Ok(proconsul_msgpack::to_vec(&reply).unwrap().into())
        })
    }
}

struct Fixture {
    world: Arc<World>,
    runners: Runners,
    reports: mpsc::Receiver<(Status, String)>,
}

impl Fixture {
    fn new() -> Self {
        let (sender, reports) = mpsc::channel(256);
        let world = Arc::new(World {
            reports: sender,
            local: Mutex::default(),
            local_changes: Default::default(),
            remote: Default::default(),
        });
        let runners = Runners::from_parts(
            SharedBackend::new(Catalog(world.clone())),
            "dc1".into(),
            TlsClient::new(|| None),
            "no daemon",
        );
        Self { world, runners, reports }
    }

    fn start(&self, check: CheckType) -> Runner {
        let spec = CheckSpec { token: "token".into(), ..CheckSpec::new("check".into(), check) };
        self.runners.start(spec, self.world.clone()).unwrap()
    }

    async fn expect(&mut self, status: Status, output: &str) {
        assert_eq!(self.reports.recv().await.unwrap(), (status, output.into()));
    }
}

fn check_of(service_id: &str, status: Status) -> HealthCheck {
    let name = format!("of {service_id}").into();
    HealthCheck {
        name,
        service_id: service_id.into(),
        status: status.as_str().into(),
        output: "why".into(),
        ..Default::default()
    }
}

#[tokio::test]
async fn kinds_that_cannot_run_are_refused() {
    let runners = Fixture::new().runners;
    assert_eq!(runners.validate(&periodic()), Err(StartError::NoKind));
    assert_eq!(runners.validate(&CheckType { os_service: "cron".into(), ..periodic() }), Err(StartError::OsService));
    let docker = CheckType { docker_container_id: "web".into(), ..script(&["true"]) };
    assert_eq!(runners.validate(&docker), Err(StartError::DockerHost("no daemon".into())));
}

#[tokio::test(start_paused = true)]
async fn runs_are_staggered_and_no_more_frequent_than_the_minimum() {
    let mut fixture = Fixture::new();
    // An address without a port fails without any I/O.
    let check = CheckType { tcp: "web".into(), interval: Duration::from_millis(1).into(), ..periodic() };
    let runners: Vec<_> = (0..50).map(|_| fixture.start(check.clone())).collect();
    sleep(Duration::from_millis(450)).await;
    let early = fixture.reports.len();
    assert!((1..50).contains(&early), "{early}");
    sleep(Duration::from_secs(3)).await;
    assert_eq!(fixture.reports.len(), early + 3 * runners.len());
    fixture.expect(Critical, "dial tcp: address web: missing port in address").await;
}

#[tokio::test(start_paused = true)]
async fn a_ttl_expires_once_after_each_update() {
    let (mut fixture, ttl) = (Fixture::new(), Duration::from_secs(30));
    let runner = fixture.start(CheckType { ttl: ttl.into(), output_max_size: 4, ..CheckType::default() });
    fixture.expect(Critical, "TTL expired").await;
    sleep(ttl * 3).await;
    assert_eq!(runner.refresh_ttl(b"fine").unwrap(), "fine");
    sleep(ttl / 2).await;
    assert_eq!(runner.refresh_ttl(b"longer").unwrap(), "long ... (captured 4 of 6 bytes)");
    let updated = Instant::now();
    fixture
        .expect(Critical, "TTL expired (last output before timeout follows): long ... (captured 4 of 6 bytes)")
        .await;
    assert_eq!(updated.elapsed().as_secs(), ttl.as_secs());
}

#[tokio::test]
async fn stopping_a_check_kills_its_script_with_its_children() {
    let (fixture, directory) = (Fixture::new(), tempfile::tempdir().unwrap());
    let file = directory.path().join("pid");
    let check = script(&["sh", "-c", "sleep 600 & echo $! > \"$0\"; wait", file.to_str().unwrap()]);
    let runner =
        fixture.start(CheckType { interval: GoDuration(1), timeout: Duration::from_secs(600).into(), ..check });
    let pid = written(&file).await;
    drop(runner);
    fixture.runners.stopped().await;
    assert_killed(&pid).await;
    assert!(fixture.reports.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_local_alias_copies_the_worst_check_of_the_service_and_the_node() {
    let mut fixture = Fixture::new();
    let _runner = fixture.start(CheckType { alias_service: "web".into(), ..CheckType::default() });
    fixture.expect(Critical, "Service web could not be found on node ").await;
    let steps = [
        (vec![check_of("db", Critical)], Passing, "No checks found."),
        (vec![check_of("web", Passing)], Passing, "All checks passing."),
        (vec![check_of("web", Warning), check_of("", Passing)], Warning, "Aliased check \"of web\" failing: why"),
        (vec![check_of("web", Warning), check_of("", Critical)], Critical, "Aliased check \"of \" failing: why"),
    ];
    for (checks, status, output) in steps {
        *fixture.world.local.lock() = LocalHealth { checks, service_exists: true };
        fixture.world.local_changes.send_replace(());
        let changed = Instant::now();
        fixture.expect(status, output).await;
        assert_eq!(changed.elapsed().as_secs(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_remote_alias_follows_the_catalog_and_recovers_from_failures() {
    let mut fixture = Fixture::new();
    let _runner =
        fixture.start(CheckType { alias_node: "other".into(), alias_service: "web".into(), ..CheckType::default() });
    fixture.expect(Critical, "Failure checking aliased node or service: No cluster leader").await;
    fixture.world.remote.send_replace(Some((5, vec![check_of("web", Passing)])));
    fixture.expect(Passing, "All checks passing.").await;
    fixture.world.remote.send_replace(Some((6, vec![check_of("web", Critical)])));
    fixture.expect(Critical, "Aliased check \"of web\" failing: why").await;
}

//! Metrics of the pools, under Consul's names.
use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use metrics::{counter, gauge, histogram};
use proconsul_gossip::{
    MemberChange, Pool,
    internal::{Measurement, PoolInternals},
};
use proconsul_types::internal::metric;
use tokio::time::{MissedTickBehavior, interval};

/// Interval at which the numbers of a pool are recorded.
const INTERVAL: Duration = Duration::from_secs(5);

/// Records the numbers of a pool until the future is dropped. `network`: `lan` or `wan`.
pub(super) async fn run(pool: Pool, network: &'static str) {
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        record(&pool, network);
        record_samples(&pool, network);
    }
}

fn record(pool: &Pool, network: &'static str) {
    let (stats, traffic) = (pool.stats(), pool.counters());
    let changes = |change: MemberChange| stats.changes[change as usize];
    gauge!(metric::MEMBERLIST_HEALTH_SCORE.name, "network" => network).set(f64::from(stats.health_score));
    for (metric, value) in [
        (metric::MEMBERLIST_MSG_ALIVE, stats.messages.alive),
        (metric::MEMBERLIST_MSG_DEAD, stats.messages.dead),
        (metric::MEMBERLIST_MSG_SUSPECT, stats.messages.suspect),
        (metric::MEMBERLIST_TCP_ACCEPT, traffic.tcp_accepted.load(Relaxed)),
        (metric::MEMBERLIST_TCP_CONNECT, traffic.tcp_connected.load(Relaxed)),
        (metric::MEMBERLIST_TCP_SENT, traffic.tcp_sent_bytes.load(Relaxed)),
        (metric::MEMBERLIST_UDP_RECEIVED, traffic.udp_received_bytes.load(Relaxed)),
        (metric::MEMBERLIST_UDP_SENT, traffic.udp_sent_bytes.load(Relaxed)),
        (metric::SERF_EVENTS, stats.events),
        (metric::SERF_QUERIES, stats.queries),
        (metric::SERF_MEMBER_FAILED, changes(MemberChange::Failed)),
        (metric::SERF_MEMBER_JOIN, changes(MemberChange::Joined)),
        (metric::SERF_MEMBER_LEFT, changes(MemberChange::Left)),
        (metric::SERF_MEMBER_UPDATE, changes(MemberChange::Updated)),
    ] {
        counter!(metric.name, "network" => network).absolute(value);
    }
}

fn record_samples(pool: &Pool, network: &'static str) {
    let mut samples = pool.take_samples();
    // Consul also times the rounds that have nothing to send. An idle pool skips them, but dashboards expect the series to continue.
    if !samples.iter().any(|(measurement, _)| *measurement == Measurement::Gossip) {
        samples.push((Measurement::Gossip, Duration::ZERO));
    }
    for (measurement, value) in samples {
        let metric = match measurement {
            Measurement::Gossip => metric::MEMBERLIST_GOSSIP,
            Measurement::Probe => metric::MEMBERLIST_PROBE_NODE,
            Measurement::Adjustment => metric::SERF_COORDINATE_ADJUSTMENT,
        };
        histogram!(metric.name, "network" => network).record(value.as_secs_f64() * 1e3);
    }
}

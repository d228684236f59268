//! Envoy is the judge. The service `stock` runs behind a real sidecar, and its twin on this crate. For each seed, both get the same
//! entries and requests: the twin admits nothing that Envoy denies, and calls the same instances.
//!
//! All seeds of one default policy share an agent and an Envoy. `PROCONSUL_MESH_SEEDS` is their number, or a range such as `17..18`.
mod failures; // handlers that panic, and bodies that are cut or read slowly
mod inbound; // intentions, extensions and requests
mod outbound; // resolvers, splitters and health
mod routes; // routers: matches, destinations, rewritten prefixes and header changes
mod under_load; // the HTTP client, while entries and instances change

use std::{env, ops::Range, time::Duration};

use proconsul_types::internal::quick_set;
use serde_json::json;

use self::{inbound::Inbound, outbound::Outbound};
use crate::{
    datacenter::{Datacenter, ReservedPort},
    service::{ANY_PORT, serve, server},
    sidecars::Sidecar,
};

/// Time for which a difference may be due to an update that is still on its way.
const SETTLING_TIME: Duration = crate::datacenter::PATIENCE;

/// Number of seeds in the quick set.
const QUICK_SEEDS: u32 = 6;

fn seeds() -> Range<u64> {
    let Ok(text) = env::var("PROCONSUL_MESH_SEEDS") else { return 0..quick_set::count(7 * QUICK_SEEDS).into() };
    let (first, end) = text.split_once("..").unwrap_or(("0", &text));
    first.parse().unwrap()..end.parse().unwrap()
}

/// Even seeds have the default `deny`, and odd seeds `allow`.
async fn judge(default: &str, parity: u64) {
    let datacenter = Datacenter::with(json!({"default_intention_policy": default})).await;
    datacenter.entry("proxy-defaults", "global", json!({"Config": {"protocol": "http"}})).await;
    let application = server("sidecar").bind(ANY_PORT).await.unwrap();
    let upstream = ReservedPort::new();
    let upstreams = json!([{"DestinationName": "search", "LocalBindPort": upstream.address.port()}]);
    let sidecar = Sidecar::start(&datacenter, "stock", application.address(), upstreams).await;
    let stock = datacenter.join("stock").await;
    let twin = serve(&stock, "twin").await;

    let mut inbound = Inbound::new(&datacenter, sidecar.public.address, twin.address()).await;
    let mut outbound = Outbound::new(&datacenter, upstream.address, &stock).await;
    for seed in seeds().filter(|seed| seed % 2 == parity) {
        inbound.compare(seed).await;
        outbound.compare(seed).await;
    }
    println!("default {default}: {:?}, {:?}", inbound.counts, outbound.counts);
    // Two sides that serve nothing would also agree.
    assert!(
        seeds().count() < QUICK_SEEDS as usize
            || (inbound.counts.both_admit > 0 && outbound.counts.instances_reached > 0)
    );
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn with_the_default_deny() {
    judge("deny", 0).await;
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn with_the_default_allow() {
    judge("allow", 1).await;
}

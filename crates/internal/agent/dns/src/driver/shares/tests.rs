use std::collections::BTreeMap;

use super::{Destination::*, *};

const TOTAL_MAX: usize = 128;
const PER_CLIENT_MAX: usize = 64;
const TICKS: u32 = 600;
const SILENT: u32 = 10_000;

/// One query for each tick: its destination, and the ticks until its response.
type Load = (fn(u32) -> Destination, u32);

/// Runs the loads on a virtual clock, and returns how many queries of each have kept their slots.
fn served(clients: u32, loads: &[Load]) -> Vec<u32> {
    let mut shares = Shares::new(TOTAL_MAX, PER_CLIENT_MAX);
    let mut due = BTreeMap::<u32, Vec<Ticket>>::new();
    let mut served = vec![0; loads.len()];
    for now in 0..TICKS + SILENT {
        for load in due.remove(&now).into_iter().flatten().filter_map(|ticket| shares.remove(ticket)) {
            served[load] += 1;
        }
        for (load, (destination, latency)) in loads.iter().enumerate().filter(|_| now < TICKS) {
            let client = IpAddr::from((now % clients).to_be_bytes());
            due.entry(now + latency).or_default().push(shares.admit(Some(client), destination(now), load).0);
            assert!(shares.queries.len() <= TOTAL_MAX);
            assert!(shares.by_client.values().all(|own| own.len <= PER_CLIENT_MAX));
        }
    }
    assert!(shares.by_client.is_empty() && shares.total.by_destination.is_empty());
    served
}

#[test]
fn silent_destinations_cost_healthy_ones_nothing() {
    let silent: [fn(u32) -> Destination; 6] = [
        |_| Datacenter("dc2".into()),
        |tick| Datacenter((tick % 9).to_string().into()),
        |tick| Datacenter(tick.to_string().into()),
        |tick| Peer(tick.to_string().into()),
        |tick| PreparedQuery(tick.to_string().into()),
        |tick| Recursor { address: "a".into(), name: tick.to_string().into() },
    ];
    for (index, silent) in silent.into_iter().enumerate() {
        for clients in [1, 3, 500] {
            let loads: [Load; 4] = [
                (silent, SILENT),
                (|_| Local, 16),
                (|_| Datacenter("dc3".into()), 4),
                (|_| PreparedQuery("q".into()), 4),
            ];
            assert_eq!(served(clients, &loads)[1..], [TICKS; 3], "load {index}, {clients} clients");
        }
    }
}

#[test]
fn silent_local_servers_cost_recursors_nothing() {
    assert_eq!(
        served(1, &[(|_| Local, SILENT), (|_| Recursor { address: "a".into(), name: "b".into() }, 8)])[1],
        TICKS
    );
}

#[test]
fn a_slow_destination_still_serves_as_many_queries_as_there_are_slots() {
    assert_eq!(served(1, &[(|_| Local, TICKS / 3)]), [3 * PER_CLIENT_MAX as u32]);
}

#[test]
fn a_query_that_follows_an_alias_is_charged_to_its_new_destination() {
    let mut shares = Shares::new(1, 1);
    let (ticket, _) = shares.admit(None, Local, "alias");
    assert_eq!(shares.admit(None, Local, "local").1, Some("local"));
    let ticket = shares.redirect(ticket, Datacenter("dc2".into())).unwrap();
    assert_eq!(shares.admit(None, Local, "local").1, Some("alias"));
    assert_eq!(shares.redirect(ticket, Local), None);
}

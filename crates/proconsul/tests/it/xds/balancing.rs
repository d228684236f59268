//! The limit of streams on each of several servers.
use proconsul_xds::ResourceType::Listener;
use serde_json::{Value, json};
use tonic::Code;

use super::{proxy::Proxy, server::Server};
use crate::support::until;

const TOO_MANY: &str = "this server has too many xDS streams open, please try another";

#[test]
#[ignore = "needs time"]
fn streams_above_a_share_are_drained_and_refused_once_other_servers_can_take_them() {
    let keys = |name: &str| {
        let autopilot = json!({"last_contact_threshold": "5s", "server_stabilization_time": "0s"});
        json!({"node_name": name, "autopilot": autopilot, "performance": {"raft_multiplier": 2}})
    };
    let first = Server::start(&keys("first"));
    let ids: Vec<_> = (0..6).map(|number| format!("web-{number}")).collect();
    ids.iter().for_each(|id| first.register(id, "web", json!({})));
    // A server that is alone takes even more streams than there are proxies.
    let mut proxies: Vec<_> = ids.iter().chain(&ids[..2]).map(|id| Proxy::configured(&first, id)).collect();
    proxies.truncate(ids.len());
    until("six streams", || first.proxies(), |proxies| proxies.counted == 6 && proxies.limit.is_none());
    // A stream without a registration takes no place.
    let _unregistered = Proxy::connected(&first, "nobody", "");

    let join = |name: &str, mut keys: Value| {
        (keys["bootstrap_expect"], keys["retry_join"]) = (0.into(), json!([first.address("serf_lan")]));
        let server = Server::spawn(&keys);
        server.call_until("Catalog.ServiceNodes", &json!({"ServiceName": "consul", "AllowStale": true}), name);
        server
    };
    let mut unbalanced = keys("third");
    unbalanced["performance"]["enable_xds_load_balancing"] = false.into();
    let (_second, third) = (join("second", keys("second")), join("third", unbalanced));
    let view =
        until("draining", || first.proxies(), |view| (view.limit, view.counted, view.open.len()) == (Some(3), 3, 4));
    assert_eq!(first.metric("xds_server_streamDrained"), 3.0);

    let mut refused = Proxy::connected(&first, &ids[0], "");
    let status = refused.run_to_end();
    assert_eq!((status.code(), status.message()), (Code::ResourceExhausted, TOO_MANY));

    for (id, proxy) in ids.iter().zip(&mut proxies).filter(|(id, _)| view.open.iter().all(|stream| stream.id != **id)) {
        let status = proxy.run_to_end();
        assert_eq!((status.code(), status.message()), (Code::ResourceExhausted, TOO_MANY), "{id}");
        proxy.connect(&third);
    }
    let _above_the_share = Proxy::configured(&third, &ids[0]);
    first.deny("crawler", "web");
    proxies.iter_mut().for_each(|proxy| proxy.run_until_held(Listener, "crawler"));
    assert_eq!((third.proxies().counted, third.proxies().limit), (4, None));
}

#[test]
#[ignore = "needs time"]
fn a_server_that_is_cut_off_sends_its_data_planes_away_and_serves_those_that_return() {
    let first =
        Server::start(&json!({"autopilot": {"last_contact_threshold": "5s", "server_stabilization_time": "0s"}}));
    let others = ["second", "third"].map(|name| {
        Server::spawn(&json!({"node_name": name, "bootstrap_expect": 0, "retry_join": [first.address("serf_lan")]}))
    });
    let servers = || crate::support::out(&first.running.call("Operator.RaftGetConfiguration", "{}")).replace(' ', "");
    until("three voters", servers, |servers| servers.matches(r#""Voter":true"#).count() == 3);
    first.register("web-0", "web", json!({}));
    let mut proxy = Proxy::configured(&first, "web-0");
    others.iter().for_each(|server| server.running.signal("STOP"));
    assert_eq!(proxy.run_to_end().code(), Code::ResourceExhausted);
    first.running.logged("this server is cut off from its cluster");
    Proxy::configured(&first, "web-0");
}

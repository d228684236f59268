//! A process takes few of its agent's connections, and leaves no error in its log.
use std::{sync::Arc, time::Duration};

use futures_util::future::try_join_all;
use proconsul_mesh::{Agent, Error};
use proconsul_rpc::ServingStatus;
use serde_json::json;
use tokio::{
    io::{AsyncWriteExt, copy_bidirectional},
    net::{TcpListener, TcpStream},
};

use crate::{
    datacenter::{Datacenter, IS_CONSUL, ROOT, soon, until},
    service::{ANY_PORT, labels, serve, server},
};

/// Returns the address of a relay to the agent, and a function that counts its open connections. Like Consul's agent, it refuses HTTP/2.
async fn counted(datacenter: &Datacenter) -> (String, impl Fn() -> usize + use<>) {
    let [(_, http), ..] = datacenter.local.variables(ROOT);
    let relay = TcpListener::bind(ANY_PORT).await.unwrap();
    let address = relay.local_addr().unwrap().to_string();
    let open = Arc::new(());
    let counter = Arc::downgrade(&open);
    tokio::spawn(async move {
        while let Ok((mut near, _)) = relay.accept().await {
            let (mut far, open) = (TcpStream::connect(&http).await.unwrap(), Arc::clone(&open));
            tokio::spawn(async move {
                let mut start = [0; 3];
                if near.peek(&mut start).await.is_ok() && start == *b"PRI" {
                    return drop(near.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await);
                }
                drop((copy_bidirectional(&mut near, &mut far).await, open));
            });
        }
    });
    (address, move || counter.strong_count() - 1)
}

#[tokio::test]
#[ignore = "needs time"]
async fn equal_watches_are_shared_and_200_upstreams_take_few_connections() {
    let datacenter = Datacenter::start().await;
    datacenter.shop_to("*", "allow").await;
    let (address, connections) = counted(&datacenter).await;
    let token = datacenter.token("shop").await;
    let join = async || {
        let agent = Agent::from_vars([("CONSUL_HTTP_ADDR", &address), ("CONSUL_HTTP_TOKEN", &token)]).unwrap();
        agent.join("shop").await.unwrap()
    };
    let mut clients = Vec::new();
    for _ in 0..12 {
        clients.push(join().await.client("search").await.unwrap());
    }
    // Five watches, and the idle connections.
    assert!(connections() <= 9, "{}", connections());

    let shop = join().await;
    for number in 0..200 {
        let lookup = shop.client(format!("service-{number}")).configure(|client| client.hold(Duration::ZERO));
        clients.push(lookup.await.unwrap());
    }
    assert!(connections() <= 56, "{}", connections());

    // The last client has no blocking query of its own, and its periodic read comes only after 60 s. If each change
    // waited for that read, the four changes would count as a hang.
    let last = clients.last().unwrap();
    let follows = async |expected: &str| until(expected, async || labels(last, 2).await == expected).await;
    let mesh = datacenter.join("service-199").await;
    soon(async {
        let a = serve(&mesh, "a").await;
        follows("aa").await;
        let _b = serve(&mesh, "b").await;
        follows("ab").await;
        a.server().health().set_service_status("", ServingStatus::NotServing).await;
        follows("bb").await;
        let _c = serve(&datacenter.join("ledger").await, "c").await;
        datacenter.entry("service-resolver", "service-199", json!({"Redirect": {"Service": "ledger"}})).await;
        follows("cc").await;
    })
    .await;

    drop((clients, shop));
    until("the watches end with their readers", async || connections() == 0).await;
}

#[tokio::test]
#[ignore = "needs time"]
async fn thirty_services_with_five_upstreams_fit_on_a_host_or_the_error_names_the_limit() {
    let datacenter = Datacenter::start().await;
    // Agents with different tokens share nothing, as if each had its own process.
    let mut agents = Vec::new();
    for service in (0..30).map(|number| format!("app-{number}")) {
        agents.push((datacenter.agent(&datacenter.token(&service).await), service));
    }
    let mut running = Vec::new();
    let started: Result<(), Error> = async {
        for (agent, service) in agents {
            let mesh = agent.join(service).await?;
            let instance = mesh.register(server("a")).bind(ANY_PORT).await?;
            let clients =
                try_join_all((0..5).map(|number| mesh.client(format!("other-{number}")).into_future())).await?;
            running.push((instance, clients));
        }
        Ok(())
    }
    .await;
    if *IS_CONSUL {
        let error = started.unwrap_err().to_string();
        return assert!(error.contains("http_max_conns_per_client"), "{error}");
    }
    started.unwrap();
    datacenter.get("status/leader").await;
    assert!(!datacenter.local.log().contains("http_max_conns_per_client"));
}

#[tokio::test]
async fn an_agent_at_its_limit_of_connections_is_named_with_the_setting() {
    let datacenter = Datacenter::of(json!({"limits": {"http_max_conns_per_client": 8}}), false).await;
    let [(_, http), ..] = datacenter.local.variables(ROOT);
    let mut others = Vec::new();
    for _ in 0..8 {
        others.push(TcpStream::connect(&http).await.unwrap());
    }
    // On HTTPS, an agent closes such a connection without a response.
    let closing = TcpListener::bind(ANY_PORT).await.unwrap();
    let https = format!("https://{}", closing.local_addr().unwrap());
    tokio::spawn(async move { while closing.accept().await.is_ok() {} });
    for address in [http, https] {
        let agent = Agent::from_vars([("CONSUL_HTTP_ADDR", &*address), ("CONSUL_HTTP_SSL_VERIFY", "false")]).unwrap();
        until("the error names the limit", async || {
            // A connection that has closed may still have counted when the last of the others arrived.
            others.push(TcpStream::connect(&datacenter.local.variables(ROOT)[0].1).await.unwrap());
            let error = agent.join("shop").await.unwrap_err().to_string();
            error.contains("limits.http_max_conns_per_client") && error.contains("raise that setting")
        })
        .await;
    }
}

#[tokio::test]
async fn a_normal_start_and_stop_leave_no_error_in_the_agents_log() {
    let datacenter = Datacenter::start().await;
    datacenter.shop_to("billing", "allow").await;
    let [billing, shop] = [datacenter.token("billing").await, datacenter.token("shop").await];
    let before = datacenter.local.log().len();
    let instance = serve(&datacenter.agent(&billing).join("billing").await.unwrap(), "a").await;
    let client = datacenter.agent(&shop).join("shop").await.unwrap().client("billing").await.unwrap();
    let _of_nothing = datacenter.agent(&shop).client("search").await.unwrap();
    assert_eq!(labels(&client, 1).await, "a");
    instance.stop(Duration::from_secs(1)).await;
    let log = datacenter.local.log().split_off(before);
    assert!(!log.contains("ERROR"), "{log}");
}

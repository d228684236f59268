//! A host dies: its packets are dropped, so that not even TCP's keepalives are acknowledged.
use std::{env, fs, process::Command, time::Instant};

use futures_util::{FutureExt, future::join_all, stream};
use http_body_util::BodyExt;
use hyper::Version;

use super::{World, application, get, pieces, post};
use crate::{
    canaries::Caller,
    datacenter::{is_scenario, soon},
};

/// The test runs itself again, with the network namespace that it has left in this variable.
const OUTER_NAMESPACE: &str = "PROCONSUL_TEST_OUTER_NAMESPACE";

fn run(command: &mut Command) {
    assert!(command.status().unwrap().success(), "{command:?}");
}

#[tokio::test]
#[ignore = "needs root, ip and nft"]
async fn requests_to_a_dead_host_end_without_a_timeout() {
    let namespace = fs::read_link("/proc/self/ns/net").unwrap();
    let Some(outer) = env::var_os(OUTER_NAMESPACE) else {
        let (_, module) = module_path!().split_once("::").unwrap();
        let mut again = Command::new("unshare");
        again.arg("--net").arg(env::current_exe().unwrap()).args([module, "--ignored", "--nocapture"]);
        return run(again.env(OUTER_NAMESPACE, namespace));
    };
    assert_ne!(namespace, outer);
    run(Command::new("ip").args(["link", "set", "lo", "up"]));
    let world = World::start("http").await;
    let instance = world.serve("billing", application()).await;

    // Each request has its own client, with an open connection. Only the downloads begin before the host dies.
    let mut requests = Vec::new();
    for way in ["HTTP/1", "HTTP/2", "channel"] {
        for mut request in [get("/quiet"), get("/hang"), post("/upload", pieces(stream::iter([1 << 20; 8])))] {
            let shop = world.datacenter.join("shop").await;
            let caller = match way {
                "channel" => Caller::of(shop.client("billing").await.unwrap().channel()),
                _ => Caller::of(shop.http_client()),
            };
            let name = format!("{way} {}", request.uri());
            let is_download = request.uri().path() == "/quiet";
            let mut first = get(if is_download { "/quiet" } else { "/" });
            *first.version_mut() = if way == "HTTP/1" { Version::HTTP_11 } else { Version::HTTP_2 };
            *request.version_mut() = first.version();
            let response = caller.send(first).await.unwrap();
            requests.push(async move {
                let is_cut = response.collect().await.is_err();
                assert!(if is_download { is_cut } else { caller.send(request).await.is_err() }, "{name}");
                name
            });
        }
    }
    let port = instance.address().port();
    let chain = format!("type filter hook input priority 0; tcp dport {port} drop; tcp sport {port} drop;");
    run(Command::new("nft").arg(format!("table ip dead {{ chain input {{ {chain} }}; }}")));
    let died = Instant::now();
    for (name, time) in soon(join_all(requests.into_iter().map(|it| it.map(|name| (name, died.elapsed()))))).await {
        println!("{name} has failed after {time:?}");
        assert!(!is_scenario() || time.as_secs() < 30, "{name}");
    }
}

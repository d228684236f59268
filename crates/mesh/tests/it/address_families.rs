//! The address families on which a server that is bound to an unspecified address listens.
use std::{env, fs, process::Command};

use proconsul_rpc::Server;
use serde_json::json;
use tokio::net::TcpStream;

use crate::{
    datacenter::{Datacenter, soon},
    service::{labels, server},
};

const OUTER_NAMESPACE: &str = "PROCONSUL_TEST_OUTER_NAMESPACE";
const IPV4: [bool; 2] = [true, false];
const BOTH: [bool; 2] = [true, true];

/// Returns whether a port accepts connections over IPv4, and over IPv6.
async fn families(address: std::net::SocketAddr) -> [bool; 2] {
    let accepts = async |host: &str| TcpStream::connect((host, address.port())).await.is_ok();
    [accepts("127.0.0.1").await, accepts("::1").await]
}

#[tokio::test]
#[ignore = "needs namespaces and ip"]
async fn the_unspecified_ipv4_address_opens_ipv6_only_for_a_registered_ipv6_address() {
    let namespace = fs::read_link("/proc/self/ns/net").unwrap();
    let Some(outer) = env::var_os(OUTER_NAMESPACE) else {
        let mut again = Command::new("unshare");
        again.args(["-rn", "sh", "-c", r#"ip link set lo up && exec "$0" "$@""#]).arg(env::current_exe().unwrap());
        let output = again.args(["address_families::", "--ignored"]).env(OUTER_NAMESPACE, namespace).output().unwrap();
        return assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
    };
    assert_ne!(namespace, outer);
    for (address, expected) in [("0.0.0.0:0", IPV4), ("[::]:0", BOTH)] {
        let server = Server::builder().external_listener(address).bind(address).await.unwrap();
        assert_eq!(families(server.address()).await, expected, "{address}");
        assert_eq!(families(server.external_address().unwrap()).await, expected, "{address}");
    }

    for (node, expected) in [("127.0.0.1", IPV4), ("::1", BOTH)] {
        let datacenter = Datacenter::of(json!({"bind_addr": node}), false).await;
        datacenter.shop_to("billing", "allow").await;
        let billing = datacenter.join("billing").await;
        let instance = billing.register(server("a")).bind("0.0.0.0:0").await.unwrap();
        assert_eq!(families(instance.address()).await, expected, "{node}");
        let client = datacenter.join("shop").await.client("billing").await.unwrap();
        assert_eq!(soon(labels(&client, 1)).await, "a");

        for (host, expected) in [("127.0.0.1", IPV4), ("::1", BOTH)] {
            let instance = billing.register(server("b")).advertise(host, 0).bind("0.0.0.0:0").await.unwrap();
            assert_eq!(families(instance.address()).await, expected, "{host} on {node}");
        }

        // This token may read no node.
        datacenter.put("acl/policy", json!({"Name": "own", "Rules": r#"service "own" { policy = "write" }"#})).await;
        let token = datacenter.put("acl/token", json!({"Policies": [{"Name": "own"}]})).await;
        let agent = datacenter.agent(token["SecretID"].as_str().unwrap());
        let instance = agent.register("own", server("c")).bind("0.0.0.0:0").await.unwrap();
        assert_eq!(families(instance.address()).await, expected, "{node}");
    }
}

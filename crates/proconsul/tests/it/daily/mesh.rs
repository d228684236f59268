//! `connect expose`, `connect redirect-traffic` and `troubleshoot`. Scripts stand in for nft and nsenter, and a thread for Envoy.
use std::{
    fs,
    io::{BufRead, BufReader, Write},
    net::{SocketAddr, TcpListener},
    thread,
};

use serde_json::{Value, json};

use super::Shell;
use crate::support::{ReservedPort, code, out};

/// Runs the command with a `PATH` that has only the test's own programs, so that the real nft is out of reach.
const REDIRECT: &str = "PATH=$PWD/bin proconsul connect redirect-traffic";

fn with_stand_ins(shell: Shell) -> Shell {
    let script = "#!/bin/sh\n[ -z \"$FAIL\" ] || { echo \"$FAIL\" >&2; exit 1; }\n\
                  { echo \"${0##*/} $*\"; while IFS= read -r line; do echo \"$line\"; done; } > loaded\n";
    fs::write(shell.folder.path().join("script"), script).unwrap();
    // `cp` writes the programs, since a file that this process has open for writing cannot be run.
    shell.prints(
        "for name in nft nsenter; do cp script bin/$name; chmod +x bin/$name; done; ln -s $(command -v id) bin/id",
    );
    shell
}

fn register(shell: &Shell, service: &Value) {
    fs::write(shell.folder.path().join("service.json"), json!({"service": service}).to_string()).unwrap();
    shell.prints("proconsul services register service.json");
}

#[test]
fn redirect_traffic_replaces_one_table_with_the_rules_of_the_flags_and_the_registration() {
    let shell = with_stand_ins(Shell::plain());
    let proxy = json!({
        "destination_service_name": "web",
        "transparent_proxy": {"outbound_listener_port": 15002},
        "config": {"bind_port": "20001", "envoy_prometheus_bind_addr": "[::]:9102"},
        "expose": {"paths": [{"path": "/a", "local_path_port": 1, "listener_port": 21500}]},
    });
    register(&shell, &json!({"name": "proxy", "kind": "connect-proxy", "port": 20000, "proxy": proxy}));
    let line = format!(
        "{REDIRECT} -proxy-id proxy -proxy-uid 1234 -exclude-uid root -exclude-inbound-port 22 -exclude-outbound-port 8300:8302 \
         -exclude-outbound-cidr 10.1.2.3/8 -exclude-outbound-cidr fd00::/8 -consul-dns-port 8600"
    );
    let expected = "\
add table inet proconsul
delete table inet proconsul
table inet proconsul {
  chain inbound {
    type nat hook prerouting priority -100; policy accept;
    tcp dport 22 return
    tcp dport 9102 return
    tcp dport 21500 return
    meta l4proto tcp redirect to :20001
  }
  chain outbound {
    type nat hook output priority -100; policy accept;
    ip daddr 127.0.0.1 meta l4proto { tcp, udp } th dport 53 dnat ip to 127.0.0.1:8600
    meta skuid 1234 return
    meta skuid 0 return
    ip daddr 127.0.0.1 return
    ip6 daddr ::1 return
    ip daddr 10.0.0.0/8 return
    ip6 daddr fd00::/8 return
    tcp dport 8300-8302 return
    meta l4proto tcp redirect to :15002
  }
}
";
    assert_eq!(shell.prints(&format!("{line} -dry-run && test ! -e loaded")), expected);
    assert_eq!(shell.prints(&line), "    Successfully applied traffic redirection rules\n");
    assert_eq!(shell.prints("cat loaded"), format!("nft -f -\n{expected}"));
    shell.prints(&format!("eventually '{line} -node-name one -netns \"/a b\"'"));
    assert_eq!(shell.prints("cat loaded"), format!("nsenter --net=/a b -- nft -f -\n{expected}"));
    shell.fails(&format!("FAIL=forbidden {line}"), 1, "forbidden");
}

#[test]
fn redirect_traffic_takes_no_text_into_a_rule() {
    let shell = with_stand_ins(Shell::plain());
    let flags = "proxy-uid exclude-uid exclude-inbound-port exclude-outbound-port exclude-outbound-cidr consul-dns-ip";
    for flag in flags.split(' ') {
        let output = shell.run(&format!("{REDIRECT} -proxy-uid 1 -proxy-inbound-port 1 -{flag} '1; accept'"));
        assert!(matches!(code(&output), Some(1 | 2)), "{flag}: {output:?}");
    }
    for config in [json!({"bind_port": "1 accept"}), json!({"envoy_stats_bind_addr": "a:1 accept"})] {
        let proxy = json!({"destination_service_name": "web", "config": config});
        register(&shell, &json!({"name": "proxy", "kind": "connect-proxy", "port": 1, "proxy": proxy}));
        shell.fails(&format!("{REDIRECT} -proxy-uid 1 -proxy-id proxy"), 1, "is not a port");
    }
    shell.fails(&format!("{REDIRECT} -proxy-inbound-port 1"), 1, "-proxy-uid is required");
    shell.fails(&format!("{REDIRECT} -proxy-uid 1"), 1, "either -proxy-id or -proxy-inbound-port");
    shell.fails(
        &format!("{REDIRECT} -proxy-uid 1 -proxy-id a -proxy-inbound-port 1"),
        1,
        "cannot be provided together",
    );
    shell.prints("test ! -e loaded");
}

#[test]
fn expose_prints_what_consul_prints() {
    Shell::plain().replay(include_str!("expose.txt"));
}

#[test]
fn expose_keeps_an_intention_that_denies_or_has_permissions() {
    let shell = Shell::plain();
    let expose = "proconsul connect expose -service web -ingress-gateway edge -port 80 -protocol http";
    shell.prints("proconsul intention create -deny edge web");
    shell.fails(expose, 1, "An intention denies \"edge\" -> \"web\"");
    assert_eq!(shell.prints("proconsul config list -kind ingress-gateway").trim(), "");
    let sources = json!([{"Name": "edge", "Permissions": [{"Action": "allow", "HTTP": {"PathExact": "/open"}}]}]);
    shell.prints("proconsul intention delete edge web");
    for entry in [
        json!({"Kind": "service-defaults", "Name": "web", "Protocol": "http"}),
        json!({"Kind": "service-intentions", "Name": "web", "Sources": sources}),
    ] {
        shell.prints(&format!("echo '{entry}' | proconsul config write -"));
    }
    assert!(shell.prints(expose).contains("Intention already exists"));
    assert!(shell.prints("proconsul config read -kind service-intentions -name web").contains("/open"));
}

#[test]
fn ports_are_reported_in_their_order() {
    let (shell, listener, closed) = (Shell::plain(), TcpListener::bind("127.0.0.1:0").unwrap(), ReservedPort::new());
    let (open, closed) = (listener.local_addr().unwrap().port(), closed.address.port());
    let expected = format!(
        "TCP: Port {closed} on 127.0.0.1 is closed, unreachable, or the connection timed out.\nTCP: Port {open} on 127.0.0.1 is open.\n"
    );
    assert_eq!(shell.prints(&format!("proconsul troubleshoot ports -ports {closed},{open}")), expected);
    shell.fails("proconsul troubleshoot ports -ports http", 1, "not a port");
}

/// Serves one object as every page of an Envoy that has no listeners. It closes the connection of a request with a token.
fn empty_envoy() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let page =
        json!({"configs": [{"@type": "x.BootstrapConfigDump", "bootstrap": {"node": {"cluster": "web"}}}]}).to_string();
    thread::spawn(move || {
        for mut stream in listener.incoming().map_while(Result::ok) {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            if !lines.take_while(|line| !line.is_empty()).any(|line| line.contains("token")) {
                let _closed = write!(
                    stream,
                    "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{page}",
                    page.len()
                );
            }
        }
    });
    address
}

#[test]
#[ignore = "needs time"]
fn troubleshoot_follows_the_discovery_chain_and_takes_no_hidden_instance_for_a_missing_one() {
    let (shell, envoy) = (Shell::with_acls(), empty_envoy());
    let names = |flags: &str, text: &str| {
        let line = format!("proconsul troubleshoot proxy -envoy-admin-endpoint {envoy} {flags}");
        let output = shell.run(&format!("eventually '{line} | grep -qF \"{text}\"'; {line}"));
        assert!(code(&output) == Some(1) && out(&output).contains(text), "{text}: {output:?}");
    };
    let write = |entry: Value| shell.prints(&format!("echo '{entry}' | proconsul config write -"));
    names("-upstream db", "! No instance of db is registered");
    register(&shell, &json!({"name": "db", "port": 1}));
    names("-upstream db", "registered without a sidecar");
    let sidecar = |status| json!({"sidecar_service": {"checks": [{"name": "up", "ttl": "1h", "status": status}]}});
    register(&shell, &json!({"name": "db", "port": 1, "connect": sidecar("critical")}));
    names("-upstream db", "First problem: failing-check");
    names("-upstream-ip 240.0.0.1", "First problem: failing-check");

    shell.prints(r#"proconsul acl policy create -name services -rules 'service_prefix "" { policy = "read" }'"#);
    let token = "aaaaaaaa-0000-0000-0000-000000000001";
    shell.prints(&format!("proconsul acl token create -policy-name services -secret {token}"));
    names(&format!("-upstream db -token {token}"), "? Not examined: the instances and checks of db");

    register(&shell, &json!({"name": "spare", "port": 2, "connect": sidecar("passing")}));
    write(json!({"Kind": "service-resolver", "Name": "db", "Failover": {"*": {"Service": "spare"}}}));
    names("-upstream db", "! No intention allows web to reach spare");
    let subsets = json!({"v2": {"Filter": "Service.Port == 9"}});
    write(json!({"Kind": "service-resolver", "Name": "db", "DefaultSubset": "v2", "Subsets": subsets}));
    names("-upstream db", "! No instance of db subset v2 matches");
}

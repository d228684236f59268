//! `debug`, `resource`, `operator usage` and `operator feature`, and command lines that scripts write.
use std::{
    io::{Read, Write},
    net::TcpListener,
    process::Output,
    thread,
};

use serde_json::{Value, json};

use super::Shell;
use crate::support::{ReservedPort, code, err, out, run};

#[test]
#[ignore = "needs time"]
fn usage_resources_debug_and_scripted_flags_print_what_consul_prints() {
    let grpc = ReservedPort::new();
    let shell = Shell::new(|_| json!({"ports": {"grpc": grpc.address.port()}}));
    shell.replay(include_str!("operations.txt"));
}

#[test]
fn a_resource_is_read_over_grpc_from_a_verified_agent_and_with_a_token() {
    let shell = Shell::new(|folder| {
        for line in ["tls ca create", "tls cert create -server", "tls ca create -domain other"] {
            assert!(
                crate::support::proconsul()
                    .args(line.split(' '))
                    .current_dir(folder)
                    .output()
                    .unwrap()
                    .status
                    .success()
            );
        }
        let [cert, key] = ["dc1-server-consul-0.pem", "dc1-server-consul-0-key.pem"].map(|name| folder.join(name));
        serde_json::json!({
            "acl": {"enabled": true, "default_policy": "deny", "tokens": {"initial_management": "root"}},
            "tls": {"grpc": {"cert_file": cert, "key_file": key}},
        })
    });
    let list = format!("proconsul resource list-grpc festival -grpc-addr https://{}", shell.listening("grpc_tls"));
    shell.prints(r#"echo 'ID { Type = gvk("demo.v2.Festival") Name = "may" } Data {}' | proconsul resource apply -"#);
    for trust in
        ["CONSUL_GRPC_CACERT=consul-agent-ca.pem", "CONSUL_CACERT=consul-agent-ca.pem", "CONSUL_GRPC_TLS_VERIFY=false"]
    {
        let script = format!("export {trust}; eventually '{list} -token root'; CONSUL_GRPC_TOKEN=root {list}");
        assert!(shell.prints(&script).contains("\"may\""), "{trust}");
    }
    shell.fails(&format!("{list} -token wrong -ca-file consul-agent-ca.pem"), 1, "ACL not found");
    for trust in [
        "",
        "CONSUL_GRPC_CACERT=other-agent-ca.pem",
        "CONSUL_GRPC_CACERT=consul-agent-ca.pem CONSUL_TLS_SERVER_NAME=server.dc2.consul",
    ] {
        shell.fails(&format!("{trust} {list} -token root"), 1, "certificate");
    }
}

#[test]
fn a_debug_capture_that_is_stopped_early_is_archived_even_under_a_long_name() {
    let (shell, name) = (Shell::with_acls(), "n".repeat(120));
    let files = shell.prints(&format!(
        "proconsul debug -output {name} > printed 2> notes &
        eventually 'proconsul reload; test -s {name}/consul.log && grep -q successful printed'; kill $!; wait $!
        test ! -e {name} && tar tzf {name}.tar.gz"
    ));
    for file in ["agent.json", "host.json", "members.json", "index.json", "listpeers.json", "consul.log"] {
        assert!(files.contains(&format!("{name}/{file}\n")), "{file}: {files}");
    }
    assert!(files.contains("Z/heap.prof\n") && files.contains("Z/goroutine.prof\n"), "{files}");
    assert!(shell.prints("cat notes").contains("no Go runtime"));
    assert!(shell.prints(&format!("ls -l {name}.tar.gz")).starts_with("-rw-------"));
}

#[test]
fn a_command_that_does_nothing_fails() {
    let shell = Shell::with_acls();
    shell.prints(r#"proconsul acl policy create -name agent -rules 'agent_prefix "" { policy = "read" }'"#);
    let token = "aaaaaaaa-0000-0000-0000-000000000001";
    shell.prints(&format!("proconsul acl token create -policy-name agent -secret {token}"));
    shell.fails(&format!("proconsul debug -capture host -token {token}"), 1, "None of the targets was captured");
    shell.fails("proconsul debug -since 1h", 1, "hcdiag");
    for program in ["consul", "proconsul"] {
        shell.fails(&format!("{program} exec -node one uptime"), 1, "`exec` is left out");
        shell.fails(&format!("{program} connect proxy -sidecar-for web"), 1, "Use `connect envoy`");
    }
    shell.fails("proconsul config list -kind mesh -namespace a --server $RPC", 1, "over the HTTP API only");
    shell.fails("proconsul config delete -kind mesh -name mesh -modify-index 3", 1, "without -cas");
    if cfg!(target_os = "linux") {
        shell.fails("proconsul keygen > /dev/full", 1, "failed to write the output");
    }
}

#[test]
fn a_token_file_precedes_a_token_and_a_snapshot_is_named_over_both_transports() {
    let shell = Shell::with_acls();
    shell.prints("echo root > token; : > empty");
    for line in ["acl token list", "acl token list --server $RPC", "keyring -list", "keyring -list --admin $ADMIN"] {
        shell.prints(&format!("proconsul {line} -token wrong -token-file token"));
        shell.prints(&format!("CONSUL_HTTP_TOKEN=wrong proconsul {line} -token root -token-file empty"));
    }
    shell.prints("proconsul snapshot save --server $RPC -append-filename dc a.snap; test -s a-dc1.snap");
}

/// Runs `operator feature` against an agent that responds once. Returns the request line and the body too.
fn feature(line: &str, status: u16, response: &Value) -> (Output, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, response) = (format!("-http-addr={}", listener.local_addr().unwrap()), response.to_string());
    let agent = thread::spawn(move || {
        let (mut reader, head) = super::transports::next_request(&listener);
        let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok()).unwrap_or(0);
        let body = std::io::read_to_string((&mut reader).take(length)).unwrap();
        let mut stream = reader.into_inner();
        write!(stream, "HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{response}", response.len()).unwrap();
        head[0].replace("HTTP/1.1", &body).trim_end().to_owned()
    });
    let output =
        run(&["operator", "feature"].into_iter().chain(line.split(' ')).chain([&*address]).collect::<Vec<_>>());
    assert_ne!(code(&output), Some(2), "no request was sent: {output:?}");
    (output, agent.join().unwrap())
}

#[test]
fn feature_gates_are_listed_read_and_set() {
    let gate = json!({"Name": "dns", "Stage": "experimental", "MinVersion": "2.1.0", "DesiredEnabled": true, "EffectiveEnabled": false,
        "Eligible": false, "Source": "operator", "Reason": "old", "PolicyIndex": 7, "StatusIndex": 8});
    let table = "\
Name  Stage         Desired  Effective  Eligible  Source    Reason  Min Version  Policy Index  Status Index
dns   experimental  true     false      false     operator  old     2.1.0        7             8
";
    let (list, applied) = (json!([gate]), json!({"Applied": true, "Feature": gate}));
    for (line, response, expected) in [
        ("list -stale", &list, "GET /v1/operator/features?stale=true"),
        ("get dns -datacenter east", &gate, "GET /v1/operator/feature/dns?dc=east"),
        ("set dns enabled -cas 7", &applied, r#"PUT /v1/operator/feature/dns?cas=7 {"Enabled":true}"#),
        ("set -cas=null dns false", &applied, r#"PUT /v1/operator/feature/dns {"Enabled":false}"#),
    ] {
        let (output, request) = feature(line, 200, response);
        assert_eq!((code(&output), out(&output).as_str(), request.as_str()), (Some(0), table, expected), "{line}");
    }
    let (output, _) = feature("get -format=json dns", 200, &gate);
    assert_eq!(out(&output), format!("{list:#}\n"));
    for (line, status, response, expected) in [
        ("set dns enabled -cas 6", 200, json!({"Applied": false}), "policy index 6 did not match"),
        ("list", 503, json!("no policy"), "Error querying feature gates: Unexpected response code: 503"),
    ] {
        let (output, _) = feature(line, status, &response);
        assert!(code(&output) == Some(1) && err(&output).contains(expected), "{line}: {output:?}");
    }
}

//! Addresses of the HTTP API, HTTPS, and the choice between that API and the other transports.
use std::{
    io::{BufRead, BufReader, Write},
    net::{TcpListener, TcpStream},
    thread,
};

use serde_json::json;

use super::Shell;
use crate::support::{Refusing, code, err, proconsul, run};

#[test]
#[ignore = "needs time"]
fn a_command_prints_the_same_over_both_transports() {
    let shell = Shell::with_acls();
    shell.prints(
        r#"set -e; eventually 'proconsul operator autopilot health'
        proconsul acl policy create -name keys -rules 'key_prefix "a" { policy = "read" }'
        proconsul acl role create -name reader -policy-name keys -templated-policy builtin/node -var name:one
        proconsul acl token create -role-name reader -secret aaaaaaaa-0000-0000-0000-000000000001
        echo 'Kind = "service-resolver" Name = "web" Failover = { "*" = { Service = "db" } }' | proconsul config write -
        proconsul intention create -meta a=b web db
        proconsul peering generate-token -name east"#,
    );
    for line in [
        "acl token list -meta",
        "acl token read -self -format json",
        "acl policy list -format json",
        "acl role read -name reader -meta",
        "acl explain key a",
        "config list -kind service-intentions --json",
        "config read -kind service-resolver -name web",
        "intention list --json",
        "connect ca get-config",
        "explain chain web --protocol http",
        "operator autopilot get-config --json",
        "peering list --json",
    ] {
        assert_eq!(
            shell.prints(&format!("proconsul {line}")),
            shell.prints(&format!("proconsul {line} --server $RPC")),
            "{line}"
        );
    }
    assert_eq!(shell.prints("proconsul members -detailed"), shell.prints("proconsul members -detailed --admin $ADMIN"));
    let own = shell.prints("proconsul acl explain -token aaaaaaaa-0000-0000-0000-000000000001 key a");
    assert!(own.contains("read   allowed  the rule is not known") && own.contains("write  denied"), "{own}");
    shell.fails("proconsul acl policy list -token wrong", 3, "403 (ACL not found)");
    shell.fails("proconsul peering delete -name east -datacenter elsewhere", 3, "No path to datacenter");
}

#[test]
fn an_explicit_address_chooses_the_transport() {
    let (shell, nobody) = (Shell::plain(), Refusing::new());
    let elsewhere = format!("CONSUL_HTTP_ADDR={}", nobody.address);
    shell.fails(&format!("{elsewhere} proconsul operator raft list-peers"), 4, "connection refused");
    shell.fails(&format!("{elsewhere} proconsul members"), 4, "connection refused");
    shell.fails("consul members -status failed", 2, "");
    shell.fails(&format!("{elsewhere} consul members"), 1, "connection refused");
    shell.fails(&format!("{elsewhere} consul intention check a b"), 2, "connection refused");
    shell.fails(&format!("{elsewhere} proconsul kv get a"), 1, "connection refused");
    shell.prints(&format!("{elsewhere} consul operator raft list-peers --server $RPC"));
    shell.prints(&format!("{elsewhere} PROCONSUL_ADMIN=$ADMIN proconsul members"));
    shell.prints(&format!("PROCONSUL_ADMIN={} proconsul members -http-addr $CONSUL_HTTP_ADDR", nobody.address));
    shell.fails(
        "proconsul snapshot save a --server $RPC -http-addr $CONSUL_HTTP_ADDR",
        1,
        "leave out --http-addr or --server",
    );
    shell.fails("proconsul peering resync -name a --server $RPC -http-addr $CONSUL_HTTP_ADDR", 1, "does not work over");
}

#[test]
fn an_agent_is_reached_over_a_unix_socket() {
    let shell =
        Shell::new(|folder| json!({"addresses": {"http": format!("127.0.0.1 unix://{}/http.sock", folder.display())}}));
    assert_eq!(shell.prints("proconsul catalog datacenters -http-addr unix://$PWD/http.sock"), "dc1\n");
}

#[test]
fn https_verifies_the_agent_and_presents_a_certificate() {
    let shell = Shell::new(|folder| {
        for line in ["tls ca create", "tls cert create -server", "tls cert create -cli", "tls ca create -domain other"]
        {
            assert!(proconsul().args(line.split(' ')).current_dir(folder).output().unwrap().status.success(), "{line}");
        }
        let [ca, cert, key] = ["consul-agent-ca.pem", "dc1-server-consul-0.pem", "dc1-server-consul-0-key.pem"]
            .map(|name| folder.join(name));
        let https = json!({"ca_file": ca, "cert_file": cert, "key_file": key, "verify_incoming": true});
        json!({"ports": {"https": 0}, "tls": {"https": https}})
    });
    let address = shell.listening("https");
    let variables = format!(
        "CONSUL_HTTP_ADDR={address} CONSUL_HTTP_SSL=true CONSUL_CACERT=consul-agent-ca.pem \
         CONSUL_CLIENT_CERT=dc1-cli-consul-0.pem CONSUL_CLIENT_KEY=dc1-cli-consul-0-key.pem"
    );
    for command in ["catalog datacenters", "members", "operator raft list-peers"] {
        shell.prints(&format!("{variables} proconsul {command}"));
        shell.prints(&format!(
            "mkdir -p cas; cp consul-agent-ca.pem cas; proconsul {command} -http-addr https://{address} -ca-path cas \
             -client-cert dc1-cli-consul-0.pem -client-key dc1-cli-consul-0-key.pem -tls-server-name server.dc1.consul"
        ));
    }
    let list = "proconsul catalog datacenters";
    shell.fails(&format!("{variables} {list} -ca-file other-agent-ca.pem"), 1, "tls: ");
    shell.fails(&format!("{variables} {list} -tls-server-name server.dc2.consul"), 1, "server.dc2.consul");
    shell.fails(&format!("{variables} CONSUL_CLIENT_CERT= CONSUL_CLIENT_KEY= {list}"), 1, "Error listing datacenters");
    shell.fails(&format!("{variables} CONSUL_HTTP_SSL_VERIFY=yes {list}"), 1, "write true or false");
    shell.prints(&format!("{variables} CONSUL_HTTP_SSL_VERIFY=false {list} -ca-file other-agent-ca.pem"));
}

const PROBE: &str = "/v1/agent/version ";

/// Accepts a request, and returns its connection and its head. It answers the probe by which a command tries plaintext first.
pub(super) fn next_request(listener: &TcpListener) -> (BufReader<TcpStream>, Vec<String>) {
    loop {
        let mut reader = BufReader::new(listener.accept().unwrap().0);
        let head: Vec<_> = (&mut reader).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        if !head[0].contains(PROBE) {
            return (reader, head);
        }
        reader.get_mut().write_all(b"HTTP/1.1 405 x\r\nConnection: close\r\n\r\n").unwrap();
    }
}

/// Starts a listener that sends `response` to one request. Its thread returns the head of that request.
fn responding(response: String) -> (String, thread::JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let serve = move || {
        let (mut reader, head) = next_request(&listener);
        reader.get_mut().write_all(response.as_bytes()).unwrap();
        head
    };
    (address, thread::spawn(serve))
}

#[test]
fn credentials_go_to_the_given_address_and_follow_no_redirect() {
    let other = Refusing::new();
    let redirect = format!("HTTP/1.1 307 x\r\nLocation: http://{}/\r\nContent-Length: 0\r\n\r\n", other.address);
    let (address, proxy) = responding(redirect);
    let line = ["kv", "get", "-token", "secret", "-http-addr", &format!("http://{address}/consul"), "a"];
    let output = proconsul().args(line).env("CONSUL_HTTP_AUTH", "me:pw").output().unwrap();
    assert!(err(&output).contains("Unexpected response code: 307"), "{output:?}");
    let head = proxy.join().unwrap();
    for line in ["GET /consul/v1/kv/a HTTP/1.1", "x-consul-token: secret", "authorization: Basic bWU6cHc="] {
        assert!(head.iter().any(|sent| sent == line), "{line}: {head:?}");
    }
}

#[test]
fn the_probe_is_a_get_that_stops_a_command_only_where_tls_may_be_required() {
    for (response, error) in [
        ("HTTP/1.1 400 x\r\n", Some("status 400")),
        ("HTTP/1.1 308 x\r\nLocation: https://localhost/\r\n", Some("redirects to HTTPS")),
        ("HTTP/1.1 301 x\r\nLocation: HTTPS://localhost/\r\n", Some("redirects to HTTPS")),
        ("", Some("if the port requires TLS")),
        ("HTTP/1.1 302 x\r\nLocation: /login\r\n", None),
        ("HTTP/1.1 401 x\r\n", None),
        ("HTTP/1.1 503 x\r\n", None),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let proxy = thread::spawn(move || {
            let mut reader = BufReader::new(listener.accept().unwrap().0);
            let head: Vec<_> = (&mut reader).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
            write!(reader.into_inner(), "{response}Connection: close\r\n\r\n").unwrap();
            if error.is_none() {
                next_request(&listener).0.get_mut().write_all(b"HTTP/1.1 200 x\r\n\r\ntrue").unwrap();
            }
            head.join("\n")
        });
        let output = run(&["kv", "delete", "-token", "secret", "-http-addr", &address, "a"]);
        assert_eq!(output.status.success(), error.is_none(), "{response}: {output:?}");
        assert!(err(&output).contains(error.unwrap_or_default()), "{response}: {output:?}");
        let probe = proxy.join().unwrap();
        assert!(probe.starts_with(&format!("GET {PROBE}")) && !probe.contains("secret"), "{probe}");
    }
}

#[test]
fn a_response_that_is_cut_off_is_no_backup() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("a.snap").display().to_string();
    for (command, exit_code) in [(&["kv", "export"][..], 1), (&["snapshot", "save", &file], 4)] {
        let (address, _) = responding("HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\n[]".to_owned());
        let output = run(&[command, &["-http-addr", &address]].concat());
        assert_eq!((code(&output), output.stdout.len()), (Some(exit_code), 0), "{output:?}");
    }
    assert_eq!(folder.path().read_dir().unwrap().count(), 0);
}

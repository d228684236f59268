//! `proconsul agent`, the name `consul`, systemd, and reloads.
use std::{
    fs,
    io::{Read, Write},
    net::{TcpListener, TcpStream, UdpSocket},
    os::unix::{
        fs::{PermissionsExt, symlink},
        net::{UnixDatagram, UnixStream},
    },
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{BINARY, PROMPTLY, ReservedPort, Running, code, err, eventually, out, proconsul, refusal, run};

/// Ports that the operating system picks. Those of HTTP and DNS follow the server port.
const PORTS: [&str; 2] =
    ["-hcl", "ports { server = 0, serf_lan = 0, serf_wan = -1, grpc = -1, grpc_tls = -1, admin = -1 }"];

/// A folder with the configuration directory `conf`, and a link `consul` to the binary.
struct Installation(TempDir);

impl Installation {
    fn new(config: &str) -> Self {
        let folder = Self(TempDir::new().unwrap());
        fs::create_dir(folder.0.path().join("conf")).unwrap();
        symlink(BINARY, folder.0.path().join("consul")).unwrap();
        folder.configure(config);
        folder
    }

    fn configure(&self, config: &str) {
        fs::write(self.0.path().join("conf/a.hcl"), config).unwrap();
    }

    /// `proconsul agent -dev` or `proconsul server -dev`.
    fn command(&self, name: &str) -> Command {
        let mut command = proconsul();
        command.current_dir(&self.0).args([name, "-dev", "-json", "-log-level=info", "-config-dir=conf"]).args(PORTS);
        command
    }

    fn consul(&self) -> Command {
        let mut command = Command::new(self.0.path().join("consul"));
        command.current_dir(&self.0).stdin(Stdio::null());
        command
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.path().join(name)).unwrap_or_default()
    }
}

/// Sends a request without a body, and returns the status and the body of the response.
fn request(address: &str, line: &str) -> (u16, String) {
    send(address, line, "")
}

fn send(address: &str, line: &str, body: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PROMPTLY)).unwrap();
    write!(stream, "{line} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head[9..12].parse().unwrap(), body.to_owned())
}

fn http(server: &Running) -> &str {
    server.announced["listening"]["http"].as_str().expect("it has an HTTP port")
}

fn get(server: &Running, path: &str) -> Value {
    let (status, body) = request(http(server), &format!("GET {path}"));
    assert_eq!(status, 200, "{path}: {body}");
    serde_json::from_str(&body).unwrap()
}

#[test]
fn the_services_and_watches_of_the_files_are_served() {
    let folder = Installation::new(
        r#"service { name = "web", port = 80, check { ttl = "1h", status = "passing" } }
           watches { type = "service", service = "web", args = ["sh", "-c", "cat >> watched"] }"#,
    );
    let server = Running::of(&mut folder.command("agent"));
    eventually("web is in the catalog", || get(&server, "/v1/health/service/web?passing")[0]["Service"]["Port"] == 80);
    eventually("the watch has seen web", || folder.read("watched").contains(r#""Port":80"#));

    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(PROMPTLY)).unwrap();
    let query = b"\x00\x07\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x03web\x07service\x06consul\x00\x00\x01\x00\x01";
    socket.send_to(query, server.announced["listening"]["dns"].as_str().unwrap()).unwrap();
    let mut response = [0; 512];
    let length = socket.recv(&mut response).unwrap();
    assert!(response[..length].windows(6).any(|data| data == [0, 4, 127, 0, 0, 1]), "{:?}", &response[..length]);
}

#[test]
fn the_configuration_is_shown_without_its_secrets() {
    let folder = Installation::new(
        r#"encrypt = "czNjcmV0czNjcmV0czNjcg=="
           acl { tokens { agent = "s3cret" } }
           retry_join = ["exec=false s3cret", "provider=none token=s3cret"]
           check { name = "a", ttl = "1h", token = "s3cret", header { Authorization = ["s3cret"] } }"#,
    );
    let server = Running::of(&mut folder.command("agent"));
    let shown = &get(&server, "/v1/agent/self")["DebugConfig"];
    assert_eq!(shown["HTTPAddrs"], json!([format!("tcp://{}", http(&server))]));
    assert_eq!((&shown["EncryptKey"], &shown["Checks"][0]["Name"]), (&json!("hidden"), &json!("a")));
    assert!(!shown.to_string().contains("s3cret") && !shown.to_string().contains("czNj"), "{shown}");
}

#[test]
fn a_client_agent_without_a_data_directory_is_refused_with_the_remedy() {
    let output = run(&["agent", "-bind=127.0.0.1", PORTS[0], PORTS[1]]);
    assert!(code(&output) == Some(1) && err(&output).contains("give -data-dir DIR"), "{}", err(&output));
}

#[test]
#[cfg(target_os = "linux")]
fn a_default_port_that_is_taken_fails_the_start() {
    // A loopback address of this test's own. If a bind fails, the port is taken all the same.
    let [_, _, high, low] = std::process::id().to_be_bytes();
    let ip = format!("127.85.{high}.{}", low | 1);
    let defaults =
        [("http", 8500), ("dns", 8600), ("grpc", 8502), ("grpc_tls", 8503), ("serf_lan", 8301), ("serf_wan", 8302)];
    let _taken = defaults.map(|(_, port)| TcpListener::bind((ip.as_str(), port)));
    for ((key, port), name) in defaults.into_iter().flat_map(|port| [(port, "server"), (port, "agent")]) {
        let reserved = ReservedPort::new();
        let mut ports = json!({
            "server": reserved.address.port(), "serf_lan": 0, "serf_wan": -1, "http": -1, "dns": -1, "grpc": -1, "grpc_tls": -1,
            "admin": -1,
        });
        ports.as_object_mut().unwrap().remove(key);
        let config = json!({"bind_addr": ip, "client_addr": ip, "ports": ports}).to_string();
        let error = refusal(proconsul().args([name, "-dev", "-json", "-log-level=error", "-hcl", &config]));
        assert!(error.contains(&format!("{ip}:{port}")), "{name} {key}: {error}");
    }
}

#[test]
fn a_port_that_was_asked_for_must_be_free() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    for (flag, protocol) in [("-http-port", "HTTP"), ("-dns-port", "DNS")] {
        let output = Installation::new("").command("server").arg(format!("{flag}={port}")).output().unwrap();
        assert!(
            code(&output) == Some(1) && err(&output).contains(&format!("listen for {protocol}")),
            "{}",
            err(&output)
        );
    }
}

#[test]
fn neither_server_nor_agent_starts_without_a_part_of_its_configuration() {
    for (config, fault) in [
        ("pid_file = \"missing/a.pid\"", "pid_file"),
        ("addresses { http = \"unix://missing/http.sock\" }", "listen for HTTP"),
        ("log_file = \"consul/a.log\"", "log_file"),
        ("encrypt = \"short\"", "no gossip key"),
        ("node_meta = { a: \"only HCL 2 has this\" }", "a.hcl:1"),
        ("check { name = \"a\", args = [\"true\"], interval = \"1h\" }", "cripts are disabled"),
    ] {
        for name in ["server", "agent"] {
            let error = refusal(&mut Installation::new(config).command(name));
            assert!(error.contains(fault), "{name} {config}: {error}");
        }
    }
}

#[test]
fn unix_sockets_get_their_mode_and_stay_with_the_first_process() {
    let folder = Installation::new(
        r#"addresses { http = "unix://http.sock", grpc = "unix://grpc.sock" }
           unix_sockets { mode = "0640" }"#,
    );
    let with_grpc = Running::of(folder.command("agent").args(["-hcl", "ports { grpc = 1 }"]));
    let same_port = format!("ports {{ server = {}, dns = -1 }}", with_grpc.address.port());
    assert_eq!(code(&folder.command("agent").args(["-hcl", &same_port]).output().unwrap()), Some(1));
    for name in ["http.sock", "grpc.sock"] {
        let socket = folder.0.path().join(name);
        assert_eq!(fs::metadata(&socket).unwrap().permissions().mode() & 0o777, 0o640, "{name}");
        UnixStream::connect(socket).unwrap();
    }
}

#[test]
fn a_reload_applies_what_it_can_and_names_the_keys_that_need_a_restart() {
    let folder = Installation::new("service { name = \"old\" }");
    let server = Running::of(&mut folder.command("agent"));
    folder.configure(
        r#"service { name = "new" }
           node_meta { rack = "r2" }
           limits { kv_max_value_size = 1 }
           config_entries { bootstrap { kind = "service-defaults", name = "new", protocol = "http" } }"#,
    );
    assert_eq!(request(http(&server), "PUT /v1/agent/reload").0, 200);
    assert!(server.logged("until a restart").contains("limits.kv_max_value_size"));
    assert_eq!(get(&server, "/v1/config/service-defaults/new")["Protocol"], "http");
    let services = json!({"consul": [], "new": []});
    eventually("the catalog has the new service only", || get(&server, "/v1/catalog/services") == services);
    eventually("the node has its new metadata", || get(&server, "/v1/catalog/nodes")[0]["Meta"]["rack"] == "r2");

    folder.configure("servcie { name = \"newer\" }");
    let (status, body) = request(http(&server), "PUT /v1/agent/reload");
    assert!(status == 500 && body.contains("a.hcl:1: servcie"), "{status} {body}");
    assert!(get(&server, "/v1/agent/services")["new"].is_object());
}

#[test]
fn a_changed_file_is_reloaded_except_for_its_tls_policy() {
    let folder = Installation::new("auto_reload_config = true");
    let server = Running::of(&mut folder.command("agent"));
    folder.configure(
        "auto_reload_config = true\nservice { name = \"new\" }\ntls { defaults { tls_min_version = \"TLSv1_3\" } }",
    );
    server.logged("does not change the TLS policy");
    server.logged("the configuration is reloaded");
    assert!(get(&server, "/v1/agent/services")["new"].is_object());
    assert_eq!(get(&server, "/v1/agent/self")["DebugConfig"]["TLS"]["InternalRPC"]["TLSMinVersion"], "TLSv1_2");
}

#[test]
fn systemd_follows_start_reload_and_stop_and_the_pid_file_lasts_as_long() {
    let folder = Installation::new("pid_file = \"a.pid\"");
    let socket = folder.0.path().join("notify");
    let systemd = UnixDatagram::bind(&socket).unwrap();
    systemd.set_read_timeout(Some(PROMPTLY)).unwrap();
    let expect = |state: &str| {
        let mut message = [0; 512];
        let length = systemd.recv(&mut message).unwrap();
        assert!(message[..length].starts_with(state.as_bytes()), "{}", String::from_utf8_lossy(&message[..length]));
    };
    let mut server =
        Running::of(folder.command("agent").env("NOTIFY_SOCKET", &socket).env("WATCHDOG_USEC", "7200000000"));
    expect("READY=1\nSTATUS=");
    expect("WATCHDOG=1");
    assert_eq!(folder.read("a.pid"), server.id().to_string());
    server.signal("HUP");
    expect("RELOADING=1\nMONOTONIC_USEC=");
    expect("READY=1");
    server.signal("TERM");
    expect("STOPPING=1");
    assert!(server.ended(PROMPTLY).success() && !folder.0.path().join("a.pid").exists());
}

#[cfg(target_os = "linux")]
#[test]
fn ready_reaches_a_systemd_whose_queue_was_full() {
    let folder = Installation::new("");
    let socket = folder.0.path().join("notify");
    let systemd = UnixDatagram::bind(&socket).unwrap();
    systemd.set_read_timeout(Some(PROMPTLY)).unwrap();
    // A sender has a buffer of its own, which may fill before the receiver's queue does.
    let send_as_another_unit = |_: &u32| {
        let unit = UnixDatagram::unbound().unwrap();
        unit.set_nonblocking(true).unwrap();
        unit.send_to(b"WATCHDOG=1", &socket).is_ok()
    };
    let queued = (0..100_000).take_while(send_as_another_unit).count();
    let server = Running::of(folder.command("agent").env("NOTIFY_SOCKET", &socket));
    // The agent handles a signal only after it has tried to report its start.
    server.signal("HUP");
    server.logged("the configuration is reloaded");
    let mut message = [0; 512];
    for _ in 0..=queued {
        systemd.recv(&mut message).unwrap();
    }
    assert!(message.starts_with(b"READY=1\n"), "{}", message.escape_ascii());
}

/// The proxy is a mock on the loopback, and the target's name is never resolved.
#[test]
fn a_grpc_check_goes_through_the_proxy_for_https() {
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    let folder = Installation::new(r#"check { name = "a", grpc = "web.invalid:7000", interval = "1s" }"#);
    let mut command = folder.command("agent");
    command.env("HTTPS_PROXY", proxy.local_addr().unwrap().to_string()).env_remove("NO_PROXY").env_remove("no_proxy");
    let _server = Running::of(&mut command);
    proxy.set_nonblocking(true).unwrap();
    let mut accepted = None;
    eventually("the check connects to the proxy", || {
        accepted = proxy.accept().ok();
        accepted.is_some()
    });
    let (mut tunnel, _) = accepted.unwrap();
    tunnel.set_nonblocking(false).unwrap();
    let mut line = [0; 25];
    tunnel.read_exact(&mut line).unwrap();
    assert_eq!(&line, b"CONNECT web.invalid:7000 ");
}

#[test]
fn a_command_supplies_the_members_to_join() {
    let first = Running::dev();
    let gossip = first.announced["listening"]["serf_lan"].as_str().unwrap();
    let folder =
        Installation::new(&format!("node_name = \"second\"\nretry_join = [\"provider=none\", \"exec=echo {gossip}\"]"));
    let second = Running::of(&mut folder.command("agent"));
    assert!(second.logged("NOT IN EFFECT").contains("exec=COMMAND"));
    eventually("both are members", || get(&first, "/v1/agent/members").as_array().unwrap().len() == 2);
}

/// The entry names the region, a key and a mock on the loopback, so the agent calls nothing else.
#[test]
fn a_cloud_is_asked_at_each_attempt_until_it_supplies_a_member() {
    let first = Running::dev();
    let gossip = first.announced["listening"]["serf_lan"].as_str().unwrap();
    let ec2 = TcpListener::bind("127.0.0.1:0").unwrap();
    let folder = Installation::new(&format!(
        r#"node_name = "second"
           retry_interval = "10ms"
           telemetry {{ prometheus_retention_time = "1h" }}
           retry_join = ["provider=aws tag_key=a tag_value=b region=r access_key_id=i secret_access_key=s3cret endpoint=http://{}"]"#,
        ec2.local_addr().unwrap()
    ));
    // EC2 gives no ports, but this test's member does not have the default one.
    let found = format!(
        "<DescribeInstancesResponse><reservationSet><item><instancesSet><item><privateIpAddress>{gossip}</privateIpAddress>\
         </item></instancesSet></item></reservationSet></DescribeInstancesResponse>"
    );
    thread::spawn(move || {
        for (status, body) in [(403, "<Code>AuthFailure</Code>"), (200, found.as_str())] {
            let (mut stream, _) = ec2.accept().unwrap();
            stream.read_exact(&mut [0]).unwrap();
            write!(stream, "HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len())
                .unwrap();
            stream.read_to_end(&mut Vec::new()).unwrap();
        }
    });
    let second = Running::of(&mut folder.command("agent"));
    let failure = second.logged("a cloud auto-join entry supplied no addresses");
    assert!(failure.contains("status 403 (AuthFailure)") && !failure.contains("s3cret"), "{failure}");
    eventually("both are members", || get(&first, "/v1/agent/members").as_array().unwrap().len() == 2);
    let shown = get(&second, "/v1/agent/self")["DebugConfig"]["RetryJoinLAN"].to_string();
    assert!(shown.contains("secret_access_key=hidden tag_key=a"), "{shown}");
    let (_, metrics) = request(http(&second), "GET /v1/agent/metrics?format=prometheus");
    assert!(metrics.contains("consul_discover_failed{provider=\"aws\"} 1"), "{metrics}");
}

#[test]
fn gossip_rounds_probes_and_coordinate_adjustments_are_measured() {
    let first = Running::dev();
    let folder = Installation::new(&format!(
        r#"node_name = "second"
           telemetry {{ prometheus_retention_time = "1h" }}
           retry_join = [{}]"#,
        first.announced["listening"]["serf_lan"]
    ));
    let second = Running::of(&mut folder.command("agent"));
    for name in ["memberlist_gossip", "memberlist_probeNode", "serf_coordinate_adjustment_ms"] {
        let series = format!("consul_{name}_sum{{network=\"lan\"}} ");
        eventually(&series, || {
            let (_, metrics) = request(http(&second), "GET /v1/agent/metrics?format=prometheus");
            metrics.lines().filter_map(|line| line.strip_prefix(&series)).any(|sum| sum.parse::<f64>().unwrap() > 0.0)
        });
    }
}

#[test]
fn a_service_of_a_file_may_have_a_wildcard_address_and_named_ports() {
    let folder = Installation::new(
        r#"service {
             name = "web", address = "0.0.0.0", connect { sidecar_service {} }
             ports = [{ name = "admin", port = 81 }, { name = "http", port = 80, default = true }]
           }"#,
    );
    let server = Running::of(&mut folder.command("agent"));
    let services = get(&server, "/v1/agent/services");
    let ports = json!([{"Name": "admin", "Port": 81, "Default": false}, {"Name": "http", "Port": 80, "Default": true}]);
    assert_eq!((&services["web"]["Ports"], &services["web"]["Port"]), (&ports, &json!(80)));
    assert_eq!(services["web-sidecar-proxy"]["Proxy"]["LocalServicePort"], 80);
    let (status, _) = send(http(&server), "PUT /v1/agent/service/register", r#"{"Name": "a", "Address": "0.0.0.0"}"#);
    assert_eq!(status, 400, "the API rejects a wildcard address, as Consul's does");
}

#[test]
fn the_routes_of_newer_consul_need_their_permissions_and_report_every_gate_as_off() {
    let folder =
        Installation::new(r#"acl { enabled = true, default_policy = "deny", tokens { initial_management = "root" } }"#);
    let server = Running::of(&mut folder.command("agent"));
    eventually("ACLs are ready", || request(http(&server), "GET /v1/acl/token/self?token=root").0 == 200);
    let (off, on) = (r#"{"Enabled": false}"#, r#"{"Enabled": true}"#);
    for (line, body, status, text) in [
        ("GET /v1/internal/rpc/methods?", "", 200, r#""KVS.Apply""#),
        ("GET /v1/operator/features?index=1&wait=1ms", "", 200, r#""Name": "localized-dns""#),
        ("GET /v1/operator/feature/consul-ai?", "", 200, r#""EffectiveEnabled": false"#),
        ("GET /v1/operator/feature/other?", "", 500, r#"unknown feature gate "other""#),
        ("PUT /v1/operator/feature/consul-ai?cas=1", off, 200, r#""Applied": true"#),
        ("PUT /v1/operator/feature/consul-ai?cas=2", off, 200, r#""Applied": false"#),
        ("PUT /v1/operator/feature/consul-ai?cas=a", off, 400, "error parsing cas value"),
        ("PUT /v1/operator/feature/consul-ai?", on, 501, "cannot be turned on"),
    ] {
        assert_eq!(send(http(&server), line, body).0, 403, "{line}");
        let response = send(http(&server), &format!("{line}&token=root"), body);
        assert!(response.0 == status && response.1.contains(text), "{line}: {response:?}");
    }
}

#[test]
fn under_consuls_name_it_has_consuls_version_and_exit_codes() {
    let folder = Installation::new("");
    let consul = |arguments: &[&str]| folder.consul().args(arguments).output().unwrap();
    assert!(out(&consul(&["version"])).starts_with("Consul v1.21.4\nRevision proconsul-"));
    assert_eq!(out(&consul(&["-v"])), out(&consul(&["version"])));
    let version: Value = serde_json::from_slice(&consul(&["version", "-format=json"]).stdout).unwrap();
    assert_eq!((&version["Version"], &version["RPC"]["Max"]), (&json!("1.21.4"), &json!(3)));
    assert!(out(&consul(&["--help", "members"])).contains("consul members"));
    for (arguments, expected) in
        [(&["nonsense"][..], 127), (&[], 127), (&["agent", "-nonsense"], 1), (&["agent", "-h"], 0)]
    {
        assert_eq!(code(&consul(arguments)), Some(expected), "{arguments:?}");
    }
    let refused = consul(&["agent", "-dev", "-hcl", "nonsense = 1"]);
    assert!(code(&refused) == Some(1) && err(&refused).starts_with("==> "), "{}", err(&refused));
}

#[test]
fn under_consuls_name_the_banner_precedes_the_log_and_only_a_leave_exits_with_zero() {
    for (leaves, expected) in [(false, 1), (true, 0)] {
        let folder = Installation::new(&format!("leave_on_terminate = {leaves}"));
        let output = fs::File::create(folder.0.path().join("output")).unwrap();
        let mut command = folder.consul();
        let mut agent = command.args(["agent", "-dev", "-config-dir=conf"]).args(PORTS).stdout(output).spawn().unwrap();
        let start = Instant::now();
        while !folder.read("output").contains("Consul agent running!") && start.elapsed() < PROMPTLY {
            thread::sleep(Duration::from_millis(20));
        }
        assert!(Command::new("kill").arg(agent.id().to_string()).status().unwrap().success());
        assert_eq!(agent.wait().unwrap().code(), Some(expected));
        let output = folder.read("output");
        let (banner, log) = output.split_once("==> Log data will now stream in as it occurs:\n").unwrap();
        assert!(banner.starts_with("==> Starting Consul agent...\n               Version: '1.21.4'\n"), "{banner}");
        assert!(log.contains("Consul agent running!"), "{log}");
    }
}

#[test]
fn unsafe_keys_are_rejected_only_with_validation_and_only_when_they_are_written() {
    for (config, written) in [("", 200), ("disable_kv_key_validation = false", 400)] {
        let folder = Installation::new(config);
        let server = Running::of(&mut folder.command("agent"));
        let status = |line: &str| request(http(&server), line).0;
        let txn = |verb: &str, key: &str| {
            send(http(&server), "PUT /v1/txn", &json!([{"KV": {"Verb": verb, "Key": key}}]).to_string()).0
        };
        assert_eq!((status("PUT /v1/kv/a..b/c%20d/.../e.js"), txn("set", "a/./b")), (200, 200));
        for key in ["a%20", "%20a", "a/%252e%252E/b"] {
            assert_eq!(status(&format!("PUT /v1/kv/{key}")), written, "{key}");
            assert_ne!(status(&format!("GET /v1/kv/{key}")), 400, "{key}");
            assert_eq!(status(&format!("DELETE /v1/kv/{key}")), 200, "{key}");
        }
        for key in ["/a", "a/../b", "a\t"] {
            assert_eq!((txn("set", key), txn("get-tree", key), txn("delete", key)), (written, 200, 200), "{key}");
        }
    }
}

#[test]
fn named_ports_survive_a_restart_and_a_change_of_them_alone_reaches_the_catalog() {
    let service = |name: &str, port: u16| {
        format!("service {{ name = {name:?}, ports {{ name = \"a\", port = {port}, default = true }} }}")
    };
    let folder = Installation::new(&service("of-file", 1));
    let start = || {
        let mut command = proconsul();
        command.current_dir(&folder.0).args(["server", "-json", "-data-dir=data", "-config-dir=conf"]).args(PORTS);
        Running::of(&mut command)
    };
    let is_in_catalog = |server: &Running, name: &str, port: u16| {
        let path = format!("/v1/catalog/service/{name}");
        eventually(&path, || get(server, &path)[0]["ServicePorts"][0]["Port"] == port);
        assert_eq!(get(server, &path)[0]["ServicePort"], port);
        let service = &get(server, &format!("/v1/health/service/{name}"))[0]["Service"];
        assert_eq!((&service["Port"], &service["Ports"][0]["Name"]), (&json!(port), &json!("a")));
    };
    let mut server = start();
    is_in_catalog(&server, "of-file", 1);
    folder.configure(&service("of-file", 2));
    assert_eq!(request(http(&server), "PUT /v1/agent/reload").0, 200);
    is_in_catalog(&server, "of-file", 2);
    for port in [3, 4] {
        fs::write(folder.0.path().join("b.hcl"), service("of-api", port)).unwrap();
        let output =
            folder.consul().args(["services", "register", "-http-addr", http(&server), "b.hcl"]).output().unwrap();
        assert_eq!(code(&output), Some(0), "{}", err(&output));
        is_in_catalog(&server, "of-api", port);
    }
    server.signal("TERM");
    assert!(server.ended(PROMPTLY).success());
    assert_eq!(get(&start(), "/v1/agent/service/of-api")["Ports"][0]["Port"], 4);
}

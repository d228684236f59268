//! Addresses that a server listens on and advertises.
use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    os::unix::net::UnixStream,
};

use serde_json::{Value, json};

use crate::support::{PROMPTLY, Refusing, Running, code, err, out, run, run_dev};

#[test]
fn others_are_told_the_advertised_address() {
    let server = Running::dev_with(&[
        "-grpc-port=0",
        "-admin-port=-1",
        "-advertise",
        "127.0.0.9",
        "-advertise-wan",
        "{{ GetAllInterfaces | include \"flags\" \"loopback\" | include \"type\" \"IPv4\" | attr \"address\" }}",
        "-node-meta=rack:r1",
        "-hcl",
        "tagged_addresses { vpn = \"10.8.0.1\" }",
    ]);
    let port = server.address.port();
    assert!(server.address.to_string().starts_with("127.0.0.1:"), "it listens where it did");
    let told = format!("127.0.0.9:{port}");
    assert_eq!(server.announced["advertised"], told);
    assert_eq!(server.reply("Status.Leader", "{}"), told);
    assert_eq!(server.reply("Status.Peers", "{}"), json!([told]));
    let reply = server.reply("Catalog.ServiceNodes", r#"{"ServiceName":"consul"}"#);
    let node = &reply["ServiceNodes"][0];
    assert_eq!(node["Address"], "127.0.0.9");
    let tagged = json!({
        "lan": "127.0.0.9", "lan_ipv4": "127.0.0.9", "wan": "127.0.0.1", "wan_ipv4": "127.0.0.1", "vpn": "10.8.0.1"
    });
    assert_eq!(node["TaggedAddresses"], tagged);
    assert_eq!(node["NodeMeta"]["rack"], "r1");
    let grpc = server.announced["listening"]["grpc"].as_str().and_then(|grpc| grpc.rsplit(':').next());
    assert_eq!(node["ServiceMeta"]["grpc_port"].as_str(), grpc);
    assert!(node["ServiceMeta"]["grpc_tls_port"].is_null(), "it is off");
    let grpc = server.announced["listening"]["grpc"].as_str().expect("it is there");
    let first = |wan: &str| {
        let method = "hashicorp.consul.serverdiscovery.ServerDiscoveryService.WatchServers";
        out(&run(&["rpc", "call", method, "-d", wan, "--json", "--grpc", grpc, "--count", "1"]))
    };
    assert!(first("{}").contains("127.0.0.9"));
    assert!(first(r#"{"wan":true}"#).contains("127.0.0.1"));
}

#[test]
fn files_and_directories_are_merged_in_the_order_of_the_command_line() {
    let folder = tempfile::tempdir().expect("a folder");
    let (file, directory) = (folder.path().join("a.hcl"), folder.path().join("d"));
    fs::create_dir(&directory).expect("a folder");
    fs::write(&file, "node_name = \"file\"\n").expect("a file");
    fs::write(directory.join("a.hcl"), "node_name = \"directory\"\n").expect("a file");
    let named = |paths: [&str; 4]| Running::dev_with(&paths).announced["node"].clone();
    let (file, directory) = (file.display().to_string(), directory.display().to_string());
    assert_eq!(named(["-config-dir", &directory, "-config-file", &file]), "file");
    assert_eq!(named(["-config-file", &file, "-config-dir", &directory]), "directory");
}

#[test]
fn grpc_in_tls_is_served_without_a_certificate_and_says_so() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("a.hcl");
    fs::write(&file, "ports {\n  grpc = 0\n}\n").expect("a file");
    let server = Running::start(&[
        "server",
        "--dev",
        "--json",
        "--server-port=0",
        "--serf-lan-port=0",
        "--serf-wan-port=0",
        "--grpc-tls-port=0",
        "--admin-port=-1",
        "--config-file",
        &file.display().to_string(),
    ]);
    assert!(server.announced["listening"]["grpc"].is_null(), "0 in a file is off");
    let address = server.announced["listening"]["grpc_tls"].as_str().expect("it is there").to_owned();
    assert!(server.logged("ports.grpc_tls has no certificate").contains("WARN"));
    let no_grpc = Refusing::new();
    let output = run(&[
        "doctor",
        &server.address.to_string(),
        "--grpc",
        &no_grpc.address,
        "--grpc-tls",
        &address,
        "--serf-lan-port",
        "0",
        "--serf-wan-port",
        "0",
        "--json",
    ]);
    let told: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let reached = |route: &Value| route["port"] == "grpc_tls" && route["reached"] == true;
    assert!(told["routes"].as_array().is_some_and(|routes| routes.iter().any(reached)), "{told}");
}

#[test]
fn an_address_that_cannot_be_is_told_with_the_flag() {
    for (flag, value, expected) in [
        ("-bind", "{{ GetInterfaceIP \"nope0\" }}", "--bind: bind_addr gives no address on this machine"),
        ("-advertise", "0.0.0.0", "--advertise: advertise_addr cannot be 0.0.0.0 or ::"),
        ("-datacenter", "a b", "--datacenter: datacenter is \"a b\""),
    ] {
        let output = run_dev(&["-admin-port=-1", flag, value]);
        assert_eq!(code(&output), Some(1), "{flag}");
        assert!(err(&output).contains(expected), "{}", err(&output));
    }
}

#[cfg(target_os = "linux")]
#[test]
fn grpc_is_served_at_every_address_and_socket_that_is_named() {
    let folder = tempfile::tempdir().expect("a folder");
    let socket = folder.path().join("grpc.sock");
    let fragment = format!("addresses {{ grpc = \"127.0.0.1 unix://{} 127.0.0.8\" }}", socket.display());
    let mut server = Running::dev_with(&["--grpc-port=0", "--admin-port=-1", "--hcl", &fragment]);
    let grpc = server.announced["listening"]["grpc"].as_str().expect("it is there").to_owned();
    let port = grpc.strip_prefix("127.0.0.1:").expect("the first address");
    speaks_http2(TcpStream::connect(&grpc).expect("it listens"));
    speaks_http2(TcpStream::connect(format!("127.0.0.8:{port}")).expect("it listens there, too"));
    speaks_http2(UnixStream::connect(&socket).expect("and there"));
    server.signal("TERM");
    server.ended(PROMPTLY);
    assert!(!socket.exists(), "it takes its socket away");
}

/// Sends a preface with settings and a ping, and waits for the ping's answer.
fn speaks_http2(mut io: impl Read + Write) {
    const PING: u8 = 6;
    const ACK: u8 = 1;
    let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    let ping = [&[0, 0, 8, PING, 0, 0, 0, 0, 0][..], b"deadbeef"].concat();
    io.write_all(&[b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", &settings[..], &ping].concat()).expect("it reads");
    loop {
        let mut header = [0; 9];
        io.read_exact(&mut header).expect("a frame");
        let mut payload = vec![0; usize::from(header[1]) << 8 | usize::from(header[2])];
        io.read_exact(&mut payload).expect("all of it");
        if header[3] == PING {
            assert_eq!((header[4], &payload[..]), (ACK, &b"deadbeef"[..]));
            return;
        }
    }
}

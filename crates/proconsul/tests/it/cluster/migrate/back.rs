//! The way back: what Consul will read differently, and the owner of its files.
use super::*;

#[test]
fn the_way_back_names_what_consul_drops_and_needs_force_where_traffic_changes() {
    let mut node = Node::new(1);
    node.start();
    let inverted = json!({"Match": "exact", "Name": "x-role", "Value": "guest", "Invert": true});
    let rule = json!({"Matches": [{"Headers": [inverted]}], "Services": [{"Name": "admin"}]});
    let file = node.data().with_file_name("entry.json");
    for entry in [
        json!({"Kind": "service-defaults", "Name": "admin", "Protocol": "http", "MaxRequestHeadersKB": 96}),
        json!({"Kind": "http-route", "Name": "no-guests", "Parents": [{"Name": "edge"}], "Rules": [rule]}),
        json!({"Kind": "mesh", "TLS": {"Incoming": {"ECDHCurves": ["P-384"]}}}),
    ] {
        fs::write(&file, entry.to_string()).unwrap();
        node.says(&format!("config write {}", file.display()));
    }
    node.kill();
    node.config["service"] = json!({"name": "shop", "ports": [{"name": "http", "port": 80, "default": true}]});
    node.start();
    until("the service is registered", || node.says("rpc call Catalog.ListServices"), |listed| listed.contains("shop"));
    node.kill();

    for (flags, exit) in [(&[][..], 1), (&["-force"], 0)] {
        let output = with_files(&node, &[&["migrate", "to-consul"], flags].concat());
        for line in [
            "warning  config entry service-defaults/admin: Consul does not know MaxRequestHeadersKB",
            "harmful  config entry http-route/no-guests: Consul does not know Rules[0].Matches[0].Headers[0].Invert",
            "harmful  config entry mesh/mesh: Consul does not know TLS.Incoming.ECDHCurves",
            "harmful  service shop",
            "harmful  service.ports in",
            "warning  ports.admin in",
        ] {
            assert!(out(&output).contains(line), "{line}: {output:?}");
        }
        assert_eq!((code(&output), node.data().join("raft/raft.db").exists()), (Some(exit), exit == 0));
    }
}

#[test]
#[ignore = "needs root"]
fn root_gives_the_agents_files_to_consuls_user_and_no_others() {
    assert!(rustix::process::geteuid().is_root(), "this test needs root");
    let mut node = on_consuls_data("wal");
    let volume = node.data().with_file_name("volume");
    fs::rename(node.data().join("raft/snapshots"), &volume).unwrap();
    std::os::unix::fs::symlink(&volume, node.data().join("raft/snapshots")).unwrap();
    assert!(Command::new("chown").args(["-R", "65534"]).args([node.data(), volume]).status().unwrap().success());
    fs::write(node.data().join("program"), "").unwrap();
    node.config["log_file"] = json!(node.data().join("agent.log"));
    node.start();
    write(&node, "later");
    node.stop();
    assert!(with_files(&node, &["migrate", "to-consul"]).status.success());
    let of_root = Command::new("find").args(["-L", ".", "-user", "0"]).current_dir(node.data()).output().unwrap();
    assert_eq!(out(&of_root), "./program\n");
}

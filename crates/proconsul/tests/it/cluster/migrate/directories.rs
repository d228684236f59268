//! Data directories that operators have worked on. The doctor and the start agree on each.
use std::os::unix::fs::symlink;

use super::*;

/// Changes the description of the only snapshot, and names its directory accordingly.
fn redescribe_snapshot(node: &Node, change: impl Fn(&mut Value)) {
    let directory = fs::read_dir(node.data().join("raft/snapshots")).unwrap().next().unwrap().unwrap().path();
    let mut meta: Value = serde_json::from_slice(&fs::read(directory.join("meta.json")).unwrap()).unwrap();
    change(&mut meta);
    let id = format!("{}-{}-1", meta["Term"], meta["Index"]);
    meta["ID"] = json!(id);
    fs::write(directory.join("meta.json"), meta.to_string()).unwrap();
    fs::rename(&directory, directory.with_file_name(id)).unwrap();
}

#[track_caller]
fn assert_both_refuse(node: &Node, text: &str) {
    let before = listing(&node.data().join("raft"));
    let (exit, report) = doctor(node, &[]);
    assert!(exit == Some(1) && report["findings"].to_string().contains(text), "{report}");
    assert!(node.refusal().contains(text));
    assert!(listing(&node.data().join("raft")) == before && !node.data().join("mdb").exists());
}

#[test]
#[ignore = "needs time"]
fn a_single_server_keeps_the_entries_behind_a_snapshot_of_a_higher_term() {
    let mut node = on_consuls_data("boltdb");
    redescribe_snapshot(&node, |meta| meta["Term"] = json!(9));
    assert_eq!(doctor(&node, &[]).0, Some(0));
    for _ in 0..2 {
        node.start();
        assert_has_consuls_data(&node);
        node.kill();
    }
}

#[test]
fn what_would_stop_the_start_stops_it_before_the_import() {
    let mut node = on_consuls_data("wal");
    fs::create_dir(node.data().join("serf")).unwrap();
    fs::write(node.data().join("raft/peers.info"), "").unwrap();
    for (file, content, text) in [
        ("raft/peers.json", r#"[{"id": "other", "address": "127.0.0.1:1"}]"#, "does not list this server"),
        ("raft/raft.db", "", "remove the empty file"),
        ("serf/local.keyring", "[", "local.keyring"),
    ] {
        fs::write(node.data().join(file), content).unwrap();
        assert_both_refuse(&node, text);
        fs::remove_file(node.data().join(file)).unwrap();
    }
    let missing = node.data().join("gone/file").display().to_string();
    for keys in [format!("pid_file = {missing:?}"), format!("addresses {{ http = \"unix://{missing}\" }}")] {
        for command in [&["doctor", "migrate"][..], &["agent"]] {
            let output = with_files(&node, &[command, &["-http-port=0", "-hcl", &keys]].concat());
            assert!((out(&output) + &err(&output)).contains("gone is not writable"), "{output:?}");
            assert!(code(&output) == Some(1) && !node.data().join("mdb").exists());
        }
    }
    node.config["raft_logstore"] = json!({"backend": "boltdb"});
    assert_both_refuse(&node, "would ignore this log");

    redescribe_snapshot(&node, |meta| {
        meta["Term"] = json!(9);
        let other = json!({"Suffrage": 0, "ID": "other", "Address": "127.0.0.1:1"});
        meta["Configuration"]["Servers"].as_array_mut().unwrap().push(other);
    });
    assert_both_refuse(&node, "could overwrite");

    fs::remove_dir_all(node.data().join("raft/snapshots")).unwrap();
    symlink("unmounted", node.data().join("raft/snapshots")).unwrap();
    assert_both_refuse(&node, "without a target");
}

/// Returns a command that runs `script` in the node's `raft/` and a mount namespace of its own, and then proconsul.
fn after_mounts(node: &Node, script: &str, arguments: &[&str]) -> Command {
    let start = node.command();
    let mut command = Command::new("unshare");
    command.arg(if rustix::process::geteuid().is_root() { "-m" } else { "-rm" });
    command.args(["sh", "-c", &format!("{script} && exec \"$@\""), "sh"]).arg(start.get_program()).args(arguments);
    command.arg("-config-file").arg(start.get_args().last().unwrap()).current_dir(node.data().join("raft"));
    command
}

#[test]
#[ignore = "needs namespaces"]
fn mounted_snapshots_are_switched_and_a_mounted_log_or_a_small_disk_is_refused() {
    const MOUNTED_SNAPSHOTS: &str = "mount --bind snapshots snapshots";
    let mut node = on_consuls_data("wal");
    let probed = after_mounts(&node, &format!("{MOUNTED_SNAPSHOTS} && exit"), &[]).status().unwrap();
    assert!(probed.success(), "this user cannot mount with unshare(1)");
    let small_disk =
        r#"cp -r . ../../copy && mount -t tmpfs -o size=1m tmpfs "$PWD" && cd "$PWD" && ln -s ../../copy/* ."#;
    for (script, text) in [("mount --bind wal wal", "is a mount point"), (small_disk, "MiB free")] {
        for arguments in [&["doctor", "migrate"][..], &["server"]] {
            let output = after_mounts(&node, script, arguments).output().unwrap();
            assert!(code(&output) == Some(1) && (out(&output) + &err(&output)).contains(text), "{output:?}");
            assert!(!node.data().join("mdb").exists());
        }
    }
    for _ in 0..2 {
        node.start_by(&mut after_mounts(&node, MOUNTED_SNAPSHOTS, &["server", "--json"]));
        assert_has_consuls_data(&node);
        node.kill();
        assert!(after_mounts(&node, MOUNTED_SNAPSHOTS, &["migrate", "to-consul"]).output().unwrap().status.success());
    }
}

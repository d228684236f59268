//! A full disk, and damaged files.
use std::{
    fs,
    io::{ErrorKind, Read as _},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use serde_json::json;
use tempfile::TempDir;

use super::{
    calls::{Read, assert_has, list, put, write},
    servers::{Node, eventually, until},
};

/// Size of the file system that is filled.
const DISK_BYTES: usize = 4 << 20;
/// Key by which a place in a file is found.
const MARKER: &str = "marker-of-the-damage";

/// Small file system in a mount namespace of its own, which ends with the test's process at the latest.
struct SmallDisk {
    holder: Child,
    path: PathBuf,
    _mount_point: TempDir,
}

impl SmallDisk {
    /// Mounts it as root, or else in a user namespace; `None`: this user can do neither.
    fn mount() -> Option<Self> {
        ["-m", "-rm"].into_iter().find_map(|namespaces| {
            let point = TempDir::new().expect("a folder");
            let script = format!("mount -t tmpfs -o size={DISK_BYTES} tmpfs \"$0\" && echo && exec cat");
            let mut command = Command::new("unshare");
            command.args([namespaces, "sh", "-c", &script]).arg(point.path());
            let holder = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().ok()?;
            let path = format!("/proc/{}/root{}", holder.id(), point.path().display()).into();
            let mut disk = Self { holder, path, _mount_point: point };
            disk.holder.stdout.as_mut()?.read_exact(&mut [0]).ok().map(|()| disk)
        })
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _status = self.holder.wait(); // closes its input first, which ends it
    }
}

#[test]
#[ignore = "needs namespaces"]
fn a_full_disk_refuses_writes_loses_nothing_and_takes_writes_when_there_is_room() {
    let disk = SmallDisk::mount().expect("this user can mount with unshare(1)");
    let mut node = Node::new(1);
    node.config["data_dir"] = json!(disk.path.join("data"));
    node.start();
    write(&node, "before");
    let ballast = disk.path.join("ballast");
    assert_eq!(fs::write(&ballast, vec![1; DISK_BYTES]).expect_err("too large").kind(), ErrorKind::StorageFull);

    // The log may have reserved room, which these writes use up.
    let (value, mut acknowledged) = ("x".repeat(400 << 10), Vec::new());
    let fill = || {
        let key = format!("large/{}", acknowledged.len());
        put(node.address, &key, &value).map(|()| acknowledged.push(key)).err()
    };
    until("a write is refused with its cause", fill, |error| {
        error.as_ref().is_some_and(|error| error.to_string().contains("No space left"))
    });
    assert_has(&node, Read::Default, "before");
    assert!(node.metrics().contains("raft_wal_write_errors"));

    fs::remove_file(&ballast).expect("removed");
    write(&node, "after");
    node.kill();
    node.start();
    let stored = eventually("a read is answered", || list(&node, Read::Consistent));
    assert!(stored.contains_key("before") && stored.contains_key("after"), "{:?}", stored.keys());
    assert!(acknowledged.iter().all(|key| stored.get(key) == Some(&value)), "{:?}", stored.keys());
}

/// Flips a bit of the marker in each file below a directory that has it, and returns these files with their former content.
fn damage(directory: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut damaged = Vec::new();
    for path in fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("an entry").path()) {
        if path.is_dir() {
            damaged.extend(damage(&path));
            continue;
        }
        let whole = fs::read(&path).expect("a file");
        let Some(at) = whole.windows(MARKER.len()).position(|bytes| bytes == MARKER.as_bytes()) else { continue };
        let mut bytes = whole.clone();
        bytes[at] ^= 1;
        fs::write(&path, bytes).expect("written");
        damaged.push((path, whole));
    }
    damaged
}

#[test]
#[ignore = "needs time"]
fn a_damaged_log_or_snapshot_is_named_with_a_remedy_and_never_served() {
    for (mut node, directory) in [(Node::new(1), "raft/log"), (Node::new(1).compacting(), "raft/snapshots")] {
        node.start();
        write(&node, MARKER);
        let marked = node.raft().last_index;
        (0..25).for_each(|number| write(&node, &format!("later/{number}")));
        if directory.ends_with("snapshots") {
            until("a snapshot has the marker", || node.raft(), |raft| raft.snapshot_index >= marked);
        }
        node.stop();
        let damaged = damage(&node.data().join(directory));
        let refusal = node.refusal();
        assert!(damaged.iter().any(|(path, _)| refusal.contains(&path.display().to_string())), "{refusal}");
        assert!(refusal.contains("damaged") && refusal.contains("restore"), "{refusal}");

        // The refused start has destroyed nothing.
        damaged.iter().for_each(|(path, whole)| fs::write(path, whole).expect("written"));
        node.start();
        assert_has(&node, Read::Default, MARKER);
        assert_has(&node, Read::Default, "later/24");
    }
}

//! The user that Consul runs as. proconsul's files are private, so those that it wrote as another user must change their owner.
use std::{
    fs, io,
    os::unix::fs::{MetadataExt, lchown},
    path::{Path, PathBuf},
};

use rustix::process::geteuid;

use super::{RAFT, SNAPSHOTS, children};

/// Names outside `raft/` that both programs use.
pub(super) const SHARED_FILES: [&str; 7] =
    ["node-id", "server_metadata.json", "acl-tokens.json", "auto-config.json", "serf", "services", "checks"];
/// Names that only proconsul uses, and needs at the next switch.
const OWN_FILES: [&str; 8] = [
    "acl-default-policy",
    "admin.sock",
    "admin.sock.lock",
    "admin-token",
    "anti-entropy-since",
    "check-statuses.json",
    "token-usage.json",
    "voter",
];

/// Returns the user and the group of what Consul has created, or else of the directory. `None`: it is all root's.
fn consuls_user(data_dir: &Path) -> Option<(u32, u32)> {
    let witnesses = ["raft/raft.db.consul", "raft/wal.consul", RAFT, "node-id", "serf", "."];
    let mut found = witnesses.iter().filter_map(|name| fs::metadata(data_dir.join(name)).ok());
    found.find(|metadata| metadata.uid() != 0).map(|metadata| (metadata.uid(), metadata.gid()))
}

/// Returns Consul's user, if this process can neither write files as that user nor give them to it.
pub(super) fn other_user(data_dir: &Path) -> Option<u32> {
    consuls_user(data_dir).map(|(user, _)| user).filter(|user| !geteuid().is_root() && *user != geteuid().as_raw())
}

/// Gives the agent's files to Consul's user, if this process is root's. Other files in the directory, such as programs, keep their owner.
///
/// # Errors
/// The owner of a file cannot be changed.
pub fn hand_over(data_dir: &Path) -> io::Result<()> {
    let Some((user, group)) = consuls_user(data_dir).filter(|_| geteuid().is_root()) else { return Ok(()) };
    let tops = SHARED_FILES.iter().chain(&OWN_FILES).chain(&[RAFT]).map(|name| data_dir.join(name));
    let mut pending: Vec<PathBuf> = tops.collect();
    // The user can make a link point anywhere. So a link is followed only to the user's own directory, or to Raft's files.
    let is_users = |path: &Path| fs::metadata(path).is_ok_and(|target| target.uid() == user);
    let linked = pending.iter().filter(|path| path.is_symlink() && (is_users(path) || path.join("raft.db").exists()));
    pending.extend(linked.flat_map(|path| children(path)).collect::<Vec<_>>());
    let is_snapshot =
        |path: &PathBuf| path.join("state.bin").exists() || path.file_stem().is_some_and(|stem| stem == "snapshots");
    pending.extend(children(&data_dir.join(SNAPSHOTS)).filter(is_snapshot));
    while let Some(path) = pending.pop() {
        let Some(metadata) = fs::symlink_metadata(&path).ok().filter(|_| !path.ends_with("lost+found")) else {
            continue;
        };
        if metadata.is_dir() {
            pending.extend(children(&path));
        }
        if metadata.uid() != user {
            give(&path, user, group)?;
        }
    }
    Ok(())
}

/// Gives a log file or a pid file to Consul's user, if this process is root's, and the file is in a directory of that user.
///
/// # Errors
/// The owner cannot be changed.
pub fn hand_over_output(data_dir: &Path, file: &Path) -> io::Result<()> {
    let Some((user, group)) = consuls_user(data_dir).filter(|_| geteuid().is_root()) else { return Ok(()) };
    let is_in_users_directory = fs::metadata(file.with_file_name(".")).is_ok_and(|directory| directory.uid() == user);
    if is_in_users_directory && file.is_file() { give(file, user, group) } else { Ok(()) }
}

fn give(path: &Path, user: u32, group: u32) -> io::Result<()> {
    lchown(path, Some(user), Some(group)).map_err(|error| {
        io::Error::new(error.kind(), format!("{} cannot be given to the user {user}: {error}", path.display()))
    })
}

//! Removes other users' access to Consul's Raft files.
//!
//! Consul creates `raft/` with mode 0755, and its log and snapshots with 0644. They hold every secret, and outlast the import: the log is
//! set aside, and the imported snapshot is a hard link to Consul's file.
use std::{
    fs::{self, Permissions},
    io,
    os::unix::fs::PermissionsExt,
    path::Path,
};

/// The names in `raft/` that can hold a file which Consul has written.
const FROM_CONSUL: [&str; 5] = ["wal.consul", "raft.db.consul", "snapshots", "snapshots.consul", "snapshots.proconsul"];

/// The permissions of the group and of other users.
const NOT_OWNERS: u32 = 0o077;

/// Leaves `raft` and Consul's files in it to their owners.
///
/// Closing `raft` alone is not enough. A name in it may be a symbolic link or a mount point, whose files have a second path, and `raft`
/// may be the root of a volume that belongs to another user. A file system that refuses the change does not stop the server, as the files
/// are no more exposed than they were under Consul.
pub(super) fn close_to_others(raft: &Path) {
    let _may_be_another_users = close(raft);
    for path in FROM_CONSUL.map(|name| raft.join(name)) {
        if let Err(error) = close(&path) {
            tracing::warn!(path = %path.display(), %error, "other users may read the secrets there: run `chmod go=` on it as its owner");
        }
    }
}

fn close(path: &Path) -> io::Result<()> {
    match fs::metadata(path).map(|metadata| metadata.permissions().mode()) {
        Ok(mode) if mode & NOT_OWNERS != 0 => fs::set_permissions(path, Permissions::from_mode(mode & !NOT_OWNERS)),
        // Opening the log reports a directory that cannot be searched.
        Ok(_) | Err(_) => Ok(()),
    }
}

//! Permissions and free space for an import. The start and the doctor make the same checks, which change nothing.
use std::{
    io,
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::Path,
};

use proconsul_raft::internal::cannot_switch;
use rustix::{
    fs::{Access, access, statvfs},
    io::Errno,
};

use super::{RAFT, SNAPSHOTS, Summary, children, owner::SHARED_FILES};

/// Bytes that the log takes for an entry besides its content.
const ENTRY_OVERHEAD_BYTES: u64 = 48;
/// Room for the small files of an import, on each file system.
const SMALL_FILES_BYTES: u64 = 64 << 10;
const INODES_MIN: u64 = 32;
/// Levels of directories below a checked one, as in `raft/snapshots.consul/ID/state.bin`.
const DEPTH_MAX: u32 = 2;

/// Checks that this process can read the agent's files, and replace them.
///
/// # Errors
/// Names the first file that it cannot use.
pub fn check_access(data_dir: &Path) -> io::Result<()> {
    for name in ["", RAFT, SNAPSHOTS] {
        check_tree(&data_dir.join(name), 0)?;
    }
    for name in ["raft/lock", "raft/raft.db", "raft/wal/wal-meta.db", "admin.sock.lock"] {
        require(&data_dir.join(name), Access::READ_OK | Access::WRITE_OK)?;
    }
    // The import moves the snapshots, and removes what an earlier import has left.
    let is_touched = |path: &Path| {
        path.join("meta.json").exists() || path.extension().is_some_and(|ending| ending == "new" || ending == "consul")
    };
    let touched =
        [RAFT, SNAPSHOTS].into_iter().flat_map(|name| children(&data_dir.join(name))).filter(|path| is_touched(path));
    touched.chain(SHARED_FILES.map(|name| data_dir.join(name))).try_for_each(|path| check_tree(&path, DEPTH_MAX))
}

/// Checks that this process can write this file, or create it. A path that ends with `/` is a directory for such a file.
///
/// # Errors
/// Names the file or directory, with `key`, which configures it.
pub fn check_output(key: &str, path: &Path) -> io::Result<()> {
    let is_directory = path.as_os_str().as_encoded_bytes().ends_with(b"/");
    // A socket is replaced, and not written.
    let is_kept = is_directory || path.metadata().is_ok_and(|file| !file.file_type().is_socket());
    let path = std::path::absolute(path)?;
    let written = path.parent().filter(|_| !is_kept).unwrap_or(&path);
    access(written, Access::WRITE_OK)
        .map_err(|error| io::Error::new(error.kind(), format!("{key}: {} is not writable: {error}", written.display())))
}

fn check_tree(path: &Path, depth: u32) -> io::Result<()> {
    require(path, if path.is_dir() { Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK } else { Access::READ_OK })?;
    let mut below = children(path).filter(|child| depth > 0 && !child.ends_with("lost+found"));
    below.try_for_each(|child| check_tree(&child, depth - 1))
}

fn require(path: &Path, needed: Access) -> io::Result<()> {
    let Some(error) = access(path, needed).err().filter(|error| *error != Errno::NOENT) else { return Ok(()) };
    let verb = if needed.contains(Access::WRITE_OK) { "write" } else { "read" };
    let remedy = "Run proconsul as the user that runs Consul, and give the file to that user";
    Err(cannot_switch(path, format!("this user cannot {verb} it: {error}"), remedy).into())
}

/// Checks that each file system has room for the import, and for these further bytes of log and of snapshots.
///
/// # Errors
/// Names the directory whose file system lacks room.
pub fn check_space(
    data_dir: &Path,
    summary: &Summary,
    spare_log_bytes: u64,
    spare_snapshot_bytes: u64,
) -> io::Result<()> {
    let log_bytes = summary.log_bytes + (summary.last.index - summary.start.index) * ENTRY_OVERHEAD_BYTES;
    // The import begins by removing what an interrupted import has written.
    let staged = children(&data_dir.join("raft/log.new")).filter_map(|path| path.metadata().ok());
    let staged_bytes = staged.map(|metadata| metadata.blocks() * 512).sum();
    let needs = [
        (RAFT, (log_bytes + spare_log_bytes).saturating_sub(staged_bytes)),
        (SNAPSHOTS, spare_snapshot_bytes),
        ("", 0),
    ];
    let device = |name: &str| data_dir.join(name).metadata().ok().map(|metadata| metadata.dev());
    for (name, _) in needs {
        let path = data_dir.join(name);
        // A file system without a limit reports a size of zero.
        let Some(disk) = statvfs(&path).ok().filter(|disk| disk.f_blocks > 0) else { continue };
        let on_this_disk = needs.iter().filter(|(other, _)| device(other) == device(name));
        let needed_bytes = SMALL_FILES_BYTES + on_this_disk.map(|(_, bytes)| bytes).sum::<u64>();
        let free_bytes = disk.f_bavail.saturating_mul(disk.f_frsize);
        let cause = if free_bytes < needed_bytes {
            format!("it needs {} MiB, and its disk has {} MiB free", needed_bytes.div_ceil(1 << 20), free_bytes >> 20)
        } else if disk.f_files > 0 && disk.f_favail < INODES_MIN {
            format!("it needs {INODES_MIN} inodes, and its disk has {} free", disk.f_favail)
        } else {
            continue;
        };
        return Err(cannot_switch(&path, cause, "Free space on that disk, but delete nothing in raft/").into());
    }
    Ok(())
}

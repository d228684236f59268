//! The file `anti-entropy-since`: the Raft index up to which this server ran without an agent.
//!
//! Version 0.1.1 had no anti-entropy, so it kept services and checks that clients registered on a server's own node through the catalog.
//! The agent would remove them at the first start after the upgrade. It therefore leaves alone what was created up to this index.
use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

const FILE: &str = "anti-entropy-since";

/// Returns the index, or `None` for the first start on the log of an earlier version. Call it before the server opens the directory.
pub(super) fn read(directory: &Path) -> io::Result<Option<u64>> {
    match fs::read_to_string(directory.join(FILE)) {
        Ok(text) => text.trim().parse().map(Some).map_err(|_| {
            let file = directory.join(FILE);
            io::Error::other(format!("{} does not contain a number; delete it, and it is written anew", file.display()))
        }),
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Err(_) if directory.join("raft").try_exists()? => Ok(None),
        Err(_) => write(directory, 0).map(Some),
    }
}

/// Stores the index durably, and returns it.
pub(super) fn write(directory: &Path, index: u64) -> io::Result<u64> {
    let temporary = directory.join(format!("{FILE}.tmp"));
    let store = || {
        let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
        writeln!(file, "{index}")?;
        file.sync_all()?;
        fs::rename(&temporary, directory.join(FILE))?;
        File::open(directory)?.sync_all()
    };
    store().map_err(|error| io::Error::new(error.kind(), format!("cannot write {}: {error}", temporary.display())))?;
    Ok(index)
}

//! The file `anti-entropy-since`: the Raft index up to which this server ran without an agent.
//!
//! A server that runs without an agent does no anti-entropy, so the services and checks that clients register on its node through the
//! catalog stay there. When the server first starts with an agent, anti-entropy would remove them. The agent therefore skips the records
//! that were created up to this index. If the file is missing, the current index is used, which errs on the side of removing less.
use std::{fs, io, path::Path};

use proconsul_os::set_aside;
use proconsul_server::internal::write_durably;

const FILE: &str = "anti-entropy-since";

/// Returns the index; `None`: there is a log, but the file is missing or damaged. Call it before the server opens the directory.
pub(super) fn read(directory: &Path) -> io::Result<Option<u64>> {
    let path = directory.join(FILE);
    match fs::read_to_string(&path).and_then(|text| text.trim().parse().map_err(io::Error::other)) {
        Ok(index) => return Ok(Some(index)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => set_aside(&path, &error),
    }
    // Consul's servers have always run anti-entropy.
    let is_exempt = !directory.join("raft").try_exists()? || proconsul_server::migrate::is_consuls(directory);
    Ok(is_exempt.then(|| write(directory, 0)))
}

/// Stores the index durably, and returns it. A failure is logged.
pub(super) fn write(directory: &Path, index: u64) -> u64 {
    if let Err(error) = write_durably(&directory.join(FILE), format!("{index}\n").as_bytes()) {
        tracing::warn!(%error, "failed to write to data_dir; the next start tries again");
    }
    index
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_file_counts_as_missing() {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("raft")).unwrap();
        fs::write(directory.path().join(FILE), "").unwrap();
        assert_eq!(read(directory.path()).unwrap(), None);
        write(directory.path(), 7);
        assert_eq!(read(directory.path()).unwrap(), Some(7));
    }
}

//! The node's id on disk.
use std::{io, path::Path};

use proconsul_raft::storage::{Disk, read_file, write_durably};
use uuid::Uuid;

/// Returns the id of the server whose data is in `data_dir`: the configured one, that of the file `node-id`, or a new one. It is on
/// disk before any other server hears of it.
pub(crate) fn node_id(disk: &dyn Disk, data_dir: &Path, configured: Option<&str>) -> io::Result<String> {
    let path = data_dir.join("node-id");
    let named = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
    let stored = read_file(disk, &path).map_err(named)?.unwrap_or_default();
    let stored = String::from_utf8_lossy(&stored).trim().to_ascii_lowercase();
    let id = match configured {
        Some(id) => id.to_owned(),
        None if Uuid::try_parse(&stored).is_ok() => stored.clone(),
        None if stored.is_empty() && !data_dir.join("raft").join("log").exists() => Uuid::new_v4().to_string(),
        None => {
            let remedy = "it holds no node id: write the one that `proconsul operator raft list-peers` shows into it, or set node_id";
            return Err(named(io::Error::new(io::ErrorKind::InvalidData, remedy)));
        }
    };
    if id != stored {
        write_durably(disk, &path, id.as_bytes()).map_err(named)?;
    }
    Ok(id)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use proconsul_raft::storage::FileSystem;

    use super::*;

    #[test]
    fn an_id_is_kept_and_a_lost_one_is_not_replaced_beside_data() {
        let directory = tempfile::tempdir().unwrap();
        let (load, file) = (|| node_id(&FileSystem, directory.path(), None), directory.path().join("node-id"));
        fs::write(&file, "").unwrap();
        let id = load().expect("an empty file without data, as a power cut leaves Consul's");
        assert_eq!(load().unwrap(), id);
        fs::write(&file, id.to_uppercase() + "\r\n").unwrap();
        assert_eq!(load().unwrap(), id);
        fs::create_dir_all(directory.path().join("raft/log")).unwrap();
        fs::remove_file(&file).unwrap();
        assert!(load().unwrap_err().to_string().contains("node-id: it holds no node id"));
    }
}

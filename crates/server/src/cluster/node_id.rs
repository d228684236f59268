//! The node's id on disk.
//!
//! The file `node-id` holds the id under which the Raft log was created. Once there is a log, nothing overwrites the file, so a
//! `node_id` that was set by mistake is undone by removing the key.
//!
//! Raft compares ids as texts, and the catalog accepts a UUID only with its hyphens. A new server therefore takes its id in the
//! canonical spelling. A log that was created under another spelling keeps that spelling for Raft and gossip, and only the catalog gets
//! the canonical one.
use std::{
    io,
    path::{Path, PathBuf},
};

use proconsul_raft::{Configuration, internal::write_durably, storage::Disk};
use uuid::Uuid;

use super::data_dir::{has_log, read_side_file};

/// Identity of a server with a data directory.
#[derive(Clone, Debug)]
pub(crate) struct NodeIdentity {
    /// Id in Raft and in gossip.
    pub(crate) id: String,
    /// Id in the file, which differs if `node_id` overrides it; empty if there is no file.
    stored: String,
    /// Advertised address of the server port.
    address: String,
    path: PathBuf,
}

/// Returns a UUID in lower case and with hyphens. Any other text is returned as it is.
pub(crate) fn canonical_id(id: &str) -> String {
    Uuid::try_parse(&id.to_ascii_lowercase()).map_or_else(|_| id.to_owned(), |uuid| uuid.to_string())
}

impl NodeIdentity {
    /// Returns the identity of the server whose data is in `data_dir`: the configured id, the id in the file `node-id`, or a new one. The
    /// id of a new server is on disk before any other server learns it.
    pub(crate) fn load(
        disk: &dyn Disk,
        data_dir: &Path,
        configured: Option<&str>,
        address: String,
    ) -> io::Result<Self> {
        let path = data_dir.join("node-id");
        let named = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
        let bytes = read_side_file(&path)?.unwrap_or_default();
        let written = String::from_utf8_lossy(&bytes).trim().to_owned();
        let mut stored = written.to_ascii_lowercase();
        let has_log = has_log(data_dir);
        // An empty file in a directory that has been used is damage. In a new directory it is a placeholder.
        let was_emptied = path.exists() && data_dir.join("serf/local.snapshot").exists();
        let mut id = match configured {
            Some(id) if id == written => id.to_owned(),
            Some(id) if canonical_id(id) == canonical_id(&stored) => stored.clone(),
            Some(id) => canonical_id(id),
            None if Uuid::try_parse(&stored).is_ok() => stored.clone(),
            None if stored.is_empty() && !has_log && !was_emptied => Uuid::new_v4().to_string(),
            None if !has_log => {
                let remedy = "it holds no node id: write the id that `proconsul catalog nodes -detailed` shows into it, \
                              or remove it to start as a new node";
                return Err(named(io::Error::new(io::ErrorKind::InvalidData, remedy)));
            }
            None => {
                let remedy = "it holds no node id: write the id that `proconsul operator raft list-peers` shows into it, or set node_id";
                return Err(named(io::Error::new(io::ErrorKind::InvalidData, remedy)));
            }
        };
        if !has_log {
            id = canonical_id(&id);
            if id != written {
                write_durably(disk, &path, id.as_bytes()).map_err(named)?;
            }
            stored.clone_from(&id);
        }
        Ok(Self { id, stored, address, path })
    }

    /// Checks that the Raft configuration does not have this server's id in another spelling, which Raft would take for another server.
    pub(crate) fn check_spelling(&self, configuration: &Configuration) -> io::Result<()> {
        let Self { id, path, .. } = self;
        let path = path.display();
        let canonical = canonical_id(id);
        if configuration.server(id).is_none()
            && let Some(own) = configuration.servers.iter().find(|server| canonical_id(&server.id) == canonical)
        {
            let text = format!(
                "{path}: the Raft configuration spells this server's id {id} as {}: write that into the file",
                own.id
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        Ok(())
    }

    /// Compares the id with the Raft configuration that the server has started with, and warns of what does not fit.
    ///
    /// # Errors
    /// The same as for [`check_spelling`](Self::check_spelling).
    pub(crate) fn check(&self, configuration: &Configuration) -> io::Result<()> {
        self.check_spelling(configuration)?;
        let Self { id, stored, path, .. } = self;
        let path = path.display();
        let canonical = canonical_id(id);
        if let Some(mismatch) = self.mismatch(configuration) {
            tracing::warn!("{mismatch}");
        } else if !stored.is_empty() && canonical_id(stored) != canonical {
            tracing::warn!(node_id = id, stored, file = %path, "node_id overrides the id that the data directory was created with");
        }
        if *id != canonical {
            tracing::warn!(
                id,
                "this server's id is not in the canonical spelling, so a Consul leader cannot register it in the catalog; \
                 replace the server before a Consul server leads"
            );
        }
        Ok(())
    }

    /// Describes cause and remedy if the Raft configuration lacks this server's id, and has the server under another one.
    pub(crate) fn mismatch(&self, configuration: &Configuration) -> Option<String> {
        let Self { id, stored, address, path } = self;
        if configuration.server(id).is_some() {
            return None;
        }
        let path = path.display();
        let remedy = if configuration.server(stored).is_some() {
            format!("node_id overrides the id {stored} in {path}. Remove node_id, and restart the server")
        } else {
            let other = &configuration.servers.iter().find(|server| server.address == *address)?.id;
            format!(
                "its address has the id {other} there. If that was this server's id, write it into {path}, remove node_id, and restart the server"
            )
        };
        Some(format!("the id {id} of the server at {address} is not part of the Raft configuration: {remedy}"))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use proconsul_raft::{Server, storage::FileSystem};
    use tempfile::TempDir;

    use super::*;
    use crate::cluster::data_dir::LOG_NAMES;

    const ID: &str = "5d6e7f80-1a2b-4c3d-8e4f-0123456789ab";
    const OTHER: &str = "11111111-2222-3333-4444-555555555555";

    fn load(directory: &TempDir, configured: Option<&str>) -> io::Result<NodeIdentity> {
        NodeIdentity::load(&FileSystem, directory.path(), configured, "here".into())
    }

    /// Makes a data directory with this text in `node-id`, and with a log of this name.
    fn directory(text: &str, log: Option<&str>) -> TempDir {
        let directory = TempDir::new().unwrap();
        fs::write(directory.path().join("node-id"), text).unwrap();
        log.inspect(|log| fs::create_dir_all(directory.path().join("raft").join(log)).unwrap());
        directory
    }

    fn file(directory: &TempDir) -> String {
        fs::read_to_string(directory.path().join("node-id")).unwrap()
    }

    fn configuration(id: &str, address: &str) -> Configuration {
        Configuration { servers: vec![Server { id: id.into(), address: address.into(), voter: true }] }
    }

    #[test]
    fn an_id_is_kept_and_a_lost_one_is_not_replaced_beside_data() {
        let new = directory("", None);
        let id = load(&new, None).expect("an empty file without data, as a power cut leaves Consul's").id;
        assert_eq!(load(&new, None).unwrap().id, id);
        assert_eq!(load(&directory(&(id.to_uppercase() + "\r\n"), Some("log")), None).unwrap().id, id);
        assert!(
            load(&directory("", Some("log")), None).unwrap_err().to_string().contains("node-id: it holds no node id")
        );
    }

    #[test]
    fn a_new_server_takes_every_spelling_in_the_canonical_one() {
        for spelling in [ID.replace('-', ""), ID.to_uppercase(), format!("{{{ID}}}"), format!("URN:UUID:{ID}")] {
            for (text, configured) in [(&*spelling, None), ("", Some(&*spelling)), (OTHER, Some(&*spelling))] {
                let directory = directory(text, None);
                assert_eq!((&*load(&directory, configured).unwrap().id, &*file(&directory)), (ID, ID), "{spelling}");
            }
        }
    }

    #[test]
    fn a_log_keeps_its_id_and_its_spelling() {
        let bare = ID.replace('-', "");
        for log in LOG_NAMES {
            let directory = directory(&bare, Some(log));
            for (configured, id) in [(None, &*bare), (Some(ID), &*bare), (Some(OTHER), OTHER), (None, &*bare)] {
                assert_eq!((&*load(&directory, configured).unwrap().id, &file(&directory)), (id, &bare));
            }
        }
    }

    #[test]
    fn an_id_that_the_configuration_lacks_is_explained() {
        let directory = directory(ID, Some("log"));
        let (own, overridden) = (load(&directory, None).unwrap(), load(&directory, Some(OTHER)).unwrap());
        assert_eq!(own.mismatch(&configuration(ID, "elsewhere")), None);
        assert_eq!(own.mismatch(&configuration(OTHER, "elsewhere")), None, "a server that has left");
        assert!(own.mismatch(&configuration(OTHER, "here")).unwrap().contains(OTHER));
        assert!(overridden.mismatch(&configuration(ID, "elsewhere")).unwrap().contains("Remove node_id"));
        let error = own.check(&configuration(&ID.replace('-', ""), "here")).unwrap_err().to_string();
        assert!(error.contains("node-id") && error.contains(&ID.replace('-', "")), "{error}");
    }

    #[test]
    fn an_emptied_file_does_not_give_a_client_agent_a_new_identity() {
        let directory = TempDir::new().unwrap();
        fs::create_dir(directory.path().join("serf")).unwrap();
        for name in ["node-id", "serf/local.snapshot"] {
            fs::write(directory.path().join(name), "").unwrap();
        }
        let load = || NodeIdentity::load(&FileSystem, directory.path(), None, String::new());
        assert!(load().unwrap_err().to_string().contains("holds no node id"));
        fs::remove_file(directory.path().join("node-id")).unwrap();
        load().unwrap();
    }
}

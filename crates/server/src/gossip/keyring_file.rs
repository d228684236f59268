//! Gossip keys on disk, in Consul's format: a JSON list of keys in base64, the primary one first.
use std::{fs, io, path::PathBuf, time::Duration};

use base64::{Engine, engine::general_purpose::STANDARD};
use proconsul_gossip::{KeyStore, Keyring};
use proconsul_os::{NotSaved, Saver};
use proconsul_raft::{internal::write_durably, storage::FileSystem};

/// Longest wait for the disk. Gossip stands still meanwhile.
const WRITE_WAIT_MAX: Duration = Duration::from_secs(2);

/// File of a pool's keys.
pub(super) struct KeyringFile {
    path: PathBuf,
    saver: Saver,
}

impl KeyringFile {
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, saver: Saver::new("serf keyring") }
    }

    /// Reads the keys. Without a file, `given` is written as the first one. Once there is a file, it counts, as keys are rotated.
    /// A damaged file is an error: without it the node would gossip with a retired key, or unencrypted.
    pub(super) fn load_or_create(&self, given: Option<&[u8]>) -> io::Result<Keyring> {
        let Some(keyring) = self.load(given)? else {
            let keyring = Keyring::new(given).map_err(|error| self.invalid(&error))?;
            if !keyring.is_empty() {
                // The next start finds the same key in the configuration.
                let _retried = self.write(&keyring);
            }
            return Ok(keyring);
        };
        let is_missing = |given: &[u8]| !keyring.keys().iter().any(|key| key.reveal() == given);
        if given.is_some_and(is_missing) {
            let path = self.path.display();
            tracing::warn!(%path, "the keyring lacks the key of `encrypt`, and takes precedence: use `proconsul keyring` to change keys");
        }
        Ok(keyring)
    }

    /// Reads the keys, and writes nothing. `None`: there is no file.
    pub(super) fn load(&self, given: Option<&[u8]>) -> io::Result<Option<Keyring>> {
        let text = match fs::read_to_string(&self.path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(io::Error::new(error.kind(), self.invalid(&error))),
        };
        // The parser's own error may quote a key.
        let keys: Vec<String> = serde_json::from_str(&text).map_err(|_| self.invalid(&"it is no JSON list of keys"))?;
        if keys.is_empty() && given.is_some() {
            return Err(self.invalid(&"it has no key"));
        }
        let keys: Result<Vec<Vec<u8>>, _> = keys.iter().map(|key| STANDARD.decode(key)).collect();
        let keyring =
            Keyring::new(keys.map_err(|error| self.invalid(&error))?).map_err(|error| self.invalid(&error))?;
        Ok(Some(keyring))
    }

    fn invalid(&self, error: &dyn std::fmt::Display) -> io::Error {
        let remedy = "copy the file from another node, or remove it and set `encrypt` to the current primary key";
        io::Error::new(io::ErrorKind::InvalidData, format!("{}: {error}; {remedy}", self.path.display()))
    }

    /// Replaces the file as a whole, readable by its owner only.
    fn write(&self, keyring: &Keyring) -> Result<(), NotSaved> {
        let keys: Vec<String> = keyring.keys().iter().map(|key| STANDARD.encode(key.reveal())).collect();
        let path = self.path.clone();
        let write = move || write_durably(&FileSystem, &path, &serde_json::to_vec_pretty(&keys)?);
        self.saver.save(write).wait_blocking(WRITE_WAIT_MAX)
    }
}

impl KeyStore for KeyringFile {
    fn save(&self, keyring: &Keyring) -> Result<(), String> {
        self.write(keyring).map_err(|error| format!("Failed to write keyring file: {}", error.in_effect_text()))
    }

    fn retries(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_key_is_written_and_a_rotated_one_stays() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("serf/local.keyring");
        let file = KeyringFile::new(path.clone());
        assert!(file.load_or_create(None).unwrap().is_empty());
        assert!(!path.exists());

        let mut keyring = file.load_or_create(Some(&[1; 16])).unwrap();
        keyring.install(&[2; 32]).unwrap();
        keyring.make_primary(&[2; 32]).unwrap();
        while let Err(error) = file.save(&keyring) {
            assert!(error.contains("has not responded"), "{error}");
            std::thread::sleep(WRITE_WAIT_MAX);
        }
        let again = file.load_or_create(Some(&[1; 16])).unwrap();
        assert_eq!(again.keys().iter().map(|key| key.reveal().len()).collect::<Vec<_>>(), [32, 16]);

        // Consul's own form has no line breaks at first.
        fs::write(&path, "[\"pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s=\"]").unwrap();
        assert_eq!(file.load_or_create(None).unwrap().keys().len(), 1);
        fs::write(&path, "[\"x\"]").unwrap();
        assert_eq!(file.load_or_create(None).unwrap_err().kind(), io::ErrorKind::InvalidData);
        fs::write(&path, "[]").unwrap();
        file.load_or_create(Some(&[1; 16])).expect_err("gossip would be unencrypted");
    }
}

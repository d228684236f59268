//! CA certificates, client certificate and key of the command line: each file is read once, and its faults are recorded.
use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use proconsul_tls::{
    Fault,
    internal::{BadPair, read_certificates, read_pair},
};
use rustls::sign::CertifiedKey;

use super::{certificate::Certificate, facts::CredentialFacts};

/// Most files of a directory that are read.
const CA_FILES_MAX: usize = 1_000;

/// Levels of subdirectories that are searched.
const CA_DEPTH_MAX: usize = 8;

/// Paths of the certificates and the key.
#[derive(Clone, Debug, Default)]
pub(super) struct Files {
    pub(super) ca_file: Option<PathBuf>,
    pub(super) ca_path: Option<PathBuf>,
    pub(super) client_cert: Option<PathBuf>,
    pub(super) client_key: Option<PathBuf>,
}

/// Contents of the files, and the identity to present to a server.
#[derive(Clone, Debug, Default)]
pub(super) struct Credentials {
    pub(super) facts: CredentialFacts,
    /// The client's chain and key, if both were read and belong together.
    pub(super) client: Option<Arc<CertifiedKey>>,
}

impl Credentials {
    /// Reads all given files. An unreadable one is recorded in [`CredentialFacts::unusable`].
    pub(super) fn read(files: &Files) -> Self {
        let mut facts = CredentialFacts {
            ca_given: files.ca_file.is_some() || files.ca_path.is_some(),
            client_given: files.client_cert.is_some() || files.client_key.is_some(),
            ..CredentialFacts::default()
        };
        if let Some(file) = &files.ca_file {
            facts.authorities = certificates(file, &mut facts.unusable);
        } else if let Some(directory) = &files.ca_path {
            let mut found = Vec::new();
            walk(directory, 0, &mut found, &mut facts.unusable);
            found.sort();
            facts.authorities = found.iter().flat_map(|file| certificates(file, &mut facts.unusable)).collect();
        }
        let before = facts.unusable.len();
        let client = identity(files, &mut facts);
        if client.is_none() {
            for (_, why) in &mut facts.unusable[before..] {
                why.push_str("; so the server was shown no certificate");
            }
        }
        Self { facts, client }
    }
}

fn identity(files: &Files, facts: &mut CredentialFacts) -> Option<Arc<CertifiedKey>> {
    match (&files.client_cert, &files.client_key) {
        (None, None) => return None,
        (Some(file), None) => {
            facts.unusable.push((shown(file), "it needs its key: give --client-key too".to_owned()));
        }
        (None, Some(file)) => {
            facts.unusable.push((shown(file), "it needs its certificate: give --client-cert too".to_owned()));
        }
        (Some(_), Some(_)) => {}
    }
    if let Some(file) = &files.client_cert {
        facts.client = certificates(file, &mut facts.unusable);
    }
    let (cert, key) = files.client_cert.as_ref().zip(files.client_key.as_ref())?;
    if facts.client.is_empty() {
        return None;
    }
    let bad = match read_pair(cert, key) {
        Ok(client) => {
            facts.key_fits = Some(true);
            return Some(Arc::new(client));
        }
        Err(bad) => bad,
    };
    match bad {
        BadPair::Certificate(why) => facts.unusable.push((shown(cert), why)),
        BadPair::Key(why) => facts.unusable.push((shown(key), why)),
        BadPair::Mismatch(_) => facts.key_fits = Some(false),
    }
    None
}

/// Reads the certificates of a file; its faults are added to `unusable`.
fn certificates(file: &Path, unusable: &mut Vec<(String, String)>) -> Vec<Certificate> {
    let found = match read_certificates(file) {
        Ok(found) => found,
        Err(fault) => {
            let why = match fault {
                Fault::NoCertificate { why, .. } => why,
                Fault::Unreadable { error, .. } => format!("it cannot be read: {error}"),
                other => other.to_string(),
            };
            unusable.push((shown(file), why));
            return Vec::new();
        }
    };
    let read: Vec<Certificate> = found.iter().filter_map(|der| Certificate::read(der)).collect();
    if read.len() < found.len() {
        unusable.push((shown(file), "it holds a CERTIFICATE block that is not a valid certificate".to_owned()));
    }
    read
}

fn walk(directory: &Path, depth: usize, found: &mut Vec<PathBuf>, unusable: &mut Vec<(String, String)>) {
    let entries = match fs::read_dir(directory) {
        Ok(entries) => entries,
        Err(error) => return unusable.push((shown(directory), format!("it cannot be read: {error}"))),
    };
    for entry in entries.flatten() {
        let path = entry.path();
        if path.is_dir() {
            if depth < CA_DEPTH_MAX {
                walk(&path, depth + 1, found, unusable);
            }
        } else if found.len() < CA_FILES_MAX {
            found.push(path);
        }
    }
}

fn shown(file: &Path) -> String {
    proconsul_types::internal::key_text::shown_path(file)
}

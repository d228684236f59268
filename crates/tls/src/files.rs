//! Reads the certificate, key and CA files that a listener's TLS settings name, and checks them as Consul does.
use std::{
    fs, io,
    path::{Path, PathBuf},
};

use proconsul_types::internal::key_text::is_file_content;
use rustls::sign::CertifiedKey;
use rustls_pki_types::CertificateDer;

use crate::{
    Policy, Settings,
    error::Fault,
    explain::{DAMAGED, Wanted, why_none},
    pair::{BadPair, Pair},
    pem::Pem,
    pool::any_readable,
};

/// Label of a certificate's PEM block.
pub(crate) const CERTIFICATE: &str = "CERTIFICATE";

/// The CAs, certificate and key from the files in one listener's TLS settings.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Material {
    /// Certificates of `ca_file` or `ca_path`; `None` when neither is set.
    pub(crate) cas: Option<Vec<CertificateDer<'static>>>,
    /// Chain and key of `cert_file` and `key_file`.
    pub(crate) pair: Option<Pair>,
}

impl Material {
    /// Reads the CA, certificate and key files that one listener's TLS settings name.
    pub(crate) fn read(policy: &Policy) -> Result<Self, Fault> {
        let paths = [&policy.ca_file, &policy.ca_path, &policy.cert_file, &policy.key_file];
        paths.into_iter().flatten().try_for_each(|path| check_path(path))?;
        let pair = match (&policy.cert_file, &policy.key_file) {
            (Some(cert), Some(key)) => {
                let fault = |why: BadPair| Fault::KeyPair { cert: cert.into(), key: key.into(), why: why.to_string() };
                Some(open_pair(cert, key).map_err(fault)?)
            }
            _ => None,
        };
        Ok(Self { cas: read_cas(policy)?, pair })
    }
}

/// Rejects a path that is really PEM content. It may be a private key, so no error message may quote it.
fn check_path(path: &Path) -> Result<(), Fault> {
    if is_file_content(path) { Err(Fault::ContentAsPath) } else { Ok(()) }
}

/// Returns the paths to watch for changes: the certificate, key and CA files in one listener's TLS settings, or everything under `ca_path`
/// if there is no `ca_file`.
///
/// Folders are included, so that added and removed files are noticed. No file is opened, and an error ends the listing early.
pub(crate) fn named(policy: &Policy) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> =
        [&policy.cert_file, &policy.key_file, &policy.ca_file].into_iter().flatten().cloned().collect();
    if let (None, Some(folder)) = (&policy.ca_file, &policy.ca_path) {
        files.push(folder.clone());
        let mut found = Folder::default();
        // Ignore a failure to list `ca_path`, and watch the paths found so far. Loading the CAs reports the same error.
        let _ = found.walk(folder, 0);
        files.extend(found.folders);
        files.extend(found.files);
    }
    files
}

fn read_cas(policy: &Policy) -> Result<Option<Vec<CertificateDer<'static>>>, Fault> {
    let files = match (&policy.ca_file, &policy.ca_path) {
        (Some(file), _) => vec![file.clone()],
        (None, Some(folder)) => ca_files(folder)?,
        (None, None) => return Ok(None),
    };
    let mut cas = Vec::new();
    for file in files {
        let found = read_certificates(&file)?;
        // As in Consul, every file needs a readable certificate. Checked here, where the error can name the file.
        if !any_readable(&found) {
            return Err(Fault::NoCertificate { place: file.display().to_string(), why: DAMAGED.into() });
        }
        cas.extend(found);
    }
    Ok(Some(cas))
}

/// Returns every file of a `ca_path`, in the order of their names.
fn ca_files(folder: &Path) -> Result<Vec<PathBuf>, Fault> {
    let mut found = Folder::default();
    found.walk(folder, 0)?;
    if found.files.is_empty() {
        return Err(Fault::NoCas { path: folder.into() });
    }
    Ok(found.files)
}

/// Files and folders below a folder.
#[derive(Default)]
struct Folder {
    files: Vec<PathBuf>,
    folders: Vec<PathBuf>,
}

impl Folder {
    /// Adds the files and folders below `folder`. Symlinks to files are followed. As in Go's `filepath.Walk`, symlinks
    /// to folders are not. They may form loops, and they usually point to a sibling that is read anyway, as in
    /// Kubernetes' mounted secrets.
    fn walk(&mut self, folder: &Path, depth: usize) -> Result<(), Fault> {
        let unreadable = |path: &Path, error| Fault::Unreadable { path: path.into(), error };
        let mut paths = Vec::new();
        for entry in fs::read_dir(folder).map_err(|error| unreadable(folder, error))? {
            paths.push(entry.map_err(|error| unreadable(folder, error))?.path());
        }
        paths.sort();
        for path in paths {
            let kind = fs::symlink_metadata(&path).map_err(|error| unreadable(&path, error))?;
            if kind.is_dir() {
                if depth == Settings::CA_DEPTH_MAX {
                    return Err(too_many(folder));
                }
                self.walk(&path, depth + 1)?;
                self.folders.push(path);
            } else if !(kind.is_symlink() && path.is_dir()) {
                self.files.push(path);
            }
            if self.files.len() > Settings::CA_FILES_MAX {
                return Err(too_many(folder));
            }
        }
        Ok(())
    }
}

fn too_many(path: &Path) -> Fault {
    Fault::TooMany { path: path.into(), files_max: Settings::CA_FILES_MAX, depth_max: Settings::CA_DEPTH_MAX }
}

/// Error of reading a file.
enum ReadError {
    Io(io::Error),
    TooLong,
}

/// Returns a remedy to add to the system's text for an error.
fn remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => "; let the user who runs this read it",
        _ => "",
    }
}

impl ReadError {
    fn loading(self, path: &Path) -> Fault {
        match self {
            Self::Io(error) => Fault::Unreadable { path: path.into(), error },
            Self::TooLong => Fault::TooLong { path: path.into(), bytes_max: Settings::FILE_BYTES_MAX },
        }
    }
}

/// Reads a whole regular file. Others are refused: reading a pipe would block the start, or a reload, for ever.
fn read(path: &Path) -> Result<Vec<u8>, ReadError> {
    let about = fs::metadata(path).map_err(ReadError::Io)?;
    if !about.is_file() {
        let directory = if about.is_dir() { "it is no file but a directory" } else { "it is no file" };
        return Err(ReadError::Io(io::Error::other(directory)));
    }
    if about.len() > Settings::FILE_BYTES_MAX {
        return Err(ReadError::TooLong);
    }
    fs::read(path).map_err(ReadError::Io)
}

/// Reads the certificates of a PEM file like a `ca_file`.
///
/// # Errors
/// [`Fault::ContentAsPath`], [`Fault::Unreadable`], [`Fault::TooLong`], and [`Fault::NoCertificate`] with a description of the content.
pub fn read_certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, Fault> {
    check_path(file)?;
    certificates(&read(file).map_err(|fault| fault.loading(file))?, &file.display().to_string())
}

/// Reads a chain and its key like a `cert_file` and a `key_file`.
///
/// # Errors
/// [`BadPair`].
pub fn read_pair(cert: &Path, key: &Path) -> Result<CertifiedKey, BadPair> {
    open_pair(cert, key)?.certified()
}

fn open_pair(cert: &Path, key: &Path) -> Result<Pair, BadPair> {
    let open = |path: &Path| {
        check_path(path).map_err(|fault| fault.to_string())?;
        read(path).map_err(|error| match error {
            ReadError::Io(error) => format!("open {}: {error}{}", path.display(), remedy(&error)),
            ReadError::TooLong => format!("{} has more than {} bytes", path.display(), Settings::FILE_BYTES_MAX),
        })
    };
    Pair::from_pem(&open(cert).map_err(BadPair::Certificate)?, &open(key).map_err(BadPair::Key)?)
}

/// Returns the certificates of a PEM text. Other content is skipped, as in Go.
pub(crate) fn certificates(text: &[u8], place: &str) -> Result<Vec<CertificateDer<'static>>, Fault> {
    let pem = Pem::read(text);
    if !pem.blocks.iter().any(|block| block.label == CERTIFICATE) {
        return Err(Fault::NoCertificate { place: place.into(), why: why_none(text, &pem, Wanted::Certificate) });
    }
    if let Some(why) = pem.broken {
        tracing::warn!(file = place, why, "a part of the CAs cannot be read and is left out");
    }
    let certificates = pem.blocks.into_iter().filter(|block| block.label == CERTIFICATE);
    Ok(certificates.map(|block| block.der.into()).collect())
}

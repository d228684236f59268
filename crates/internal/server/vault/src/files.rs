//! Files that the CA configuration names.
//!
//! Whoever has `operator:write` chooses both the path of a credential file and the address that its content is sent to. Without a
//! limit on the directories, that would disclose any file of a server (CVE-2026-2808). So only the server's own configuration can add
//! a directory.
use std::{
    fs::{self, File},
    io::{self, Read},
    os::unix::fs::MetadataExt,
    path::{Component, Path, PathBuf},
};

use crate::{Error, config::invalid};

/// Longest file. Source: Consul 1.22.5.
pub(crate) const FILE_BYTES_MAX: u64 = 5 << 20;

/// Default directories of the auth method `approle`. The rest of `/run/secrets` has the secrets of other programs (CVE-2026-19017).
pub(crate) const APPROLE_DIRS: &[&str] = &["/var/run/secrets/vault", "/run/secrets/vault"];

/// Default directories of the auth method `jwt`.
pub(crate) const JWT_DIRS: &[&str] = &[APPROLE_DIRS[0], APPROLE_DIRS[1], KUBERNETES_DIRS[0], KUBERNETES_DIRS[1]];

/// Default directories of the auth method `kubernetes`.
pub(crate) const KUBERNETES_DIRS: &[&str] =
    &["/var/run/secrets/kubernetes.io/serviceaccount", "/run/secrets/kubernetes.io/serviceaccount"];

/// File whose content is a field of a login.
pub(crate) struct CredentialFile {
    pub(crate) field: &'static str,
    pub(crate) path: PathBuf,
    pub(crate) default_dirs: &'static [&'static str],
}

impl CredentialFile {
    fn allowed_dirs<'a>(&self, token_dirs: &'a [PathBuf]) -> impl Iterator<Item = &'a Path> {
        let configured = token_dirs.iter().map(PathBuf::as_path).filter(|dir| !dir.as_os_str().is_empty());
        self.default_dirs.iter().map(|dir| Path::new(*dir)).chain(configured)
    }

    fn unreadable(&self, cause: &io::Error) -> Error {
        invalid(format!("the credential file {} cannot be read: {cause}", self.path.display()))
    }
}

/// Checks that a file is in an allowed directory once links are resolved. The error does not reveal whether a file outside exists.
pub(crate) fn check_location(file: &CredentialFile, token_dirs: &[PathBuf]) -> Result<(), Error> {
    let mut dirs = file.allowed_dirs(token_dirs);
    let is_inside = match fs::canonicalize(&file.path) {
        Ok(real) => dirs.any(|dir| fs::canonicalize(dir).is_ok_and(|dir| real.starts_with(dir))),
        Err(_) if file.path.components().any(|part| part == Component::ParentDir) => false,
        Err(_) => dirs.any(|dir| file.path.starts_with(dir)),
    };
    if is_inside {
        return Ok(());
    }
    Err(invalid(format!(
        "the credential file {} is outside the allowed directories: move it to {}, or add its directory to \
         token_dirs in the configuration of every server",
        file.path.display(),
        file.default_dirs.first().unwrap_or(&"")
    )))
}

/// Reads a credential without the white space around it. It blocks.
pub(crate) fn read_credential(file: &CredentialFile, token_dirs: &[PathBuf]) -> Result<String, Error> {
    check_location(file, token_dirs)?;
    let opened = open(&file.path).map_err(|cause| file.unreadable(&cause))?;
    // A link may have been replaced between the check and the opening.
    check_location(file, token_dirs)?;
    let read = || {
        let identity = |facts: fs::Metadata| (facts.dev(), facts.ino());
        if identity(opened.metadata()?) != identity(fs::metadata(&file.path)?) {
            return Err(io::Error::other("it was replaced while it was opened"));
        }
        match encoding_rs::UTF_8.decode(&read_bounded(&opened)?) {
            (text, _, false) => Ok(text.trim().to_owned()),
            _ => Err(io::Error::other("it is not UTF-8")),
        }
    };
    read().map_err(|cause| file.unreadable(&cause))
}

/// Reads a file whose content stays in this process. It blocks.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    read_bounded(&open(path)?)
}

/// Opens a regular file. Opening a pipe would block until it has a writer.
fn open(path: &Path) -> io::Result<File> {
    if fs::metadata(path)?.is_file() { File::open(path) } else { Err(io::Error::other("it is not a regular file")) }
}

fn read_bounded(file: &File) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    if file.take(FILE_BYTES_MAX + 1).read_to_end(&mut content)? as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("it is longer than {FILE_BYTES_MAX} bytes")));
    }
    Ok(content)
}

//! A lenient check of certificates for `proconsul validate`. A configuration is often checked one file at a time, on a machine that lacks
//! the certificate files, so a missing file is only a warning.
use std::{
    fs::{self, File},
    io,
    path::{Path, absolute},
};

use proconsul_tls::{Expiry, Fault, Place as Listener, Policy, Settings as TlsSettings, Tls};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};

use super::{ConfigError, Loaded, Mode, PlacedProblem, Warning};

/// Does the same as [`check_certificates`](Loaded::check_certificates), but only warns of files that cannot be opened on this machine,
/// and of switches that need a CA or certificate which no file names. The other files are checked as far as possible without them.
///
/// # Errors
/// A file on this machine is invalid, so that the server would not start.
pub fn check_certificates_here(loaded: &mut Loaded) -> Result<Vec<Expiry>, ConfigError> {
    let mut here = loaded.server.tls.clone();
    let mut problems: Vec<PlacedProblem> = Vec::new();
    for (listener, policy) in [("internal_rpc", &mut here.internal_rpc), ("grpc", &mut here.grpc)] {
        problems.extend(loaded.without_files_elsewhere(listener, policy));
    }
    problems.dedup();
    if !problems.is_empty() {
        return Err(ConfigError::Together { problems });
    }
    loaded.without_unmet_switches(&mut here);
    loaded.check_https(Mode::Validate)?;
    loaded.check(here)
}

impl Loaded {
    /// Removes the files that cannot be opened on this machine from a listener's policy, each with a warning, and the switches that need
    /// them. Returns the problem with a certificate or key that is here without its counterpart.
    pub(super) fn without_files_elsewhere(&mut self, listener: &str, policy: &mut Policy) -> Option<PlacedProblem> {
        let mut problem = None;
        let cas = match (&policy.ca_file, &policy.ca_path) {
            (Some(file), _) => self.is_elsewhere(listener, "ca_file", file),
            (None, Some(folder)) => self.is_elsewhere(listener, "ca_path", folder),
            (None, None) => false,
        };
        let pair = match (&policy.cert_file, &policy.key_file) {
            (Some(cert), Some(key)) => {
                let elsewhere =
                    [self.is_elsewhere(listener, "cert_file", cert), self.is_elsewhere(listener, "key_file", key)];
                problem = match elsewhere {
                    [false, true] if CertificateDer::from_pem_file(cert).is_err() => {
                        self.unpaired(listener, "cert_file", "has no certificate in it")
                    }
                    [true, false] if PrivateKeyDer::from_pem_file(key).is_err() => {
                        self.unpaired(listener, "key_file", "has no key in it, or one with a password")
                    }
                    _ => None,
                };
                elsewhere.contains(&true)
            }
            _ => false,
        };
        if cas {
            (policy.ca_file, policy.ca_path) = (None, None);
            (policy.verify_outgoing, policy.verify_server_hostname) = (false, false);
        }
        if pair {
            (policy.cert_file, policy.key_file) = (None, None);
        }
        policy.verify_incoming &= !cas && !pair;
        problem
    }

    /// Turns off the switches that need a CA or certificate which no file names, each with a warning. Consul's `validate` accepts
    /// them, and another file, which is not checked now, may name it.
    fn without_unmet_switches(&mut self, here: &mut TlsSettings) {
        for listener in [Listener::InternalRpc, Listener::Grpc] {
            while let Err(error) = Tls::load(self.alone(here, listener)) {
                let policy = if listener == Listener::Grpc { &mut here.grpc } else { &mut here.internal_rpc };
                match error.fault {
                    Fault::IncomingWithoutCa | Fault::IncomingWithoutCertificate if policy.verify_incoming => {
                        policy.verify_incoming = false;
                    }
                    Fault::OutgoingWithoutCa if policy.verify_outgoing => {
                        (policy.verify_outgoing, policy.verify_server_hostname) = (false, false);
                    }
                    _ => break,
                }
                let problem = self.tls.problem(&error, here, "cannot be used with these files alone");
                self.warn_once(Warning::from(problem));
            }
        }
    }

    /// Tells whether a listener's file cannot be opened on this machine, and if so, adds a warning.
    fn is_elsewhere(&mut self, listener: &str, key: &str, path: &Path) -> bool {
        let Err(error) = open(path) else { return false };
        let Some((key, place)) = self.tls.place(listener, key) else { return true };
        let path = absolute(path).unwrap_or_else(|_| path.to_owned());
        let warning = Warning {
            file: place.file.to_path_buf(),
            line: place.line,
            key: key.to_owned(),
            text: format!(
                "is {}, which cannot be read on this machine ({error}): a server does not start without it",
                path.display()
            ),
            harmful: false,
        };
        self.warn_once(warning);
        true
    }

    /// Adds a warning unless it is there already: listeners share the values of `tls.defaults`.
    fn warn_once(&mut self, warning: Warning) {
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    /// Problem with one file of a pair (certificate and key) whose other file is not on this machine.
    fn unpaired(&self, listener: &str, key: &str, fault: &str) -> Option<PlacedProblem> {
        let (key, place) = self.tls.place(listener, key)?;
        Some(PlacedProblem::new(place, key, format!("cannot be used: the file {fault}")))
    }
}

/// Opens a regular file. A pipe is not opened, as that would block until somebody writes to it.
fn open(path: &Path) -> io::Result<()> {
    if fs::metadata(path)?.is_file() { File::open(path).map(drop) } else { Ok(()) }
}

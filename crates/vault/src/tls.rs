//! TLS to Vault.
use std::{
    fmt::Display,
    fs,
    path::{Path, PathBuf},
    sync::{Arc, LazyLock},
};

use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{CryptoProvider, aws_lc_rs, verify_tls12_signature, verify_tls13_signature},
    server::ParsedCertificate,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject};
use x509_parser::parse_x509_certificate;

use crate::{
    Error,
    config::{TlsConfig, go_bool, invalid},
    files,
};

/// Most files and directories below `CAPath`.
const CA_PATH_ENTRIES_MAX: usize = 4096;

static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| Arc::new(aws_lc_rs::default_provider()));

/// Reads a variable of the environment; empty if it is not set.
pub(crate) type Environment<'a> = &'a dyn Fn(&str) -> String;

impl TlsConfig {
    /// Fills what is not set from the variables of Vault's own client, as Consul does.
    pub(crate) fn or_environment(mut self, variable: Environment<'_>) -> Self {
        if self.ca_file.is_empty() && self.ca_path.is_empty() {
            (self.ca_file, self.ca_path) = (variable("VAULT_CACERT"), variable("VAULT_CAPATH"));
        }
        if self.cert_file.is_empty() && self.key_file.is_empty() {
            (self.cert_file, self.key_file) = (variable("VAULT_CLIENT_CERT"), variable("VAULT_CLIENT_KEY"));
        }
        if self.server_name.is_empty() {
            self.server_name = variable("VAULT_TLS_SERVER_NAME");
        }
        self.skip_verify |= go_bool(&variable("VAULT_SKIP_VERIFY")) == Some(true);
        self
    }

    /// Reads the files. It blocks.
    pub(crate) fn load(&self, is_used: bool) -> Result<ClientConfig, Error> {
        let cas = match (self.ca_file.as_str(), self.ca_path.as_str()) {
            ("", "") if is_used && !self.skip_verify => rustls_native_certs::load_native_certs().certs,
            ("", "") => Vec::new(),
            ("", path) => certificates_below(path)?,
            (file, _) => certificates("CAFile", file)?,
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(cas.iter().cloned());
        let name = (!self.server_name.is_empty()).then(|| ServerName::try_from(self.server_name.clone()));
        let name = name.transpose().map_err(unusable("TLSServerName", &self.server_name))?;
        let verifier = Arc::new(Verifier { roots, cas, name, skips: self.skip_verify });
        let builder = ClientConfig::builder_with_provider(Arc::clone(&PROVIDER)).with_safe_default_protocol_versions();
        let builder = builder.map_err(|cause| invalid(cause.to_string()))?;
        let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
        match (self.cert_file.as_str(), self.key_file.as_str()) {
            ("", "") => Ok(builder.with_no_client_auth()),
            ("", _) | (_, "") => Err(invalid("CertFile and KeyFile must be set together")),
            (cert_file, key_file) => {
                let pem = files::read(Path::new(key_file)).map_err(unusable("KeyFile", key_file))?;
                // The parser's error may quote a line of the file.
                let key = PrivateKeyDer::from_pem_slice(&pem).map_err(|_| "it has no private key in PEM");
                let key = key.map_err(unusable("KeyFile", key_file))?;
                let chain = certificates("CertFile", cert_file)?;
                builder.with_client_auth_cert(chain, key).map_err(unusable("CertFile", cert_file))
            }
        }
    }
}

fn unusable<E: Display>(key: &str, value: &str) -> impl Fn(E) -> Error {
    move |cause| invalid(format!("{key} {value} cannot be used: {cause}"))
}

fn parse(pem: &[u8]) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem).map_while(Result::ok).collect()
}

fn certificates(key: &str, file: &str) -> Result<Vec<CertificateDer<'static>>, Error> {
    let found = parse(&files::read(Path::new(file)).map_err(unusable(key, file))?);
    if found.is_empty() { Err(unusable(key, file)("it has no certificate in PEM")) } else { Ok(found) }
}

/// Reads the certificates in a directory and its subdirectories. Files without one are skipped.
fn certificates_below(path: &str) -> Result<Vec<CertificateDer<'static>>, Error> {
    let mut found = Vec::new();
    let mut dirs = vec![PathBuf::from(path)];
    let mut entries = 0;
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(dir).map_err(unusable("CAPath", path))?.flatten() {
            entries += 1;
            if entries > CA_PATH_ENTRIES_MAX {
                return Err(unusable("CAPath", path)(format!("it has more than {CA_PATH_ENTRIES_MAX} entries")));
            }
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                dirs.push(entry.path());
            } else {
                found.extend(parse(&files::read(&entry.path()).unwrap_or_default()));
            }
        }
    }
    if found.is_empty() { Err(unusable("CAPath", path)("it has no certificate in PEM")) } else { Ok(found) }
}

/// Verifies as rustls does. In addition, as in Go, Vault may present one of the CAs as its own certificate.
#[derive(Debug)]
struct Verifier {
    roots: RootCertStore,
    cas: Vec<CertificateDer<'static>>,
    /// `TLSServerName`, which replaces the host of the URL.
    name: Option<ServerName<'static>>,
    skips: bool,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if self.skips {
            return Ok(ServerCertVerified::assertion());
        }
        let parsed = ParsedCertificate::try_from(leaf)?;
        if self.cas.contains(leaf) {
            check_period(leaf, now)?;
        } else {
            let algorithms = PROVIDER.signature_verification_algorithms.all;
            verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, chain, now, algorithms)?;
        }
        verify_server_name(&parsed, self.name.as_ref().unwrap_or(host)).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, leaf, signed, &PROVIDER.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, leaf, signed, &PROVIDER.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        PROVIDER.signature_verification_algorithms.supported_schemes()
    }
}

fn check_period(der: &[u8], now: UnixTime) -> Result<(), CertificateError> {
    let (_, certificate) = parse_x509_certificate(der).map_err(|_| CertificateError::BadEncoding)?;
    match now.as_secs().cast_signed() {
        now if now < certificate.validity().not_before.timestamp() => Err(CertificateError::NotValidYet),
        now if now > certificate.validity().not_after.timestamp() => Err(CertificateError::Expired),
        _ => Ok(()),
    }
}

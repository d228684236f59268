//! The TLS configuration of HTTPS, and its reload.
use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use proconsul_tls::{
    Automatic, EcdhCurves, Incoming, LoadError, Tls,
    internal::TlsExt as _,
    watch::{EVERY_MIN, Look, Watch},
};
use rustls::ServerConfig;
use tokio::sync::watch;

use super::ListenError;
use crate::{Settings, connection::Https};

/// The certificates of `tls.https`.
///
/// `proconsul-tls` loads them in the place of `tls.grpc`, whose rules are the same: the listener dials nothing, and demands a client
/// certificate only with `verify_incoming`.
pub(super) struct Certificates {
    files: Mutex<(Tls, Watch)>,
    /// A client agent's certificate from its servers, and the mesh's roots. Its lock is taken before `files`.
    issued: Mutex<(Automatic, Vec<String>)>,
    /// `None` if the policy names no certificate.
    current: ArcSwapOption<ServerConfig>,
    /// Tells open connections of a reload, after `current` has been replaced.
    reloads: watch::Sender<Tls>,
}

impl Certificates {
    pub(super) fn load(settings: &Settings) -> Result<Self, ListenError> {
        let tls = read(settings)?;
        Ok(Self {
            current: server_config(&tls).into(),
            issued: Mutex::default(),
            reloads: watch::Sender::new(tls.clone()),
            files: Mutex::new((tls.clone(), Watch::new(tls))),
        })
    }

    /// Applies the settings, and closes the connections that they would refuse. No earlier TLS session is resumed.
    pub(super) fn reload(&self, settings: &Settings) -> Result<(), ListenError> {
        let (tls, issued) = (read(settings)?, self.issued.lock());
        apply_issued(&tls, &issued)?;
        let mut files = self.files.lock();
        self.current.store(server_config(&tls));
        self.reloads.send_replace(tls.clone());
        *files = (tls.clone(), Watch::new(tls));
        Ok(())
    }

    pub(super) fn for_connection(&self) -> Option<Https> {
        // The subscription comes first, so that no reload falls between the two.
        let reloads = self.reloads.subscribe();
        Some(Https { config: self.current.load_full()?, reloads })
    }

    /// Reloads the files whenever they change. It never returns.
    pub(super) async fn watch(self: Arc<Self>, interval: Duration) {
        loop {
            tokio::time::sleep(interval.max(EVERY_MIN)).await;
            let certificates = Arc::clone(&self);
            if let Err(error) = tokio::task::spawn_blocking(move || certificates.reload_if_changed()).await {
                tracing::error!(%error, "the certificate files of tls.https were not checked");
            }
        }
    }

    fn reload_if_changed(&self) {
        let (tls, watch) = &mut *self.files.lock();
        match watch.look() {
            Look::Reloaded => {
                self.current.store(server_config(tls));
                self.reloads.send_replace(tls.clone());
                tracing::info!("HTTPS certificates reloaded: new handshakes use them");
            }
            Look::Failed(error) => {
                let error = in_words(&error);
                tracing::error!(%error, "HTTPS certificates not reloaded: the old ones stay in use until the files are valid");
            }
            Look::Same | Look::Settling | Look::Mended => {}
        }
    }
}

/// Sets the certificate that HTTPS presents if `tls.https` names none, on a client agent with `auto_encrypt` or `auto_config`.
#[derive(Clone)]
pub struct IssuedCertificate(pub(super) Option<Arc<Certificates>>);

impl IssuedCertificate {
    /// Replaces the certificate and the CAs, and the mesh's `roots`, which verify clients. It reads files, so it may block.
    ///
    /// # Errors
    /// The certificate is invalid, or a file of `tls.https` is.
    pub fn set(&self, automatic: Automatic, roots: Vec<String>) -> Result<(), ListenError> {
        let Some(certificates) = &self.0 else { return Ok(()) };
        let mut issued = certificates.issued.lock();
        *issued = (automatic, roots);
        let (tls, _) = &*certificates.files.lock();
        apply_issued(tls, &issued)?;
        certificates.current.store(server_config(tls));
        Ok(())
    }
}

impl std::fmt::Debug for IssuedCertificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("IssuedCertificate").finish_non_exhaustive()
    }
}

fn apply_issued(tls: &Tls, (automatic, roots): &(Automatic, Vec<String>)) -> Result<(), ListenError> {
    if automatic.pair.is_none() {
        return Ok(());
    }
    let applied = tls.set_automatic(automatic.clone()).and_then(|()| tls.set_mesh_roots(roots.clone()));
    applied.map_err(|error| ListenError::Settings(in_words(&error)))
}

fn read(https: &Settings) -> Result<Tls, ListenError> {
    let policy = &https.tls;
    let mut settings = proconsul_tls::Settings { grpc: policy.clone(), ..Default::default() };
    settings.internal_rpc.use_auto_cert = policy.use_auto_cert;
    let mut curves = EcdhCurves::default();
    curves.grpc.clone_from(&https.tls_ecdh_curves);
    let tls = Tls::load(settings).and_then(|tls| tls.set_ecdh_curves(curves).map(|()| tls));
    let tls = tls.map_err(|error| ListenError::Settings(in_words(&error)))?;
    if tls.incoming(Incoming::Grpc).is_none() && !policy.use_auto_cert {
        tracing::warn!("HTTPS has no certificate, so every handshake fails: set cert_file and key_file in tls.https");
    }
    Ok(tls)
}

fn server_config(tls: &Tls) -> Option<Arc<ServerConfig>> {
    let mut config = ServerConfig::clone(&*tls.incoming(Incoming::Grpc)?);
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Some(Arc::new(config))
}

fn in_words(error: &LoadError) -> String {
    format!("tls.https: {}", error.fault)
}

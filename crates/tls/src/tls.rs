//! Defines the shared handle that holds the current rustls configurations for all listeners and dials, and swaps them atomically on a
//! reload.
use std::{
    path::PathBuf,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::SystemTime,
};

use arc_swap::ArcSwap;
use proconsul_types::internal::metric;
use rustls::ServerConfig;
use rustls_pki_types::{CertificateDer, UnixTime};

use crate::{
    Automatic, Dial, DialError, EcdhCurves, Expiry, Incoming, LoadError, NotAServer, Outgoing, Settings,
    automatic::Mesh,
    concerns,
    configs::{ConfigInputs, Configs},
    create::{Pair, keys::pem},
    files::CERTIFICATE,
    renewal::RenewalRefusal,
};

/// Certificates, CAs and policies, and every rustls configuration derived from them. Clones share them.
///
/// During a reload, each call uses either the old configurations or the new ones, never a mix. Connections keep the configuration that they
/// began with.
#[derive(Clone, Debug)]
pub struct Tls(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    current: ArcSwap<Configs>,
    /// Held while the rustls configurations are rebuilt, so that concurrent changes do not undo each other.
    reloading: Mutex<()>,
    held_back: Mutex<Option<RenewalRefusal>>,
    /// True if these certificates belong to an application's own service, and not to a Consul node. See [`TlsExt::belong_to_service`].
    is_of_service: AtomicBool,
    expiry_thresholds: Mutex<crate::ExpiryThresholds>,
    #[cfg(feature = "tokio")]
    reloads: tokio::sync::watch::Sender<()>,
    #[cfg(feature = "tokio")]
    connection_checks: ConnectionChecks,
}

/// The signal that tells open connections to verify their peers again after the TLS settings or certificate files have changed.
#[cfg(feature = "tokio")]
#[derive(Debug, Default)]
struct ConnectionChecks {
    /// True if the settings or the files have changed since the open connections were last asked to recheck their peers.
    is_due: AtomicBool,
    requests: tokio::sync::watch::Sender<()>,
}

impl Tls {
    /// Reads the files that `settings` name, and checks them as Consul does at its start.
    ///
    /// # Errors
    /// [`LoadError`]: the first fault, with its file.
    pub fn load(settings: Settings) -> Result<Self, LoadError> {
        Self::load_with(settings, Automatic::default())
    }

    /// As [`Tls::load`], with a certificate and CAs from memory. With [`use_auto_cert`](crate::Policy::use_auto_cert), they can take
    /// the place of all files.
    ///
    /// # Errors
    /// As [`Tls::load`] and [`Tls::set_automatic`].
    pub fn load_with(settings: Settings, automatic: Automatic) -> Result<Self, LoadError> {
        let configs = Configs::new(ConfigInputs::read(settings, automatic, Mesh::default(), EcdhCurves::default())?)?;
        Ok(Self(Arc::new(Inner {
            current: ArcSwap::from_pointee(configs),
            reloading: Mutex::new(()),
            held_back: Mutex::default(),
            is_of_service: AtomicBool::new(false),
            expiry_thresholds: Mutex::default(),
            #[cfg(feature = "tokio")]
            reloads: tokio::sync::watch::Sender::new(()),
            #[cfg(feature = "tokio")]
            connection_checks: ConnectionChecks::default(),
        })))
    }

    /// Reads the files again. All listeners and dials use the new certificates from then on, and earlier sessions are not
    /// resumed. If the files are unchanged, nothing is swapped.
    ///
    /// A valid certificate is not replaced by one that has expired or is not valid yet. The file watch loads such an
    /// early certificate once it becomes valid.
    ///
    /// The listeners and dialers of `proconsul-mux` then close the open connections that the new files would reject.
    /// They also do so if the file watch had already loaded those files.
    ///
    /// # Errors
    /// As [`Tls::load`]; the old configurations stay in use then.
    pub fn reload(&self) -> Result<(), LoadError> {
        self.renew().map(|_| self.check_connections())
    }

    /// Reads the certificate files again, without asking open connections to verify their peers again. Returns true if the rustls
    /// configurations were replaced.
    pub(crate) fn renew(&self) -> Result<bool, LoadError> {
        let swapped = self.make(|configs| (configs.source.settings.clone(), configs.source.automatic.clone()))?;
        self.log_concerns(swapped);
        Ok(swapped)
    }

    #[allow(clippy::disallowed_methods, reason = "warnings are about the time at which they are logged")]
    pub(crate) fn log_concerns(&self, anew: bool) {
        for concern in if anew { self.concerns(SystemTime::now()) } else { Vec::new() } {
            tracing::warn!("{concern}");
        }
    }

    /// Replaces the settings, and reads their files. Open connections are checked as by [`Tls::reload`].
    ///
    /// # Errors
    /// As [`Tls::load`]; the old configurations stay in use then.
    pub fn update(&self, settings: Settings) -> Result<(), LoadError> {
        self.update_for_new_connections(settings).map(|()| self.check_connections())
    }

    /// Replaces the automatic certificate and CAs, which are used in addition to the configured files.
    ///
    /// # Errors
    /// Invalid PEM, a key of another certificate, or files that are broken by now; the old configurations stay in use then.
    pub fn set_automatic(&self, automatic: Automatic) -> Result<(), LoadError> {
        self.make(|configs| (configs.source.settings.clone(), automatic)).map(drop)
    }

    /// Sets the allowed key exchange curves (`tls_ecdh_curves`). The new value is kept across reloads and updates.
    ///
    /// # Errors
    /// rustls cannot build a configuration with these curves; the old configurations stay in use then.
    pub fn set_ecdh_curves(&self, curves: EcdhCurves) -> Result<(), LoadError> {
        self.change(|source| source.curves = curves)
    }

    /// Sets how long before a certificate's expiry the task that watches the certificate files logs a warning or an error.
    pub fn set_expiry_thresholds(&self, thresholds: crate::ExpiryThresholds) {
        *self.0.expiry_thresholds.lock().unwrap_or_else(PoisonError::into_inner) = thresholds;
    }

    /// Returns how long before a certificate's expiry the task that watches the certificate files logs a warning or an error.
    pub fn expiry_thresholds(&self) -> crate::ExpiryThresholds {
        *self.0.expiry_thresholds.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies `change` and rebuilds the rustls configurations. The certificate files are not read again, so a broken file cannot block a
    /// change in memory, such as a renewed mesh certificate.
    fn change(&self, change: impl FnOnce(&mut ConfigInputs)) -> Result<(), LoadError> {
        let _reloading = self.0.reloading.lock().unwrap_or_else(PoisonError::into_inner);
        let before = self.0.current.load();
        let mut source = before.source.clone();
        change(&mut source);
        if source != before.source {
            self.swap(Configs::new(source)?);
        }
        Ok(())
    }

    #[allow(clippy::disallowed_methods, reason = "a reload is about the time at which it reads the files")]
    fn make(&self, of: impl FnOnce(&Configs) -> (Settings, Automatic)) -> Result<bool, LoadError> {
        // The lock guards no data, so a panic leaves nothing half done.
        let _reloading = self.0.reloading.lock().unwrap_or_else(PoisonError::into_inner);
        let before = self.0.current.load();
        let (settings, automatic) = of(&before);
        let made = ConfigInputs::read(settings, automatic, before.source.mesh.clone(), before.source.curves.clone())
            .and_then(|mut source| {
                source.admits_anonymous_clients = before.source.admits_anonymous_clients;
                self.note_held_back(source.keep_valid_certificates(&before.source, SystemTime::now()));
                let changed = source != before.source;
                changed.then(|| Configs::new(source)).transpose()
            });
        let outcome = match &made {
            Ok(None) => return Ok(false),
            Ok(Some(_)) => "swapped",
            Err(_) => "failed",
        };
        metrics::counter!(metric::TLS_RELOAD.name, "outcome" => outcome).increment(1);
        let Some(configs) = made? else { return Ok(false) };
        self.swap(configs);
        Ok(true)
    }

    fn note_held_back(&self, held_back: Option<RenewalRefusal>) {
        let earlier =
            std::mem::replace(&mut *self.0.held_back.lock().unwrap_or_else(PoisonError::into_inner), held_back);
        if let Some(new) = held_back.filter(|_| held_back != earlier) {
            new.log();
        }
    }

    /// Returns true if the files have a certificate that the last reload has not taken because of its dates.
    #[cfg(feature = "tokio")]
    pub(crate) fn holds_back(&self) -> bool {
        self.0.held_back.lock().unwrap_or_else(PoisonError::into_inner).is_some()
    }

    pub(crate) fn is_of_service(&self) -> bool {
        self.0.is_of_service.load(SeqCst)
    }

    #[cfg_attr(not(feature = "tokio"), expect(unused_variables, reason = "only tokio has receivers"))]
    fn swap(&self, configs: Configs) {
        let before = self.0.current.swap(Arc::new(configs));
        #[cfg(feature = "tokio")]
        if !before.source.is_configured_like(&self.current().source) {
            self.0.connection_checks.is_due.store(true, SeqCst);
            self.0.reloads.send_replace(());
        }
    }

    pub(crate) fn current(&self) -> Arc<Configs> {
        self.0.current.load_full()
    }

    /// Returns a receiver that is notified after the settings or the files have changed, so that open connections can be checked.
    ///
    /// A change of the automatic certificate or of the mesh's roots is deliberately not reported. After a snapshot of
    /// another cluster is restored, agents need their open connections to fetch certificates from the new roots.
    #[cfg(feature = "tokio")]
    pub fn reloads(&self) -> tokio::sync::watch::Receiver<()> {
        self.0.reloads.subscribe()
    }

    /// Returns true if there are CAs to verify clients and a certificate to show. Otherwise the server port does not accept a
    /// ClientHello as first bytes, and servers cannot be dialled by ALPN. Consul's `MutualTLSCapable`.
    pub fn mutual_tls_capable(&self) -> bool {
        self.0.current.load().capable
    }

    /// Returns `tls.internal_rpc.verify_incoming`: true if plain connections are refused.
    pub fn verify_incoming(&self) -> bool {
        self.0.current.load().source.settings.internal_rpc.verify_incoming
    }

    /// Returns `tls.internal_rpc.verify_outgoing`: true if servers are dialled with TLS.
    pub fn verify_outgoing(&self) -> bool {
        self.0.current.load().source.settings.internal_rpc.verify_outgoing
    }

    /// Returns `tls.internal_rpc.verify_server_hostname`.
    pub fn verify_server_hostname(&self) -> bool {
        self.0.current.load().source.settings.internal_rpc.verify_server_hostname
    }

    /// Returns the configuration for this kind of incoming connection. `None` without a certificate to show or, for
    /// [`Incoming::Alpn`], without CAs to verify clients.
    pub fn incoming(&self, how: Incoming) -> Option<Arc<ServerConfig>> {
        self.0.current.load().incoming(how).cloned()
    }

    /// Returns the configuration to dial `to`; `None` if `verify_outgoing` is off and the dial is plain.
    ///
    /// # Errors
    /// [`DialError`]: ALPN without a target or without certificates, or a target whose name is no DNS name.
    pub fn outgoing(&self, to: Outgoing<'_>) -> Result<Option<Dial>, DialError> {
        let configs = self.0.current.load();
        configs.dials.to(to, &configs.source.settings.domain)
    }

    /// Checks that a client with this `chain`, the leaf first, is a server of this datacenter. The chain must lead to a CA of the
    /// files, and the leaf must have the name `server.<dc>.<domain>`. As in Consul, every client passes unless both
    /// `verify_incoming` and `verify_server_hostname` are on. Consul's `AuthorizeServerConn`.
    ///
    /// # Errors
    /// [`NotAServer`], with the names of its certificate.
    pub fn authorize_server(&self, chain: &[CertificateDer<'_>]) -> Result<(), NotAServer> {
        self.0.current.load().authorize(chain, UnixTime::now())
    }

    /// Returns the validity of the certificates in use: at most one for each listener.
    pub fn expires(&self) -> Vec<Expiry> {
        self.0.current.load().expiries.clone()
    }

    /// Returns warnings, one line each, about certificates that peers will reject and settings that have no effect.
    ///
    /// Consul starts without a warning in all of these cases. The file watch logs the warnings when it starts, and so
    /// does each reload that changes something.
    pub fn concerns(&self, now: SystemTime) -> Vec<String> {
        let configs = self.0.current.load();
        if self.is_of_service() { concerns::of_service(&configs, now) } else { concerns::concerns(&configs, now) }
    }

    /// Returns the files and folders to watch. Those in `ca_path` are listed anew.
    pub fn files(&self) -> Vec<PathBuf> {
        self.0.current.load().files()
    }

    /// Returns the settings in use, including options that are implied by others.
    pub fn settings(&self) -> Settings {
        self.0.current.load().source.settings.clone()
    }
}

/// The methods of [`Tls`] for proconsul's own listeners.
pub trait TlsExt {
    /// Replaces the root certificates of the service mesh, as PEM. They are trusted for client certificates, but not
    /// for server certificates.
    ///
    /// # Errors
    /// Invalid PEM; the old configurations stay in use then.
    fn set_mesh_roots(&self, roots: Vec<String>) -> Result<(), LoadError>;

    /// Replaces this server's certificate from the service mesh's CA.
    ///
    /// The gRPC port presents it to every client whose SNI is `peering_name`: see [`incoming_peering`](Self::incoming_peering). With
    /// `use_auto_cert` and no certificate file, the port presents it to all other clients too.
    ///
    /// # Errors
    /// Invalid PEM, or a key of another certificate; the old configurations stay in use then.
    fn set_mesh_leaf(&self, peering_name: &str, leaf: Pair) -> Result<(), LoadError>;

    /// Lets clients connect without a certificate from now on, and still verifies a certificate that is presented. It is for applications'
    /// own servers: Consul agents do not call it.
    ///
    /// # Errors
    /// rustls cannot build the new configurations; the old ones stay in use then.
    fn admit_anonymous_clients(&self) -> Result<(), LoadError>;

    /// Declares that these certificates belong to a user's service, and not to a node.
    ///
    /// Log messages then mention none of Consul's configuration keys. Warnings no longer assume that one certificate
    /// serves as both client and server, or that peers have the same CAs.
    fn belong_to_service(&self);

    /// Returns the configuration that replaces [`Incoming::Grpc`] for a client that dials the server name (SNI) reserved for cluster
    /// peering, or `None` for any other name.
    ///
    /// It asks for no client certificate, because peered clusters authenticate with secrets.
    fn incoming_peering(&self, server_name: Option<&str>) -> Option<Arc<ServerConfig>>;

    /// Returns each CA certificate from `ca_file` or `ca_path` of the `tls.internal_rpc` settings, as PEM.
    fn manual_ca_pems(&self) -> Vec<String>;

    /// As [`Tls::update`], but open connections are not checked.
    ///
    /// # Errors
    /// As [`Tls::update`].
    fn update_for_new_connections(&self, settings: Settings) -> Result<(), LoadError>;

    /// Tells open connections to verify their peers again, through the channel [`connection_checks`](Self::connection_checks), if the TLS
    /// settings or certificate files have changed since the last call.
    fn check_connections(&self);

    /// Returns a receiver that is notified after an explicit reload.
    ///
    /// Unlike [`Tls::reloads`], it does not report a change that the file watch has found. Copying a new CA to all
    /// servers would otherwise close the Raft connections of all of them at once.
    #[cfg(feature = "tokio")]
    fn connection_checks(&self) -> tokio::sync::watch::Receiver<()>;
}

impl TlsExt for Tls {
    fn set_mesh_roots(&self, roots: Vec<String>) -> Result<(), LoadError> {
        self.change(|source| source.mesh.roots = roots)
    }

    fn set_mesh_leaf(&self, peering_name: &str, leaf: Pair) -> Result<(), LoadError> {
        self.change(|ConfigInputs { mesh, .. }| (mesh.peering_name, mesh.leaf) = (peering_name.to_owned(), Some(leaf)))
    }

    fn admit_anonymous_clients(&self) -> Result<(), LoadError> {
        self.change(|source| source.admits_anonymous_clients = true)
    }

    fn belong_to_service(&self) {
        self.0.is_of_service.store(true, SeqCst);
    }

    fn incoming_peering(&self, server_name: Option<&str>) -> Option<Arc<ServerConfig>> {
        self.0.current.load().peering_for(server_name).cloned()
    }

    fn manual_ca_pems(&self) -> Vec<String> {
        self.0.current.load().source.internal_rpc.cas.iter().flatten().map(|der| pem(CERTIFICATE, der)).collect()
    }

    fn update_for_new_connections(&self, settings: Settings) -> Result<(), LoadError> {
        self.make(|configs| (settings, configs.source.automatic.clone())).map(|swapped| self.log_concerns(swapped))
    }

    fn check_connections(&self) {
        #[cfg(feature = "tokio")]
        if self.0.connection_checks.is_due.swap(false, SeqCst) {
            self.0.connection_checks.requests.send_replace(());
        }
    }

    #[cfg(feature = "tokio")]
    fn connection_checks(&self) -> tokio::sync::watch::Receiver<()> {
        self.0.connection_checks.requests.subscribe()
    }
}

//! Renews the certificate that the servers have issued: late in its life, after a change of the mesh's root, and after it has expired.
use std::time::{Duration, SystemTime};

use crate::remote::Remote;
use proconsul_agent::leaves::renewal::{HeldLeaf, rotation_jitter};
use proconsul_backend::{Backend, CallError, Origin};
use proconsul_config::internal::Source;
use proconsul_router::ErrorChain;
use proconsul_server::internal::LocalNode;
use proconsul_structs::{
    Token,
    connect_ca::{CaSignRequest, IndexedCaRoots, IssuedCert},
    methods::connect_ca::{Roots, Sign},
    query::{DcSpecificRequest, QueryOptions, WriteRequest},
};
use tokio::{
    task::spawn_blocking,
    time::{Instant, sleep, sleep_until},
};

use super::{
    certificates::Certificates,
    enrollment::{Credentials, Enroller, Failure},
    stored::AutoConfigFile,
};

/// Shortest time between two queries for the roots.
const ROOTS_PAUSE: Duration = Duration::from_secs(1);

/// Pause after a query for the roots has failed, without its random part.
const ROOTS_RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Shortest time between two enrollments. If the clocks of agent and CA disagree, every new certificate looks expired.
const ENROLLMENT_PAUSE: Duration = Duration::from_secs(60);

pub(super) struct Renewal {
    pub(super) enroller: Enroller,
    /// `None` with `auto_encrypt`.
    pub(super) file: Option<AutoConfigFile>,
    pub(super) certificates: Certificates,
    pub(super) remote: Remote,
    pub(super) local: LocalNode,
    /// The configuration's files, for the token of a new enrollment.
    pub(super) source: Source,
}

impl Renewal {
    /// Keeps the certificate valid until the future is dropped. It returns if the servers issue none.
    pub(super) async fn run(self, mut credentials: Credentials) {
        while let Some(leaf) = credentials.leaf.clone() {
            let held = HeldLeaf::new(leaf, &credentials.roots, Instant::now(), SystemTime::now());
            match Box::pin(self.renew(held, &mut credentials)).await {
                Some(leaf) => {
                    tracing::info!(serial = %leaf.serial_number, "renewed this agent's certificate");
                    credentials.leaf = Some(leaf);
                    self.apply(&credentials).await;
                }
                None => {
                    tracing::warn!("this agent's certificate has expired; asking the servers as at the first start");
                    credentials = Box::pin(self.enroll()).await;
                    sleep(ENROLLMENT_PAUSE).await;
                }
            }
        }
    }

    /// Follows the roots until a certificate is due, and returns its successor; `None`: it has expired first.
    async fn renew(&self, mut held: HeldLeaf, credentials: &mut Credentials) -> Option<IssuedCert> {
        loop {
            // The wall clock counts too: it may jump, and the monotonic clock stands still while the machine sleeps.
            let clock = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_secs());
            let has_expired = u64::try_from(held.certificate.valid_before.unix().0).unwrap_or(0) <= clock;
            if has_expired || held.expires_at <= Instant::now() {
                return None;
            }
            if held.renew_at <= Instant::now() {
                match self.sign(&credentials.roots).await {
                    Ok(leaf) => return Some(leaf),
                    Err(error) => {
                        tracing::warn!(error = ?error.to_string(), "this agent's certificate is not renewed; trying again");
                        held.postpone(Instant::now());
                    }
                }
            }
            let roots = tokio::select! {
                () = sleep_until(held.renew_at) => continue,
                roots = self.next_roots(held.roots_index) => roots,
            };
            match roots {
                Ok(roots) => {
                    held.note_roots(&roots, Instant::now(), rotation_jitter());
                    let has_changed = roots.roots != credentials.roots.roots;
                    credentials.roots = roots;
                    if has_changed {
                        // The file keeps the roots under which its leaf was issued, so that a restart still notices the rotation.
                        self.use_for_connections(credentials.clone()).await;
                    }
                }
                Err(_) => sleep(ROOTS_RETRY_PAUSE.mul_f64(1.0 + fastrand::f64())).await,
            }
        }
    }

    async fn next_roots(&self, min_query_index: u64) -> Result<IndexedCaRoots, CallError> {
        sleep(ROOTS_PAUSE).await;
        let query_options = QueryOptions { allow_stale: true, min_query_index, ..QueryOptions::default() };
        let datacenter = self.enroller.datacenter.as_str().into();
        let request = DcSpecificRequest { datacenter, query_options, ..DcSpecificRequest::default() };
        self.remote.backend().call::<Roots>(Origin::local(), request).await
    }

    async fn sign(&self, roots: &IndexedCaRoots) -> Result<IssuedCert, Failure> {
        let (key, csr) = self.enroller.signing_request(&roots.trust_domain.to_string())?;
        let (datacenter, token) = (self.enroller.datacenter.as_str().into(), self.agent_token());
        let request = CaSignRequest { datacenter, csr: csr.into(), write_request: WriteRequest { token } };
        let leaf = self.remote.backend().call::<Sign>(Origin::local(), request).await?;
        Ok(IssuedCert { private_key_pem: key, ..leaf })
    }

    /// With `auto_config`, the reply has a new agent token too.
    async fn enroll(&self) -> Credentials {
        let router = Some(self.remote.router());
        let credentials = self.enroller.obtain(&self.certificates, &|| self.agent_token(), router).await;
        self.apply(&credentials).await;
        if credentials.config.is_some() {
            let source = self.source.clone();
            let reloaded = async {
                let tokens = spawn_blocking(move || source.read().map(|it| it.features.acl.tokens)).await??;
                self.local.reload_tokens(tokens).await;
                Ok::<_, Failure>(())
            };
            if let Err(error) = reloaded.await {
                tracing::error!(%error, "the new agent token of auto_config is not in use until the next reload");
            }
        }
        credentials
    }

    /// Uses the credentials for new connections, and persists them with `auto_config`. A failure is logged.
    async fn apply(&self, credentials: &Credentials) {
        if let Some(Err(error)) = self.file.as_ref().map(|file| file.write(credentials)) {
            tracing::error!(%error, "this agent's new certificate is not persisted; a restart uses the previous one");
        }
        self.use_for_connections(credentials.clone()).await;
    }

    async fn use_for_connections(&self, credentials: Credentials) {
        let certificates = self.certificates.clone();
        let applied = spawn_blocking(move || {
            if let Err(error) = certificates.apply(&credentials) {
                tracing::error!(error = %ErrorChain(&error), "this agent's new certificate is not in use");
            }
        });
        // A panic of the task is in the log already.
        let _ended = applied.await;
    }

    fn agent_token(&self) -> Token {
        self.local.acls().tokens().for_agent().clone()
    }
}

//! ConnectCA: the certificate authority of the service mesh, with Consul's built-in provider or with Vault.
//!
//! The state store holds the configuration and the roots, and for the built-in provider also the keys and the last serial number. A new
//! leader, or one with a restored snapshot, has nothing to take over. Records and their ids are the same as in Consul 1.21.4, so that
//! either server can lead.
mod authority; // the active CA, parsed for signing
mod expiry; // gauges and warnings about expiry
mod leader_tasks; // the CA's leader tasks
mod limit; // limits of the rate of signing
mod methods; // net/rpc handlers
mod primary; // roots of the primary datacenter: the first one, and rotation
mod provider; // the provider's configuration
mod reconfigure; // ConnectCA.ConfigurationSet
mod secondary; // intermediate certificates of secondary datacenters
mod server_leaf; // the server's own certificate
mod server_names; // host names that only a server's leaf may have
mod settings; // the `connect` block
mod sign; // signs leaf and intermediate certificates
mod stored; // the authority's records
mod vault; // Vault as the provider
mod writes; // log entries

use std::{
    fmt::Display,
    sync::{Arc, OnceLock},
    time::SystemTime,
};

use arc_swap::ArcSwapOption;
use proconsul_msgpack::Time;
use proconsul_netrpc::Fault;

pub(crate) use self::sign::sign_unchecked;
pub(crate) use self::{
    leader_tasks::leader_tasks,
    methods::{register, register_insecure},
    provider::has_provider,
};
pub use self::{
    leader_tasks::{initialize, uses_vault},
    provider::is_supported,
    server_leaf::{Serial, ServerLeaf, peering_server_name},
    settings::ConnectSettings,
    sign::{SignError, sign},
    stored::{StoredCa, roots, trust_domain},
};

/// Refusal of a server with `connect.enabled = false`.
pub const NOT_ENABLED: &str = "Connect must be enabled in order to use this endpoint";

/// Part of the authority that one server keeps in memory.
#[derive(Default)]
pub struct Connect {
    /// Authority that signed last.
    parsed: ArcSwapOption<authority::Authority>,
    /// Held during a change of configuration, roots or keys, which takes several log entries.
    changing: Arc<tokio::sync::Mutex<()>>,
    limiter: limit::Limiter,
    vaults: vault::Clients,
    agent_tls: OnceLock<Box<dyn Fn() -> AgentTls + Send + Sync>>,
}

/// TLS settings that an agent receives with its first certificate.
#[derive(Clone, Debug, Default)]
pub struct AgentTls {
    /// CAs of `tls.internal_rpc`, as PEM.
    pub cas: Vec<String>,
    /// `tls.internal_rpc.verify_server_hostname`.
    pub verify_server_hostname: bool,
}

impl Connect {
    /// Sets the source of [`agent_tls`](Self::agent_tls). Only the first one counts.
    pub fn set_agent_tls(&self, source: impl Fn() -> AgentTls + Send + Sync + 'static) {
        self.agent_tls.get_or_init(|| Box::new(source));
    }

    /// Returns the current TLS settings for agents.
    pub fn agent_tls(&self) -> AgentTls {
        self.agent_tls.get().map(|source| source()).unwrap_or_default()
    }
}

/// Current Unix time in seconds.
fn now() -> i64 {
    Time::from(SystemTime::now()).unix().0
}

fn fault(cause: impl Display) -> Fault {
    Fault::answer(cause.to_string())
}

/// Returns a function that puts the failed step before its cause.
fn during<E: Display>(step: &str) -> impl Fn(E) -> Fault {
    move |cause| Fault::answer(format!("{step}: {cause}"))
}

/// Runs work with a private key on a blocking thread: RSA takes milliseconds to sign, and seconds to make a key.
async fn off_runtime<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, proconsul_ca::Error> + Send + 'static,
) -> Result<T, Fault> {
    tokio::task::spawn_blocking(work).await.map_err(fault)?.map_err(fault)
}

//! The resolver of a client agent, which has no records and asks the servers of its datacenter for every token.
use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use proconsul_backend::{Backend, Callable, Origin, SharedBackend};
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::Store;
use proconsul_types::WireText;
use tokio::time::Instant;

use super::{Process, Resolver};
use crate::acl::AclSettings;

/// Time after its last use for which a token is renewed in the background, with the down policy `async-cache`.
pub(super) const RENEWED_FOR: Duration = Duration::from_secs(60);

/// Time for which a client agent enforces nothing after a server has replied that ACLs are off, as in Consul.
const DISABLED_TTL: Duration = Duration::from_secs(30);

/// A client agent's link to its servers.
pub(super) struct ClientAgent {
    pub(super) servers: SharedBackend,
    /// Time at which a server last replied that ACLs are off.
    disabled_at: Mutex<Option<Instant>>,
}

impl Resolver {
    /// Creates the resolver of a client agent. `servers` reaches the servers of `datacenter`. The caller checks `settings.enabled`, and
    /// runs [`run_on_client`](Self::run_on_client).
    pub fn of_client(settings: &AclSettings, node: &GoStr, datacenter: &GoStr, servers: SharedBackend) -> Arc<Self> {
        let process = Process::Client(ClientAgent { servers, disabled_at: Mutex::new(None) });
        Arc::new(Self::without_tokens(settings, process, &Arc::new(Store::new()), node, datacenter))
    }
}

impl ClientAgent {
    pub(super) async fn send<M: Callable>(&self, request: &M::Request) -> Result<M::Reply, Fault> {
        self.servers.call::<M>(Origin::local(), request.clone()).await.map_err(|error| {
            let text = error.to_string();
            if text.ends_with(WireText::ACL_DISABLED.as_str()) {
                *self.disabled_at.lock() = Some(Instant::now());
            }
            Fault::answer(text)
        })
    }

    /// True if the servers run without ACLs, as they do while ACLs are being introduced.
    pub(super) fn servers_have_no_acls(&self) -> bool {
        self.disabled_at.lock().is_some_and(|at| at.elapsed() < DISABLED_TTL)
    }
}

//! Steps that the ACL methods share: choosing the datacenter that handles a request, and appending to the log.
use std::time::SystemTime;

use proconsul_msgpack::{GoStr, Time};
use proconsul_netrpc::Fault;
use proconsul_state::Entry;
use proconsul_types::WireText;

use crate::{
    Failure, Services,
    call::{Route, faults::because, to_primary},
};

/// Addresses a request to the primary datacenter if this one is a secondary.
pub(crate) fn from_secondary(services: &Services, datacenter: &mut GoStr) -> Route {
    if services.is_primary() { Route::AsSent } else { to_primary(services, datacenter) }
}

/// Addresses a request to the primary datacenter if this one stores no tokens.
pub(crate) fn to_tokens(services: &Services, datacenter: &mut GoStr) -> Route {
    if local_tokens_enabled(services) { Route::AsSent } else { to_primary(services, datacenter) }
}

/// True if this datacenter stores tokens: it is the primary one, or replicates them.
pub(crate) fn local_tokens_enabled(services: &Services) -> bool {
    services.acl.has_local_tokens()
}

/// Appends an entry. Errors begin with `failed`.
pub(crate) async fn apply(services: &Services, entry: Entry, failed: &str) -> Result<(), Failure> {
    services.commit(entry).await.map(drop).map_err(|failure| failure.map_refusal(because(failed)))
}

/// Error that Go clients take for a missing record.
pub(crate) fn not_found(what: &str) -> Fault {
    because(what)(WireText::ACL_NOT_FOUND)
}

/// Time of this server's clock.
pub(crate) fn now() -> Time {
    SystemTime::now().into()
}

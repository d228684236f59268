//! Discovery chains, and the checks of a config entry's change against the other entries. One walk of the entries serves both.
//!
//! Consul makes the checks after the change is in the log, so every server must reach the same result. That includes the gaps in Consul's
//! checks: a change that breaks a chain which Consul does not look at is accepted. Of several broken chains Consul names any; this module
//! names the first by name.
//!
//! Nothing here recurses, and no collection outlives one check. The largest holds the failover targets of each subset that a chain reaches.
//! Source: `config_entry.go`.

mod affected; // chains, listeners and intentions that a change may break
mod chain; // walk of one discovery chain
mod compile; // compiles a chain for proxies
mod dependents; // entries by the services that they name
mod endpoints; // compiled resolvers and targets
mod exports; // rules for services that peers may call
mod overrides; // settings of one caller, and their hash
mod read; // queries for discovery chains
mod references; // rules between two entries, without a chain
mod resolution; // redirects, subsets and failover
mod scope; // the entries that one chain can see
mod splits; // flattens nested splitters
mod target; // the targets of a chain
mod upstream_watches; // watches the services that intentions let a service call
mod view; // entries before and after a change
mod walk_limits; // limits on the size of chains, before the log

use proconsul_structs::config_entry::{ConfigEntry, ConfigEntryKind};

use super::refusal::Verdict;
use super::refused;
use crate::Tables;
use affected::Affected;
pub use chain::is_http;
pub(in crate::tables) use dependents::Dependents;
pub use read::ChainRead;
pub(super) use view::Proposal;
use view::View;
pub use walk_limits::{CHAIN_WALK_BYTES_MAX, WRITE_WALKS_BYTES_MAX};

/// Name that stands for every service.
const WILDCARD: &str = "*";
/// Name of the only `proxy-defaults` that count.
const GLOBAL: &str = "global";
/// Name of the only namespace, of the only partition, and of its `exported-services`.
const DEFAULT: &str = "default";

/// Checks a change against the tables before it.
pub(super) fn check(tables: &Tables, proposal: &Proposal<'_>) -> Verdict {
    let view = View::after(&tables.records, proposal);
    match &proposal.kind {
        ConfigEntryKind::Mesh | ConfigEntryKind::Unknown(_) => Ok(()),
        ConfigEntryKind::ProxyDefaults if proposal.name != GLOBAL => Ok(()),
        ConfigEntryKind::SamenessGroup if proposal.new.is_some() => {
            Err(refused("sameness-groups are an enterprise-only feature"))
        }
        ConfigEntryKind::ExportedServices => proposal.new.map_or(Ok(()), |_| exports::check_all(view)),
        _ => {
            references::check(view, proposal)?;
            let writes_ingress = matches!(proposal.new, Some(ConfigEntry::IngressGateway(_)));
            Affected::by(view, &tables.dependents, proposal).check(view, writes_ingress)
        }
    }
}

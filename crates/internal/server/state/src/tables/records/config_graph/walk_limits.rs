//! Limits on the size of discovery chains, checked before a change enters the log.
//!
//! Small entries multiply: each route to a subset brings all failover targets of that subset, and each target repeats the names that
//! it inherits. Every server walks the affected chains when it applies a change, and must not refuse it then.

use std::cell::Cell;
use std::collections::BTreeSet;

use proconsul_msgpack::GoStr;
use proconsul_structs::config_entry::{ConfigEntry, ConfigEntryKind};
use proconsul_types::WireText;

use super::affected::Affected;
use super::chain::{CHECKED_IN, Chain};
use super::scope::Scope;
use super::target::Target;
use super::view::{Proposal, View};
use crate::Tables;
use crate::tables::records::refusal::{Verdict, quoted, refuse_if};

/// Size in bytes of the targets that the walk of one chain visits, at most: about 80,000 failover targets with short names.
pub const CHAIN_WALK_BYTES_MAX: usize = 64 << 20;
/// The same for all chains that one change of a config entry affects. They are walked one by one, so this limits time.
pub const WRITE_WALKS_BYTES_MAX: usize = 1 << 30;
/// Bytes that count for a visit of a target besides its names.
const TARGET_BYTES: usize = 256;
/// Bytes that count for each entry that a chain looks up.
const LOOKUP_BYTES: usize = 32;

/// Size of the targets that one walk has visited.
#[derive(Default)]
pub(super) struct WalkMeter(Cell<usize>);

impl WalkMeter {
    pub(super) fn count(&self, chain: &GoStr, target: Target<'_>) -> Verdict {
        let Target { service, subset, namespace, partition, datacenter, peer } = target;
        let names: usize =
            [service, subset, namespace, partition, datacenter, peer].iter().map(|name| name.len()).sum();
        self.0.set(self.0.get() + TARGET_BYTES + names);
        refuse_if!(
            self.is_exhausted(),
            "discovery chain {} has too many targets: they exceed {CHAIN_WALK_BYTES_MAX} bytes; use fewer routes, subsets or \
             failover targets",
            quoted(chain)
        );
        Ok(())
    }

    fn is_exhausted(&self) -> bool {
        self.0.get() > CHAIN_WALK_BYTES_MAX
    }
}

impl Tables {
    /// Checks the size of the discovery chains that a write or removal of a config entry affects. Their other faults are left to
    /// the state store. Where the stored chains are too large already, removals pass, so that they can be taken apart.
    ///
    /// # Errors
    /// A chain exceeds [`CHAIN_WALK_BYTES_MAX`], or all exceed [`WRITE_WALKS_BYTES_MAX`].
    pub fn check_chain_limits(&self, entry: &ConfigEntry, is_removal: bool) -> Result<(), WireText> {
        use ConfigEntryKind::{ServiceResolver, ServiceRouter, ServiceSplitter};
        let proposal = if is_removal { Proposal::removal(entry) } else { Proposal::write(entry) };
        let view = View::after(&self.records, &proposal);
        let mut chains = Affected::by(view, &self.dependents, &proposal).chains;
        // Consul checks only the direct senders. The chains behind them grow too, and a later change would walk them.
        let kinds = [ServiceRouter, ServiceSplitter, ServiceResolver];
        if kinds.contains(&proposal.kind) {
            for name in self.dependents.reaching(proposal.name) {
                chains.extend(kinds.iter().filter_map(|kind| view.get(kind, &name)).map(ConfigEntry::name));
            }
        }
        match walk_all(view, &chains) {
            Err(_) if is_removal && walk_all(view.before(), &chains).is_err() => Ok(()),
            verdict => verdict,
        }
    }
}

fn walk_all<'a>(view: View<'a>, chains: &BTreeSet<&'a GoStr>) -> Verdict {
    let mut bytes = 0;
    for service in chains {
        let (meter, scope) = (WalkMeter::default(), Scope::of(view, service));
        bytes += scope.keys().count() * LOOKUP_BYTES;
        let walked = Chain::walk(scope, CHECKED_IN, Some(&meter)).map(drop);
        if meter.is_exhausted() {
            return walked;
        }
        bytes += meter.0.get();
        refuse_if!(
            bytes > WRITE_WALKS_BYTES_MAX,
            "this change affects discovery chains with too many targets: together they exceed {WRITE_WALKS_BYTES_MAX} bytes; \
             use fewer routes, subsets or failover targets"
        );
    }
    Ok(())
}

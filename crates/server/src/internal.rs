//! Items that only the other crates of this workspace use. They may change in any release.
pub use proconsul_raft::internal::SummaryInternals;
pub use proconsul_services::ServerBackend;
use proconsul_state::Snapshot;

use crate::{Setup, migrate::Inspected};
pub use crate::{
    agent_tokens::NodeAcls,
    client::{Client, ClientIdentity, ClientSetup, ServerLinks, discover, point, write_durably},
    gossip::{check_keyrings, without_secrets},
    local::{LocalNode, LocalServer},
    migrate::{
        differences::difference,
        owner::{hand_over, hand_over_output},
        resources::{check_access, check_output, check_space},
        voters::{VoterStatus, ask_acl_default, ask_voters},
    },
    server::{
        ServerInternals,
        served::{served_methods, served_routes},
    },
    snapshots::read_snapshot,
};

/// Makes a server without a cluster start from a snapshot. Its state store then holds the snapshot's content and nothing else.
pub fn restoring(setup: Setup, snapshot: Snapshot) -> Setup {
    Setup { restore: Some(snapshot), ..setup }
}

/// Returns the state after the last entry of Consul's log, committed or not.
pub fn inspected_state(inspected: &Inspected) -> &Snapshot {
    &inspected.state
}

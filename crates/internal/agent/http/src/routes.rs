//! The route table. Each area has its rows and their handlers in one module.

mod acl; // ACL tokens, policies, roles, auth methods and binding rules
mod agent; // the agent process: configuration, members, logs and metrics
mod agent_checks; // the checks of this agent
mod agent_connect; // leaf certificates, CA roots and authorization at this agent
mod agent_services; // the services of this agent, and maintenance modes
mod catalog; // nodes and services in the catalog
mod common; // steps that the routes of ACLs, the service mesh, operators and peerings share
mod config; // config entries, discovery chains and exported services
mod connect_ca; // the certificate authority of the service mesh
mod coordinate; // network coordinates
mod diagnostics; // routes that Consul does not have, for the web UI
mod event; // user events
mod health; // health checks in the catalog
mod intentions; // intentions
mod internal; // federation states, ACL authorization and virtual IPs
mod kv; // the key/value store
mod newer; // routes of Consul 2.0 and 2.1
mod operator; // Raft, autopilot, the gossip keyring and usage
pub(crate) mod peering; // cluster peering
mod query; // prepared queries
mod read; // the shared handler of most reads
mod resource; // resources, under `/api/`
mod session; // sessions
mod snapshot; // snapshots
mod status; // the Raft leader and its peers
mod token_usage; // the use of each token
mod txn; // transactions
mod ui; // the summaries that the UI reads
mod wan_addresses; // `translate_wan_addrs`

use crate::Route;

/// The areas, each with its heading in the reference.
pub(crate) static AREAS: &[(&str, &[Route])] = &[
    ("ACLs", acl::ROUTES),
    ("Agent", agent::ROUTES),
    ("Local checks", agent_checks::ROUTES),
    ("Local service mesh", agent_connect::ROUTES),
    ("Local services", agent_services::ROUTES),
    ("Catalog", catalog::ROUTES),
    ("Config entries", config::ROUTES),
    ("Certificate authority", connect_ca::ROUTES),
    ("Coordinates", coordinate::ROUTES),
    ("Events", event::ROUTES),
    ("Health", health::ROUTES),
    ("Intentions", intentions::ROUTES),
    ("Internal", internal::ROUTES),
    ("Key/value store", kv::ROUTES),
    ("Operator", operator::ROUTES),
    ("Cluster peering", peering::ROUTES),
    ("Prepared queries", query::ROUTES),
    ("Resources", resource::ROUTES),
    ("Sessions", session::ROUTES),
    ("Snapshots", snapshot::ROUTES),
    ("Status", status::ROUTES),
    ("Transactions", txn::ROUTES),
    ("Since Consul 2.0", newer::ROUTES),
    ("Data for the UI", ui::ROUTES),
    ("Diagnostics, only in proconsul", diagnostics::ROUTES),
];

/// Returns every row of the route table.
pub fn routes() -> impl Iterator<Item = &'static Route> {
    AREAS.iter().flat_map(|(_, routes)| *routes)
}

//! Services beside a real agent whose ACLs deny by default.
//!
//! `PROCONSUL_BIN` names the agent's program, which may be Consul. The fault scenario `mesh-native` also sets `PROCONSUL_MESH_SCENARIO`:
//! the services then use a client agent in front of the server, and the tests check times, and wait for the removal of a killed instance.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]

#[cfg(target_os = "linux")]
mod address_families; // IPv4 and IPv6 of the unspecified address
mod bad_input; // errors with their remedies, and secrets
mod canaries; // rollbacks and failover, for each way to call a service
mod connections; // expired callers, and idle connections
mod datacenter; // the agents of a test
mod discovery; // registration, health, and the choice of instances
mod envoy_judges; // seeded entries and requests, on a real Envoy and on this crate
mod example; // examples/billing.rs, as processes
mod faults; // replaced instances, a restarted agent and a new root, under load
mod guide; // the code of the guide
mod http_client; // routers, timeouts and failures of requests
mod intentions; // every way into a server
mod neighbour; // the load on the agent, and its log
mod outages; // tokens, the ACL system, the leader and the CA
mod rest; // the HTTP client
mod rest_server; // the errors, unread uploads and metrics of a server for plain HTTP
mod routing; // resolvers and splitters
mod service; // the service of the tests, and its callers
mod sidecars; // both directions through a real Envoy
mod splits; // keys, errors, gateways, peers and header changes
mod streams; // the dials of `Mesh::connect`
mod traces; // one trace through HTTP, gRPC and net/rpc

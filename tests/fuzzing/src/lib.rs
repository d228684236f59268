//! Bodies of the fuzz targets. Each takes any bytes and panics if an invariant does not hold.
//!
//! `tests/fuzz/fuzz_targets` runs them under libFuzzer. `tests/it` runs them on every toolchain, with the corpora in `tests/fuzz/corpus`
//! and with truncated, changed and randomly mutated copies of these inputs.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]

mod acl_rules; // ACL rules
#[cfg(feature = "agent")]
mod agent; // requests of the HTTP API, and files of the agent
mod bexpr; // filter expressions
mod certificate; // certificates of peers and files
mod config_entry; // config entries, and the small languages within them
mod decode; // recordings of conversations
mod detection; // the first bytes of a connection
mod dns; // DNS queries and answers
mod gossip; // gossip between members of a pool
mod hcl; // configuration files
mod http2; // input of a gRPC connection
mod http2_client; // input of a gRPC client
mod login; // templates of bind names, bearer tokens
mod mesh_certificate; // requests, certificates and names of the service mesh
#[cfg(feature = "agent")]
mod mesh_intentions; // decisions of a server in the mesh
mod messages; // protobuf messages
mod msgpack; // MessagePack values and requests
mod netrpc; // net/rpc headers and request streams
#[cfg(feature = "agent")]
mod outside; // check targets, HTTP/2 clients, clouds and Vault
mod peering; // tokens and resources of peered clusters
mod pieces; // splitting of input into chunks
mod raft; // Raft's messages and log files
mod rpc; // frames, arguments and schemas of service traits
mod snapshot; // snapshot files and the state in them
mod structures; // structures of the wire protocol
mod traceparent; // the W3C header of traces
mod yamux; // input of a yamux session

pub use acl_rules::acl_rules;
#[cfg(feature = "agent")]
pub use agent::{http_body, http_head, saved_registration};
pub use bexpr::bexpr;
pub use certificate::certificate;
pub use config_entry::config_entry;
pub use decode::{conversation, recording};
pub use detection::detection;
pub use dns::dns_query;
pub use gossip::{Seed, gossip_packets, gossip_seeds, gossip_snapshot, gossip_stream, gossip_tags};
pub use hcl::hcl;
pub use http2::http2;
pub use http2_client::http2_client;
pub use login::{bearer_tokens, interpolation};
pub use mesh_certificate::mesh_certificate;
#[cfg(feature = "agent")]
pub use mesh_intentions::mesh_intentions;
pub use messages::messages;
pub use msgpack::{msgpack_request, msgpack_value};
pub use netrpc::netrpc_header;
#[cfg(feature = "agent")]
pub use outside::{http2_paths, outside_seeds, outside_services, response_head};
pub use peering::peering;
pub use raft::{consul_boltdb, consul_wal, raft_log, raft_seeds, raft_wire};
pub use rpc::{rpc_arguments, rpc_compact, rpc_frames, rpc_schema};
pub use snapshot::{snapshot_archive, snapshot_state};
pub use structures::{structure, structures};
pub use traceparent::traceparent;
pub use yamux::yamux;

/// Fuzz target: its name, which is also its folder in `tests/fuzz/corpus`, and its body.
pub type Target = (&'static str, fn(&[u8]));

/// Names a target after its body, which the libFuzzer binary calls by that name.
macro_rules! target {
    ($body:ident) => {
        (stringify!($body), $body)
    };
}

/// Every fuzz target.
pub const TARGETS: &[Target] = &[
    target!(detection),
    target!(yamux),
    target!(http2),
    target!(http2_client),
    target!(msgpack_value),
    target!(msgpack_request),
    target!(netrpc_header),
    target!(rpc_arguments),
    target!(rpc_compact),
    target!(rpc_frames),
    target!(rpc_schema),
    target!(traceparent),
    target!(bearer_tokens),
    target!(interpolation),
    target!(bexpr),
    target!(structures),
    target!(config_entry),
    target!(messages),
    target!(certificate),
    target!(mesh_certificate),
    target!(recording),
    target!(conversation),
    target!(snapshot_state),
    target!(snapshot_archive),
    target!(dns_query),
    target!(hcl),
    target!(acl_rules),
    target!(gossip_packets),
    target!(gossip_stream),
    target!(gossip_snapshot),
    target!(gossip_tags),
    target!(peering),
    target!(raft_wire),
    target!(raft_log),
    target!(consul_wal),
    target!(consul_boltdb),
    #[cfg(feature = "agent")]
    target!(http_head),
    #[cfg(feature = "agent")]
    target!(mesh_intentions),
    #[cfg(feature = "agent")]
    target!(http_body),
    #[cfg(feature = "agent")]
    target!(saved_registration),
    #[cfg(feature = "agent")]
    target!(response_head),
    #[cfg(feature = "agent")]
    target!(http2_paths),
    #[cfg(feature = "agent")]
    target!(outside_services),
];

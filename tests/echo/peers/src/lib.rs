//! The load of the echo benchmark, and its service on other RPC libraries. A change of the RPC crates does not rebuild this crate.
pub mod interfaces; // streams, gzip, new connections and new clients
pub mod load; // the client's process
pub mod message; // what is sent
pub mod net; // sockets and mTLS
pub mod raw_tcp;
pub mod shop; // a service as applications write it
pub mod transfer; // many bytes in one direction
pub mod values; // vectors, hashes, addresses and other kinds of values
pub mod with_ntex;
pub mod with_pajamax;
pub mod with_razor;
pub mod with_tarpc;
pub mod with_tonic;
pub mod with_volo;

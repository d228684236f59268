//! The asynchronous part of DNS: lookups through a [`Backend`](proconsul_backend::Backend), recursors, and the ports.
mod answerer; // from a query to its response, for the ports and for gRPC
mod datagrams; // a UDP socket that responds from the address that was asked
mod exchange; // one query to another DNS server
mod liveness; // decides whether a recursor is silent
mod lookups; // the catalog, read through a backend
mod ports; // UDP and TCP listeners
mod recursor; // one recursor, with its slots and probes
mod recursors; // all recursors, tried in turn
mod shares; // decides which query loses its slot when too many wait
mod slots; // limits on connections, in total and for each client
mod waiting; // slots of the queries that wait
mod wan; // WAN addresses for other datacenters

pub use answerer::{Answerer, Client};
pub use ports::{
    CONNECTIONS_MAX, CONNECTIONS_PER_CLIENT_MAX, IDLE_TIMEOUT, Ports, Respond, Serving, TCP_WAITING_MAX, WAITING_MAX,
};

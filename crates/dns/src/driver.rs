//! The part of DNS that waits: lookups through a [`Backend`](proconsul_backend::Backend), recursors, and the ports.
mod answerer; // from a query to its response, for the ports and for gRPC
mod datagrams; // a UDP socket that responds from the address that was asked
mod lookups; // the catalog, read through a backend
mod ports; // UDP and TCP listeners
mod recursors; // exchanges with other DNS servers
mod slots; // limits on work in flight, in total and for each client
mod wan; // WAN addresses for other datacenters

pub use answerer::{Answerer, Client};
pub use ports::{
    CONNECTIONS_MAX, CONNECTIONS_PER_CLIENT_MAX, IDLE_TIMEOUT, Ports, Respond, Serving, WAITING_MAX,
    WAITING_PER_CLIENT_MAX,
};
pub use recursors::RECURSIONS_MAX;

//! The channel against tonic's server, and against servers that act as proxies do.
mod baggage; // inherited baggage at tonic's limit on headers
mod bridge; // tonic's own channel type, and connections that the user makes
mod calls; // dropped calls, and the halves of a stream
mod connections; // full, dead and closed connections, and probes
mod health; // watches of the servers' health
mod peers; // servers in memory, and the network to them
mod statuses; // pages, resets and refusals
mod uploads; // uploads whose responses nobody reads

//! The engine of a client: real clients and servers of both RPC systems, joined by simulated links on a virtual clock.
mod attempt_limit; // requests that harm their servers, and calls that fail at once
mod balance; // policies, lists and health
mod balancing_simulation; // seeded traffic, judged by round robin
mod burst_simulation; // seeded bursts after idle times and scale-outs
mod connecting_simulation; // seeded lists with servers that cannot be reached yet
mod connectivity; // calls go to connected servers, and dials go on without them
mod consul; // the policies of Consul's callers
mod deployment_simulation; // seeded deployments, after which no server may starve
mod deployments; // servers that are added, cold, restarted or replaced
mod dropped_calls; // callers that give up, and long polls
mod errors; // errors that count against a server
mod faults; // server faults, and answers that are none
mod frozen; // writes that a frozen server has not got
mod http2; // the gRPC transport
mod keepalives; // when each side gives a silent peer up
mod kept_connections; // the connections of a client that balances
mod leader_simulation; // seeded elections and faults
mod leaders; // calls that only the leader accepts
pub(crate) mod link; // a network that delays, throttles, freezes and cuts
mod long_lists; // subsets, and the cost of many servers
mod outcomes; // what errors say about a call
mod retries; // configured retries, pushback and hedging
mod runtimes; // calls from other runtimes and threads
mod simulation; // seeded runs, and their invariants
mod slow; // slow and frozen servers
mod splits; // splits and failover priorities
mod stores; // replicas with defects, for balancing and retries
mod time_limits; // several time limits, and inherited ones
mod unsent; // calls that have not reached a server yet
mod watches; // blocking queries
mod world; // the servers, and the record of their handlers
mod write_order; // the writes of agents and forwarding servers

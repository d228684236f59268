//! Envoy's configuration service, with simulated and real proxies.
mod bad_input; // faulty proxies, registrations and entries
mod balancing; // the limit of streams, and draining
mod envoy; // a real Envoy
mod fixed; // the recordings without the bugs that proconsul has fixed
mod newer; // converts between the recorded form and that with secrets and newer fields
mod normal; // replaces values that differ from run to run
mod proxy; // a proxy that behaves as Envoy does
mod recordings; // the scenarios that were recorded from Consul
mod server; // a server with a gRPC port
mod streams; // late ACKs, secrets, tokens, and `proconsul proxies`
mod watching; // proxies of the agent, shared leaves, and `proconsul explain proxy`
